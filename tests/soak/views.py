"""Readers of views, and calls for the latest records."""

import time
from collections.abc import Callable

from checkers import ViewOrder, check_latest, check_record
from clients import Record, verified
from launcher import User
from readers import Reader
from records import KEYS_PER_RANK, PARTITIONS, Stream, key_of

# The first record of one key of each rank up to 64. The rarest key comes less often than retention takes it.
SHOWN = [((1 << power) - 1) * KEYS_PER_RANK for power in range(7)]
SHOWN_KEYS = [key_of(first) for first in SHOWN]
# The calls also ask for these keys, which the view hides.
HIDDEN = [first + 5 for first in SHOWN]
PREFIXES = (b"2-", b"1-1")


def has_shown_key(number: int) -> bool:
    return key_of(number) in SHOWN_KEYS


def has_prefix(number: int) -> bool:
    return key_of(number).startswith(PREFIXES)


class ViewReader(Reader):
    def __init__(self, name: str, user: User, stream: Stream, view: str, matches: Callable[[int], bool]) -> None:
        super().__init__(name, user, stream, view)
        self._shown = ViewOrder(matches, lambda number: stream.may_lack(number, time.time()))

    def see(self, record: Record) -> None:
        self._shown.see(*verified(self.stream, record))

    def progress(self) -> int:
        return min(*self._shown.next, self.stream.acknowledged)


def ask_latest(user: User, stream: Stream, view: str, turn: int) -> None:
    """Asks one partition of the stream or of its view. The offsets of the stream must be its numbers."""
    partition = PARTITIONS[turn % len(PARTITIONS)]
    topic, firsts = (view, SHOWN) if turn % 2 else (stream.topic, SHOWN + HIDDEN)
    keys = b",".join(map(key_of, SHOWN + HIDDEN)).decode()
    acknowledged = stream.acknowledged
    page = user.call(f"GET /topics/{topic}/latest?partition={partition}&keys={keys}")
    numbers = [int(item["offset"]) for item in page["items"]]
    for number, item in zip(numbers, page["items"], strict=True):
        check_record(stream, partition, number, (item["key"].encode(), item["value"].encode(), item["timestamp_ms"]))
    end = int(page["positions"][0]["offset"])
    check_latest(firsts, end, numbers, lambda number: stream.may_lack(number, time.time()))
    if end < acknowledged:
        # Only a fault excuses this: a new leader may not know the high watermark yet.
        raise RuntimeError(f"the latest records of {topic}-{partition} end at {end}, and not at {acknowledged}")
