"""A client that writes numbered records all the time, watches the partitions, and reads everything back at the end."""

import collections
import itertools
import logging
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

RECORDS_PER_SECOND = 50
PARTITIONS = 12
QUIET = logging.Logger("librdkafka", logging.CRITICAL + 1)


class Load:
    def __init__(self, topic, settings):
        self.topic, self.settings = topic, settings | {"reconnect.backoff.max.ms": 1000}
        self.numbers = itertools.count()
        # The value of each acknowledged record, by its partition and offset.
        self.acknowledged = {}
        self.failed, self.offline, self.looks, self.wait_max = [], [], 0, 0
        self.stopping, self.threads = threading.Event(), []

    def start(self):
        self.stopping.clear()
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.write, self.watch)]
        for thread in self.threads:
            thread.start()

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()

    def write(self):
        producer = Producer(self.settings | {"enable.idempotence": True, "linger.ms": 50}, logger=QUIET)
        while not self.stopping.wait(1 / RECORDS_PER_SECOND):
            number = next(self.numbers)
            producer.produce(self.topic, b"%d" % number, partition=number % PARTITIONS, on_delivery=self.delivered)
            producer.poll(0)
        producer.flush()

    def delivered(self, error, record):
        if error:
            self.failed.append(error)
        elif self.acknowledged.setdefault((record.partition(), record.offset()), record.value()) != record.value():
            self.failed.append(f"offset {record.offset()} of partition {record.partition()} was acknowledged twice")
        else:
            self.wait_max = max(self.wait_max, record.latency())

    def watch(self):
        client = Producer(self.settings, logger=QUIET)
        while not self.stopping.wait(0.2):
            try:
                topics = client.list_topics(timeout=2).topics
            except KafkaException:
                # It has asked the node that is stopping.
                continue
            self.looks += 1
            for name, topic in topics.items():
                leaderless = [number for number, partition in topic.partitions.items() if partition.leader < 0]
                if leaderless:
                    self.offline.append((time.strftime("%T"), name, leaderless))

    def verify(self):
        """Returns a line about the load. Call it while the load is stopped."""
        assert self.acknowledged and self.looks, "the load has run"
        assert not self.failed, f"{len(self.failed)} records failed: {self.failed[:3]}"
        assert not self.offline, f"partitions were offline: {self.offline[:10]}"
        consumer = Consumer(
            self.settings | {"group.id": "verify", "enable.partition.eof": True, "enable.auto.commit": False},
            logger=QUIET,
        )
        consumer.assign([TopicPartition(self.topic, number, OFFSET_BEGINNING) for number in range(PARTITIONS)])
        read, ended = {}, set()
        while len(ended) < PARTITIONS:
            record = consumer.poll(120)
            assert record is not None, f"only the partitions {ended} could be read"
            if record.error() is None:
                read[record.partition(), record.offset()] = record.value()
            elif record.error().code() == KafkaError._PARTITION_EOF:
                ended.add(record.partition())
        consumer.close()
        lost = [place for place, value in self.acknowledged.items() if read.get(place) != value]
        assert not lost, f"{len(lost)} acknowledged records are lost or changed: {lost[:10]}"
        twice = [value for value, count in collections.Counter(read.values()).items() if count > 1]
        assert not twice, f"{len(twice)} records are there twice"
        return (
            f"{len(self.acknowledged)} records acknowledged, none lost or doubled; "
            f"the longest waited {self.wait_max:.1f} s; "
            f"no partition offline in {self.looks} looks"
        )
