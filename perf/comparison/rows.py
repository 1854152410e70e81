"""Load from librdkafka: what is done, with how much, and what figure comes out."""

import dataclasses
import re
import subprocess

RUN_TIMEOUT_S = 300
PRODUCED = re.compile(r"(\d+) delivered \(offset -?\d+, (\d+) failed\) in (\d+)ms")


class Void(Exception):
    """The run does not count."""


@dataclasses.dataclass(frozen=True)
class Row:
    """One row."""

    name: str
    records: int
    record_bytes: int
    partitions: int
    batch: tuple = ("batch.size=65536", "linger.ms=50")
    copies: int = 1


def call(command):
    """Its standard output; void if it fails."""
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          errors="replace", timeout=RUN_TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise Void(f"{command[0]} ended with {done.returncode}: {(done.stderr or done.stdout)[-300:].strip()}")
    return done.stdout


def _client(kit, broker, *words):
    return call([kit.client, broker.bootstrap, *words])


class Topic:
    """A topic for the length of one run."""

    def __init__(self, kit, broker, row):
        self.kit, self.broker, self.row, self.name = kit, broker, row, f"compare-{row.name}"

    def __enter__(self):
        _client(self.kit, self.broker, "create", self.name, self.row.partitions, f"copies={self.row.copies}")
        return self

    def __exit__(self, *_):
        _client(self.kit, self.broker, "delete", self.name)

    def holds(self, records, record_bytes):
        """Consumes all partitions from the beginning; offsets are dense and the counts are right, or it is void."""
        found = _client(self.kit, self.broker, "count", self.name, self.row.partitions).split()
        if found != [str(records), str(records * record_bytes)]:
            raise Void(f"{records} records of {record_bytes} were acknowledged, {found[0]} consumed")

    def fill(self, per_second=None):
        """Produces the row's records, acks=all; seconds from the first to the last acknowledgement."""
        row = self.row
        settings = [word for setting in row.batch for word in ("-X", setting)]
        settings += ["-r", per_second] if per_second else []
        out = call([self.kit.rdkafka_performance, "-P", "-q", "-t", self.name, "-b", self.broker.bootstrap, "-a", -1,
                     "-s", row.record_bytes, "-c", row.records, "-i", 600_000, *settings,
                     "-X", "queue.buffering.max.messages=2000000", "-X", "queue.buffering.max.kbytes=1048576"])
        found = PRODUCED.search(out)
        if not found or (int(found[1]), int(found[2])) != (row.records, 0):
            raise Void(f"not all was delivered: {out[-200:].strip()}")
        return int(found[3]) / 1e3
