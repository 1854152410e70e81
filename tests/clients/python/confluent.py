"""confluent-kafka-python (librdkafka): idempotent produce with every codec, assign, seek by time; groups; transactions."""

import sys
import time

import confluent_kafka
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

import groups
import records
import security
import transactions


def server(bootstrap):
    """The settings with which a client connects."""
    return {"bootstrap.servers": bootstrap, **security.librdkafka()}


def produce(bootstrap, topic, codec, expected):
    """Sends all records; each delivery report must name the partition and offset we expect."""
    wrong = []

    def delivered(want):
        def check(error, message):
            if error is not None:
                wrong.append(str(error))
            elif (message.partition(), message.offset()) != (want.partition, want.offset):
                wrong.append(f"{want} was reported at {message.partition()}/{message.offset()}")
        return check

    producer = Producer({**server(bootstrap), "enable.idempotence": True,
                         "compression.type": codec, "linger.ms": 5})
    for want in expected:
        producer.produce(topic, partition=want.partition, key=want.key, value=want.value,
                         headers=list(want.headers), timestamp=want.timestamp_ms, on_delivery=delivered(want))
        producer.poll(0)
    records.equal("records never delivered", 0, producer.flush(records.DEADLINE_S))
    records.equal("wrong deliveries", [], wrong[:3])


def consume(consumer, topic, offsets, count):
    """`count` records from the given offsets on, then the end of every partition."""
    consumer.assign([TopicPartition(topic, p, o) for p, o in offsets.items()])
    got, ended, deadline = [], set(), time.monotonic() + records.DEADLINE_S
    while len(ended) < len(offsets) and time.monotonic() < deadline:
        for message in consumer.consume(1000, 0.5):
            if message.error() is not None:
                if message.error().code() != confluent_kafka.KafkaError._PARTITION_EOF:
                    raise AssertionError(str(message.error()))
                ended.add(message.partition())
                continue
            kind, timestamp = message.timestamp()
            records.equal("timestamp type", confluent_kafka.TIMESTAMP_CREATE_TIME, kind)
            got.append(records.Record(message.partition(), message.offset(), timestamp, message.key(),
                                      message.value(), tuple(message.headers() or ())))
    records.equal("records until the end of each partition", count, len(got))
    return got


def round_trip(bootstrap, codec):
    """One codec, from topic creation to deletion."""
    admin = AdminClient(server(bootstrap))
    topic, base = records.topic_name("confluent", codec), records.base_ms()
    admin.create_topics([NewTopic(topic, records.PARTITIONS, -1)], operation_timeout=30)[topic].result()
    expected = records.records(base, codec)
    produce(bootstrap, topic, codec, expected)

    consumer = Consumer({**server(bootstrap), "group.id": topic, "enable.auto.commit": False,
                         "enable.partition.eof": True, "auto.offset.reset": "error", "fetch.wait.max.ms": 100})
    beginning = {p: 0 for p in range(records.PARTITIONS)}
    records.compare(expected, consume(consumer, topic, beginning, records.COUNT))
    when, offsets = records.middle(base)
    found = consumer.offsets_for_times([TopicPartition(topic, p, when) for p in offsets], timeout=30)
    records.equal("offsets by timestamp", offsets, {t.partition: t.offset for t in found})
    later = records.from_offsets(expected, offsets)
    got = consume(consumer, topic, offsets, len(later))
    records.compare(later, got)
    consumer.close()

    admin.delete_topics([topic], operation_timeout=30)[topic].result()
    wait_gone(admin, topic)


def wait_gone(admin, topic):
    """Deletion is done when the broker lists the topic no more."""
    deadline = time.monotonic() + 10
    while topic in admin.list_topics(timeout=10).topics:
        if time.monotonic() > deadline:
            raise AssertionError("the deleted topic is still listed")
        time.sleep(0.05)


def main(bootstrap):
    """All codecs."""
    for codec in records.CODECS:
        round_trip(bootstrap, codec)


class Member:
    """A consumer in a group."""

    def __init__(self, bootstrap, topic, settings):
        self.assignments = 0  # how often the group gave it partitions
        self._consumer = Consumer({**server(bootstrap), "group.id": topic, "enable.auto.commit": False,
                                   "auto.offset.reset": "earliest", "fetch.wait.max.ms": 100, **settings})
        self._consumer.subscribe([topic], on_assign=self._assigned)

    def _assigned(self, _consumer, _partitions):
        self.assignments += 1

    def poll(self):
        """What came, as (partition, offset)."""
        messages = self._consumer.consume(1000, 0.1)
        wrong = [str(message.error()) for message in messages if message.error()]
        records.equal("errors", [], wrong)
        return [(message.partition(), message.offset()) for message in messages]

    def partitions(self):
        """Its share."""
        return [partition.partition for partition in self._consumer.assignment()]

    def commit(self):
        """All that it read."""
        for partition in self._consumer.commit(asynchronous=False):
            records.equal("error of the commit", None, partition.error)

    def close(self):
        """Leaves the group."""
        self._consumer.close()


