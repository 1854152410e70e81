"""The images of k8s/Containerfile without a container engine: their files in a folder, and their processes."""

import contextlib
import json
import os
import re
import subprocess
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
        self.entrypoint, self.arguments = json.loads(said["ENTRYPOINT"]), json.loads(said.get("CMD", "[]"))
        self.env = dict(pair.split("=") for pair in said["ENV"].split())
        self.user, self.group = map(int, said["USER"].split(":"))
        self.working_folder = said.get("WORKDIR", "/")

    def start(self, folder, log, network=None, files=None, **plan):
        """Starts a container with a read-only root. `files` are added to that; `plan` is what container.py takes."""
        root = folder / "root"
        if not root.exists():
            run("cp", "--archive", "--link", self.folder / "root", root)
        for path, text in (files or {}).items():
            (root / path).write_text(text)
        defaults = {
            "root": str(root),
            "hostname": "container",
            "user": self.user,
            "groups": [self.group],
            "command": self.entrypoint + self.arguments,
            "folder": self.working_folder,
            "blocks_io_uring": True,
        }
        (folder / "plan.json").write_text(json.dumps(defaults | plan | {"env": self.env | plan.get("env", {})}))
        command = ["nsenter", f"--net=/run/netns/{network}"] if network else []
        command += ["unshare", "--mount", "--uts", "--ipc", "--pid", "--fork"]
        command += [sys.executable, "-S", Path(__file__).with_name("container.py"), folder / "plan.json"]
        with open(log, "ab") as output:
            return Container(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output))


class Container:
    def __init__(self, parent):
        self.parent = parent

    def signal(self, number):
        """Signals the container's first process, which is the only child of `unshare`."""
        while self.parent.poll() is None:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if child := Path(f"/proc/{self.parent.pid}/task/{self.parent.pid}/children").read_text():
                    return os.kill(int(child), number)

    def exit_code(self):
        code = self.parent.poll()
        return code if code is None or code >= 0 else 128 - code


def isolate():
    """Starts this program again with a network, mounts and process ids of its own. All its processes end with it."""
    if os.getpid() != 1:
        flags = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
        os.execvp("unshare", ["unshare", *flags, sys.executable, *sys.argv])
    run("ip", "link", "set", "lo", "up")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
