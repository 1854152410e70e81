"""Writes a feed for the part `views`, and prints `PARTITION OFFSET KEY VALUE` for each committed record.

usage: view_feed.py SERVER TOPIC mixed|hidden
"""

import sys
from collections.abc import Sequence

from confluent_kafka import KafkaError, KafkaException, Message, Producer

SERVER, TOPIC, KIND = sys.argv[1:]
PARTITIONS = 2
HIDDEN = [f"S{number}" for number in range(40)]
# A batch that matches in part, one that matches whole, and one without a match.
BATCHES = [[*HIDDEN, "ACME", *HIDDEN, "FX.EUR", "ACME2", "INIT", *HIDDEN], ["ACME", "INIT", "FX.USD"] * 20, HIDDEN]


def write(producer: Producer, keys: Sequence[str], label: str) -> None:
    """Writes one batch to each partition. A value repeats itself, so that each codec makes the batch smaller."""
    def report(error: KafkaError | None, record: Message) -> None:
        if error:
            raise KafkaException(error)
        if label != "aborted":
            print(record.partition(), record.offset(), record.key().decode(), record.value().decode())

    for partition in range(PARTITIONS):
        for place, key in enumerate(keys):
            producer.produce(TOPIC, f"{label}-{place}-" * 4, key, partition, on_delivery=report)
    producer.flush()


def main() -> None:
    common = {"bootstrap.servers": SERVER, "enable.idempotence": True, "linger.ms": 100}
    if KIND == "hidden":
        write(Producer(common), HIDDEN, "late")
        return
    for codec in ("none", "gzip", "snappy", "lz4", "zstd"):
        plain = Producer({**common, "compression.type": codec})
        transactional = Producer({**common, "compression.type": codec, "transactional.id": f"{TOPIC}-{codec}"})
        transactional.init_transactions()
        for keys in BATCHES:
            # The plain batch lies inside the transaction that is aborted.
            transactional.begin_transaction()
            write(transactional, keys, "aborted")
            write(plain, keys, codec)
            transactional.abort_transaction()
            transactional.begin_transaction()
            write(transactional, keys, "committed")
            transactional.commit_transaction()


main()
