"""Members of consumer groups and of the share group. Each leaves after its lifetime, and a new one joins."""

import contextlib
import logging
import threading
import time

import confluent_kafka as kafka
from checkers import Acknowledgements, Coverage, GroupProgress, require
from clients import Record, config, number_of, verified, without_errors
from launcher import User
from load import Load
from readers import Reader
from records import Stream

LIFETIMES_S = (47, 311)
SHARE_GROUP, DEAD_LETTERS, DELIVERIES_MAX = "workers", "dlq.jobs", 6
# Of this many jobs, the first fails for good, and the second fails once.
JOBS_PER_LETTER = 20
CHECKERS = threading.Lock()


class Member(Load):
    stream: Stream

    def __init__(self, user: User, stream: Stream, protocol: str, group: GroupProgress, lifetime_s: int) -> None:
        super().__init__(f"{protocol} member for {lifetime_s} s", stream)
        self._group, self._lifetime_s, self._must_leave = group, lifetime_s, False
        self._config = config(user, self.name, group_id=protocol, group_protocol=protocol, enable_auto_commit=False,
                              auto_offset_reset="earliest")

    def _assigned(self, _: object, partitions: list[kafka.TopicPartition]) -> None:
        for one in partitions:
            self._group.assign(self.name, one.partition)

    def _poll(self, consumer: kafka.Consumer) -> Record:
        record = consumer.poll(0)
        if record is not None and (error := record.error()) and error.code() == kafka.KafkaError.NOT_COORDINATOR:
            # librdkafka never asks for these offsets again: https://github.com/confluentinc/librdkafka/issues/5586
            self._must_leave |= "Failed to fetch committed offsets" in error.str()
        return record

    def step(self) -> None:
        self._must_leave = False
        with contextlib.closing(kafka.Consumer(self._config)) as consumer:
            consumer.subscribe([self.stream.topic], on_assign=self._assigned)
            for _ in range(self._lifetime_s):
                end = time.monotonic() + 1
                # One record at a time: a batch could span two assignments.
                for record in without_errors(self.name, iter(lambda: self._poll(consumer), None)):
                    with CHECKERS:
                        self._group.see(self.name, *verified(self.stream, record))
                    # A member that lags must commit too, or it looks like one that gets no records.
                    if time.monotonic() > end:
                        break
                self._commit(consumer)
                if self._must_leave:
                    return
                time.sleep(max(0, end - time.monotonic()))

    def _commit(self, consumer: kafka.Consumer) -> None:
        try:
            for one in consumer.commit(asynchronous=False):
                if not one.error and one.offset >= 0:
                    self._group.committed[one.partition] = one.offset
        except kafka.KafkaException as error:
            if error.args[0].code() != kafka.KafkaError._NO_OFFSET:
                logging.getLogger(self.name).warning(error)

    def progress(self) -> int:
        return min(self._group.committed)


def is_poison(number: int) -> bool:
    """Such a job is released up to the delivery limit. The others that fail are rejected."""
    return number % (5 * JOBS_PER_LETTER) == 0


def verdict(number: int, deliveries: int) -> kafka.AcknowledgeType:
    if is_poison(number) or (number % JOBS_PER_LETTER, deliveries) == (1, 1):
        return kafka.AcknowledgeType.RELEASE
    return kafka.AcknowledgeType.ACCEPT if number % JOBS_PER_LETTER else kafka.AcknowledgeType.REJECT


class ShareMember(Load):
    stream: Stream

    def __init__(self, user: User, stream: Stream, handled: Coverage, ends: Acknowledgements, lifetime_s: int) -> None:
        super().__init__(f"share member for {lifetime_s} s", stream)
        self._handled, self._ends, self._lifetime_s = handled, ends, lifetime_s
        self._config = config(user, self.name, group_id=SHARE_GROUP, share_acknowledgement_mode="explicit")

    def step(self) -> None:
        end = time.monotonic() + self._lifetime_s
        with kafka.ShareConsumer(self._config) as consumer:
            consumer.subscribe([self.stream.topic])
            while time.monotonic() < end:
                try:
                    self._work(consumer)
                except kafka.KafkaException as error:
                    require(not error.args[0].fatal(), str(error))
                    logging.getLogger(self.name).warning(error)

    def _work(self, consumer: kafka.ShareConsumer) -> None:
        ended = []
        for record in without_errors(self.name, consumer.poll(0.5)):
            (partition, number), deliveries = verified(self.stream, record), record.delivery_count()
            require(deliveries <= DELIVERIES_MAX, f"delivery {deliveries} of record {number} in partition {partition}")
            consumer.acknowledge(record, how := verdict(number, deliveries))
            if how != kafka.AcknowledgeType.RELEASE:
                ended.append((partition, number))
            if how != kafka.AcknowledgeType.RELEASE or is_poison(number):
                with CHECKERS:
                    self._handled.see(partition, number)
        confirmed = {one.partition for one, error in consumer.commit_sync().items() if not error}
        with CHECKERS:
            for partition, number in ended:
                if partition in confirmed:
                    self._ends.confirm(partition, number)

    def progress(self) -> int:
        return min(self._handled.next)


class LetterReader(Reader):
    """Each job that fails has a dead letter, and no other."""

    def __init__(self, user: User, stream: Stream) -> None:
        super().__init__("dead letters", user, stream, DEAD_LETTERS)
        self._letters = Coverage()

    def see(self, record: Record) -> None:
        headers, number = dict(record.headers()), number_of(record)
        partition, offset = (int(headers[f"__dlq.errors.{name}"]) for name in ("partition", "offset"))
        require(number % JOBS_PER_LETTER == 0, f"a sound job has a letter: {headers}")
        require((offset, record.value()) == (number, self.stream.value(partition, number)), f"no true copy: {headers}")
        self._letters.see(partition, number // JOBS_PER_LETTER)

    def progress(self) -> int:
        return min(min(self._letters.next) * JOBS_PER_LETTER, self.stream.sent)
