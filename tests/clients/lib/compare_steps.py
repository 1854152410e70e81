"""Requests of which each depends on those before it: what a producer, a consumer or an operator does in turn, and what
goes wrong on the way. Each sequence has a topic of its own and is asked of both brokers in this order, in the newest
version that both serve, as (step, API, fields)."""

from lib import batches
from lib.compare_cases import delete_records, epochs, fetch, list_offsets, produce

ONE, TWO, THREE = [[(b"k", b"v")] * count for count in (1, 2, 3)]
T = batches.TIMESTAMP


def sent(step, topic, batch, acks=-1):
    """A step that produces."""
    return (step, "Produce", produce(0, batch, topic, acks))


def sequenced(step, topic, sequence, producer=7_000, epoch=0, records=TWO):
    """A step that produces as an idempotent producer does."""
    return sent(step, topic, batches.batch(records, producer=(producer, epoch, sequence)))


def found(step, topic, timestamp):
    """A step that looks an offset up."""
    return (step, "ListOffsets", list_offsets(timestamp, topic))


def followed(step, topic, epoch, offset=None, **more):
    """A step of a fetch session: without an offset it names no partition."""
    fields = fetch(0, offset or 0, topic, session_id=lambda facts: facts.session if epoch else 0, session_epoch=epoch, **more)
    return (step, "Fetch", fields if offset is not None else {**fields, "topics": []})


def producers(step, topic):
    """A step that asks who produces."""
    return (step, "DescribeProducers", {"topics": [{"name": topic, "partition_indexes": [0]}]})


def idempotent(topic):
    """Sequences that repeat, leave a gap, overlap, wrap, and begin anew with an epoch."""
    yield sequenced("first", topic, 0)
    yield sequenced("repeated", topic, 0)
    yield sequenced("next", topic, 2)
    yield sequenced("gap", topic, 9)
    yield sequenced("overlap", topic, 3)
    yield sequenced("half of an earlier one", topic, 0, records=ONE)
    yield sequenced("new epoch, old sequence", topic, 4, epoch=1)
    yield sequenced("new epoch", topic, 0, epoch=1)
    yield sequenced("old epoch", topic, 4)
    yield sequenced("old epoch, repeated", topic, 2)
    yield sequenced("unknown producer in the middle", topic, 7, producer=7_001)
    for more in range(6):
        yield sequenced(f"{more} later", topic, 9 + 2 * more, producer=7_001)
    yield sequenced("fifth last, repeated", topic, 11, producer=7_001)
    yield sequenced("sixth last, repeated", topic, 9, producer=7_001)
    yield sequenced("last sequence", topic, 2**31 - 1, producer=7_002)
    yield sequenced("after the wrap", topic, 1, producer=7_002)
    yield sequenced("negative sequence", topic, -5, producer=7_003)
    yield producers("all", topic)
    yield ("records deleted", "DeleteRecords", delete_records(topic, (0, -1)))
    yield sequenced("after the deletion", topic, 2, epoch=1)
    yield sequenced("after the deletion, repeated", topic, 2, epoch=1)
    yield producers("all after the deletion", topic)
    yield found("end", topic, -1)


def wrong(topic):
    """Batches that a client made wrong: the code says whether it tries again."""
    yield sent("more records than offsets", topic, batches.batch(ONE, count=2))
    yield sent("more offsets than records", topic, batches.batch(ONE, last=5))
    yield sent("no records", topic, batches.batch(ONE, count=0))
    yield sent("negative count", topic, batches.batch(ONE, count=-1))
    yield sent("negative last offset", topic, batches.batch(ONE, last=-1))
    yield sent("fewer records than there are", topic, batches.batch(TWO, count=1, last=0))
    yield sent("two batches", topic, batches.batch(ONE) * 2)
    yield sent("cut short", topic, batches.batch(ONE)[:-1])
    yield sent("cut in the header", topic, batches.batch(ONE)[:40])
    yield sent("nothing", topic, b"")
    yield sent("control batch", topic, batches.batch(ONE, attributes=32))
    yield found("end", topic, -1)


def deleted(topic):
    """Reads and look-ups around a log start in the middle of a batch."""
    for step in ("first", "second", "third", "fourth"):
        yield sent(step, topic, batches.batch(THREE))
    yield ("to 4", "DeleteRecords", delete_records(topic, (0, 4)))
    for offset in (3, 4, 5, 12, 13):
        yield (f"from {offset}", "Fetch", fetch(0, offset, topic))
    for offset in (2, 4, 13, 2**63 - 1, -2**63):
        yield (f"to {offset} after 4", "DeleteRecords", delete_records(topic, (0, offset)))
    for timestamp in (-2, -1, 0, T + 1, T + 3):
        yield found(f"at {timestamp}", topic, timestamp)
    for epoch in (0, 1, 2**31 - 1):
        yield (f"end of epoch {epoch}", "OffsetForLeaderEpoch", epochs(topic, 0, epoch))


def timed(topic):
    """Look-ups among records that are not in the order of their times, some without one, some compressed."""
    yield sent("later", topic, batches.batch(THREE, times=[T + 1_000, T + 1_500, T + 1_100]))
    yield sent("earlier", topic, batches.batch(THREE, times=[T, T + 500, T + 100]))
    yield sent("compressed", topic, batches.batch(THREE, times=[T + 2_000] * 3, codec=1))
    yield sent("without a time", topic, batches.batch(THREE, times=[-1] * 3))
    yield sent("no largest time in the header", topic, batches.batch(ONE, times=[T + 1_800], largest=-1))
    for after in (-1, 0, 1, 500, 501, 1_000, 1_001, 1_500, 1_501, 2_000, 2_001):
        yield found(f"{after} ms", topic, T + after)
    yield found("largest", topic, -3)
    for special in (-7, -100, -2**63, 2**63 - 1):
        yield found(f"{special}", topic, special)


def session(topic):
    """A fetch session that is continued, repeated, changed and lost."""
    yield sent("one record", topic, batches.batch(ONE))
    yield followed("new", topic, 0, 0)
    yield followed("nothing new", topic, 1, min_bytes=0)
    yield followed("the same epoch again", topic, 1)
    yield followed("from the next offset", topic, 2, 1)
    yield followed("nothing there", topic, 3)
    yield sent("another record", topic, batches.batch(ONE))
    yield followed("the other record", topic, 4)
    yield followed("beyond the end", topic, 5, 99)
    yield followed("still beyond the end", topic, 6)
    yield followed("an epoch left out", topic, 8)


def pushes(_topic):
    """Kafka announces these APIs only with a plugin, and answers them anyway."""
    own = {"client_instance_id": bytes([7] * 16)}
    yield "no subscription", "GetTelemetrySubscriptions", own, 0
    yield "unknown subscription", "PushTelemetry", {**own, "subscription_id": 1}, 0
    yield "no instance", "PushTelemetry", {}, 0


SEQUENCES = {"pushes": pushes,
             "idempotent": idempotent, "wrong": wrong, "deleted": deleted, "timed": timed, "session": session}
