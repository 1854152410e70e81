"""Many groups of the new protocol (KIP-848) whose members only send heartbeats.

Thousands of Java consumers do not fit beside a broker on a small machine. So each member here is
a connection that sends the requests of one, under the name of the Java client."""

import contextlib
import heapq
import os
import pathlib
import re
import sys
import time

from comparison import brokers, rows, tools

sys.path.insert(0, str(tools.ROOT / "tests" / "clients"))
from lib import wire  # noqa: E402: needs the path above

MEMBERS, PARTITIONS = 5, 100
TOPIC = "idle-groups"
APIS = wire.apis()
HEARTBEAT = APIS["ConsumerGroupHeartbeat"]
# An answer is read this long after its request, so that a slow one does not hold up other members.
ANSWER_S = 0.1
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
LATER = (14, 15, 16)


class Member:
    """Sends a heartbeat and reads its answer, in turn."""

    def __init__(self, connection, group, number, topics=(TOPIC,)):
        self.connection, self.group, self.id = connection, group, f"{group}-member-{number}"
        self.epoch, self.partitions, self.beats = 0, 0, 0
        self._sent_at, self._last_answer, self._interval_s = None, None, ANSWER_S
        connection.ask(APIS["ApiVersions"], 3, {"client_software_name": "apache-kafka-java",
                                                "client_software_version": "4.3.1"})
        self._prepare(rebalance_timeout_ms=300_000, subscribed_topic_names=list(topics), topic_partitions=[])

    def _prepare(self, **more):
        fields = {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch,
                  "rebalance_timeout_ms": -1, "subscribed_topic_names": None, **more}
        self._request = wire.request(HEARTBEAT, 1, fields)

    def leave(self):
        """Leaves the group. Does not read the answer."""
        self._prepare(member_epoch=-1)
        self.connection.socket.sendall(self._request)

    def step(self, now):
        """Returns when the next step is due."""
        if self._sent_at is None:
            self.connection.socket.sendall(self._request)
            self._sent_at, self.beats = now, self.beats + 1
            return now + ANSWER_S
        answer = self.connection.frame()
        # Decoding each answer would cost more than the broker spends on it.
        if answer != self._last_answer:
            self._last_answer = answer
            self._follow(wire.response(HEARTBEAT, 1, answer))
        sent_at, self._sent_at = self._sent_at, None
        return sent_at + self._interval_s

    def _follow(self, answer):
        if answer["error_code"] in LATER:
            return
        if answer["error_code"]:
            raise rows.Void(f"a heartbeat was refused: {answer}")
        self.epoch, self._interval_s = answer["member_epoch"], answer["heartbeat_interval_ms"] / 1e3
        share = answer["assignment"] and answer["assignment"]["topic_partitions"]
        if share is not None:
            self.partitions = sum(len(topic["partitions"]) for topic in share)
        self._prepare(topic_partitions=share)


class Heartbeats:
    """When each member is due. At first they are spread evenly over a second."""

    def __init__(self, members):
        now = time.monotonic()
        self._due = [(now + index / len(members), index, member) for index, member in enumerate(members)]

    def remove_one(self):
        """Returns a member, which sends no more heartbeats."""
        return self._due.pop()[2]

    def run(self, seconds):
        """Lets the members work for a while."""
        end = time.monotonic() + seconds
        while (now := time.monotonic()) < end:
            due, index, member = self._due[0]
            if due > now:
                time.sleep(min(due, end) - now)
            else:
                heapq.heapreplace(self._due, (member.step(now), index, member))


def cpu_seconds(broker):
    """User and system time of all its threads."""
    fields = pathlib.Path(f"/proc/{broker.pid}/stat").read_text().rsplit(")", 1)[1].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def memory_kib(broker):
    """Our resident memory, or the live objects of Kafka's heap."""
    if broker.name == brokers.OURS:
        status = pathlib.Path(f"/proc/{broker.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+)", status)[1])
    return int(rows.call(["jcmd", broker.pid, "GC.class_histogram"]).split()[-1]) / 1024


def until(deadline, what):
    """Loops until the caller breaks; the run is void at the deadline."""
    while time.monotonic() < deadline:
        yield
    raise rows.Void(f"no {what} in time")


def coordinators(broker, groups, deadline):
    """Creates the topic, and returns the address of each group's coordinator."""
    with wire.Connection(broker.bootstrap) as connection:
        connection.ask(APIS["CreateTopics"], 7, {"timeout_ms": 10_000, "topics": [
            {"name": TOPIC, "num_partitions": PARTITIONS, "replication_factor": 1}]})
        for _ in until(deadline, "coordinators"):
            found = connection.ask(APIS["FindCoordinator"], 4, {"coordinator_keys": groups})["coordinators"]
            if not any(one["error_code"] for one in found):
                break
            time.sleep(ANSWER_S)
    return {one["key"]: f"{one['host']}:{one['port']}" for one in found}


def commit(member, deadline):
    """Commits an offset for each partition, before the group has members."""
    offsets = [{"partition_index": index, "committed_metadata": ""} for index in range(PARTITIONS)]
    for _ in until(deadline, "commit"):
        answer = member.connection.ask(APIS["OffsetCommit"], 9, {
            "group_id": member.group, "generation_id_or_member_epoch": -1,
            "topics": [{"name": TOPIC, "partitions": offsets}]})
        if not any(partition["error_code"] for partition in answer["topics"][0]["partitions"]):
            return
        time.sleep(ANSWER_S)


def measure(broker, count, seconds, limit_s):
    """Percent of a core, heartbeats a second, KiB a group without its connections, and KiB of that in memtables."""
    deadline = time.monotonic() + limit_s
    addresses = coordinators(broker, [f"idle-{number}" for number in range(count)], deadline)
    with contextlib.ExitStack() as stack:
        members = [Member(stack.enter_context(wire.Connection(address)), group, number)
                   for group, address in addresses.items() for number in range(MEMBERS)]
        memory = memory_kib(broker)
        for member in members[::MEMBERS]:
            commit(member, deadline)
        heartbeats = Heartbeats(members)
        for _ in until(deadline, "equal shares"):
            heartbeats.run(1)
            if all(member.partitions == PARTITIONS // MEMBERS for member in members):
                break
        cpu, beats = cpu_seconds(broker), sum(member.beats for member in members)
        heartbeats.run(seconds)
        cpu, beats = cpu_seconds(broker) - cpu, sum(member.beats for member in members) - beats
        logged = brokers.metric(broker, "streambus_memtable_bytes") / 1024 if broker.name == brokers.OURS else 0
        return [100 * cpu / seconds, beats / seconds, (memory_kib(broker) - memory) / count, logged / count]