CLASSIC = {"heartbeat.interval.ms": 500, "session.timeout.ms": 10_000}
PROTOCOLS = {"range": {**CLASSIC, "partition.assignment.strategy": "range"},
             "sticky": {**CLASSIC, "partition.assignment.strategy": "cooperative-sticky"},
             "consumer": {"group.protocol": "consumer"}}


def group_topic(bootstrap, name):
    """A topic, and how to write to it."""
    topic = records.topic_name("confluent-group", name)
    admin = AdminClient(server(bootstrap))
    admin.create_topics([NewTopic(topic, groups.PARTITIONS, -1)], operation_timeout=30)[topic].result()
    producer = Producer(server(bootstrap))

    def write(partitions, count):
        for partition in range(partitions):
            for _ in range(count):
                producer.produce(topic, b"v", partition=partition)
        records.equal("records never delivered", 0, producer.flush(records.DEADLINE_S))

    return topic, write


def static(bootstrap, protocol):
    """A member that has a name comes back to its partitions, and the other one is not disturbed."""
    topic, write = group_topic(bootstrap, f"static-{protocol}")
    group = groups.Group(lambda name: Member(bootstrap, topic, {**PROTOCOLS[protocol], "group.instance.id": name}), write)
    group.join("a")
    group.join("b")
    group.round()
    share, assignments = group.members[0].partitions(), group.members[1].assignments
    group.leave()
    group.join("a")
    group.round()
    records.equal("partitions of the one that came back", share, group.members[1].partitions())
    records.equal("assignments of the other", assignments, group.members[0].assignments)
    group.leave()
    group.leave()


def main_groups(bootstrap):
    """All protocols."""
    for protocol, settings in PROTOCOLS.items():
        topic, write = group_topic(bootstrap, protocol)
        groups.run(lambda: Member(bootstrap, topic, settings), write)
    if not groups.BRIEF:
        static(bootstrap, "range")
        static(bootstrap, "consumer")


class Transactional:
    """A producer that has ended what the one before it left open."""

    def __init__(self, bootstrap, topic, group):
        self._topic, self._group = topic, group
        self._producer = Producer({**server(bootstrap), "transactional.id": topic})
        self._producer.init_transactions(records.DEADLINE_S)

    def begin(self):
        """Begins a transaction."""
        self._producer.begin_transaction()

    def write(self, values):
        """They are in the log, but not yet committed."""
        for value in values:
            self._producer.produce(self._topic, value)
        records.equal("records never delivered", 0, self._producer.flush(records.DEADLINE_S))

    def commit_offset(self, offset):
        """With the transaction."""
        self._producer.send_offsets_to_transaction([TopicPartition(self._topic, 0, offset)], self._group.consumer_group_metadata())

    def end(self, commit):
        """All or none."""
        (self._producer.commit_transaction if commit else self._producer.abort_transaction)(records.DEADLINE_S)


class Transactions:
    """The client of `transactions.py`."""

    def __init__(self, bootstrap):
        self._bootstrap, self._topic = bootstrap, records.topic_name("confluent", "transactions")
        admin = AdminClient(server(bootstrap))
        admin.create_topics([NewTopic(self._topic, 1, -1)], operation_timeout=30)[self._topic].result()
        self._group = Consumer({**server(bootstrap), "group.id": self._topic + "-group"})

    def producer(self):
        """One more with the same id."""
        return Transactional(self._bootstrap, self._topic, self._group)

    @staticmethod
    def is_fenced(error):
        """Whether another producer took the id over."""
        return isinstance(error, confluent_kafka.KafkaException) and error.args[0].code() == confluent_kafka.KafkaError._FENCED

    def offset(self):
        """What the group has committed."""
        return self._group.committed([TopicPartition(self._topic, 0)], records.DEADLINE_S)[0].offset

    def read(self, isolation):
        """All values that a reader of this isolation sees."""
        consumer = Consumer({**server(self._bootstrap), "group.id": self._topic, "enable.partition.eof": True,
                             "isolation.level": isolation, "fetch.wait.max.ms": 100})
        consumer.assign([TopicPartition(self._topic, 0, 0)])
        values, deadline = [], time.monotonic() + records.DEADLINE_S
        while time.monotonic() < deadline:
            message = consumer.poll(1)
            if message is None:
                continue
            if message.error():
                records.equal("error", confluent_kafka.KafkaError._PARTITION_EOF, message.error().code())
                consumer.close()
                return values
            values.append(message.value())
        raise AssertionError(f"no end of the partition, after {len(values)} records")


if __name__ == "__main__":
    version = confluent_kafka.version()
    records.report("confluent-kafka-python", version[0] if isinstance(version, tuple) else version,
                   {"records": main, "groups": main_groups, "transactions": lambda bootstrap: transactions.run(Transactions(bootstrap))})
