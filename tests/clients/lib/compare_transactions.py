"""Requests about transactions: as (API, case, fields, first version), and sequences as in `compare_steps.py`. A step may
name a version: clients of transactions 1 (below EndTxn v5) name each partition before they write to it."""

from lib import batches
from lib.compare_cases import UNKNOWN_ID, fetch, list_offsets, produce, topic_id
from lib.compare_groups import consume, offsets
from lib.compare_groups import epoch as member_epoch

TRANSACTIONAL = 16  # the attribute of a batch
COMMITTED = 1  # the isolation level
# Of a transactional id that nobody has.
NOBODY = {"transactional_id": "nobody", "producer_id": 7_777, "producer_epoch": 0}
# The last versions without transactions 2.
OLD = {"Produce": 11, "AddPartitionsToTxn": 3, "AddOffsetsToTxn": 3, "TxnOffsetCommit": 4, "EndTxn": 4}


def producer_id(facts):
    """The producer id that the broker gave last."""
    return facts.producer[0]


def producer_epoch(facts):
    """Its epoch."""
    return facts.producer[1]


def earlier_epoch(facts):
    """The epoch before it."""
    return facts.producer[1] - 1


def later_epoch(facts):
    """An epoch that it does not have yet."""
    return facts.producer[1] + 1


def who(transactional_id, epoch=producer_epoch):
    """The fields that name a producer."""
    return {"transactional_id": transactional_id, "producer_id": producer_id, "producer_epoch": epoch}


def init(transactional_id, timeout=60_000, **more):
    """Fields of InitProducerId."""
    return {"transactional_id": transactional_id, "transaction_timeout_ms": timeout, **more}


def add(producer, *topics, **more):
    """Fields of AddPartitionsToTxn, in each of its forms."""
    named = [{"name": name, "partitions": partitions} for name, partitions in topics]
    return {"transactions": [{**producer, "topics": named, **more}], "v3_and_below_topics": named,
            **{f"v3_and_below_{key}": value for key, value in producer.items()}}


def commit_offset(producer, group, topic="data", partition=0, **more):
    """Fields of TxnOffsetCommit."""
    named = {"name": topic, "topic_id": topic_id(topic) if topic != "no" else UNKNOWN_ID}
    return {**producer, "group_id": group, **more, "topics": [{**named, "partitions": [
        {"partition_index": partition, "committed_offset": 3, "committed_metadata": "m"}]}]}


def write(topic, sequence, epoch=producer_epoch, transactional_id=None, attributes=TRANSACTIONAL):
    """Fields of Produce, for one record in a transaction."""
    def records(facts):
        number = epoch(facts) if callable(epoch) else epoch
        return batches.batch([(b"k", b"v")], producer=(facts.producer[0], number, sequence), attributes=attributes)
    return {"transactional_id": transactional_id or topic, **produce(0, records, topic)}


def marker(topic, partitions, producer=7_777, epoch=0, commit=False, coordinator=0, **more):
    """Fields of WriteTxnMarkers."""
    return {"markers": [{"producer_id": producer, "producer_epoch": epoch, "transaction_result": commit,
                         "coordinator_epoch": coordinator, "topics": [{"name": topic, "partition_indexes": partitions}], **more}]}


