"""An idempotent producer, a transactional producer and a group of two consumers, each in a thread, at a light pace."""

import contextlib
import faulthandler
import itertools
import logging
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor


from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from faults.history import NO_OFFSET, PLAIN, TOPICS, TRANSACTED, History, Record
from lib.cluster import wait_until

PARTITIONS = 6
RECORD_BYTES = 4_000
PRODUCE_EVERY_S, TRANSACT_EVERY_S, COMMIT_EVERY_S = 0.005, 0.05, 0.2
# A copy may lag for 10 s, and a client may need several timeouts to find a node that works.
PROCEED_S = 40
CALL_S = 5
# With the default timeouts, a client waits a minute for a silent node.
CLIENT = {"socket.timeout.ms": 3_000, "socket.connection.setup.timeout.ms": 3_000, "reconnect.backoff.max.ms": 500,
          "topic.metadata.refresh.interval.ms": 2_000, "metadata.max.age.ms": 900_000}
# When librdkafka 2.16 bootstraps again after all brokers were down, it keeps a closed handle as the group's coordinator.
# `send_offsets_to_transaction` then waits forever, and sends no request.
PRODUCER = {"enable.idempotence": True, "request.timeout.ms": 2_000, "metadata.recovery.strategy": "none"}
CONSUMER = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "isolation.level": "read_committed",
            "session.timeout.ms": 6_000, "heartbeat.interval.ms": 500, "max.poll.interval.ms": 15_000,
            "check.crcs": True}
CLIENTS = (*(f"producer of partition {index}" for index in range(PARTITIONS)), "transactions", "group")


def value(number):
    """The value of a record."""
    return b"%*d" % (RECORD_BYTES, number)


def record(message):
    """What the history keeps of a message."""
    offset = NO_OFFSET if message.offset() is None else message.offset()
    return Record((message.topic(), message.partition()), offset, int(message.value()))


def retried(call, *arguments):
    """Repeats a call of the transactional API until its outcome is known."""
    while True:
        try:
            return call(*arguments, CALL_S)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise
            logging.info("%s is repeated: %s", call.__name__, error)


def send_offsets(producer, *arguments):
    """Raises TimeoutError if librdkafka ignores its own timeout, which it does if the coordinator has left the
    metadata: https://github.com/confluentinc/librdkafka/issues/5511"""
    return ThreadPoolExecutor(1).submit(producer.send_offsets_to_transaction, *arguments).result(4 * CALL_S)


