"""The Debian package in the guest, as an operator installs, configures and watches it."""

import collections
import re
import shlex
from dataclasses import dataclass

from guest import Guest

FILES = "/mnt/files"
DATA_DIRS = ("/var/lib/streambus/first/data", "/var/lib/streambus/second/data")
# One disk has XFS and one ext4. Both are below the directory that the unit may write.
INSTALL = f"""
mount -m -o ro LABEL=files {FILES}
dpkg --install {FILES}/streambus.deb
mkfs.xfs -q /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_first
mkfs.ext4 -q /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_second
for disk in first second; do mount -m /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_$disk /var/lib/streambus/$disk; done
"""
# Small log files keep the emulated disks from writing a gigabyte of zeros. Spinning would starve the other CPUs of an
# emulator that has fewer real ones.
SETTINGS = f"""
data.dirs = {list(DATA_DIRS)}
data.must_exist = true
storage.wal_file_bytes = "16MiB"
storage.memtable_bytes = "16MiB"
node.spin_us = 0
"""
AWAIT_HEALTH = """
until streambus health; do systemctl is-active streambus; sleep 1; done
"""


@dataclass(frozen=True)
class Thread:
    id: int
    name: str
    cpus: frozenset[int]


def parse_cpus(text: str) -> frozenset[int]:
    ranges = (item.split("-") for item in text.split(","))
    return frozenset(cpu for ends in ranges for cpu in range(int(ends[0]), int(ends[-1]) + 1))


class Server:
    def __init__(self, guest: Guest) -> None:
        self.run, self.attempt = guest.run, guest.attempt

    def install(self) -> None:
        self.run(INSTALL)

    def start_new(self, settings: str = "", unit: str = "") -> None:
        """Starts the unit on empty disks, with further settings and further lines for its `[Service]`."""
        self.run(f"""
            systemctl stop streambus
            rm -rf {" ".join(DATA_DIRS)}
            install -d -m 700 -o streambus -g streambus {" ".join(DATA_DIRS)}
            echo {shlex.quote(SETTINGS + settings)} >/etc/streambus/streambus.toml
            mkdir -p /etc/systemd/system/streambus.service.d
            cd /etc/systemd/system/streambus.service.d
            printf '[Service]\\nRestart=no\\n%s\\n' {shlex.quote(unit)} >test.conf
            systemctl daemon-reload
        """)
        self.start()

    def start(self) -> None:
        self.run("systemctl start streambus" + AWAIT_HEALTH)

    def unit_property(self, name: str) -> str:
        return self.run(f"systemctl show streambus --value --property {name}").strip()

    def log(self) -> str:
        """What the node has printed since its last start."""
        return self.run(f"journalctl --output cat _SYSTEMD_INVOCATION_ID={self.unit_property('InvocationID')}")

    def threads(self) -> list[Thread]:
        # A worker may end meanwhile.
        _, text = self.attempt(f"cat /proc/{self.unit_property('MainPID')}/task/*/status")
        found = re.findall(r"^Name:\t(.*?)$.*?^Pid:\t(\d+).*?^Cpus_allowed_list:\t(\S+)", text, re.M | re.S)
        return [Thread(int(number), name, parse_cpus(cpus)) for name, number, cpus in found]

    def heap_mib(self) -> list[float]:
        """The anonymous memory of the process on each NUMA node."""
        pages = collections.Counter[int]()
        for line in self.run(f"cat /proc/{self.unit_property('MainPID')}/numa_maps").splitlines():
            if "file=" not in line:
                pages.update({int(node): int(count) for node, count in re.findall(r" N(\d)=(\d+)", line)})
        return [pages[node] / 256 for node in (0, 1)]

    def memory_policies(self) -> set[str]:
        """The NUMA policies of all threads."""
        # A worker may end meanwhile.
        _, text = self.attempt(f"head -qn1 /proc/{self.unit_property('MainPID')}/task/*/numa_maps 2>/dev/null")
        return {line.split()[1] for line in text.splitlines()}