TRANSACTION_CASES = [
    ("InitProducerId", "transactional", init("t"), 0),
    ("InitProducerId", "no timeout", init("t", 0), 0),
    ("InitProducerId", "negative timeout", init("t", -1), 0),
    ("InitProducerId", "timeout above the maximum", init("t", 2**31 - 1), 0),
    ("InitProducerId", "foreign producer", init("t", producer_id=7_777, producer_epoch=0), 3),
    ("InitProducerId", "producer of an unknown id", init("nobody", producer_id=7_777, producer_epoch=0), 3),
    ("InitProducerId", "producer without an epoch", init("t", producer_id=7_777), 3),
    ("InitProducerId", "epoch without a producer", init("t", producer_epoch=3), 3),
    ("AddPartitionsToTxn", "unknown id", add(NOBODY, ("data", [0])), 0),
    ("AddPartitionsToTxn", "empty id", add({**NOBODY, "transactional_id": ""}, ("data", [0])), 0),
    ("AddPartitionsToTxn", "unknown topic", add(NOBODY, ("no", [0])), 0),
    ("AddPartitionsToTxn", "unknown partition among others", add(NOBODY, ("data", [0, 9]), ("empty", [0])), 0),
    ("AddPartitionsToTxn", "nothing", add(NOBODY), 0),
    ("AddPartitionsToTxn", "verified, unknown id", add(NOBODY, ("data", [0]), verify_only=True), 4),
    ("AddOffsetsToTxn", "unknown id", {**NOBODY, "group_id": "kept"}, 0),
    ("AddOffsetsToTxn", "empty id", {**NOBODY, "transactional_id": "", "group_id": "kept"}, 0),
    ("AddOffsetsToTxn", "empty group", {**NOBODY, "group_id": ""}, 0),
    ("TxnOffsetCommit", "unknown id", commit_offset(NOBODY, "in-transaction"), 5),
    ("TxnOffsetCommit", "empty group", commit_offset(NOBODY, ""), 0),
    ("TxnOffsetCommit", "unknown topic", commit_offset(NOBODY, "in-transaction", "no"), 0),
    ("TxnOffsetCommit", "unknown partition", commit_offset(NOBODY, "in-transaction", partition=9), 0),
    ("TxnOffsetCommit", "unknown member", commit_offset(NOBODY, "in-transaction", generation_id=3, member_id="x"), 3),
    ("TxnOffsetCommit", "nothing", {**NOBODY, "group_id": "in-transaction", "topics": []}, 0),
    ("EndTxn", "unknown id", {**NOBODY, "committed": True}, 0),
    ("EndTxn", "empty id", {**NOBODY, "transactional_id": "", "committed": True}, 0),
    ("DescribeTransactions", "some", {"transactional_ids": ["t", "nobody", ""]}, 0),
    ("DescribeTransactions", "nothing", {"transactional_ids": []}, 0),
    ("ListTransactions", "all", {}, 0),
    ("ListTransactions", "by state", {"state_filters": ["Empty"]}, 0),
    ("ListTransactions", "by unknown state", {"state_filters": ["x"]}, 0),
    ("ListTransactions", "by a known and an unknown state", {"state_filters": ["Empty", "x"]}, 0),
    ("ListTransactions", "by producer", {"producer_id_filters": [7_777]}, 0),
    ("ListTransactions", "by duration", {"duration_filter": 0}, 1),
    ("ListTransactions", "by pattern", {"transactional_id_pattern": "t.*"}, 2),
    ("ListTransactions", "by part of an id", {"transactional_id_pattern": "ransact"}, 2),
    ("ListTransactions", "by an empty pattern", {"transactional_id_pattern": ""}, 2),
    ("ListTransactions", "by a wrong pattern", {"transactional_id_pattern": "["}, 2),
    ("WriteTxnMarkers", "unknown topic", marker("no", [0]), 1),
    ("WriteTxnMarkers", "unknown partition", marker("data", [9]), 1),
    ("WriteTxnMarkers", "nothing", {"markers": []}, 1),
    ("WriteTxnMarkers", "no partitions", marker("data", []), 1),
]


def state(step, topic):
    """A step that waits until the markers are written, and tells the transaction's state."""
    return (step, "DescribeTransactions", {"transactional_ids": [topic]})


def log(topic, step, since=0):
    """Steps that show what readers see."""
    yield (f"{step}: stable end", "ListOffsets", {**list_offsets(-1, topic), "isolation_level": COMMITTED})
    yield (f"{step}: committed", "Fetch", fetch(0, since, topic, isolation_level=COMMITTED))
    yield (f"{step}: producers", "DescribeProducers", {"topics": [{"name": topic, "partition_indexes": [0]}]})


