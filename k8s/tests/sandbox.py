"""Keeps kubelets in namespaces, cgroups and a folder, which all end with the program."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NoReturn

from control_plane import run, wait_for

CGROUPS = Path("/sys/fs/cgroup")
MACHINES = 3
MACHINE_MEMORY_BYTES_MAX = 5 << 30
NAMESPACES = ("--net", "--mount", "--uts", "--ipc", "--pid", "--kill-child", "--mount-proc")
# Debian's package of each program. k8s/with-tools has the others.
PACKAGES = {
    "containerd": "containerd",
    "runc": "runc",
    "/usr/lib/cni/bridge": "containernetworking-plugins",
    "iptables": "iptables",
    "ip": "iproute2",
    "strip": "binutils",
}
# A kubelet sets these at its start, so it gets plain files in their place. They have its values already:
# while one kubelet writes such a file, another one finds it empty and exits.
KUBELET_SYSCTLS = {
    "vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1,
    "kernel/keys/root_maxkeys": 1_000_000, "kernel/keys/root_maxbytes": 25_000_000,
}  # fmt: skip
FOLDER_VARIABLE = "POD_SANDBOX_FOLDER"


def skip(why: str) -> NoReturn:
    print(f"SKIP real Pods: {why}")
    sys.exit(77)


def enter() -> Path:
    """Starts this program again inside the sandbox. Only that start returns, with the folder."""
    if FOLDER_VARIABLE in os.environ and os.getppid() == 1:
        folder = Path(os.environ.pop(FOLDER_VARIABLE))
        hide_host(folder)
        return folder
    if os.geteuid() or subprocess.run(["unshare", *NAMESPACES, "--cgroup", "true"]).returncode:
        skip("they need root, and the right to make namespaces")
    install_packages()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))
    with contextlib.ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="streambus-pods-")))
        try:
            for machine in range(MACHINES):
                make_cgroups(folder / f"machine-{machine}", cleanup)
        except OSError as error:
            skip(f"they need cgroups of their own: {error}")
        # The shell is the first process, and reaps orphans. All others end with it.
        command = ["setpriv", "--pdeathsig=KILL", "unshare", *NAMESPACES, "bash", "-c", '"$@"; exit', "sandbox"]
        variables = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        inside = subprocess.Popen([*command, sys.executable, *sys.argv], env=variables | {FOLDER_VARIABLE: str(folder)})
        cleanup.callback(inside.kill)
        sys.exit(inside.wait())


def install_packages() -> None:
    def missing() -> list[str]:
        return [package for program, package in PACKAGES.items() if not shutil.which(program)]

    if missing() and shutil.which("apt-get"):
        for words in (["update"], ["install", "-y", "--no-install-recommends", *missing()]):
            subprocess.run(["apt-get", "-qq", *words], env=os.environ | {"DEBIAN_FRONTEND": "noninteractive"})
    if missing():
        skip(f"install Debian's {', '.join(missing())}")


def parent_cgroups() -> list[Path]:
    # In v2, a cgroup with processes, such as the caller's, cannot give controllers to children.
    if (CGROUPS / "cgroup.controllers").exists():
        if not {"cpu", "cpuset", "memory", "pids"} <= set((CGROUPS / "cgroup.subtree_control").read_text().split()):
            skip(f"{CGROUPS}/cgroup.subtree_control lacks cpu, cpuset, memory or pids")
        return [CGROUPS]
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return [CGROUPS / name.removeprefix("name=") / path.lstrip("/") for _, name, path in rows if name]


def make_cgroups(machine: Path, cleanup: contextlib.ExitStack) -> None:
    """Lists them in the file `cgroups` of the machine's folder."""
    groups = [parent / f"{machine.parent.name}-{machine.name}" for parent in parent_cgroups()]
    for group in groups:
        group.mkdir()
        # A cgroup is busy until its last process has ended.
        cleanup.callback(wait_for, f"the removal of {group}", lambda group=group: remove_cgroup(group))
        for name in ("cpuset.cpus", "cpuset.mems"):
            if (group.parent / name).exists():
                (group / name).write_text((group.parent / name).read_text())
        for name in ("memory.limit_in_bytes", "memory.max"):
            if (group / name).exists():
                (group / name).write_text(str(MACHINE_MEMORY_BYTES_MAX))
    machine.mkdir()
    (machine / "cgroups").write_text("".join(f"{group}\n" for group in groups))


def remove_cgroup(group: Path) -> bool:
    for path, _, _ in os.walk(group, topdown=False):
        os.rmdir(path)
    return not group.exists()


def hide_host(folder: Path) -> None:
    """Of the kernel's settings, only those of the sandbox's own network stay writable."""
    os.umask(0o022)
    for path in Path("/proc/sys").iterdir():
        if path.name != "net":
            run("mount", "--bind", "-o", "ro", path, path)
    for name, value in KUBELET_SYSCTLS.items():
        copy = folder / name.replace("/", ".")
        copy.write_text(f"{value}\n")
        run("mount", "--bind", copy, f"/proc/sys/{name}")
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    # With systemd, this is a link into the /run that is now hidden.
    resolver = Path("/etc/resolv.conf").resolve()
    if resolver.is_relative_to("/run"):
        resolver.parent.mkdir(parents=True, exist_ok=True)
        resolver.touch()
    (folder / "resolv.conf").touch()
    run("mount", "--bind", folder / "resolv.conf", resolver)
