"""aiokafka: idempotent produce with every codec, assign without a group, seek by time; groups; transactions."""

import asyncio
import sys
import time

import aiokafka
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.abc import AbstractTokenProvider
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.coordinator.assignors.range import RangePartitionAssignor
from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor

import groups
import records
import security
import transactions


class Token(AbstractTokenProvider):
    """What OAUTHBEARER sends."""

    async def token(self):
        return security.SECRET


def server(bootstrap):
    """The arguments with which a client connects."""
    return {"bootstrap_servers": bootstrap, **security.keywords(Token())}


async def produce(bootstrap, topic, codec, expected):
    """Sends all records; each answer must name the partition and offset we expect."""
    compression = None if codec == "none" else codec
    async with AIOKafkaProducer(**server(bootstrap), enable_idempotence=True, acks="all",
                                compression_type=compression, linger_ms=5) as producer:
        sent = [await producer.send(topic, value=r.value, key=r.key, partition=r.partition,
                                    timestamp_ms=r.timestamp_ms, headers=list(r.headers)) for r in expected]
        for want, future in zip(expected, sent):
            done = await asyncio.wait_for(future, records.DEADLINE_S)
            records.equal("delivered at", (want.partition, want.offset), (done.partition, done.offset))
            records.equal("timestamp type", 0, done.timestamp_type)


async def consume(consumer, topic, offsets, count):
    """`count` records from the given offsets on."""
    consumer.assign([TopicPartition(topic, p) for p in offsets])
    for partition, offset in offsets.items():
        consumer.seek(TopicPartition(topic, partition), offset)
    got, deadline = [], time.monotonic() + records.DEADLINE_S
    while len(got) < count and time.monotonic() < deadline:
        for batch in (await consumer.getmany(timeout_ms=500)).values():
            got += [records.Record(m.partition, m.offset, m.timestamp, m.key, m.value, tuple(m.headers))
                    for m in batch]
    return got


async def round_trip(bootstrap, codec):
    """One codec, from topic creation to deletion."""
    topic, base = records.topic_name("aiokafka", codec), records.base_ms()
    admin = AIOKafkaAdminClient(**server(bootstrap))
    await admin.start()
    try:
        answer = await admin.create_topics([NewTopic(topic, records.PARTITIONS, -1, {})])
        records.equal("errors of CreateTopics", [(topic, 0)], [entry[:2] for entry in answer.topic_errors])
        expected = records.records(base, codec)
        await produce(bootstrap, topic, codec, expected)
        async with AIOKafkaConsumer(**server(bootstrap), auto_offset_reset="none",
                                    enable_auto_commit=False) as consumer:
            beginning = {p: 0 for p in range(records.PARTITIONS)}
            records.compare(expected, await consume(consumer, topic, beginning, records.COUNT))
            when, offsets = records.middle(base)
            found = await consumer.offsets_for_times({TopicPartition(topic, p): when for p in offsets})
            records.equal("offsets by timestamp", offsets, {t.partition: at.offset for t, at in found.items()})
            later = records.from_offsets(expected, offsets)
            records.compare(later, await consume(consumer, topic, offsets, len(later)))
            ends = await consumer.end_offsets([TopicPartition(topic, p) for p in offsets])
            records.equal("records in all", records.COUNT, sum(ends.values()))
        answer = await admin.delete_topics([topic])
        records.equal("errors of DeleteTopics", [(topic, 0)], [entry[:2] for entry in answer.topic_error_codes])
        deadline = time.monotonic() + 10
        while topic in await admin.list_topics():
            if time.monotonic() > deadline:
                raise AssertionError("the deleted topic is still listed")
            await asyncio.sleep(0.05)
    finally:
        await admin.close()


async def main(bootstrap):
    """All codecs."""
    for codec in records.CODECS:
        await round_trip(bootstrap, codec)


class Member:
    """A consumer in a group. aiokafka joins and sends heartbeats while its loop runs, which all members share."""

    def __init__(self, loop, bootstrap, topic, strategy):
        self._loop = loop
        self._consumer = loop.run_until_complete(self._start(bootstrap, topic, strategy))

    @staticmethod
    async def _start(bootstrap, topic, strategy):
        consumer = AIOKafkaConsumer(topic, **server(bootstrap), group_id=topic, enable_auto_commit=False,
                                    auto_offset_reset="earliest", heartbeat_interval_ms=500,
                                    partition_assignment_strategy=[strategy])
        await consumer.start()
        return consumer

    def poll(self):
        """What came, as (partition, offset)."""
        batches = self._loop.run_until_complete(self._consumer.getmany(timeout_ms=100))
        return [(message.partition, message.offset) for batch in batches.values() for message in batch]

    def partitions(self):
        """Its share."""
        return [partition.partition for partition in self._consumer.assignment()]

    def commit(self):
        """All that it read."""
        self._loop.run_until_complete(self._consumer.commit())

    def close(self):
        """Leaves the group."""
        self._loop.run_until_complete(self._consumer.stop())


