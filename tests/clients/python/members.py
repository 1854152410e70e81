"""The Python clients in the part `group-failures`. ../lib/group_failures.py describes the arguments and the output."""

import asyncio
import select
import sys

CLIENT, ACTION, SERVER, TOPIC, GROUP, PROTOCOL, INSTANCE = sys.argv[1:8]
AMOUNT = int(sys.argv[8])
# aiokafka and kafka-python share these names.
MEMBER = {"bootstrap_servers": SERVER, "group_id": GROUP, "group_instance_id": INSTANCE or None,
          "session_timeout_ms": AMOUNT, "heartbeat_interval_ms": 300, "auto_commit_interval_ms": 200,
          "auto_offset_reset": "earliest",
          "isolation_level": "read_committed" if ACTION == "show" else "read_uncommitted"}


def report(partition: int, offset: int, key: bytes, value: bytes) -> None:
    """Prints the line of a record."""
    print("read", partition, offset, *([key.decode(), value.decode()] if ACTION == "show" else []), flush=True)


def confluent():
    """Runs the action with confluent-kafka-python."""
    from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition, admin
    server = {"bootstrap.servers": SERVER}
    if ACTION == "delete":
        client = admin.AdminClient(server)
        client.delete_consumer_groups([GROUP])[GROUP].result()
    elif ACTION == "transact":
        Producer({**server, "transactional.id": GROUP, "transaction.timeout.ms": AMOUNT}).init_transactions()
    elif ACTION == "commit":
        consumer = Consumer({**server, "group.id": GROUP})
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, 0, "m" * AMOUNT)], asynchronous=False)
    else:
        settings = {"group.protocol": PROTOCOL} if PROTOCOL == "consumer" else {
            "partition.assignment.strategy": "range" if PROTOCOL == "eager" else "cooperative-sticky",
            "session.timeout.ms": AMOUNT, "heartbeat.interval.ms": 300}
        consumer = Consumer({**server, **settings, "group.id": GROUP, "group.instance.id": INSTANCE or None,
                             "auto.commit.interval.ms": 200, "auto.offset.reset": "earliest"})
        consumer.subscribe([TOPIC])
        while not select.select([sys.stdin], [], [], 0)[0]:
            if (record := consumer.poll(0.1)) is not None:
                if record.error():
                    raise KafkaException(record.error())
                report(record.partition(), record.offset(), record.key(), record.value())
        consumer.close()


def kafka_python():
    """Runs the action with kafka-python."""
    from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
    from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
    from kafka.coordinator.assignors.range import RangePartitionAssignor
    if ACTION == "delete":
        print("error", KafkaAdminClient(bootstrap_servers=SERVER).delete_groups([GROUP]), flush=True)
    elif ACTION == "transact":
        KafkaProducer(bootstrap_servers=SERVER, transactional_id=GROUP, transaction_timeout_ms=AMOUNT).init_transactions()
    elif ACTION == "commit":
        consumer = KafkaConsumer(bootstrap_servers=SERVER, group_id=GROUP, enable_auto_commit=False)
        consumer.commit({TopicPartition(TOPIC, 0): OffsetAndMetadata(0, "m" * AMOUNT, -1)})
    else:
        assignor = RangePartitionAssignor if PROTOCOL == "eager" else CooperativeStickyAssignor
        for record in KafkaConsumer(TOPIC, partition_assignment_strategy=[assignor], **MEMBER):
            report(record.partition, record.offset, record.key, record.value)


async def aio():
    """Runs the action with aiokafka."""
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
    if ACTION == "transact":
        await AIOKafkaProducer(bootstrap_servers=SERVER, transactional_id=GROUP, transaction_timeout_ms=AMOUNT).start()
    elif ACTION == "commit":
        async with AIOKafkaConsumer(bootstrap_servers=SERVER, group_id=GROUP, enable_auto_commit=False) as consumer:
            consumer.assign([TopicPartition(TOPIC, 0)])
            await consumer.commit({TopicPartition(TOPIC, 0): (0, "m" * AMOUNT)})
    else:
        async with AIOKafkaConsumer(TOPIC, **MEMBER) as consumer:
            async for record in consumer:
                report(record.partition, record.offset, record.key, record.value)


try:
    {"confluent-kafka-python": confluent, "kafka-python": kafka_python, "aiokafka": lambda: asyncio.run(aio())}[CLIENT]()
except Exception as error:  # noqa: BLE001: the driver judges the error
    print("error", repr(error), flush=True)
