"""What a stock client sees of a bed: a flat map, whose keys begin with a kind and a name."""

import contextlib
import json
import time

import confluent_kafka as kafka
from confluent_kafka import admin

SETTINGS = ("cleanup.", "retention.", "delete.", "message.", "max.", "min.c", "key.", "value.")
# Access is also asked for topics that a cluster lacks.
PROBED = ["events", "keys", "strict", "own", "extra-future", "secret-future"]
# The groups that the work may use.
GROUPS = {"job", *(f"group-{number}" for number in range(12))}
# These topics change during a recovery, so money.py checks them instead.
MONEY = ["checking", "savings"]
PATIENCE_S = 90


def config(user, **more):
    quick = {"log_level": 0, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 2_000}
    return user.librdkafka() | quick | {name.replace("_", "."): value for name, value in more.items()}


def prefix_of(user):
    return user.login[:user.login.find("/") + 1]


def patiently(attempt):
    """Tries again what fails loudly while a node is away."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            return attempt()
        except (RuntimeError, kafka.KafkaException) as error:
            if time.monotonic() > deadline:
                raise
            print(f"  again after: {str(error)[-250:]}", flush=True)
            time.sleep(1)


def read(user, partitions):
    """All committed records of these partitions, up to the ends that their leaders name."""
    client, wanted = admin.AdminClient(config(user)), [kafka.TopicPartition(*one, -2) for one in partitions]
    asked = client.list_offsets({one: admin.OffsetSpec.latest() for one in wanted}, request_timeout=15,
                                isolation_level=kafka.IsolationLevel.READ_UNCOMMITTED)
    ends = {(one.topic, one.partition): answer.result().offset for one, answer in asked.items()}
    consumer = kafka.Consumer(config(user, group_id="reader", enable_partition_eof=True, enable_auto_commit=False,
                                     fetch_wait_max_ms=50, auto_offset_reset="earliest"))
    consumer.assign(wanted)
    found, deadline = [], time.monotonic() + PATIENCE_S / 2
    while ends and time.monotonic() < deadline:
        for one in consumer.consume(1_000, 0.1):
            place = one.topic(), one.partition()
            if not one.error():
                found.append(one)
            elif one.error().code() == kafka.KafkaError._PARTITION_EOF and one.offset() >= ends.get(place, 0):
                ends.pop(place, None)
    consumer.close()
    if ends:
        raise RuntimeError(f"not read to their ends: {ends}")
    return found


def topics_of(user, client):
    topics = {name: one for name, one in client.list_topics(timeout=15).topics.items()
              if not name.startswith("_") and name not in ("own", *MONEY)}
    for resource, answer in client.describe_configs([admin.ConfigResource("topic", name) for name in topics]).items():
        yield ("partitions", resource.name), len(topics[resource.name].partitions)
        for name, entry in answer.result().items():
            if name.startswith(SETTINGS):
                yield ("setting", resource.name, name), entry.value
    for one in read(user, [(name, index) for name, topic in topics.items() for index in topic.partitions]):
        # Each side compacts by itself, so only the newest record of a key counts.
        which = one.key() if one.topic() == "keys" else one.offset()
        yield (("record", one.topic(), one.partition(), which),
               (one.offset(), one.key(), one.value(), one.timestamp(), one.headers()))


def offsets_of(user, group, partitions):
    """A consumer asks: librdkafka's admin client crashes if the broker answers that it is not the coordinator."""
    with contextlib.closing(kafka.Consumer(config(user, group_id=group, enable_auto_commit=False))) as consumer:
        found = consumer.committed([kafka.TopicPartition(*one) for one in partitions], 15)
    if failed := [one for one in found if one.error]:
        raise RuntimeError(f"group {group}: {failed}")
    return [one for one in found if one.offset != kafka.OFFSET_INVALID]


def groups_of(user, client):
    partitions = [(name, index) for name, topic in client.list_topics(timeout=15).topics.items()
                  if not name.startswith("_") for index in topic.partitions]
    listed = client.list_consumer_groups(request_timeout=15).result()
    if listed.errors:
        raise RuntimeError(listed.errors)
    names = {one.group_id for one in listed.valid if not one.group_id.startswith("_query.")}
    for group in sorted(names | GROUPS):
        for one in offsets_of(user, group, partitions):
            # A stock client asks each broker once, and misses a group whose coordinator moves meanwhile.
            if group not in names:
                raise RuntimeError(f"group {group} has offsets, but is not listed")
            yield ("offset", group, one.topic, one.partition), (one.offset, one.metadata)


def schemas_of(user):
    status, text = user.exchange("GET /registry/schemas")
    if status != 200:
        raise RuntimeError(text)
    for one in json.loads(text):
        yield ("schema", one["subject"], one["version"]), (one["id"], one["schema"])


def access_of(user):
    client = admin.AdminClient(config(user))
    asked = client.describe_topics(kafka.TopicCollection(PROBED), include_authorized_operations=True)
    for name, answer in asked.items():
        error = answer.exception()
        if not error:
            yield from ((("access", name, one.name), True) for one in answer.result().authorized_operations)
        elif error.args[0].code() == kafka.KafkaError.UNKNOWN_TOPIC_OR_PART:
            yield ("access", name, "DESCRIBE"), True
        elif error.args[0].code() != kafka.KafkaError.TOPIC_AUTHORIZATION_FAILED:
            raise error


def state_of(bed):
    def attempt():
        found = {}
        for user in (bed.operator, bed.tenant):
            client, prefix = admin.AdminClient(config(user)), prefix_of(user)
            facts = [*topics_of(user, client), *groups_of(user, client), *schemas_of(user),
                     *access_of(bed.user(f"{prefix}ann"))]
            found |= {(kind, prefix + name, *rest): value for (kind, name, *rest), value in facts}
        return found

    bed.await_health()
    return patiently(attempt)
