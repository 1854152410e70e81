"""Fills an Apache Kafka, mirrors it, promotes the mirror, and lets groups and producers go on there.

usage: migration.py create KAFKA | move KAFKA STREAMBUS BINARY CLASSPATH
"""

import json
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

PATIENCE_S = 90
PARTITIONS = {"plain": 2, "compacted": 1, "payments": 1}
COMPACTION = {"cleanup.policy": "compact", "segment.ms": "100", "min.cleanable.dirty.ratio": "0.01"}
READ = ["plain", "payments"]


def eventually(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline, f"never came true: {what}"
        time.sleep(0.1)


def create(kafka: str) -> None:
    admin = AdminClient({"bootstrap.servers": kafka})
    topics = [NewTopic(name, count, 1, config=COMPACTION if name == "compacted" else {})
              for name, count in PARTITIONS.items()]
    for created in admin.create_topics(topics).values():
        created.result()


def send(producer: Producer, topic: str, values: list[str], key: Callable[[int], str] = str) -> list[str]:
    """Writes values to the partitions in turn, and waits for their acknowledgements."""
    errors: list[KafkaError | None] = []
    for at, value in enumerate(values):
        producer.produce(topic, value, key(at), at % PARTITIONS.get(topic, 1),
                         on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(PATIENCE_S) == 0 and not any(errors), errors
    return values


def numbered(prefix: str, count: int) -> list[str]:
    return [f"{prefix}-{number}" for number in range(count)]


def transact(producer: Producer, prefix: str) -> list[str]:
    """Commits, aborts and commits. Returns the committed values."""
    committed = []
    for turn in range(3):
        producer.begin_transaction()
        values = send(producer, "payments", numbered(f"{prefix}-{turn}", 20))
        if turn == 1:
            producer.abort_transaction(PATIENCE_S)
        else:
            producer.commit_transaction(PATIENCE_S)
            committed += values
    return committed


def log(bootstrap: str, topic: str) -> list[tuple]:
    """Every record of a topic, also the aborted ones, with all its fields."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "unused", "enable.auto.commit": False,
                         "enable.partition.eof": True, "isolation.level": "read_uncommitted"})
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(PARTITIONS[topic])])
    records, ended, deadline = [], set(), time.monotonic() + PATIENCE_S
    while len(ended) < PARTITIONS[topic]:
        assert time.monotonic() < deadline, f"{topic} has no end at {bootstrap}"
        if (one := consumer.poll(0.2)) is None:
            continue
        if not one.error():
            records.append((one.partition(), one.offset(), one.leader_epoch(), one.timestamp(), one.key(), one.value()))
        elif one.error().code() == KafkaError._PARTITION_EOF:
            ended.add(one.partition())
    consumer.close()
    return sorted(records)


def librdkafka_reads(bootstrap: str, count: int) -> list[str]:
    # On its own, the library may store the offset of a marker behind records that were not polled yet.
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "librdkafka", "auto.offset.reset": "earliest",
                         "enable.auto.offset.store": False})
    consumer.subscribe(READ)
    values, deadline = [], time.monotonic() + PATIENCE_S
    while len(values) < count and time.monotonic() < deadline:
        if (one := consumer.poll(0.2)) is not None and not one.error():
            values.append(one.value().decode())
            consumer.store_offsets(one)
    consumer.close()
    return values


def output(*command: str, text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
    assert done.returncode == 0, f"{command[-6:]}: {done.stdout[-300:]} {done.stderr[-500:]}"
    return done.stdout


def move(kafka: str, ours: str, binary: str, classpath: str) -> None:
    java = ["java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", classpath]

    def streambus(*words: str) -> str:
        return output(binary, *words, "--bootstrap", ours)

    def java_reads(bootstrap: str, count: int) -> list[str]:
        return output(*java, "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", bootstrap,
                      "--group", "java", "--include", "|".join(READ), "--from-beginning", "--max-messages", str(count),
                      "--isolation-level", "read_committed", "--timeout-ms", f"{PATIENCE_S}000").split()

    def idempotent(bootstrap: str, **more: str) -> Producer:
        return Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, **more})

    # The first producer of each cluster gets the same id. This one lives on through the promotion.
    streambus("topic", "create", "own", "--partitions=1")
    early, old = idempotent(ours), idempotent(kafka, **{"compression.type": "lz4"})
    send(early, "own", ["first"])
    written = send(old, "plain", numbered("first", 2)) + send(old, "plain", numbered("old", 400))
    payer = idempotent(kafka, **{"transactional.id": "payer"})
    payer.init_transactions(PATIENCE_S)
    written += transact(payer, "before")

    def is_compacted() -> bool:
        send(old, "compacted", numbered("value", 50), key=lambda at: str(at % 5))
        records = log(kafka, "compacted")
        return len(records) <= records[-1][1]
    eventually("Kafka compacts", is_compacted)
    readers = {"Java": java_reads, "librdkafka": librdkafka_reads}
    read = {name: reads(kafka, 230) for name, reads in readers.items()}

    streambus("mirror", "create", "move", "--source", kafka, "--topics", "plain|compacted|pay.*")
    written += send(old, "plain", numbered("late", 100)) + transact(payer, "during")
    old.produce("compacted", None, "0")
    assert old.flush(PATIENCE_S) == 0
    for topic in READ:
        eventually(f"{topic} is equal", lambda topic=topic: log(ours, topic) == log(kafka, topic))
    eventually("the tombstone arrives", lambda: log(ours, "compacted")[-1:] == log(kafka, "compacted")[-1:])
    assert log(ours, "plain")[0][2] > 0, "the source's leader epoch is that of a new topic"
    verdicts = json.loads(streambus("mirror", "verify", "move", "--format=json"))["topics"]
    assert [(one["unit"], one["compared"] > 3) for one in verdicts] == [
        ("keys", True), ("batches", True), ("batches", True)], verdicts
    written += send(old, "plain", numbered("last", 50))
    streambus("mirror", "promote", "move")

    written += send(early, "plain", numbered("early", 2)) + send(idempotent(ours), "plain", numbered("new", 10))
    values = numbered("java", 10)
    output(*java, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", ours, "--topic", "plain",
           "--sync", text="\n".join(values))
    payer = idempotent(ours, **{"transactional.id": "payer"})
    payer.init_transactions(PATIENCE_S)
    written += values + transact(payer, "after")
    for name, reads in readers.items():
        got, wanted = Counter(read[name] + reads(ours, len(written) - len(read[name]))), Counter(written)
        assert got == wanted, f"{name} skipped {list(wanted - got)[:5]} and repeated {list(got - wanted)[:5]}"
    print(f"Java and librdkafka each read {len(written)} records once, across the promotion")


if __name__ == "__main__":
    {"create": create, "move": move}[sys.argv[1]](*sys.argv[2:])
