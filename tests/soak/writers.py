"""Producers. They keep their rate: what a fault holds up is sent afterwards."""

import collections
import random
import time
from collections.abc import Callable

import confluent_kafka as kafka
from checkers import Order, require
from clients import Record, config
from launcher import User
from load import STALL_S, Load, Supervisor, say
from records import PARTITIONS, Stream, key_of

ABORTED = -1


class Writer(Load):
    """An idempotent producer that never gives up. So each record's offset is its number."""

    stream: Stream

    def __init__(self, supervisor: Supervisor, user: User, stream: Stream, codec: str, pause_s: float) -> None:
        super().__init__(f"writer of {stream.topic}", stream)
        self.latencies_s: collections.deque[float] = collections.deque(maxlen=10_000)
        self._supervisor, self._order, self._pause_s = supervisor, Order(), pause_s
        self._producer = kafka.Producer(config(user, self.name, enable_idempotence=True, message_timeout_ms=0,
                                               compression_type=codec) | {"on_delivery": self._delivered})

    def _delivered(self, error: object, record: Record) -> None:
        require(not error, f"a record was refused: {error}")
        # The client knows no offset if only the answer for a later batch has arrived.
        partition, offset = record.partition(), record.offset()
        self._order.see(partition, self._order.next[partition] if offset is None or offset < 0 else offset)
        self.stream.acknowledged = min(self._order.next)
        self.latencies_s.append(record.latency())

    def step(self) -> None:
        for number in range(self.stream.sent, self._supervisor.due(self.stream)):
            self.stream.sent = number + 1
            send(self._producer, self.stream, number, number)
        # A record's latency runs until its report is polled.
        end = time.monotonic() + self._pause_s
        while (left_s := end - time.monotonic()) > 0.001:
            self._producer.poll(left_s)

    def progress(self) -> int:
        return self.stream.acknowledged


class Transactor(Load):
    """Each transaction spans all partitions. Some are aborted, and some are left open for a successor to fence."""

    stream: Stream

    def __init__(self, supervisor: Supervisor, user: User, stream: Stream, seed: int, pause_s: float) -> None:
        super().__init__(f"transactions of {stream.topic}", stream)
        self._supervisor, self._user, self._dice, self._pause_s = supervisor, user, random.Random(seed), pause_s
        self._producer = self._connect()

    def _connect(self) -> kafka.Producer:
        producer = kafka.Producer(config(self._user, self.name, transactional_id=self.stream.topic,
                                         transaction_timeout_ms=STALL_S * 1_000))
        resolve(producer.init_transactions)
        return producer

    def step(self) -> None:
        time.sleep(self._pause_s)
        numbers = range(self.stream.acknowledged, self._supervisor.due(self.stream))
        if not numbers:
            return
        fate = self._dice.choices(["commit", "abort", "leave"], [75, 23, 2])[0]
        self._producer.begin_transaction()
        for number in numbers:
            send(self._producer, self.stream, number, number if fate == "commit" else ABORTED)
        self._producer.flush()
        if fate == "commit":
            self._commit(numbers.stop)
        elif fate == "abort":
            resolve(self._producer.abort_transaction)
        else:
            self._producer = self._connect()

    def _commit(self, count: int) -> None:
        began, self.stream.sent = time.monotonic(), count
        try:
            resolve(self._producer.commit_transaction)
            self.stream.acknowledged = count
        except kafka.KafkaException as error:
            if not error.args[0].txn_requires_abort() or self._supervisor.is_calm_since(began):
                raise
            say(f"  a transaction must abort: {error}")
            resolve(self._producer.abort_transaction)

    def progress(self) -> int:
        return self.stream.acknowledged


def send(producer: kafka.Producer, stream: Stream, number: int, label: int) -> None:
    for partition in PARTITIONS:
        producer.produce(stream.topic, stream.value(partition, number), key_of(number), partition,
                         timestamp=stream.timestamp_ms(number), headers={"n": str(label)})


def resolve(call: Callable[[], None]) -> None:
    """Repeats a step of a transaction until its outcome is known. The supervisor limits the time."""
    while True:
        try:
            return call()
        except kafka.KafkaException as error:
            if not error.args[0].retriable():
                raise
            time.sleep(0.2)