def newer(topic):
    """Transactions 2: partitions are added by what is written to them, and each end gives a new epoch."""
    me = who(topic)
    yield ("coordinator", "FindCoordinator", {"key_type": 1, "coordinator_keys": [topic]})
    yield ("producer", "InitProducerId", init(topic))
    yield ("empty", "DescribeTransactions", {"transactional_ids": [topic]})
    yield ("commit nothing", "EndTxn", {**me, "committed": True})
    yield ("abort nothing", "EndTxn", {**me, "committed": False})
    yield state("after nothing", topic)
    yield ("write", "Produce", write(topic, 0))
    yield ("write outside of the transaction", "Produce", write(topic, 1, attributes=0))
    yield ("write, earlier epoch", "Produce", write(topic, 1, earlier_epoch))
    yield ("write, later epoch", "Produce", write(topic, 1, later_epoch))
    yield ("write, other id", "Produce", write(topic, 1, transactional_id="nobody"))
    yield ("verified", "AddPartitionsToTxn", add(me, (topic, [0]), verify_only=True))
    yield ("verified, does not take part", "AddPartitionsToTxn", add(me, ("data", [0]), verify_only=True))
    yield state("ongoing", topic)
    yield from log(topic, "open")
    yield ("offset", "TxnOffsetCommit", commit_offset(me, topic))
    yield ("offset, unknown topic", "TxnOffsetCommit", commit_offset(me, topic, "no"))
    yield ("offset, unknown partition", "TxnOffsetCommit", commit_offset(me, topic, partition=9))
    yield ("offset, empty group", "TxnOffsetCommit", commit_offset(me, ""))
    yield ("offset, earlier epoch", "TxnOffsetCommit", commit_offset(who(topic, earlier_epoch), topic))
    yield ("offset, later epoch", "TxnOffsetCommit", commit_offset(who(topic, later_epoch), topic))
    yield ("pending offsets", "OffsetFetch", offsets(topic))
    yield ("pending offsets, stable", "OffsetFetch", {**offsets(topic), "require_stable": True})
    yield ("commit, earlier epoch", "EndTxn", {**who(topic, earlier_epoch), "committed": True})
    yield ("commit, later epoch", "EndTxn", {**who(topic, later_epoch), "committed": True})
    yield ("commit, other producer", "EndTxn", {**me, "producer_id": 7_777, "committed": True})
    yield ("commit", "EndTxn", {**me, "committed": True})
    yield state("committed", topic)
    yield from log(topic, "committed")
    yield ("commit again", "EndTxn", {**who(topic, earlier_epoch), "committed": True})
    yield ("abort what is committed", "EndTxn", {**who(topic, earlier_epoch), "committed": False})
    yield ("write of the last transaction", "Produce", write(topic, 1, earlier_epoch))
    yield ("committed offsets", "OffsetFetch", {**offsets(topic), "require_stable": True})
    yield ("second write", "Produce", write(topic, 0))
    yield ("second offset", "TxnOffsetCommit", commit_offset(me, topic, partition=1))
    yield ("abort", "EndTxn", {**me, "committed": False})
    yield state("aborted", topic)
    yield from log(topic, "aborted", 2)
    yield ("offsets after the abort", "OffsetFetch", {**offsets(topic, partitions=(0, 1)), "require_stable": True})
    yield ("third write", "Produce", write(topic, 0))
    yield ("epoch by the producer itself", "InitProducerId", init(topic, producer_id=producer_id, producer_epoch=producer_epoch))
    yield ("epoch again", "InitProducerId", init(topic, producer_id=producer_id, producer_epoch=earlier_epoch))
    yield state("after the new epoch", topic)
    yield ("fourth write", "Produce", write(topic, 0))
    yield ("another producer", "InitProducerId", init(topic, 50_000))
    yield ("fenced write", "Produce", write(topic, 1, earlier_epoch))
    yield ("fenced commit", "EndTxn", {**who(topic, earlier_epoch), "committed": True})
    yield state("taken over", topic)
    yield from log(topic, "taken over", 4)


