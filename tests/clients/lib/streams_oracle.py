"""Streams groups beside Apache Kafka: generated topologies, and histories of members that come and go."""

import dataclasses
import pathlib
import random
from collections.abc import Iterator
from typing import Any

from launcher import wait_until

from lib import compare_streams, kafka, wire
from lib.outcome import Outcome
from lib.shares import APIS, ask

NAME = "streams-oracle"
TIMINGS = {"initial.rebalance.delay.ms": 0, "assignment.interval.ms": 0, "num.standby.replicas": 1}
SETTINGS = {f"STREAMBUS_GROUPS__STREAMS_{name.upper().replace('.', '_')}": str(it) for name, it in TIMINGS.items()}
KAFKA_SETTINGS = "offsets.topic.num.partitions=1\n" + "".join(
    f"group.streams.{name}={value}\n" for name, value in TIMINGS.items())
SOURCES = {"two": 2, "pair": 2, "three": 3, "five": 5}
TOPOLOGIES, HISTORIES, EVENTS = 40, 4, 8
COORDINATOR_IS_NOT_READY = (14, 15, 16)
WRONG_PARTITIONS, SHUTDOWN = 2, 4
LEAVE, LEAVE_FOR_A_WHILE = -1, -2
# More than a task needs to move: a revocation, its confirmation and the assignment.
QUIET_ROUNDS = 6

Fields = dict[str, Any]
Tasks = set[tuple[str, int]]


@dataclasses.dataclass
class Member:
    """A thread of an application. It takes each assignment at once, and reports it in its next heartbeat."""

    connection: wire.Connection
    group: str
    name: str
    parts: list[Fields]
    instance: str | None = None
    epoch: int = 0
    roles: dict[tuple[str, int], str] = dataclasses.field(default_factory=dict)
    statuses: dict[int, str] = dataclasses.field(default_factory=dict)
    # The tasks that it has lost since the group was stable, and how many of them have come back.
    closed: Tasks = dataclasses.field(default_factory=set)
    reopened: int = 0

    def tasks(self, role: str) -> Tasks:
        return {task for task, held in self.roles.items() if held == role}

    def beat(self, **more: object) -> bool:
        """Returns whether its epoch or its tasks have changed."""
        if self.epoch == 0:
            self.connection.ask(APIS["FindCoordinator"], 3, {"key": self.group})
            fields = compare_streams.join(self.group, *self.parts, member=self.name)
        else:
            fields = compare_streams.beat(self.group, self.epoch, self.name, warmup_tasks=[])
            for role in ("active", "standby"):
                fields[f"{role}_tasks"] = [
                    {"subtopology_id": part, "partitions": [index for of, index in self.tasks(role) if of == part]}
                    for part in {part for part, _ in self.tasks(role)}]
        answer = self.connection.ask(APIS[compare_streams.STREAMS], 0, fields | {"instance_id": self.instance} | more)
        if answer["error_code"] in COORDINATOR_IS_NOT_READY:
            return True
        assert answer["error_code"] == 0, f"{self.group}: {answer['error_message']}"
        before = (self.epoch, self.roles)
        self.epoch = answer["member_epoch"]
        self.statuses = {one["status_code"]: one["status_detail"] for one in answer["status"] or []}
        if answer["active_tasks"] is not None:
            roles = {(tasks["subtopology_id"], index): role for role in ("active", "standby")
                     for tasks in answer[f"{role}_tasks"] for index in tasks["partitions"]}
            self.reopened += len(self.closed & (roles.keys() - self.roles.keys()))
            self.closed |= self.roles.keys() - roles.keys()
            self.roles = roles
        return before != (self.epoch, self.roles)


def create(address: str, topics: dict[str, int]) -> None:
    ask(address, "CreateTopics", 7, {"timeout_ms": 30_000, "topics": [
        {"name": name, "num_partitions": count, "replication_factor": -1} for name, count in topics.items()]})


def topology(dice: random.Random, group: str) -> list[Fields]:
    """Each subtopology reads source topics, or the repartition topics of earlier ones."""
    parts: list[Fields] = []
    unused = list(SOURCES)
    dice.shuffle(unused)
    for place in range(dice.randint(1, 4)):
        writers = dice.sample(parts, dice.randint(0 if unused else 1, min(2, len(parts))))
        sources = [unused.pop() for _ in range(dice.randint(0 if writers else 1, min(2, len(unused))))]
        repartitions = []
        for writer in writers:
            name = f"{group}-{writer['subtopology_id']}-{place}-repartition"
            writer["repartition_sink_topics"].append(name)
            repartitions.append({"name": name, "partitions": dice.choice((0, 0, 0, 2, 4))})
        joined = {"source_topics": list(range(len(sources))),
                  "repartition_source_topics": list(range(len(repartitions)))}
        is_join = len(sources) + len(repartitions) > 1 and dice.random() < 0.6
        changelogs = [f"{group}-{place}-changelog"] * dice.randint(0, 1)
        parts.append(compare_streams.part(sources, str(place), changelogs, copartition_groups=[joined] * is_join)
                     | {"repartition_source_topics": repartitions})
    return parts


