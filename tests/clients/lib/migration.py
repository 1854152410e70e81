"""Moves topics and groups from Apache Kafka to the broker with `streambus mirror`."""

import pathlib
import subprocess
import time
from collections.abc import Iterator

from launcher import READY_S, Node

from lib import kafka, tools
from lib.outcome import Outcome

NAME = "migration"
STEP_TIMEOUT_S = 400
SETTINGS = "log.cleaner.backoff.ms=100\ngroup.initial.rebalance.delay.ms=0\noffsets.topic.num.partitions=2\n" \
           "transaction.state.log.num.partitions=2\n"


class Source(kafka.Kafka):
    """A Kafka that can restart, which raises its leader epochs above those of a new topic."""

    def restart(self) -> None:
        self._process.terminate()
        self._process.wait(READY_S)
        with open(self._log, "ab") as log:
            self._process = subprocess.Popen(self._java("kafka.Kafka"), stdin=subprocess.DEVNULL, stdout=log,
                                             stderr=log, cwd=self._home, start_new_session=True)
        deadline = time.monotonic() + 2 * READY_S
        while not self._accepts():
            if self._process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"Kafka did not start again, see {self._log}")
            time.sleep(0.1)


def step(*words: object) -> Outcome:
    """Runs one step of the Python program."""
    command = [str(word) for word in (tools.python(), tools.HERE / "python" / "migration.py", *words)]
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=STEP_TIMEOUT_S, check=False, env=tools.quiet_environment())
    except subprocess.TimeoutExpired:
        return Outcome(NAME, "FAIL", f"{words[0]} took more than {STEP_TIMEOUT_S} s")
    if done.returncode == 0:
        return Outcome(NAME, "PASS", done.stdout.strip())
    return Outcome(NAME, "FAIL", " ".join(done.stderr.split())[-900:])


def share_group(binary: pathlib.Path, source: str, target: str) -> Outcome:
    """Our share consumer does half of the work at Kafka, and the rest after the move."""
    def command(address: str, line: str, lines: str = "") -> str:
        done = subprocess.run([binary, *line.split(), "-b", address], input=lines, capture_output=True, text=True,
                              timeout=STEP_TIMEOUT_S, check=False)
        assert done.returncode == 0, f"{line}: {done.stderr}"
        return done.stdout
    command(source, "topic create jobs -p 1")
    command(source, "topic produce jobs", "a\nb\nc\nd\n")
    command(source, "group config set crew share.delivery.count.limit=7")
    command(source, "group seek crew --share --topic jobs --to 1")
    assert command(source, "topic consume jobs --share-group crew -n 1") == "b\n"
    command(target, f"mirror create queue --source {source} --topics jobs --groups crew --no-schemas")
    command(target, "mirror promote queue")
    assert " 7 " in command(target, "group config get crew share.delivery.count.limit")
    rest = "".join(command(target, "topic consume jobs --share-group crew").split())
    # The start offset that Kafka tells may trail.
    return Outcome(f"{NAME} of a share group", "PASS" if rest in ("cd", "bcd") else "FAIL", f"then came {rest}")


def run(binary: pathlib.Path, broker: Node, logs: pathlib.Path) -> Iterator[Outcome]:
    """The whole story."""
    with Source(logs, "kafka-source", SETTINGS) as source:
        outcome = step("create", source.bootstrap)
        if outcome.result == "PASS":
            source.restart()
            outcome = step("move", source.bootstrap, broker.bootstrap["core"], binary, kafka.classpath())
        yield outcome
        yield share_group(binary, source.bootstrap, broker.bootstrap["core"])
