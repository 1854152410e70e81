"""librdkafka's three clients of lib/client_metrics.py."""

import sys
import threading
import time

from confluent_kafka import Consumer, Producer


def produce(name):
    producer = Producer({"bootstrap.servers": sys.argv[1], "client.id": name})
    while True:
        producer.produce("pushed", b"record", partition=0)
        producer.poll(0.1)


def consume(name, work_s):
    consumer = Consumer({"bootstrap.servers": sys.argv[1], "client.id": name, "group.id": name,
                         "group.protocol": "consumer", "enable.auto.commit": False})
    consumer.subscribe(["pushed"])
    while True:
        consumer.poll(0.1)
        time.sleep(work_s)


for work, *arguments in [(produce, "c-quick"), (consume, "c-idle", 0), (consume, "c-busy", 0.5)]:
    threading.Thread(target=work, args=arguments).start()