def older(topic):
    """Transactions 1, as librdkafka writes them: partitions are added first, and the epoch stays."""
    def old(step, name, values):
        return (step, name, values, OLD[name])

    me = who(topic)
    yield ("coordinator", "FindCoordinator", {"key_type": 1, "coordinator_keys": [topic]})
    yield ("producer", "InitProducerId", init(topic), 4)
    yield old("commit nothing", "EndTxn", {**me, "committed": True})
    yield old("write without the partition", "Produce", write(topic, 0))
    yield old("add", "AddPartitionsToTxn", add(me, (topic, [0])))
    yield old("add again", "AddPartitionsToTxn", add(me, (topic, [0])))
    yield old("add, unknown partition among others", "AddPartitionsToTxn", add(me, ("data", [0, 9])))
    yield old("add, earlier epoch", "AddPartitionsToTxn", add(who(topic, earlier_epoch), (topic, [0])))
    yield old("add, later epoch", "AddPartitionsToTxn", add(who(topic, later_epoch), (topic, [0])))
    yield old("add, other producer", "AddPartitionsToTxn", add({**me, "producer_id": 7_777}, (topic, [0])))
    yield old("write", "Produce", write(topic, 0))
    yield old("offset without the group", "TxnOffsetCommit", commit_offset(me, topic))
    yield old("add the group", "AddOffsetsToTxn", {**me, "group_id": topic})
    yield old("add the group, earlier epoch", "AddOffsetsToTxn", {**who(topic, earlier_epoch), "group_id": topic})
    yield old("offset", "TxnOffsetCommit", commit_offset(me, topic))
    yield old("offset, unknown member", "TxnOffsetCommit", commit_offset(me, topic, generation_id=3, member_id="x"))
    yield state("ongoing", topic)
    yield ("listed", "ListTransactions", {"state_filters": ["Ongoing"]})
    yield from log(topic, "open")
    yield old("commit, earlier epoch", "EndTxn", {**who(topic, earlier_epoch), "committed": True})
    yield old("commit", "EndTxn", {**me, "committed": True})
    yield state("committed", topic)
    yield old("commit again", "EndTxn", {**me, "committed": True})
    yield old("abort what is committed", "EndTxn", {**me, "committed": False})
    yield from log(topic, "committed")
    yield old("add for the second", "AddPartitionsToTxn", add(me, (topic, [0])))
    yield old("second write", "Produce", write(topic, 1))
    yield old("abort", "EndTxn", {**me, "committed": False})
    yield state("aborted", topic)
    yield from log(topic, "aborted", 2)
    yield ("committed offsets", "OffsetFetch", {**offsets(topic), "require_stable": True})
    yield old("add for the third", "AddPartitionsToTxn", add(me, (topic, [0])))
    yield old("third write", "Produce", write(topic, 2))
    yield ("another producer", "InitProducerId", init(topic), 4)
    yield old("fenced add", "AddPartitionsToTxn", add(who(topic, earlier_epoch), (topic, [0])))
    yield old("fenced group", "AddOffsetsToTxn", {**who(topic, earlier_epoch), "group_id": topic})
    yield old("fenced write", "Produce", write(topic, 3, earlier_epoch))
    yield old("fenced commit", "EndTxn", {**who(topic, earlier_epoch), "committed": True})
    yield state("taken over", topic)
    yield from log(topic, "taken over", 4)


def markers(topic):
    """An administrator ends a transaction that nobody ends."""
    def written(step, **more):
        return (step, "WriteTxnMarkers", marker(topic, [0], producer_id, **{"epoch": producer_epoch, **more}))

    yield ("coordinator", "FindCoordinator", {"key_type": 1, "coordinator_keys": [topic]})
    yield ("producer", "InitProducerId", init(topic))
    yield ("write", "Produce", write(topic, 0))
    yield written("earlier epoch", epoch=earlier_epoch)
    yield written("abort", coordinator=5)
    yield from log(topic, "aborted")
    yield written("abort again", coordinator=5)
    yield written("earlier coordinator", coordinator=4)
    yield from log(topic, "aborted again")
    yield ("unknown producer", "WriteTxnMarkers", marker(topic, [0]))
    yield from log(topic, "unknown producer")


def members(topic):
    """Offsets in the name of a member of a consumer group. Version 6 has topic ids, and more exact errors."""
    def committed(step, epoch, member="m", **more):
        fields = commit_offset(who(topic), topic, generation_id=epoch, member_id=member, **more)
        return [(f"{step} in version {version}", "TxnOffsetCommit", fields, version) for version in (5, 6)]

    yield ("producer", "InitProducerId", init(topic))
    yield from committed("no group", 3)
    yield ("join", "ConsumerGroupHeartbeat", consume(topic))
    yield from committed("later epoch", 9)
    yield from committed("earlier epoch", 0)
    yield from committed("unknown member", member_epoch, "x")
    yield from committed("unknown topic", member_epoch, topic="no")
    yield from committed("its epoch", member_epoch)
    yield ("commit", "EndTxn", {**who(topic), "committed": True})
    yield state("committed", topic)
    yield ("offsets", "OffsetFetch", offsets(topic, None))


TRANSACTION_SEQUENCES = {"transactions-2": newer, "transactions-1": older, "markers": markers, "members": members}
