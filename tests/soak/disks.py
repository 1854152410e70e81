"""A second disk for each node, which can fail: XFS on a loop device.

`run` gives the soak a mount namespace, so the mounts end with its processes.
"""

import os
import pathlib
import shutil
import subprocess

from launcher import Bed, Node

DISK_BYTES = 2 << 30
OWN_MOUNTS = ["unshare", "--mount"]
# The nodes whose second disk has failed, until it is mounted again.
FAILED: set[Node] = set()


def is_possible() -> bool:
    has_tools = all(map(shutil.which, ("mkfs.xfs", "xfs_io", "unshare")))
    return has_tools and os.geteuid() == 0 and os.path.exists("/dev/loop-control")


def directories(node: Node) -> list[pathlib.Path]:
    """The data directories that the node has."""
    return [path for path in (node.home / "data", node.home / "second/data") if os.path.exists(path)]


def mount(node: Node) -> None:
    subprocess.run(["mount", "-o", "loop", node.home / "second.image", node.home / "second"], check=True)
    FAILED.discard(node)


def unmount(node: Node) -> bool:
    return subprocess.run(["umount", node.home / "second"], capture_output=True, check=False).returncode == 0


def fail(node: Node) -> None:
    """What was not synced is lost, and each call fails until the next mount."""
    FAILED.add(node)
    subprocess.run(["xfs_io", "-x", "-c", "shutdown", node.home / "second"], check=True)


class BedWithDisks(Bed):
    def add(self) -> Node:
        node = super().add()
        (node.home / "second").mkdir()
        with (node.home / "second.image").open("wb") as image:
            image.truncate(DISK_BYTES)
        subprocess.run(["mkfs.xfs", "-q", image.name], check=True)
        mount(node)
        node.configure({"data.dirs": f"{node.home}/data,{node.home}/second/data"})
        return node
