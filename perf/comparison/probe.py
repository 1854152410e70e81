"""A stock idempotent producer that writes one record to each partition every 10 ms, until it gets SIGTERM.

usage: probe.py BROKERS TOPIC PARTITIONS BYTES
Prints a line for each record: its partition, when it was produced and when it was answered (CLOCK_MONOTONIC), and 1 if
it failed.
"""

import functools
import signal
import sys
import time

from confluent_kafka import Producer

EVERY_S = 0.01
FLUSH_S = 30
# Short timeouts and pauses, so that the figures show the broker and not the client's timers.
SETTINGS = {"enable.idempotence": True, "linger.ms": 0, "request.timeout.ms": 500, "socket.timeout.ms": 500,
            "retry.backoff.ms": 10, "retry.backoff.max.ms": 50, "reconnect.backoff.ms": 10,
            "reconnect.backoff.max.ms": 50, "topic.metadata.refresh.interval.ms": 100, "metadata.max.age.ms": 900_000,
            "enable.sparse.connections": False, "log_level": 2}


def answered(began, error, message):
    """Prints the line of one record."""
    print(message.partition(), began, time.monotonic(), int(bool(error)), flush=True)


def main(bootstrap, topic, partitions, size):
    """Returns 1 if a record got no answer."""
    stops = []
    signal.signal(signal.SIGTERM, lambda *_: stops.append(True))
    producer = Producer({**SETTINGS, "bootstrap.servers": bootstrap})
    while not stops:
        began = time.monotonic()
        for index in range(int(partitions)):
            producer.produce(topic, bytes(int(size)), partition=index, on_delivery=functools.partial(answered, began))
        while (left := began + EVERY_S - time.monotonic()) > 0:
            # The client rounds down to milliseconds, and does not wait at all for 0.
            producer.poll(max(left, 0.0011))
    return 1 if producer.flush(FLUSH_S) else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
