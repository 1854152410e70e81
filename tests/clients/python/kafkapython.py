"""kafka-python: idempotent produce with every codec, assign without a group, seek by time; groups; transactions."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

import kafka
from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.admin import KafkaAdminClient, NewTopic
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor

import groups
import records
import security
import transactions


def server(bootstrap):
    """The arguments with which a client connects."""
    return {"bootstrap_servers": bootstrap, **security.keywords()}


def produce(bootstrap, topic, codec, expected):
    """Sends all records; each answer must name the partition and offset we expect."""
    producer = KafkaProducer(**server(bootstrap), enable_idempotence=True, acks="all",
                             compression_type=None if codec == "none" else codec, linger_ms=5)
    sent = [producer.send(topic, value=r.value, key=r.key, partition=r.partition,
                          timestamp_ms=r.timestamp_ms, headers=list(r.headers)) for r in expected]
    producer.flush(records.DEADLINE_S)
    for want, future in zip(expected, sent):
        done = future.get(records.DEADLINE_S)
        records.equal("delivered at", (want.partition, want.offset), (done.partition, done.offset))
    producer.close()


def consume(consumer, topic, offsets, count):
    """`count` records from the given offsets on."""
    consumer.assign([TopicPartition(topic, p) for p in offsets])
    for partition, offset in offsets.items():
        consumer.seek(TopicPartition(topic, partition), offset)
    got, deadline = [], time.monotonic() + records.DEADLINE_S
    while len(got) < count and time.monotonic() < deadline:
        for batch in consumer.poll(timeout_ms=500).values():
            got += [records.Record(m.partition, m.offset, m.timestamp, m.key, m.value, tuple(m.headers))
                    for m in batch]
    return got


def round_trip(bootstrap, codec):
    """One codec, from topic creation to deletion."""
    topic, base = records.topic_name("kafka-python", codec), records.base_ms()
    admin = KafkaAdminClient(**server(bootstrap))
    admin.create_topics([NewTopic(topic, records.PARTITIONS, -1)])
    expected = records.records(base, codec, null_header=False)
    produce(bootstrap, topic, codec, expected)
    consumer = KafkaConsumer(**server(bootstrap), auto_offset_reset="none", enable_auto_commit=False)
    beginning = {p: 0 for p in range(records.PARTITIONS)}
    records.compare(expected, consume(consumer, topic, beginning, records.COUNT))
    when, offsets = records.middle(base)
    found = consumer.offsets_for_times({TopicPartition(topic, p): when for p in offsets})
    records.equal("offsets by timestamp", offsets, {t.partition: at.offset for t, at in found.items()})
    later = records.from_offsets(expected, offsets)
    records.compare(later, consume(consumer, topic, offsets, len(later)))
    consumer.close()
    admin.delete_topics([topic])
    deadline = time.monotonic() + 10
    while topic in admin.list_topics():
        if time.monotonic() > deadline:
            raise AssertionError("the deleted topic is still listed")
        time.sleep(0.05)
    admin.close()


def main(bootstrap):
    """All codecs."""
    for codec in records.CODECS:
        round_trip(bootstrap, codec)


class Member:
    """A consumer in a group."""

    def __init__(self, bootstrap, topic, assignor):
        self._consumer = KafkaConsumer(
            topic, **server(bootstrap), group_id=topic, enable_auto_commit=False, auto_offset_reset="earliest",
            heartbeat_interval_ms=500, partition_assignment_strategy=[assignor])

    def poll(self):
        """What came, as (partition, offset)."""
        batches = self._consumer.poll(timeout_ms=1000)
        return [(message.partition, message.offset) for batch in batches.values() for message in batch]

    def partitions(self):
        """Its share."""
        return [partition.partition for partition in self._consumer.assignment()]

    def commit(self):
        """All that it read."""
        self._consumer.commit()

    def close(self):
        """Leaves the group."""
        self._consumer.close()


def main_groups(bootstrap):
    """Each way to assign partitions."""
    producer = KafkaProducer(**server(bootstrap))

    def write(topic, partitions, count):
        sent = [producer.send(topic, b"v", partition=p) for p in range(partitions) for _ in range(count)]
        for future in sent:
            future.get(records.DEADLINE_S)

    # A poll that ends while the member joins makes it join again. So all members poll at the same time, and for long.
    threads = ThreadPoolExecutor()
    for assignor in (RangePartitionAssignor, CooperativeStickyAssignor):
        topic = records.topic_name("kafka-python-group", assignor.name)
        KafkaAdminClient(**server(bootstrap)).create_topics([NewTopic(topic, groups.PARTITIONS, -1)])
        groups.run(lambda: Member(bootstrap, topic, assignor),
                   lambda partitions, count: write(topic, partitions, count), threads.map)
    producer.close()


class Transactional:
    """A producer that has ended what the one before it left open."""

    def __init__(self, bootstrap, topic):
        self._topic = topic
        self._producer = KafkaProducer(**server(bootstrap), transactional_id=topic)
        self._producer.init_transactions()

    def begin(self):
        """Begins a transaction."""
        self._producer.begin_transaction()

    def write(self, values):
        """They are in the log, but not yet committed."""
        for sent in [self._producer.send(self._topic, value) for value in values]:
            sent.get(records.DEADLINE_S)

    def commit_offset(self, offset):
        """With the transaction."""
        self._producer.send_offsets_to_transaction(
            {TopicPartition(self._topic, 0): OffsetAndMetadata(offset, "", -1)}, self._topic)

    def end(self, commit):
        """All or none."""
        (self._producer.commit_transaction if commit else self._producer.abort_transaction)()


class Transactions:
    """The client of `transactions.py`."""

    def __init__(self, bootstrap):
        self._bootstrap, self._topic = bootstrap, records.topic_name("kafka-python", "transactions")
        KafkaAdminClient(**server(bootstrap)).create_topics([NewTopic(self._topic, 1, -1)])

    def producer(self):
        """One more with the same id."""
        return Transactional(self._bootstrap, self._topic)

    @staticmethod
    def is_fenced(error):
        """Whether another producer took the id over."""
        return isinstance(error, (kafka.errors.ProducerFencedError, kafka.errors.InvalidProducerEpochError))

    def _consumer(self, **more):
        consumer = KafkaConsumer(**server(self._bootstrap), enable_auto_commit=False, fetch_max_wait_ms=100, **more)
        partition = TopicPartition(self._topic, 0)
        consumer.assign([partition])
        return consumer, partition

    def offset(self):
        """What the group has committed."""
        consumer, partition = self._consumer(group_id=self._topic)
        offset = consumer.committed(partition)
        consumer.close()
        return offset

    def read(self, isolation):
        """All values that a reader of this isolation sees."""
        consumer, partition = self._consumer(isolation_level=isolation)
        consumer.seek_to_beginning(partition)
        end = consumer.end_offsets([partition])[partition]
        values, deadline = [], time.monotonic() + records.DEADLINE_S
        while consumer.position(partition) < end:
            if time.monotonic() > deadline:
                raise AssertionError(f"{isolation}: at {consumer.position(partition)} of {end}")
            for batch in consumer.poll(timeout_ms=100).values():
                values += [message.value for message in batch]
        consumer.close()
        return values


if __name__ == "__main__":
    records.report("kafka-python", kafka.__version__, {
        "records": main, "groups": main_groups, "transactions": lambda bootstrap: transactions.run(Transactions(bootstrap))})
