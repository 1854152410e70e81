"""The faults. Each touches one node at a time, so no acknowledged record may be lost, also with `write.caching`."""

import dataclasses
import itertools
import os
import pathlib
import random
import shutil
import signal
from collections.abc import Callable, Iterator, Sequence

from checkers import require
from launcher import Bed, Node
from load import Supervisor
from records import PARTITIONS

# Shorter than a node's session, longer than that, and longer than a replica may lag.
OUTAGES_S = (0, 2, 7, 15)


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

    def stop(self) -> None:
        code = self.node.stop()
        require(code == 0, f"the node stopped with {code}: {self.node.last_words()}")
        self._start_later()

    def freeze(self) -> None:
        os.kill(self.node.pid, signal.SIGSTOP)
        self.supervisor.sleep(self.seconds + 1)
        os.kill(self.node.pid, signal.SIGCONT)

    def lose_disk(self) -> None:
        self.node.kill()
        shutil.rmtree(self.node.home / "data")
        self._start_later()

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


RESTARTS = {"kill": Fault.kill, "double-kill": Fault.kill_twice, "stop": Fault.stop, "lost-disk": Fault.lose_disk}
FAULTS: dict[str, Callable[[Fault], None]] = {
    **RESTARTS, "freeze": Fault.freeze, "reassignment": Fault.reassign, "maintenance": Fault.maintain}


def schedule(seed: int, kinds: Sequence[str]) -> Iterator[tuple[str, str, int, int]]:
    """The kind, cluster, node and length of each fault. Each kind comes once before any comes again."""
    dice = random.Random(seed)
    while True:
        for kind in dice.sample(kinds, len(kinds)):
            # Node 0 keeps its process, because a restart would hide a leak.
            number = dice.randrange(1 if kind in RESTARTS else 0, 3)
            yield kind, dice.choices(["east", "west"], [4, 1])[0], number, dice.choice(OUTAGES_S)