def layout(address: str, group: str, parts: list[Fields]) -> tuple[str | None, dict[str, int], Tasks]:
    """What a lone member gets: the error about partitions, or the internal topics and the tasks."""
    with wire.Connection(address) as connection:
        member = Member(connection, group, "only", parts)
        wait_until(f"{group} has tasks or an error",
                   lambda: not member.beat() and (member.roles or WRONG_PARTITIONS in member.statuses), every_s=0.02)
        error, tasks = member.statuses.get(WRONG_PARTITIONS), member.tasks("active")
        member.beat(member_epoch=LEAVE)
    listed = ask(address, "Metadata", 12, {"topics": None})["topics"]
    return error, {one["name"]: len(one["partitions"]) for one in listed if one["name"].startswith(f"{group}-")}, tasks


def is_refused_needlessly(parts: list[Fields]) -> bool:
    """In a join of repartition topics with one fixed number, Kafka 4.4 also compares the fixed numbers outside it."""
    def numbers(some: list[Fields]) -> set[int]:
        return {topic["partitions"] for part in some for topic in part["repartition_source_topics"]} - {0}

    joins = [part for part in parts if part["copartition_groups"] and not part["source_topics"]]
    return any(len(numbers([part])) == 1 for part in joins) and len(numbers(parts)) > 1


def compare_topology(theirs: str, ours: str, group: str, dice: random.Random) -> None:
    parts = topology(dice, group)
    while is_refused_needlessly(parts):
        parts = topology(dice, group)
    expected = error, topics, _ = layout(theirs, group, parts)
    # After two repartitions in a row, Kafka's count depends on the order of a hash table.
    is_free = any(part["repartition_source_topics"] and part["repartition_sink_topics"] for part in parts)
    if is_free or dice.random() < 0.3:
        create(ours, topics)
    found = layout(ours, group, parts)
    # Which of several errors comes first depends on that order too.
    if error and sum(len(part["copartition_groups"]) for part in parts) > 1:
        assert found[0], f"{parts}: Kafka says {error}"
    else:
        assert found == expected, f"{parts}: {found}, and Kafka has {expected}"


def settle(members: list[Member]) -> None:
    def is_stable() -> bool:
        changes = [member.beat() for _ in range(QUIET_ROUNDS) for member in members]
        return not any(changes) and not any(member.statuses for member in members)

    wait_until("the group is stable", is_stable, every_s=0.05)
    for member in members:
        member.closed.clear()


def history(address: str, group: str, seed: int) -> tuple[list[tuple[int, int]], int]:
    """The active tasks and standbys after each event, and how many tasks were closed and opened in one rebalance."""
    dice, counts = random.Random(seed), []
    parts = [compare_streams.part(["five"], "0", [f"{group}-changelog"])]
    with wire.Connection(address) as connection:
        everybody = [Member(connection, group, f"member-{number}", parts) for number in range(EVENTS)]
        members: list[Member] = []
        for newcomer in everybody:
            if len(members) > dice.randint(1, 3):
                members.pop(dice.randrange(len(members))).beat(member_epoch=LEAVE)
            else:
                members.append(newcomer)
            settle(members)
            active, standbys = (sum(len(it.tasks(role)) for it in members) for role in ("active", "standby"))
            counts.append((active, standbys))
    return counts, sum(member.reopened for member in everybody)


def compare_history(theirs: str, ours: str, group: str, dice: random.Random) -> None:
    seed = dice.randrange(1 << 32)
    (expected, _), (found, reopened) = (history(address, group, seed) for address in (theirs, ours))
    assert found == expected, f"tasks and standbys: {found}, and Kafka has {expected}"
    assert reopened == 0, f"{reopened} tasks were closed between two roles, and so restored"


def restart_after_shutdown(address: str, group: str) -> None:
    parts = [compare_streams.part(["two"])]
    with wire.Connection(address) as connection:
        first = Member(connection, group, "first", parts, "instance")
        settle([first])
        first.beat(shutdown_application=True)
        assert SHUTDOWN in first.statuses, first.statuses
        first.beat(member_epoch=LEAVE_FOR_A_WHILE)
        settle([Member(connection, group, "second", parts, "instance")])


def run(bootstrap: str, logs: pathlib.Path, seeds: list[str]) -> Iterator[Outcome]:
    """`--only streams-oracle:SEED` repeats a run."""
    seed = int(seeds[0]) if seeds else random.randrange(1 << 32)
    with kafka.Kafka(logs, more=KAFKA_SETTINGS) as peer:
        for address in (peer.bootstrap, bootstrap):
            create(address, SOURCES)
        for name, count, compare in (("topologies", TOPOLOGIES, compare_topology),
                                     ("histories", HISTORIES, compare_history),
                                     ("shutdown", 1, lambda _, ours, group, __: restart_after_shutdown(ours, group))):
            try:
                for number in range(count):
                    compare(peer.bootstrap, bootstrap, f"{name}{seed}x{number}", random.Random(f"{seed} {number}"))
                yield Outcome(f"{NAME} {name}", "PASS", f"seed {seed}")
            except AssertionError as error:
                yield Outcome(f"{NAME} {name}", "FAIL", f"seed {seed}: {error}")
