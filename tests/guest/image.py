"""Builds the guest's system: the Debian release of this machine, with its kernel and systemd."""

import os
import pathlib
import platform
import shutil
import subprocess
import tempfile

from launcher import ROOT
from lib import tools

PACKAGES = "linux-image-cloud-amd64,systemd-sysv,udev,e2fsprogs,xfsprogs"
# Runs each line from the port as a command, and answers with a line of its exit code and output. Both are Base64.
AGENT = """\
#!/bin/bash
until [ -e /dev/virtio-ports/commands ]; do sleep 0.2; done
exec <>/dev/virtio-ports/commands >&0
echo ready
while read -r line; do
  base64 -d <<<"$line" >/run/command
  bash -euo pipefail /run/command </dev/null &>/run/output
  echo "$? $(base64 -w0 /run/output)"
done
"""
AGENT_UNIT = """\
[Service]
Environment=HOME=/root
ExecStart=/usr/local/bin/agent
"""


def system() -> pathlib.Path:
    """The folder with `kernel`, `initrd` and the disk `root`. The first call builds them."""
    folder = pathlib.Path(os.environ.get("CI_CACHE", ROOT / "target")) / "tools" / "guest"
    sources = (pathlib.Path(__file__), pathlib.Path("/etc/debian_version"))
    if not tools.fresh(folder, *sources):
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder) as tree:
            release = platform.freedesktop_os_release()["VERSION_CODENAME"]
            tools.run(["debootstrap", "--variant=minbase", f"--include={PACKAGES}", release, tree], timeout=1_800)
            pack(pathlib.Path(tree), folder)
        tools.built(folder, *sources)
    return folder


def pack(tree: pathlib.Path, folder: pathlib.Path) -> None:
    tree.chmod(0o755)
    for package in tree.glob("var/cache/apt/archives/*.deb"):
        package.unlink()
    (tree / "usr/local/bin/agent").write_text(AGENT)
    (tree / "usr/local/bin/agent").chmod(0o755)
    (tree / "etc/systemd/system/agent.service").write_text(AGENT_UNIT)
    (tree / "etc/systemd/system/multi-user.target.wants/agent.service").symlink_to("../agent.service")
    (tree / "etc/hosts").write_text("127.0.0.1 localhost guest\n")
    (tree / "etc/hostname").write_text("guest\n")
    shutil.copy(tree / "vmlinuz", folder / "kernel")
    shutil.copy(tree / "initrd.img", folder / "initrd")
    make_disk(tree, folder / "root")


def make_disk(tree: pathlib.Path, disk: pathlib.Path) -> None:
    """Writes a sparse disk with the files of `tree`. Its label is its name."""
    disk.unlink(missing_ok=True)
    command = ["mkfs.ext4", "-q", "-L", disk.name, "-d", str(tree), str(disk), "2G"]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
