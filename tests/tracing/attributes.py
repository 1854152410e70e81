"""Sends requests with known values, and finds each attribute of the manual with its value in a node's spans."""

import contextlib
import json
import re
import sys
from collections.abc import Callable
from typing import Any

from launcher import ROOT, SHARED_CORES, Node, wait_until

sys.path.append(str(ROOT / "tests/clients"))

from lib import batches, wire  # noqa: E402

Fields = dict[str, Any]

PATIENCE_S = 240
APIS = wire.apis()
GROUP, MEMBER, GENERATION = "messaging.consumer.group.name", "kafka.group.member.id", "kafka.group.generation"
TRANSACTION, OPERATION = "kafka.transaction.id", "messaging.operation.type"
# It stands wherever a client sends its own data. No span may have it.
PRIVATE = b"hush-hush"
TRANSACTIONAL, GZIP = 16, 1
OFFSETS = [{"name": "t", "partitions": [{"committed_offset": 1, "committed_metadata": PRIVATE.decode()}]}]
SETTINGS = {**SHARED_CORES, "node.cores": 1, "log.level": "warn", "tracing.exporter": "stdout",
            "tracing.sampler": "always", "storage.wal_file_bytes": "4MiB", "storage.memtable_bytes": "1MiB"}


def connect(address: str) -> wire.Connection:
    connection = wire.Connection(address)
    connection.socket.settimeout(PATIENCE_S)
    return connection


class Probe:
    """A connection to a node, and the names of the attributes that it has checked."""

    def __init__(self, node: Node, connection: wire.Connection) -> None:
        self.node, self.connection, self.checked = node, connection, set[str]()

    def ask(self, api: str, version: int, **fields: object) -> Fields:
        return self.connection.ask(APIS[api], version, fields)

    def served(self, api: str, version: int, **fields: object) -> Fields:
        """Asks until the answer has no error. Coordinators and leaders need a moment."""
        answer: Fields = {}

        def succeeds() -> bool:
            answer.update(self.ask(api, version, **fields))
            return not re.search(r"error_code': [^0]", str(answer))
        wait_until(f"{api} succeeds", succeeds, PATIENCE_S)
        return answer

    def spans(self) -> list[Fields]:
        found = []
        for line in self.node.output().splitlines():
            with contextlib.suppress(ValueError):
                found.append(json.loads(line))
        return [span for span in found if "attributes" in span]

    def expect(self, name: str, wanted: Fields) -> None:
        """Waits for a span with these attributes. Each is a value, a range, or None if it must be absent."""
        def fits(found: object, value: object) -> bool:
            return found is not None and found in value if isinstance(value, range) else found == value

        def is_there() -> bool:
            return any(all(fits(span["attributes"].get(key), value) for key, value in wanted.items())
                       for span in self.spans() if span["name"] == name)
        wait_until(f"a span {name} has {wanted}", is_there, PATIENCE_S)
        self.checked |= {key for key, value in wanted.items() if value is not None}


def produce(batch: bytes, partition: int = 1) -> Fields:
    data = [{"name": "t", "partition_data": [{"index": partition, "records": batch}]}]
    return {"acks": -1, "timeout_ms": PATIENCE_S * 1_000, "topic_data": data}


def records(probe: Probe) -> None:
    probe.served("ApiVersions", 3, client_software_name="probe", client_software_version="1.2")
    batch = batches.batch([(PRIVATE, PRIVATE)] * 3, codec=GZIP)
    for _ in range(2):
        probe.served("Produce", 9, **produce(batch))
    place = {"messaging.destination.name": "t", "messaging.destination.partition.id": "1",
             "messaging.kafka.offset": 3, "kafka.partition.count": 1}
    probe.expect("Produce", place | {
        "messaging.system": "kafka", "messaging.client.id": "test", "client.address": "127.0.0.1",
        "client.port": probe.connection.socket.getsockname()[1], "user.name": "ANONYMOUS", "kafka.api.version": 9,
        "kafka.correlation_id": 7, "streambus.core": 0, "streambus.tenant": "default", "user_agent.name": "probe",
        "user_agent.version": "1.2", OPERATION: "send", "messaging.batch.message_count": 3, "kafka.produce.acks": -1,
        "kafka.request.bytes": len(wire.request(APIS["Produce"], 9, produce(batch))) - 4,
        "kafka.produce.compression": "gzip", "kafka.producer.id": None, TRANSACTION: None,
        "kafka.throttle_time_ms": None})
    topics = [{"topic": "t", "partitions": [{"partition": 1, "fetch_offset": 3, "partition_max_bytes": 1_000}]}]
    for level, name in enumerate(["read_uncommitted", "read_committed"]):
        probe.served("Fetch", 11, isolation_level=level, topics=topics)
        probe.expect("Fetch", place | {OPERATION: "receive", "kafka.fetch.isolation_level": name,
                                       "kafka.response.bytes": len(batch)})


