"""librdkafka's sequencer. lib/sequencers.py describes the arguments and the output."""

import sys

from confluent_kafka import KafkaError, Producer


def main(bootstrap, topic, first, count):
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "batch.num.messages": 1,
                         "linger.ms": 0, "retry.backoff.ms": 1, "retry.backoff.max.ms": 10})
    failures = []

    def send(header, offset):
        def report(error, record):
            if error:
                failures.append(offset)
                error = "fenced" if error.code() == KafkaError.OFFSET_OUT_OF_RANGE else error
            print(offset, error or record.offset(), flush=True)
        producer.produce(topic, b"order", partition=0, headers={header: str(offset)}, on_delivery=report)

    send("streambus-at", int(first))
    producer.flush()
    sys.stdin.readline()
    for offset in range(int(first) + 1, int(first) + int(count)):
        while len(producer) >= 20:
            producer.poll(0.01)
        if failures:
            break
        send("streambus-next", offset)
    producer.flush()


main(*sys.argv[1:])
