"""What the kubelets report of each Pod, kept beyond the Pod's end."""

import contextlib
import os
import time
from pathlib import Path
from typing import Any

from control_plane import ControlPlane, condition


class Pod:
    """One Pod with one container. Its successor of the same name is another object."""

    def __init__(self, folder: Path, metadata: dict[str, Any]) -> None:
        self.folder = folder
        self.name, self.namespace, self.uid = metadata["name"], metadata["namespace"], metadata["uid"]
        self.restarts = 0
        self.exit_code: int | None = None
        self.ready_since: float | None = None
        self.stopped_at: float | None = None
        self.logs: dict[int, str] = {}

    def update(self, pod: dict[str, Any]) -> None:
        if condition(pod, "Ready")["status"] == "True":
            self.ready_since = self.ready_since or time.monotonic()
        if "deletionTimestamp" in pod["metadata"]:
            self.stopped_at = self.stopped_at or time.monotonic()
        for container in pod["status"].get("containerStatuses", []):
            self.restarts = max(self.restarts, container["restartCount"])
            if ended := container["state"].get("terminated"):
                self.exit_code = ended["exitCode"]

    def log(self) -> str:
        """The output of all starts that this has read. The kubelet keeps only the last two."""
        for path in self.folder.glob(f"machine-*/log/pods/*_{self.uid}/*/*.log"):
            with contextlib.suppress(FileNotFoundError):
                self.logs[int(path.stem)] = path.read_text(errors="replace")
        return "".join(text for _, text in sorted(self.logs.items()))

    def processes(self) -> list[Path]:
        """Those of our program in it. /proc has only the sandbox's processes."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if self.uid in (process / "cgroup").read_text() and "streambus" in (process / "comm").read_text():
                    found.append(process)
        return found

    def signal(self, number: int) -> bool:
        """Returns whether the program ran."""
        processes = self.processes()
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(process.name), number)
        return bool(processes)

    def uses_io_uring(self) -> bool:
        (process,) = self.processes()
        return "[io_uring]" in (process / "maps").read_text()


class Pods:
    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane
        self.seen: dict[str, Pod] = {}
        self.existing = plane.follow("/api/v1/pods", self.update)

    def update(self, pod: dict[str, Any]) -> None:
        self.seen.setdefault(pod["metadata"]["uid"], Pod(self.plane.folder, pod["metadata"])).update(pod)

    def running(self, namespace: str, name: str = "") -> list[Pod]:
        """The Pods that exist and have a name that begins like this."""
        pods = [pod for pod in list(self.seen.values()) if pod.uid in self.existing]
        return [pod for pod in pods if pod.namespace == namespace and pod.name.startswith(name)]

    def report(self) -> str:
        """What explains a failure. The sandbox leaves no file behind."""
        parts = [self.plane.kubectl("get", "pods,pvc,sbcluster", "--all-namespaces", "--output=wide")]
        parts += self.plane.kubectl("events", "--all-namespaces", "--types=Warning").splitlines()[-20:]
        for pod in list(self.seen.values()):
            if pod.uid in self.existing:
                parts += [f"== {pod.namespace}/{pod.name}", *pod.log().splitlines()[-30:]]
        return "\n".join(parts)


def assert_stopped_once(pods: dict[int, Pod]) -> None:
    ends = {node: (pod.restarts, pod.exit_code) for node, pod in pods.items()}
    assert set(ends.values()) == {(0, 0)}, f"each node must stop once, and cleanly; restarts and exit codes: {ends}"