async def write(bootstrap, topic, partitions, count):
    """Records of a round."""
    async with AIOKafkaProducer(**server(bootstrap)) as producer:
        sent = [await producer.send(topic, b"v", partition=p) for p in range(partitions) for _ in range(count)]
        await asyncio.gather(*sent)


async def create(bootstrap, topic, partitions):
    """A topic."""
    admin = AIOKafkaAdminClient(**server(bootstrap))
    await admin.start()
    answer = await admin.create_topics([NewTopic(topic, partitions, -1, {})])
    await admin.close()
    records.equal("errors of CreateTopics", [(topic, 0)], [entry[:2] for entry in answer.topic_errors])


def main_groups(bootstrap):
    """Each way to assign partitions."""
    loop = asyncio.new_event_loop()
    for strategy in (RangePartitionAssignor, RoundRobinPartitionAssignor):
        topic = records.topic_name("aiokafka-group", strategy.name)
        loop.run_until_complete(create(bootstrap, topic, groups.PARTITIONS))
        groups.run(lambda: Member(loop, bootstrap, topic, strategy),
                   lambda partitions, count: loop.run_until_complete(write(bootstrap, topic, partitions, count)))
    loop.close()


class Transactional:
    """A producer that has ended what the one before it left open."""

    def __init__(self, loop, bootstrap, topic):
        self._run, self._topic = loop.run_until_complete, topic
        self._producer = self._run(self._start(bootstrap, topic))

    @staticmethod
    async def _start(bootstrap, topic):
        producer = AIOKafkaProducer(**server(bootstrap), transactional_id=topic)
        await producer.start()
        return producer

    def begin(self):
        """Begins a transaction."""
        self._run(self._producer.begin_transaction())

    def write(self, values):
        """They are in the log, but not yet committed."""
        self._run(self._write(values))

    async def _write(self, values):
        await asyncio.gather(*[await self._producer.send(self._topic, value) for value in values])

    def commit_offset(self, offset):
        """With the transaction."""
        self._run(self._producer.send_offsets_to_transaction({TopicPartition(self._topic, 0): offset}, self._topic))

    def end(self, commit):
        """All or none."""
        self._run(self._producer.commit_transaction() if commit else self._producer.abort_transaction())

    def close(self):
        """Ends its connections."""
        self._run(self._producer.stop())


class Transactions:
    """The client of `transactions.py`."""

    def __init__(self, loop, bootstrap):
        self._loop, self._bootstrap, self._producers = loop, bootstrap, []
        self._topic = records.topic_name("aiokafka", "transactions")
        loop.run_until_complete(create(bootstrap, self._topic, 1))

    def producer(self):
        """One more with the same id."""
        self._producers.append(Transactional(self._loop, self._bootstrap, self._topic))
        return self._producers[-1]

    def close(self):
        """Ends what runs in the loop."""
        for producer in self._producers:
            producer.close()

    @staticmethod
    def is_fenced(error):
        """Whether another producer took the id over."""
        return isinstance(error, aiokafka.errors.ProducerFenced)

    def offset(self):
        """What the group has committed."""
        return self._loop.run_until_complete(self._offset())

    async def _offset(self):
        async with AIOKafkaConsumer(**server(self._bootstrap), group_id=self._topic, enable_auto_commit=False) as consumer:
            partition = TopicPartition(self._topic, 0)
            consumer.assign([partition])
            return await consumer.committed(partition)

    def read(self, isolation):
        """All values that a reader of this isolation sees."""
        return self._loop.run_until_complete(self._read(isolation))

    async def _read(self, isolation):
        async with AIOKafkaConsumer(**server(self._bootstrap), isolation_level=isolation, fetch_max_wait_ms=100) as consumer:
            partition = TopicPartition(self._topic, 0)
            consumer.assign([partition])
            await consumer.seek_to_beginning(partition)
            end = (await consumer.end_offsets([partition]))[partition]
            values, deadline = [], time.monotonic() + records.DEADLINE_S
            while await consumer.position(partition) < end:
                if time.monotonic() > deadline:
                    raise AssertionError(f"{isolation}: at {await consumer.position(partition)} of {end}")
                for batch in (await consumer.getmany(timeout_ms=100)).values():
                    values += [message.value for message in batch]
            return values


def main_transactions(bootstrap):
    """The story of `transactions.py`."""
    loop = asyncio.new_event_loop()
    client = Transactions(loop, bootstrap)
    transactions.run(client)
    client.close()
    loop.close()


if __name__ == "__main__":
    records.report("aiokafka", aiokafka.__version__, {
        "records": lambda bootstrap: asyncio.run(main(bootstrap)), "groups": main_groups, "transactions": main_transactions})
