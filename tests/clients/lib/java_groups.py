"""More of Kafka's own tools for groups and transactions than `java_tools.py` has time for."""

import contextlib
import json
import os
import subprocess
import time

from lib import batches, wire
from lib.java_tools import CALL_S, CONSUMER, COPIER, GROUP, NO_ERROR, Call, Tools, judge, reset
from lib.outcome import Outcome

# A killed member keeps its partitions for as long as its session lasts.
SETTINGS = {"STREAMBUS_GROUPS__CONSUMER_MIN_SESSION_TIMEOUT_MS": "6000",
            "STREAMBUS_GROUPS__CONSUMER_SESSION_TIMEOUT_MS": "6000"}
PARTITIONS, RECORDS = 2, 600
TRANSACTIONAL = 16  # the attribute of a batch


def transactions(name, wanted, words):
    """A call of kafka-transactions."""
    return Call(name, wanted, "TransactionsCommand", f"--bootstrap-server {{server}} {words}", server="")


def formatted(topic, formatter, wanted):
    """One of Kafka's formatters reads an internal topic."""
    return Call(formatter, wanted, CONSUMER, f"--topic {topic} --from-beginning --timeout-ms 5000 "
                f"--command-property group.protocol=consumer --formatter org.apache.kafka.tools.consumer.{formatter}")


PRODUCE = Call("verifiable producer", f'"acked":{RECORDS}\\D', "VerifiableProducer",
               f"--topic {{d}} --max-messages {RECORDS} --acks -1 --repeating-keys 10")
GROUPS = [
    reset("by a duration", "--by-duration PT1H --execute", r"0\s"),
    Call("reset from a file", r"{d} +0 +7\s", GROUP,
         "--reset-offsets --group {g}-classic --from-file {work}/offsets.csv --execute"),
    reset("to the current offset", "--to-current --execute", r"7\s"),
    Call("export all topics", r'{d}"?,0,5\n', GROUP,
         "--reset-offsets --group {g}-classic --all-topics --shift-by -2 --dry-run --export"),
    Call("reset all groups", r"(?=.*{g}-classic +{d} +0 +3\s).*{g}-consumer +{d} +0 +3\s", GROUP,
         "--reset-offsets --all-groups --topic {d}:0 --to-offset 3 --dry-run"),
    Call("offsets and lag", r"LEADER-EPOCH.*{d} +1 +- +(\d+) +\1 +0 ", GROUP,
         "--describe --offsets --verbose --group {g}-consumer"),
    Call("state with epochs", r"GROUP-EPOCH.*Empty +\d+ +\d+ +0", GROUP, "--describe --state --verbose --group {g}-consumer"),
    Call("list by state and type", "^(?!.*{g}-classic).*{g}-consumer", GROUP, "--list --state empty --type consumer"),
]
# `open_transaction` has written offset 0 of {t}.
TRANSACTIONS = [
    transactions("describe an open one", r"Ongoing.*{t}-0", "describe --transactional-id {t}-open"),
    transactions("list by duration and pattern", r"{t}-open\s.*Ongoing",
                 "list --duration-filter 1 --transactional-id-pattern {t}-o.*"),
    transactions("its producer", r"\d{{13}}\s+0\s", "describe-producers --topic {t} --partition 0"),
    transactions("abort", NO_ERROR, "abort --topic {t} --partition 0 --start-offset 0"),
    transactions("its producer after the abort", r"\d{{13}}\s+None", "describe-producers --topic {t} --partition 0"),
    transactions("terminate", NO_ERROR, "forceTerminateTransaction --transactionalId {t}-open"),
    transactions("describe after that", r"{t}-open\s.*Empty", "describe --transactional-id {t}-open"),
]
FORMATTERS = [
    formatted("__consumer_offsets", "OffsetsMessageFormatter",
              r'"group":"{g}-classic","topic":"{d}","partition":0[^\n]*"offset":7,'),
    formatted("__consumer_offsets", "GroupMetadataMessageFormatter", r'"group":"{g}-classic"[^\n]*"protocol":"range"'),
    formatted("__transaction_state", "TransactionLogMessageFormatter", r'"transactionalId":"{t}-open"[^\n]*"topic":"{t}"'),
]


