"""Consumers outside groups."""

import contextlib
import json
import time
from collections.abc import Iterable

from checkers import Order, Totals, require
from clients import Record, from_start, verified, without_errors
from launcher import User
from load import STALL_S, Load
from records import PARTITIONS, Stream


class Reader(Load):
    """Follows a stream, or another topic that derives from it."""

    stream: Stream

    def __init__(self, name: str, user: User, stream: Stream, topic: str = "",
                 partitions: Iterable[int] = PARTITIONS) -> None:
        super().__init__(name, stream)
        self._consumer, self._order = from_start(user, name, topic or stream.topic, partitions), Order()

    def step(self) -> None:
        for record in without_errors(self.name, self._consumer.consume(1_000, 0.3)):
            self.see(record)

    def see(self, record: Record) -> None:
        self._order.see(*verified(self.stream, record))

    def progress(self) -> int:
        return min(self._order.next)


class CopyReader(Reader):
    SQL = "INSERT INTO copies SELECT p, n, pad FROM orders"

    def see(self, record: Record) -> None:
        row = json.loads(record.value())
        require(row == self.stream.row(row["p"], row["n"]), f"nobody wrote {row}")
        self._order.see(row["p"], row["n"])


class TotalsReader(Reader):
    SQL = "INSERT INTO totals SELECT p, count(*) AS records, sum(n) AS total, max(n) AS newest FROM payments GROUP BY p"

    def __init__(self, user: User, stream: Stream) -> None:
        super().__init__("query totals", user, stream, "totals")
        self._totals = Totals()

    def see(self, record: Record) -> None:
        self._totals.see(json.loads(record.value()))

    def progress(self) -> int:
        return min(self._totals.next)


def scan(user: User, stream: Stream, topic: str, count: int) -> int:
    """Verifies what is left of the first `count` records. Returns how many are overdue for removal."""
    order, overdue = Order(lambda number: stream.may_lack(number, time.time())), 0
    began = time.time()
    # Tells a partition that stands still from a machine that is too slow.
    last_read = dict.fromkeys(PARTITIONS, began)
    with contextlib.closing(from_start(user, "scan", topic)) as consumer:
        while min(order.next) < count:
            silent_s = [round(time.time() - at) for at in last_read.values()]
            require(time.time() < began + STALL_S / 2,
                    f"{topic} ends at {order.next}, and not at {count}; its last records came {silent_s} s ago")
            for record in without_errors("scan", consumer.consume(1_000, 0.3)):
                partition, number = verified(stream, record)
                order.see(partition, number)
                last_read[partition] = time.time()
                overdue += stream.is_overdue(number, began)
    return overdue
