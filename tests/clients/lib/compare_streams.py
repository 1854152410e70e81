"""The requests about streams groups that are compared with Apache Kafka's answers."""

from lib import compare_groups as groups

STREAMS = "StreamsGroupHeartbeat"


def part(sources, name="0", changelogs=(), sinks=(), repartitions=(), **more):
    """A subtopology."""
    return {"subtopology_id": name, "source_topics": sources, "repartition_sink_topics": list(sinks),
            "state_changelog_topics": [{"name": one} for one in changelogs],
            "repartition_source_topics": [{"name": one} for one in repartitions], **more}


def beat(group, epoch, member="m", active=None, **more):
    """Fields of StreamsGroupHeartbeat. `active` has partitions of subtopology 0."""
    tasks = {} if active is None else {
        "active_tasks": [{"subtopology_id": "0", "partitions": active}] if active else [],
        "standby_tasks": [], "warmup_tasks": []}
    return {"group_id": group, "member_id": member, "member_epoch": epoch, **tasks, **more}


def join(group, *parts, member="m", **more):
    return beat(group, 0, member, [], **{"rebalance_timeout_ms": 60_000, "process_id": member,
                                         "topology": {"epoch": 0, "subtopologies": list(parts)}, **more})


STREAMS_CASES = [
    (STREAMS, "empty group", join("", part(["data"])), 0),
    (STREAMS, "no member", join("no-streams", part(["data"]), member=""), 0),
    (STREAMS, "no topology", join("no-streams", topology=None), 0),
    (STREAMS, "no timeout", join("no-streams", part(["data"]), rebalance_timeout_ms=-1), 0),
    (STREAMS, "tasks in a join", {**join("no-streams", part(["data"])), **beat("no-streams", 0, active=[0])}, 0),
    (STREAMS, "a pattern", join("no-streams", part([], source_topic_regex=["d.*"])), 0),
    (STREAMS, "an internal topic", join("no-streams", part(["__consumer_offsets"])), 0),
    (STREAMS, "a wrong name", join("no-streams", part(["a b"])), 0),
    (STREAMS, "negative epoch", beat("no-streams", -3), 0),
    (STREAMS, "away without an instance", beat("no-streams", -2), 0),
    (STREAMS, "unknown group", beat("no-streams", 3), 0),
    ("StreamsGroupDescribe", "unknown group", {"group_ids": ["no-streams"]}, 0),
]


def streams_group(topic):
    """A group through its first delay, which is longer than the test."""
    described = {"group_ids": [topic], "include_authorized_operations": True}
    delay = {"name": "streams.initial.rebalance.delay.ms", "config_operation": 0, "value": "600000"}
    yield "settings", "IncrementalAlterConfigs", {"resources": [
        {"resource_type": 32, "resource_name": topic, "configs": [delay]}]}
    parts = [part([topic], sinks=[f"{topic}-r"]), part(["nowhere"], "1", [f"{topic}-l"], repartitions=[f"{topic}-r"])]
    yield "joined", STREAMS, join(topic, *parts)
    yield "described", "StreamsGroupDescribe", described
    yield "listed", "ListGroups", {"types_filter": ["streams"]}
    yield "later epoch", STREAMS, beat(topic, 99)
    yield "unknown member", STREAMS, beat(topic, 1, "x")
    yield "another topology", STREAMS, join(topic, part([topic]), member="x")
    yield "shutdown", STREAMS, beat(topic, 1, shutdown_application=True)
    yield "as a consumer group", "ConsumerGroupHeartbeat", groups.consume(topic)
    yield "as a consumer group", "ConsumerGroupDescribe", {"group_ids": [topic]}
    yield "as a classic group", "DescribeGroups", {"groups": [topic]}
    yield "a commit", "OffsetCommit", groups.commit(topic)
    yield "in use", "DeleteGroups", {"groups_names": [topic]}
    yield "left", STREAMS, beat(topic, -1)
    yield "deleted", "DeleteGroups", {"groups_names": [topic]}


STREAMS_SEQUENCES = {"streams-group": streams_group}
