"""The faults. Each touches one node at a time, so no acknowledged record may be lost, also with `write.caching`."""

import dataclasses
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import time
from collections.abc import Callable, Iterator, Sequence

import disks
from checkers import require
from launcher import Bed, Node, wait_until
from load import Supervisor
from records import PARTITIONS

# Shorter than a node's session, longer than that, and longer than a replica may lag.
OUTAGES_S = (0, 2, 7, 15)
SICK_S = 30
FAILED_DISK = "failed-disk"


@dataclasses.dataclass
class Fault:
    supervisor: Supervisor
    bed: Bed
    node: Node
    seconds: int = 0

    def _run(self, *words: object) -> None:
        self.supervisor.patiently(self.bed.operator.run, *words)

    def _start_later(self) -> None:
        self.supervisor.sleep(self.seconds)
        self.node.start()

    def kill(self) -> None:
        self.node.kill()
        self._start_later()

    def kill_twice(self) -> None:
        """The second crash hits a node that recovers or catches up."""
        self.node.kill()
        self.node.spawn()
        self.supervisor.sleep(0.2 + self.seconds / 10)
        self.kill()

    def _stop(self) -> None:
        code = self.node.stop()
        require(code == 0, f"the node stopped with {code}: {self.node.last_words()}")

    def stop(self) -> None:
        self._stop()
        self._start_later()

    def freeze(self) -> None:
        os.kill(self.node.pid, signal.SIGSTOP)
        self.supervisor.sleep(self.seconds + 1)
        os.kill(self.node.pid, signal.SIGCONT)

    def lose_disk(self) -> None:
        self.node.kill()
        for directory in disks.directories(self.node):
            shutil.rmtree(directory)
        self._start_later()

    def fail_disk(self) -> None:
        """The node runs on without its second disk, and all loads must go on. Then the disk returns."""
        def has_noticed() -> bool:
            status, text = self.node.exchange("GET /health")
            return status == 200 and bool(json.loads(text)["failed_disks"])

        disks.fail(self.node)
        wait_until("the node reports its failed disk", has_noticed, every_s=0.5)
        self.supervisor.sleep(self.seconds)
        self.supervisor.catch_up()
        require(self.node.alive(), f"the node ended with its disk: {self.node.last_words()}")
        self._stop()
        wait_until("the disk is unmounted", lambda: disks.unmount(self.node))
        disks.mount(self.node)
        self.node.start()

    def sicken(self) -> None:
        """The node runs a third of the time. Its pauses are too short to take it out of service."""
        end = time.monotonic() + SICK_S + self.seconds
        while time.monotonic() < end:
            os.kill(self.node.pid, signal.SIGSTOP)
            time.sleep(0.2)
            os.kill(self.node.pid, signal.SIGCONT)
            self.supervisor.sleep(0.1)

    def reassign(self) -> None:
        """The node loses its replicas of three topics, and copies them anew."""
        numbers = [node.number for node in self.bed.nodes]
        for without in (self.node.number, None):
            for topic, partition in itertools.product(("events", "payments", "accounts"), PARTITIONS):
                nodes = [str(number) for number in numbers[partition:] + numbers[:partition] if number != without]
                self._run("partition", "move", topic, partition, "--to-nodes", ",".join(nodes))
            self.bed.await_health()

    def maintain(self) -> None:
        self._run("cluster", "maintenance", self.node.number)
        self.supervisor.sleep(self.seconds)
        self._run("cluster", "recommission", self.node.number)

    def switch_to(self, binary: str) -> None:
        self.node.binary = pathlib.Path(binary)
        self.stop()


RESTARTS = {"kill": Fault.kill, "double-kill": Fault.kill_twice, "stop": Fault.stop, "lost-disk": Fault.lose_disk,
            FAILED_DISK: Fault.fail_disk}
FAULTS: dict[str, Callable[[Fault], None]] = {
    **RESTARTS, "freeze": Fault.freeze, "reassignment": Fault.reassign, "maintenance": Fault.maintain,
    "sick-node": Fault.sicken}


def schedule(seed: int, kinds: Sequence[str]) -> Iterator[tuple[str, str, int, int]]:
    """The kind, cluster, node and length of each fault. Each kind comes once before any comes again."""
    dice = random.Random(seed)
    while True:
        for kind in dice.sample(kinds, len(kinds)):
            # Node 0 keeps its process, because a restart would hide a leak.
            number = dice.randrange(1 if kind in RESTARTS else 0, 3)
            yield kind, dice.choices(["east", "west"], [4, 1])[0], number, dice.choice(OUTAGES_S)