def classic_group(probe: Probe) -> None:
    probe.served("FindCoordinator", 4, coordinator_keys=["g"])
    joined = probe.served("JoinGroup", 7, group_id="g", group_instance_id="pod", protocol_type="jobs",
                          session_timeout_ms=PATIENCE_S * 1_000, rebalance_timeout_ms=PATIENCE_S * 1_000,
                          protocols=[{"name": "range", "metadata": PRIVATE}])
    who, generation = {"member_id": joined["member_id"], "group_instance_id": "pod"}, joined["generation_id"]
    probe.served("SyncGroup", 4, group_id="g", generation_id=generation, **who,
                 assignments=[{"member_id": joined["member_id"], "assignment": PRIVATE}])
    probe.served("Heartbeat", 4, group_id="g", generation_id=generation, **who)
    probe.served("OffsetCommit", 8, group_id="g", generation_id_or_member_epoch=generation, topics=OFFSETS, **who)
    probe.served("LeaveGroup", 4, group_id="g", members=[who])
    probe.ask("LeaveGroup", 2, group_id="ü" * 1_000, member_id="old")
    probe.ask("OffsetFetch", 7, group_id="old")
    probe.ask("OffsetFetch", 8, groups=[{"group_id": "g"}])
    member = {GROUP: "g", MEMBER: joined["member_id"], "kafka.group.instance.id": "pod", GENERATION: generation}
    probe.expect("FindCoordinator", {GROUP: "g", TRANSACTION: None})
    probe.expect("JoinGroup", member | {"kafka.group.protocol.type": "jobs", "kafka.group.protocol.name": "range"})
    probe.expect("SyncGroup", member)
    probe.expect("Heartbeat", member)
    probe.expect("OffsetCommit", member | {OPERATION: "settle"})
    probe.expect("LeaveGroup", member | {GENERATION: None})
    probe.expect("LeaveGroup", {GROUP: "ü" * 127, MEMBER: "old"})
    probe.expect("OffsetFetch", {GROUP: "old"})
    probe.expect("OffsetFetch", {GROUP: "g"})


def refused_members(probe: Probe) -> None:
    """A span names a member also if its group does not know it."""
    for api in ("ConsumerGroupHeartbeat", "ShareGroupHeartbeat"):
        assert probe.ask(api, 1, group_id="new", member_id="m", member_epoch=5)["error_code"]
        probe.expect(api, {GROUP: "new", MEMBER: "m", GENERATION: 5})
    for api, operation in (("ShareFetch", "receive"), ("ShareAcknowledge", "settle")):
        assert probe.ask(api, 1, group_id="new", member_id="m", share_session_epoch=5)["error_code"]
        probe.expect(api, {GROUP: "new", MEMBER: "m", OPERATION: operation})


