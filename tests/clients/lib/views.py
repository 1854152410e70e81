"""Each stock client reads a view in a group with read_committed, beside a member of another group that reads the base.

The feed has all codecs, and committed and aborted transactions. Both readers must agree with the producer. Then only
hidden records arrive, and the group's commits must follow the end of the base.
"""

import contextlib
import pathlib
import uuid
from collections.abc import Iterator, Sequence

from launcher import Node

from lib import group_failures, tools
from lib.group_failures import SESSION_MS, Process, until
from lib.outcome import Outcome
from lib.shares import ask

NAME = "views"
PARTITIONS = 2
FILTER = {"view.keys": "ACME,INIT", "view.key.prefixes": "FX."}
CLIENTS = ("kcat", *group_failures.PROTOCOLS)
# These commit only the offsets of records that the application has got, as on a compacted topic.
COMMITS_ONLY_RECORDS = ("franz-go", "sarama", "kafkajs")


def is_kept(line: str) -> bool:
    key = line.split()[2]
    return key in FILTER["view.keys"].split(",") or key.startswith(FILTER["view.key.prefixes"])


def by_partition(lines: Sequence[str]) -> list[str]:
    """Keeps the order within each partition."""
    return sorted(lines, key=lambda line: line.split()[0])


def create(address: str, name: str, partitions: int, settings: dict[str, str]) -> None:
    configs = [{"name": setting, "value": value} for setting, value in settings.items()]
    topic = {"name": name, "num_partitions": partitions, "replication_factor": -1, "configs": configs}
    answer = ask(address, "CreateTopics", 7, {"timeout_ms": 10_000, "topics": [topic]})["topics"][0]
    assert not answer["error_code"], answer["error_message"]


def feed(address: str, base: str, kind: str) -> list[str]:
    """Returns the committed records."""
    lines = tools.run([tools.python(), tools.HERE / "python" / "view_feed.py", address, base, kind]).splitlines()
    return [line for line in lines if line[:1].isdigit()]


def committed(address: str, group: str) -> list[int]:
    brokers = ask(address, "Metadata", 12, {"topics": []})["brokers"]
    request = {"group_id": group, "topics": None}
    answers = (ask(f"{one['host']}:{one['port']}", "OffsetFetch", 7, request) for one in brokers)
    partitions = [one for answer in answers for topic in answer["topics"] for one in topic["partitions"]]
    return [one["committed_offset"] for one in sorted(partitions, key=lambda one: one["partition_index"])]


def reader(client: str, address: str, topic: str, group: str) -> list[object]:
    if client == "kcat":
        tools.need("kcat")
        return ["kcat", "-b", address, "-q", "-u", "-f", "read %p %o %k %s\n", "-X", "auto.offset.reset=earliest",
                "-X", "isolation.level=read_committed", "-X", "auto.commit.interval.ms=200", "-G", group, topic]
    return [*group_failures.program(client), "show", address, topic, group, "eager", "", str(SESSION_MS * 5)]


def check(client: str, address: str, base: str, written: list[str], logs: pathlib.Path) -> None:
    """Adds the records that it writes to `written`."""
    view = f"{base}-{client}"
    create(address, view, -1, {"view.of": base, **FILTER})
    with contextlib.ExitStack() as exits:
        def start(topic: str, name: str) -> Process:
            command = reader(client, address, topic, f"{view}-{name}")
            process = exits.enter_context(Process(command, logs / f"{NAME}-{client}-{name}.log"))
            exits.callback(process.kill)
            return process

        of_view = start(view, "view")
        of_base = start(base, "base")
        until("read of the base", lambda: len(of_base.lines("read")) >= len(written))
        assert by_partition(of_base.lines("read")) == by_partition(written), "the base differs from what was written"
        kept = by_partition([line for line in of_base.lines("read") if is_kept(line)])
        until("read of the view", lambda: len(of_view.lines("read")) >= len(kept))

        hidden = feed(address, base, "hidden")
        written += hidden
        last = kept if client in COMMITS_ONLY_RECORDS else hidden
        ends = [max(int(line.split()[1]) for line in last if line.startswith(f"{index} ")) + 1
                for index in range(PARTITIONS)]
        until(f"commit of {ends}", lambda: [
            offset >= end for offset, end in zip(committed(address, f"{view}-view"), ends, strict=False)
        ] == [True] * PARTITIONS)
        assert by_partition(of_view.lines("read")) == kept, "the view differs from the filtered base"
        assert not of_view.lines("error"), of_view.lines("error")


def run(broker: Node, logs: pathlib.Path, clients: Sequence[str]) -> Iterator[Outcome]:
    address = broker.bootstrap["core"]
    base = f"feed-{uuid.uuid4().hex[:8]}"
    written: list[str] = []
    create(address, base, PARTITIONS, {})
    for client in clients or CLIENTS:
        name = f"{NAME} {client}"
        try:
            assert client in CLIENTS, f"choose among {', '.join(CLIENTS)}"
            written = written or feed(address, base, "mixed")
            check(client, address, base, written, logs)
            yield Outcome(name, "PASS")
        except (tools.Missing, tools.Broken, AssertionError) as error:
            yield Outcome(name, "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))
