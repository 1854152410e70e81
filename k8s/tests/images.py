"""The images of k8s/Containerfile without a container engine: their files in a folder, and their archives."""

import json
import os
import re
import shutil
import sys
from pathlib import Path

from control_plane import K8S, run


class Image:
    """One stage of the Containerfile, around a binary that is already built."""

    def __init__(self, stage, binary, folder):
        run(K8S / "image-files", stage, binary, folder)
        self.folder = folder
        text = (K8S / "Containerfile").read_text().split(f"FROM scratch AS {stage}\n")[1].split("\nFROM ")[0]
        said = dict(re.findall(r"^([A-Z]+) (.*)$", text, re.MULTILINE))
        self.config = {
            "Entrypoint": json.loads(said["ENTRYPOINT"]),
            "Cmd": json.loads(said.get("CMD", "[]")),
            "Env": said["ENV"].split(),
            "User": said["USER"],
            "WorkingDir": said.get("WORKDIR", "/"),
        }

    def pack(self, tags: list[str]) -> None:
        pack(self.folder, tags, self.config)


def pack(folder: Path, tags: list[str], config: dict[str, object]) -> None:
    """Replaces the folder by FOLDER.tar, an image whose one layer is FOLDER/root."""
    run("tar", "--numeric-owner", "-C", "root", "-cf", "layer.tar", ".", cwd=folder)
    layers = {"type": "layers", "diff_ids": [f"sha256:{run('sha256sum', 'layer.tar', cwd=folder).split()[0]}"]}
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
    files = {
        "config.json": {"architecture": architecture, "os": "linux", "config": config, "rootfs": layers},
        "manifest.json": [{"Config": "config.json", "RepoTags": tags, "Layers": ["layer.tar"]}],
    }
    for name, content in files.items():
        (folder / name).write_text(json.dumps(content))
    run("tar", "-cf", f"{folder}.tar", "layer.tar", *files, cwd=folder)
    shutil.rmtree(folder)


def pack_pause(folder: Path) -> None:
    """The image of the process that holds a Pod's namespaces."""
    for file in ["/bin/sleep", *re.findall(r"/\S+", run("ldd", "/bin/sleep"))]:
        run("install", "-D", file, f"{folder}/root{file}")
    pack(folder, ["pause:local"], {"Entrypoint": ["/bin/sleep", "infinity"]})


def isolate():
    """Starts this program again with a network, mounts and process ids of its own. All its processes end with it."""
    if os.getpid() != 1:
        flags = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", ["unshare", *flags, sys.executable, *sys.argv])
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
