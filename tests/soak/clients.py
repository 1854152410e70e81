"""What the stock clients of all loads have in common."""

import contextlib
import logging
import time
from collections.abc import Iterable, Iterator
from typing import Any

import confluent_kafka as kafka
from checkers import Violation, check_record, require
from launcher import User
from load import STALL_S
from records import PARTITIONS, Stream

# The client's own types allow None for each part of a record.
Record = Any


def config(user: User, name: str, **more: object) -> dict[str, Any]:
    common = {"client.id": name.replace(" ", "-"), "logger": logging.getLogger(name), "reconnect.backoff.max.ms": 1_000}
    return {**user.librdkafka(), **common, **{key.replace("_", "."): value for key, value in more.items()}}


def from_start(user: User, name: str, topic: str, partitions: Iterable[int] = PARTITIONS) -> kafka.Consumer:
    """A consumer of all committed records, outside any group."""
    consumer = kafka.Consumer(config(user, name, group_id="none", enable_auto_commit=False, check_crcs=True,
                                     auto_offset_reset="earliest"))
    consumer.assign([start_of(consumer, topic, partition) for partition in partitions])
    return consumer


def start_of(consumer: kafka.Consumer, topic: str, partition: int) -> kafka.TopicPartition:
    """With OFFSET_BEGINNING, librdkafka starts over when a frozen node answers its look-up late."""
    deadline = time.monotonic() + STALL_S
    while True:
        try:
            start, _ = consumer.get_watermark_offsets(kafka.TopicPartition(topic, partition), timeout=10)
            return kafka.TopicPartition(topic, partition, start)
        except kafka.KafkaException as error:
            require(time.monotonic() < deadline, f"{topic}-{partition} has no start: {error}")
            time.sleep(0.5)
        # If the leader in its cache has left the cluster, librdkafka never asks for the new one.
        with contextlib.suppress(kafka.KafkaException):
            consumer.list_topics(topic, timeout=10)


def without_errors(name: str, polled: Iterable[Record]) -> Iterator[Record]:
    """A client goes on by itself after most errors. If it does not, its load makes no progress."""
    for record in polled:
        if error := record.error():
            require(not error.fatal() and error.code() != kafka.KafkaError._BAD_MSG, str(error))
            logging.getLogger(name).warning(error)
        else:
            yield record


def number_of(record: Record) -> int:
    return int(dict(record.headers())["n"])


def verified(stream: Stream, record: Record) -> tuple[int, int]:
    """The partition and the number of a record that is as it was written."""
    place = record.partition(), number_of(record)
    try:
        check_record(stream, *place, (record.key(), record.value(), record.timestamp()[1]))
    except Violation as error:
        raise Violation(f"{error} (offset {record.offset()} of {record.topic()}, "
                        f"timestamp {record.timestamp()[1]})") from None
    return place
