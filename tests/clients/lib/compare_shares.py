"""Requests about share groups: cases as in `compare_cases.py`, and sequences as in `compare_steps.py`."""

from lib import batches
from lib import compare_groups as groups
from lib.compare_cases import topic_id
from lib.compare_steps import THREE, sent

MEMBER = "AAAAAAAAAAAAAAAAAAAABw"
ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4


def configure(group, limit):
    """Fields of IncrementalAlterConfigs."""
    return {"resources": [{"resource_type": 32, "resource_name": group, "configs": [
        {"name": "share.auto.offset.reset", "value": "earliest"},
        {"name": "share.delivery.count.limit", "value": str(limit)}]}]}


def beat(group, epoch=0, topics=None, member=MEMBER):
    """Fields of ShareGroupHeartbeat."""
    return {"group_id": group, "member_id": member, "member_epoch": epoch, "subscribed_topic_names": topics}


def acknowledge(group, epoch, *ranges, topic="data", **more):
    """Fields of ShareAcknowledge. A range is its first offset, its last one, and its types."""
    acks = [{"first_offset": first, "last_offset": last, "acknowledge_types": types} for first, last, *types in ranges]
    return {"group_id": group, "member_id": MEMBER, "share_session_epoch": epoch, **more, "topics": [
        {"topic_id": topic_id(topic), "partitions": [{"partition_index": 0, "acknowledgement_batches": acks}]}]}


def fetch(*arguments, **more):
    """Fields of ShareFetch."""
    return {"max_wait_ms": 5_000, "min_bytes": 1, "max_records": 100, "batch_size": 100,
            **acknowledge(*arguments, **more)}


def positions(group, topic=None):
    """Fields of DescribeShareGroupOffsets."""
    return {"groups": [{"group_id": group, "topics": topic and [{"topic_name": topic, "partitions": [0]}]}]}


def reset(group, topic, offset=0, partition=0):
    """Fields of AlterShareGroupOffsets."""
    return {"group_id": group, "topics": [
        {"topic_name": topic, "partitions": [{"partition_index": partition, "start_offset": offset}]}]}


def forget(group, topic):
    """Fields of DeleteShareGroupOffsets."""
    return {"group_id": group, "topics": [{"topic_name": topic}]}


SHARE_CASES = [
    ("ShareGroupHeartbeat", "empty group", beat("", 0, ["data"]), 1),
    ("ShareGroupHeartbeat", "no topics", beat("no-share"), 1),
    ("ShareGroupHeartbeat", "no member", beat("no-share", 0, ["data"], ""), 1),
    ("ShareGroupHeartbeat", "negative epoch", beat("no-share", -2), 1),
    ("ShareGroupHeartbeat", "unknown group", beat("no-share", 3), 1),
    ("ShareGroupDescribe", "unknown group", {"group_ids": ["no-share"]}, 1),
    ("ShareFetch", "no session", fetch("no-share", 3), 1),
    ("ShareFetch", "closes no session", fetch("no-share", -1), 1),
    ("ShareFetch", "opens with acknowledgements", fetch("no-share", 0, (0, 0, ACCEPT)), 1),
    ("ShareAcknowledge", "no session", acknowledge("no-share", 3, (0, 0, ACCEPT)), 1),
    ("ShareAcknowledge", "opens a session", acknowledge("no-share", 0), 1),
    ("DescribeShareGroupOffsets", "unknown group", positions("no-share"), 0),
    ("DescribeShareGroupOffsets", "unknown topic", positions("no-share", "no"), 0),
    ("AlterShareGroupOffsets", "empty group", reset("", "data"), 0),
    ("DeleteShareGroupOffsets", "empty group", forget("", "data"), 0),
    ("DeleteShareGroupOffsets", "unknown group", forget("no-share", "data"), 0),
]


def deliveries(topic):
    """One session over nine records in three batches. The group has the name of its topic."""
    epochs = iter(range(100))

    def fetched(step, *ranges, **more):
        return step, "ShareFetch", fetch(topic, next(epochs), *ranges, topic=topic, **more)

    def acknowledged(step, *ranges, **more):
        return step, "ShareAcknowledge", acknowledge(topic, next(epochs), *ranges, topic=topic, **more)
    yield fetched("a whole batch", max_records=2)
    yield acknowledged("each type", (0, 2, ACCEPT, RELEASE, REJECT))
    yield acknowledged("twice", (2, 2, ACCEPT))
    yield fetched("the released one", max_records=1, share_acquire_mode=1)
    yield acknowledged("renewed", (1, 1, RENEW), is_renew_ack=True)
    yield fetched("half a batch, past the limit", (1, 1, RELEASE), max_records=2, share_acquire_mode=1)
    yield acknowledged("not held", (5, 5, ACCEPT))
    yield acknowledged("backwards", (4, 3, ACCEPT))
    yield acknowledged("out of order", (4, 4, ACCEPT), (3, 3, ACCEPT))
    yield acknowledged("too many types", (3, 4, ACCEPT, ACCEPT, ACCEPT))
    yield acknowledged("unknown type", (3, 4, 9))
    yield "wrong epoch", "ShareFetch", fetch(topic, 99, topic=topic)
    yield "closed", "ShareAcknowledge", acknowledge(topic, -1, (4, 4, ACCEPT), topic=topic)
    yield "what is left", "DescribeShareGroupOffsets", positions(topic)


def share_group(topic):
    """A share group from its creation to its end."""
    yield "settings", "IncrementalAlterConfigs", configure(topic, 2)
    for step in ("first", "second", "third"):
        yield sent(step, topic, batches.batch(THREE))
    yield "created", "AlterShareGroupOffsets", reset(topic, topic)
    yield "at the start", "DescribeShareGroupOffsets", positions(topic, topic)
    yield "unknown topic", "AlterShareGroupOffsets", reset(topic, "no")
    yield "unknown partition", "AlterShareGroupOffsets", reset(topic, topic, partition=9)
    yield "joined", "ShareGroupHeartbeat", beat(topic, 0, [topic])
    yield "described", "ShareGroupDescribe", {"group_ids": [topic], "include_authorized_operations": True}
    yield "listed", "ListGroups", {"types_filter": ["share"]}
    yield "later epoch", "ShareGroupHeartbeat", beat(topic, 99)
    yield "unknown member", "ShareGroupHeartbeat", beat(topic, 1, member="x")
    yield "as a consumer group", "ConsumerGroupHeartbeat", groups.consume(topic)
    yield "as a consumer group", "ConsumerGroupDescribe", {"group_ids": [topic]}
    yield "as a classic group", "DescribeGroups", {"groups": [topic]}
    yield "a commit", "OffsetCommit", groups.commit(topic)
    yield "its commits", "OffsetFetch", groups.offsets(topic, None)
    yield "in use", "AlterShareGroupOffsets", reset(topic, topic)
    yield "in use", "DeleteShareGroupOffsets", forget(topic, topic)
    yield "in use", "DeleteGroups", {"groups_names": [topic]}
    yield from deliveries(topic)
    yield "left", "ShareGroupHeartbeat", beat(topic, -1)
    yield "unknown topic", "DeleteShareGroupOffsets", forget(topic, "no")
    yield "forgotten", "DeleteShareGroupOffsets", forget(topic, topic)
    yield "forgotten", "DescribeShareGroupOffsets", positions(topic)
    yield "deleted", "DeleteGroups", {"groups_names": [topic]}


SHARE_SEQUENCES = {"share-group": share_group}
