"""Each record follows from its topic, its partition and its number. So a checker keeps counts, and no records."""

import dataclasses
import hashlib
import json
import time

PARTITIONS = range(3)
SCHEMA = json.dumps({"type": "record", "name": "Row", "fields": [
    {"name": "p", "type": "long"}, {"name": "n", "type": "long"}, {"name": "pad", "type": "string"}]})
KEYS_PER_RANK = 16
REMOVAL_S = 240


def avro_long(number: int) -> bytes:
    rest, encoded = number * 2, bytearray()
    while rest > 127:
        encoded.append(rest & 127 | 128)
        rest >>= 7
    return bytes([*encoded, rest])


def rank(number: int) -> int:
    """1, 2, 1, 4, 1, 2, 1, 8, ...: most keys are soon written again, and some must outlive many compactions."""
    block = number // KEYS_PER_RANK + 1
    return block & -block


def successor(number: int) -> int:
    """The next record with the same key."""
    return number + 2 * rank(number) * KEYS_PER_RANK


def key_of(number: int) -> bytes:
    return f"{rank(number)}-{number % KEYS_PER_RANK}".encode()


def latest_before(first: int, end: int) -> int | None:
    """The last record below `end` that has the key of `first`, which is the first record with that key."""
    return max(range(first, end, successor(first) - first), default=None)


@dataclasses.dataclass
class Stream:
    """The records of one topic. Each partition gets `rate` a second, and `sent` so far."""

    topic: str
    rate: int
    retention_s: int
    pad_bytes: int = 40
    is_compacted: bool = False
    schema_id: int | None = None
    began: float = dataclasses.field(default_factory=time.time)
    sent: int = 0
    acknowledged: int = 0

    def due(self, now: float) -> int:
        return int((now - self.began) * self.rate)

    def timestamp_ms(self, number: int) -> int:
        return int((self.began + (number + 1) / self.rate) * 1_000)

    def row(self, partition: int, number: int) -> dict[str, object]:
        pad = hashlib.shake_128(f"{self.topic} {partition} {number}".encode()).hexdigest(self.pad_bytes // 2)
        return {"p": partition, "n": number, "pad": pad}

    def value(self, partition: int, number: int) -> bytes | None:
        if self.is_compacted and number % 7 == 0:
            return None
        row = self.row(partition, number)
        if self.schema_id is None:
            return json.dumps(row).encode()
        pad = str(row["pad"]).encode()
        return b"".join([self.schema_id.to_bytes(5), *map(avro_long, (partition, number, len(pad))), pad])

    def may_lack(self, number: int, now: float) -> bool:
        """Whether retention or compaction may have removed the record. Both leave it for `retention_s`."""
        is_old = self.timestamp_ms(number) <= (now - self.retention_s) * 1_000
        return is_old and (not self.is_compacted or successor(number) < self.sent)

    def is_overdue(self, number: int, now: float) -> bool:
        """Whether retention or compaction has had ample time to remove the record."""
        cause = successor(number) if self.is_compacted else number
        return self.timestamp_ms(cause) < (now - self.retention_s - REMOVAL_S) * 1_000
