"""A server in QEMU: two NUMA nodes, 8 CPUs and two NVMe disks. It is emulated, and has no network device."""

import base64
import pathlib
import select
import subprocess
from typing import Self

# The CPUs of each NUMA node.
NUMA_NODES = (frozenset(range(4)), frozenset(range(4, 8)))
NODE_MEMORY_MIB = 1_536
DISKS = ("first", "second")
DISK_BYTES = 4 << 30
# Emulation on a busy machine is a hundred times slower than a server.
COMMAND_SECONDS_MAX = 900


class Guest:
    """Boots `system`, with the disk `files` beside it. Its disks and the log of its console are in `home`."""

    def __init__(self, system: pathlib.Path, files: pathlib.Path, home: pathlib.Path) -> None:
        self.console = home / "console.log"
        flags = [
            ("-machine", "q35,accel=tcg"),
            ("-cpu", "max"),
            ("-smp", "8,sockets=2,cores=4"),
            ("-m", str(NODE_MEMORY_MIB * len(NUMA_NODES))),
            ("-display", "none"),
            ("-nic", "none"),
            ("-kernel", str(system / "kernel")),
            ("-initrd", str(system / "initrd")),
            ("-append", "root=LABEL=root rw console=ttyS0 quiet panic=-1 mitigations=off"),
            ("-drive", f"file={system / 'root'},format=raw,if=virtio,snapshot=on"),
            ("-drive", f"file={files},format=raw,if=virtio,readonly=on"),
            ("-serial", f"file:{self.console}"),
            ("-device", "virtio-serial"),
            ("-chardev", "stdio,id=commands,signal=off"),
            ("-device", "virtserialport,chardev=commands,name=commands"),
        ]
        for node, cpus in enumerate(NUMA_NODES):
            flags.append(("-object", f"memory-backend-ram,id=memory{node},size={NODE_MEMORY_MIB}M"))
            flags.append(("-numa", f"node,nodeid={node},cpus={min(cpus)}-{max(cpus)},memdev=memory{node}"))
        for name in DISKS:
            with open(home / name, "wb") as disk:
                disk.truncate(DISK_BYTES)
            flags.append(("-drive", f"file={home / name},format=raw,if=none,id={name},cache=unsafe"))
            flags.append(("-device", f"nvme,drive={name},serial={name}"))
        command = ["qemu-system-x86_64", "-nodefaults", "-no-reboot", *(word for flag in flags for word in flag)]
        self._qemu = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._qemu.kill()
        self._qemu.wait()

    def await_boot(self) -> None:
        assert self._read_line() == b"ready\n"

    def attempt(self, script: str) -> tuple[int, str]:
        """Runs a script of Bash as root. Returns its exit code and its output."""
        assert self._qemu.stdin
        self._qemu.stdin.write(base64.b64encode(script.encode()) + b"\n")
        self._qemu.stdin.flush()
        code, _, output = self._read_line().partition(b" ")
        return int(code), base64.b64decode(output).decode(errors="replace")

    def run(self, script: str) -> str:
        """The output of a script that must succeed."""
        code, output = self.attempt(script)
        assert code == 0, f"{script}\nended with {code}:\n{output[-4_000:]}"
        return output

    def _read_line(self) -> bytes:
        assert self._qemu.stdout
        if select.select([self._qemu.stdout], [], [], COMMAND_SECONDS_MAX)[0]:
            if line := self._qemu.stdout.readline():
                return line
        # A late answer would be taken for that of the next command.
        self._qemu.kill()
        raise ConnectionError(f"the guest does not answer:\n{self.console.read_text(errors='replace')[-4_000:]}")
