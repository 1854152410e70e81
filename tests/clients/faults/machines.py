"""Gives each node a network namespace and a disk of its own, and breaks them."""

import contextlib
import errno
import fcntl
import os
import pathlib
import struct
import tempfile
import uuid

from lib import tools
from lib.cluster import Cluster

DISK_BYTES = 512 << 20
# Small files, so that a light load makes the nodes write tables and reuse their write-ahead logs.
SETTINGS = {
    "STREAMBUS_STORAGE__WAL_FILE_BYTES": str(4 << 20),
    "STREAMBUS_STORAGE__MEMTABLE_BYTES": str(1 << 20),
    "STREAMBUS_TOPICS__MIN_INSYNC_REPLICAS": "2",
    "STREAMBUS_GROUPS__INITIAL_REBALANCE_DELAY_MS": "0",
}
# No interface has this hardware address. Packets to it vanish, and their sender gets no error.
NOWHERE = "02:00:00:00:00:01"
EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH = 0x8004587D, 2
BLKIO = pathlib.Path("/sys/fs/cgroup/blkio")


def ip(words):
    """Runs `ip`."""
    tools.run(["ip", *words.split()])


def listening(number):
    """The address at which a node accepts connections."""
    return f"10.0.0.{10 + number}"


def calling(number):
    """The address from which a node opens connections. With two addresses, a fault can hit one direction only."""
    return f"10.0.0.{110 + number}"


class Disk:
    """An ext4 file system on a loop device."""

    def __init__(self):
        self.path = pathlib.Path(tempfile.mkdtemp())
        self._image = self.path.with_suffix(".img")
        tools.run(["mkfs.ext4", "-q", "-m0", "-b4096", self._image, f"{DISK_BYTES >> 10}k"])
        tools.run(["mount", "-o", "loop", self._image, self.path])

    def lose_power(self):
        """Drops what the file system has not synced. Each later operation fails."""
        root = os.open(self.path, os.O_RDONLY)
        fcntl.ioctl(root, EXT4_IOC_SHUTDOWN, struct.pack("I", EXT4_GOING_FLAGS_NOLOGFLUSH))
        os.close(root)

    def remount(self):
        """Replays the journal, as a boot does. False while the kernel still closes the files of a killed process."""
        try:
            tools.run(["umount", self.path])
        except tools.Broken:
            return False
        tools.run(["mount", "-o", "loop", self._image, self.path])
        return True

    @contextlib.contextmanager
    def full(self):
        """Another program takes all free blocks."""
        with tempfile.TemporaryFile(dir=self.path) as filler:
            try:
                os.posix_fallocate(filler.fileno(), 0, DISK_BYTES)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
            assert os.statvfs(self.path).f_bavail < 256, "the disk is not full"
            yield

    @contextlib.contextmanager
    def slow(self, pid, writes_per_second):
        """Limits the writes of a process."""
        if not os.access(BLKIO / "blkio.throttle.write_iops_device", os.W_OK):
            raise tools.Missing("a slow disk needs the blkio controller of cgroup v1")
        memberships = pathlib.Path("/proc/self/cgroup").read_text()
        parent = BLKIO / memberships.split(":blkio:/")[1].split("\n")[0]
        group, device = parent / f"streambus-{uuid.uuid4().hex}", self.path.stat().st_dev
        limit, numbers = group / "blkio.throttle.write_iops_device", f"{os.major(device)}:{os.minor(device)}"
        group.mkdir()
        try:
            limit.write_text(f"{numbers} {writes_per_second}")
            (group / "cgroup.procs").write_text(str(pid))
            yield
        finally:
            limit.write_text(f"{numbers} 0")
            (parent / "cgroup.procs").write_text(str(pid))
            group.rmdir()


class Machines(Cluster):
    """A cluster whose nodes are joined by a bridge. Clients reach every node, also during a partition."""

    def __init__(self, binary, logs, name, count):
        super().__init__(binary, logs, name, SETTINGS, count)
        self.disks = {}
        # `ip netns` keeps its names here.
        tools.run(["mount", "-t", "tmpfs", "tmpfs", "/run"])
        ip("link set lo up")
        # Without an address of its own, a bridge changes it when a node is added.
        ip("link add name switch address 02:00:00:00:00:02 up type bridge")
        ip("address add 10.0.0.1/24 dev switch")

    def place(self, number):
        space = f"node{number}"
        ip(f"netns add {space}")
        ip(f"link add name {space} master switch up type veth peer name eth0 netns {space}")
        # The kernel opens connections from the first address.
        for address in (calling(number), listening(number)):
            ip(f"-n {space} address add {address}/24 dev eth0")
        for link in ("lo", "eth0"):
            ip(f"-n {space} link set {link} up")
        disk = self.disks[number] = Disk()
        return listening(number), ["nsenter", f"--net=/run/netns/{space}"], {"STREAMBUS_DATA__DIR": f"{disk.path}/data"}

    def others(self, node):
        """All nodes except this one."""
        return [other for other in self.nodes if other is not node]

    def partition(self, some, others):
        """No packet passes between the two sides."""
        pairs = [pair for one in some for other in others for pair in ((one, other), (other, one))]
        return dropping([(sender, address(to.number)) for sender, to in pairs for address in (listening, calling)])

    def one_way(self, callers, called):
        """Connections that `callers` open to `called` get no packet back. Those in the other direction work."""
        return dropping([(sender, calling(to.number)) for sender in called for to in callers])


@contextlib.contextmanager
def dropping(routes):
    """Drops the packets that each node sends to each address."""
    for node, address in routes:
        ip(f"-n node{node.number} neighbour replace {address} lladdr {NOWHERE} dev eth0 nud permanent")
    yield
    for node, address in routes:
        ip(f"-n node{node.number} neighbour delete {address} dev eth0")