class Workload:
    """Runs from its creation until `finish`. Anything in `errors` fails the scenario."""

    def __init__(self, bootstrap):
        self.history, self.errors, self.waits = History(), [], []
        self._settings = {**CLIENT, "bootstrap.servers": bootstrap}
        if contexts := os.environ.get("CLIENT_DEBUG"):
            self._settings["debug"] = contexts
        # For each client: when its latest successful operation began.
        self._succeeded = dict.fromkeys(CLIENTS, 0)
        # For each partition: the latest offset that the group has committed.
        self._offsets = {}
        self._writes = self._reads = True
        self._writers = [self._spawn(self._produce), self._spawn(self._transact)]
        self._readers = [self._spawn(self._consume) for _ in range(2)]

    def _spawn(self, work):
        def guarded():
            try:
                work()
            except Exception as error:  # noqa: BLE001: no client may end with an error
                logging.exception("a client ended")
                self.errors.append(f"{work.__name__.strip('_')}: {error}")
        thread = threading.Thread(target=guarded, daemon=True)
        thread.start()
        return thread

    def proceeds(self, when):
        """Each client must complete an operation that begins from now on. If one does not, the scenario fails, but it
        continues: the records are still checked."""
        logging.info("waiting for the clients %s", when)
        began = time.monotonic()
        while stuck := [name for name in CLIENTS if self._succeeded[name] < began]:
            assert all(thread.is_alive() for thread in self._writers + self._readers), f"{when}: {self.errors}"
            if time.monotonic() - began > PROCEED_S:
                self.errors.append(f"stuck for {PROCEED_S} s {when}: {', '.join(stuck)}")
                logging.error(self.errors[-1])
                faulthandler.dump_traceback()
                break
            time.sleep(0.05)
        self.waits.append((time.monotonic() - began, when))

    def finish(self):
        """Stops the producers, lets the group read the rest, and stops it."""
        self._writes = False
        wait_until("the producers have all answers", lambda: not any(one.is_alive() for one in self._writers))
        # The checkers say which records are missing.
        with contextlib.suppress(RuntimeError):
            wait_until("the group has read all", self.history.all_read, PROCEED_S)
        self._reads = False
        wait_until("the members have left", lambda: not any(one.is_alive() for one in self._readers))

    def _produce(self):
        producer, sent = Producer({**self._settings, **PRODUCER, "message.timeout.ms": 0}), []

        def delivered(error, message):
            assert not error, error
            self.history.acknowledged.add(record(message))
            self._succeeded[CLIENTS[message.partition()]] = sent[record(message).number]

        while self._writes:
            sent.append(time.monotonic())
            producer.produce(PLAIN, value(len(sent) - 1), partition=len(sent) % PARTITIONS, on_delivery=delivered)
            time.sleep(PRODUCE_EVERY_S)
            producer.poll(0)
        producer.flush()

    def _transactional_producer(self):
        """It aborts the open transaction of the last one."""
        producer = Producer({**self._settings, **PRODUCER, "transactional.id": "writer"})
        retried(producer.init_transactions)
        return producer

    def _transact(self):
        """Each transaction also commits its number as an offset. Every third one is aborted."""
        producer = self._transactional_producer()
        group = Consumer({**self._settings, **CONSUMER, "group.id": "writer"})
        for number in itertools.takewhile(lambda _: self._writes, itertools.count()):
            began = time.monotonic()
            try:
                written = self._try_transaction(producer, group, number)
            except TimeoutError:
                logging.info("transaction %d hangs in the client, which is replaced", number)
                producer = self._transactional_producer()
                self.history.aborted.add(number)
                continue
            if written:
                self.history.committed.add(number)
                self.history.acknowledged.update(written)
                self._succeeded["transactions"] = began
            else:
                retried(producer.abort_transaction)
                self.history.aborted.add(number)
            time.sleep(TRANSACT_EVERY_S)
            for offset in committed(group, [(PLAIN, 0)]).values():
                wanted = max(self.history.committed, default=-1)
                if offset != wanted:
                    self.errors.append(f"a transaction committed offset {wanted}, and the group has {offset}")
        group.close()

    @staticmethod
    def _try_transaction(producer, group, number):
        """The records if it was committed, or None if it must be aborted."""
        written = []
        try:
            producer.begin_transaction()
            for index in range(PARTITIONS):
                producer.produce(TRANSACTED, value(number), partition=index,
                                 on_delivery=lambda _, message: written.append(record(message)))
            producer.flush()
            retried(send_offsets, producer, [TopicPartition(PLAIN, 0, number)], group.consumer_group_metadata())
            if number % 3 == 1:
                return None
            retried(producer.commit_transaction)
        except KafkaException as error:
            if not error.args[0].txn_requires_abort():
                raise
            logging.info("transaction %d must be aborted: %s", number, error)
            return None
        return written

    def _consume(self):
        consumer = Consumer({**self._settings, **CONSUMER, "group.id": "readers"})
        # The next offset of each partition that this member has read since its last assignment.
        positions = {}
        consumer.subscribe(list(TOPICS), on_revoke=lambda *_: positions.clear())
        while self._reads:
            time.sleep(COMMIT_EVERY_S)
            began, has_read = time.monotonic(), False
            while (message := consumer.poll(0)) is not None:
                if message.error():
                    assert not message.error().fatal(), message.error()
                    logging.info("a member got %s", message.error())
                    continue
                one, has_read = record(message), True
                if one.offset < positions.get(one.partition, 0):
                    self.errors.append(f"a member went back from offset {positions[one.partition]} to {one}")
                positions[one.partition] = one.offset + 1
                self.history.read.add(one)
            # Before the commit, which would hide a lost offset.
            self._check_offsets(consumer)
            if has_read and positions and self._commit(consumer, positions):
                self._succeeded["group"] = began
        consumer.close()

    def _check_offsets(self, consumer):
        known = dict(self._offsets)
        for partition, offset in committed(consumer, known).items():
            if offset < known[partition]:
                self.errors.append(f"the group's offset of {partition} went back from {known[partition]} to {offset}")

    def _commit(self, consumer, positions):
        try:
            answers = consumer.commit(offsets=[TopicPartition(*partition, offset)
                                               for partition, offset in positions.items()], asynchronous=False)
        except KafkaException as error:
            logging.info("a commit failed: %s", error)
            return False
        self._offsets.update({(one.topic, one.partition): one.offset for one in answers if not one.error})
        return not any(one.error for one in answers)

    @staticmethod
    def read_all(bootstrap):
        """The committed records of all partitions."""
        consumer = Consumer({**CONSUMER, "bootstrap.servers": bootstrap, "group.id": "checker",
                             "enable.partition.eof": True, "fetch.wait.max.ms": 20})
        left, log = set(itertools.product(TOPICS, range(PARTITIONS))), []
        consumer.assign([TopicPartition(*partition, OFFSET_BEGINNING) for partition in left])
        while left:
            message = consumer.poll(PROCEED_S)
            assert message is not None, f"a consumer does not reach the end of {sorted(left)}"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                left.discard((message.topic(), message.partition()))
            else:
                log.append(record(message))
        consumer.close()
        return log


def committed(consumer, partitions):
    """The group's offsets, with -1 for none. Those that the coordinator does not tell now are left out."""
    try:
        answers = consumer.committed([TopicPartition(*one) for one in partitions], CALL_S) if partitions else []
    except KafkaException as error:
        logging.info("the offsets are not available: %s", error)
        return {}
    return {(one.topic, one.partition): max(-1, one.offset) for one in answers if not one.error}