def transactions(probe: Probe) -> None:
    probe.served("FindCoordinator", 3, key="x", key_type=1)
    probe.expect("FindCoordinator", {TRANSACTION: "x", GROUP: None})
    for decision in ("commit", "abort"):
        given = probe.served("InitProducerId", 4, transactional_id="x", transaction_timeout_ms=600_000)
        number, epoch = given["producer_id"], given["producer_epoch"]
        who = {"transactional_id": "x", "producer_id": number, "producer_epoch": epoch}
        added = who | {"topics": [{"name": "t", "partitions": [1]}]}
        probe.served("AddPartitionsToTxn", 3, **{f"v3_and_below_{name}": value for name, value in added.items()})
        probe.ask("AddPartitionsToTxn", 4, transactions=[added])
        batch = batches.batch([(PRIVATE, PRIVATE)], producer=(number, epoch, 0), attributes=TRANSACTIONAL)
        probe.served("Produce", 9, transactional_id="x", **produce(batch))
        probe.served("AddOffsetsToTxn", 3, group_id="g", **who)
        probe.served("TxnOffsetCommit", 3, group_id="g", topics=OFFSETS, **who)
        probe.served("EndTxn", 3, committed=decision == "commit", **who)
        producer = {TRANSACTION: "x", "kafka.producer.id": number, "kafka.producer.epoch": epoch}
        probe.expect("InitProducerId", producer | {"kafka.transaction.timeout_ms": 600_000})
        for version in (3, 4):
            probe.expect("AddPartitionsToTxn", producer | {"kafka.api.version": version})
        probe.expect("Produce", producer)
        probe.expect("AddOffsetsToTxn", producer | {GROUP: "g"})
        probe.expect("TxnOffsetCommit", producer | {GROUP: "g", MEMBER: None, GENERATION: None})
        probe.expect("EndTxn", producer | {"kafka.transaction.decision": decision})


def tenant(probe: Probe) -> None:
    probe.node.anonymous.call("POST /tenants", {"id": "shop", "quotas": {"bytes_per_second": 10_000}})
    probe.expect("POST /api/v1/tenants", {"http.request.method": "POST", "http.route": "/api/v1/tenants",
                                          "http.response.status_code": 201})
    with connect(probe.node.bootstrap["node"]) as connection:
        shop, pause_ms = Probe(probe.node, connection), 0
        shop.served("CreateTopics", 5, topics=[{"name": "t", "num_partitions": 2, "replication_factor": 1}])
        while pause_ms < 500:
            pause_ms = shop.served("Produce", 9, **produce(batches.batch([(None, bytes(100_000))])))["throttle_time_ms"]
    probe.expect("Produce", {"streambus.tenant": "shop", "messaging.destination.name": "shop/t",
                             "kafka.throttle_time_ms": range(1, pause_ms + 1)})


def raft(probe: Probe) -> None:
    probe.expect("raft.append", {"raft.term": range(1, 100), "raft.index": range(2, 1_000), "raft.entries": 1})


def storage(probe: Probe) -> None:
    """The node has two disks, each with one lane and one partition of `t`."""
    batch = batches.batch([(None, bytes(300_000))])
    for partition in (0, 1) * 6:
        probe.served("Produce", 9, **produce(batch, partition=partition))
    for lane in (0, 1):
        place = {"streambus.core": 0, "streambus.lane": lane, "streambus.disk": lane}
        probe.expect("storage.commit", place | {"streambus.commit.entries": 1,
                                                "streambus.written_bytes": range(len(batch), len(batch) + 8_192)})
        probe.expect("storage.flush", place | {"streambus.storage.partitions": 1, "streambus.storage.tables": 1,
                                               "streambus.storage.table_bytes": range(3 * len(batch), 5 << 20)})


def checked_on(node: Node, *checks: Callable[[Probe], None]) -> set[str]:
    with node, connect(node.bootstrap["core"]) as connection:
        node.anonymous.run("topic", "create", "t", "--partitions=2")
        probe = Probe(node, connection)
        for one in checks:
            one(probe)
        assert PRIVATE.decode() not in node.output()
        assert {key for span in probe.spans() for key in span["attributes"]} <= documented()
        return probe.checked


def documented() -> set[str]:
    """The names in the first column of the manual's table."""
    table = (ROOT / "ops/manual/tracing.md").read_text().split("\n| Attribute |")[1].split("\n\n")[0]
    return {name for row in table.splitlines()[2:] for name in re.findall("`(.*?)`", row.split("|")[1])}


def check(broker: str) -> None:
    member = Node(broker, settings={**SETTINGS, "listeners.node.tenant": "shop"})
    member.seed([member])
    checked = checked_on(member, records, classic_group, refused_members, transactions, tenant, raft)
    with_disks = Node(broker, settings={**SETTINGS, "data.lanes": 2})
    with_disks.configure({"data.dirs": f"{with_disks.home / 'data'},{with_disks.home / 'second'}"})
    checked |= checked_on(with_disks, storage)
    assert checked == documented() and len(checked) >= 40, checked ^ documented()
