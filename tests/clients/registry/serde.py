"""The serializers of confluent-kafka-python; see lib/registry.py. The step `relay` sends records through a broker."""

import json
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

PATIENCE_S = 60


def order_class():
    """What protoc would generate. The serializer registers its descriptor, not a text."""
    file = descriptor_pb2.FileDescriptorProto(name="order.proto", package="shop", syntax="proto3")
    fields = file.message_type.add(name="Order").field
    fields.add(name="item", number=1, type="TYPE_STRING", label="LABEL_OPTIONAL")
    fields.add(name="count", number=2, type="TYPE_INT32", label="LABEL_OPTIONAL")
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def write(url, job):
    client, context = SchemaRegistryClient({"url": url}), SerializationContext(job["topic"], MessageField.VALUE)
    if job["format"] == "AVRO":
        return AvroSerializer(client, job["schema"])(job["value"], context).hex()
    if job["format"] == "JSON":
        return JSONSerializer(job["schema"], client)(job["value"], context).hex()
    order = order_class()
    data = ProtobufSerializer(order, client)(order(**job["value"]), context)
    # The same client reads with what it has cached of the answer to its registration.
    assert ProtobufDeserializer(order, schema_registry_client=client)(data, context) == order(**job["value"])
    return data.hex()


def read(url, job):
    client, context = SchemaRegistryClient({"url": url}), SerializationContext(job["topic"], MessageField.VALUE)
    data = bytes.fromhex(job["hex"])
    if job["format"] == "AVRO":
        return AvroDeserializer(client)(data, context)
    if job["format"] == "JSON":
        return JSONDeserializer(None, schema_registry_client=client)(data, context)
    return json_format.MessageToDict(ProtobufDeserializer(order_class(), schema_registry_client=client)(data, context))


def relay(bootstrap, jobs):
    """The jobs, as a consumer gets them back."""
    settings, topic = {"bootstrap.servers": bootstrap}, f"relay-{time.time_ns()}"
    admin = AdminClient(settings)
    admin.create_topics([NewTopic(topic, 1)])[topic].result(PATIENCE_S)
    producer = Producer({**settings, "enable.idempotence": True})
    for job in jobs:
        producer.produce(topic, bytes.fromhex(job["hex"]))
    producer.flush(PATIENCE_S)
    consumer = Consumer({**settings, "group.id": topic, "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = consumer.consume(len(jobs), PATIENCE_S)
    consumer.close()
    return [{**job, "hex": message.value().hex()} for job, message in zip(jobs, messages, strict=True)]


def main():
    address, step = sys.argv[1:]
    jobs = json.load(sys.stdin)
    each = {"write": write, "read": read}.get(step)
    json.dump([each(address, job) for job in jobs] if each else relay(address, jobs), sys.stdout)


if __name__ == "__main__":
    main()