class Member:
    """A VerifiableConsumer, which prints what happens to it as lines of JSON."""

    def __init__(self, tools, names, protocol, number):
        self._output = f"{names['work']}/{protocol}-{number}.log"
        words = ["--bootstrap-server", names["server"], "--topic", names["d"], "--verbose",
                 "--group-id", f"{names['g']}-{protocol}", "--group-protocol", protocol]
        words += ["--session-timeout", "6000"] if protocol == "classic" else []
        with open(self._output, "wb") as output:
            self.process = subprocess.Popen(tools.command("VerifiableConsumer", words), stdin=subprocess.DEVNULL,
                                            stdout=output, stderr=output)

    def events(self, *kinds):
        """Its events of these kinds so far."""
        with open(self._output, encoding="utf-8") as lines:
            events = [json.loads(line) for line in lines if line.startswith("{") and line.endswith("\n")]
        return [event for event in events if event["name"] in kinds]

    def share(self):
        """Its partitions."""
        share = set()
        for event in self.events("partitions_assigned", "partitions_revoked"):
            named = {partition["partition"] for partition in event["partitions"]}
            share = share | named if event["name"] == "partitions_assigned" else share - named
        return share

    def close(self):
        """Kills it."""
        self.process.kill()
        self.process.wait()


def until(what, is_done):
    """Waits for a condition."""
    deadline = time.monotonic() + CALL_S
    while not is_done():
        assert time.monotonic() < deadline, f"no {what} within {CALL_S} s"
        time.sleep(0.2)


def committed(group):
    """How many records the members have committed."""
    offsets = [(one["partition"], one["offset"]) for member in group
               for event in member.events("offsets_committed") if event["success"] for one in event["offsets"]]
    return sum(dict(sorted(offsets)).values())


def kill_members(tools, names):
    """In a group of each protocol, one of two members is killed. Each record must be read once."""
    with contextlib.ExitStack() as stack:
        groups = [[stack.enter_context(contextlib.closing(Member(tools, names, protocol, number))) for number in (0, 1)]
                  for protocol in ("classic", "consumer")]
        until("equal shares", lambda: all(len(member.share()) == 1 for group in groups for member in group))
        for total in (RECORDS, 2 * RECORDS):
            result, why = judge(PRODUCE, names, tools)
            assert result == "PASS", why
            until(f"commit of {total} records", lambda: all(committed(group) == total for group in groups))
            for victim, _ in groups:
                victim.close()
        for group in groups:
            group[1].process.terminate()
            group[1].process.wait(CALL_S)
            values = [int(event["value"]) for member in group for event in member.events("record_data")]
            assert sorted(values) == sorted(2 * [*range(RECORDS)]), f"read {len(values)} records, not each once"


def copy(tools, names):
    """TransactionalMessageCopier aborts at random. The committed copy must equal the original."""
    def values(topic):
        output, _ = tools.run(CONSUMER, f"--bootstrap-server {names['server']} --topic {topic} --partition 0 "
                              "--offset earliest --isolation-level read_committed --timeout-ms 5000".split())
        return [line for line in output.splitlines() if line.isdigit()]

    tools.run("TransactionalMessageCopier", COPIER.format(**names).split())
    original, copied = values(names["d"]), values(f"{names['d']}-copy")
    assert original and copied == original, f"{len(copied)} copies of {len(original)} records"


def open_transaction(_tools, names):
    """Writes a record in a transaction, and does not end it."""
    apis, who = wire.apis(), {"transactional_id": f"{names['t']}-open"}
    with wire.Connection(names["server"]) as connection:
        given = connection.ask(apis["InitProducerId"], 4, {**who, "transaction_timeout_ms": 600_000})
        batch = batches.batch([(b"k", b"v")], producer=(given["producer_id"], given["producer_epoch"], 0),
                              attributes=TRANSACTIONAL)
        answer = connection.ask(apis["Produce"], 12, {**who, "acks": -1, "timeout_ms": 10_000, "topic_data": [
            {"name": names["t"], "partition_data": [{"index": 0, "records": batch}]}]})
    assert answer["responses"][0]["partition_responses"][0]["error_code"] == 0, answer


def run(bootstrap, logs, _only):
    """Yields an outcome for each step. Later steps need the earlier ones."""
    topic = f"groups-{os.getpid()}"
    names = {"t": topic, "d": f"{topic}-data", "g": f"{topic}-group", "server": bootstrap, "work": str(logs)}
    (logs / "offsets.csv").write_text(f"{names['d']},0,7\n")
    with wire.Connection(bootstrap) as connection:
        connection.ask(wire.apis()["CreateTopics"], 7, {"timeout_ms": 10_000, "topics": [
            {"name": name, "num_partitions": PARTITIONS, "replication_factor": 1,
             "configs": [{"name": "retention.ms", "value": "-1"}]} for name in (topic, names["d"])]})
    with open(logs / "tools.log", "w", encoding="utf-8") as log:
        tools = Tools(log)
        for story in (kill_members, copy, open_transaction):
            name = f"java-groups {story.__name__.replace('_', ' ')}"
            try:
                story(tools, names)
                yield Outcome(name, "PASS")
            except AssertionError as error:
                yield Outcome(name, "FAIL", str(error))
        for part, calls in (("groups", GROUPS), ("transactions", TRANSACTIONS), ("formatters", FORMATTERS)):
            for call in calls:
                yield Outcome(f"java-groups {part}: {call.name}", *judge(call, names, tools))
