"""Conditional appends from stock clients: a primary is frozen with records in flight, and a standby takes over.

A program takes the broker, the topic, a first offset and a count. It claims the first offset with `streambus-at`, and
waits for a line of input. Then it pipelines the others with `streambus-next`, until one fails. For each record it
prints the offset that it asked for, and the offset that it got, or `fenced` for OFFSET_OUT_OF_RANGE, or the error."""

import contextlib
import signal
import subprocess
import threading
import uuid

from lib import tools
from lib.cluster import wait_until
from lib.outcome import Outcome
from lib.shares import ask

NAME = "sequencers"
PROGRAMS = {
    "java": lambda: ["java", "-XX:TieredStopAtLevel=1", "-cp", tools.java_classpath(), "Sequencer"],
    "franz-go": lambda: [tools.go_programs() / "sequencer"],
    "confluent-kafka-python": lambda: [tools.python(), tools.HERE / "python" / "sequencer.py"],
}
STANDBY_RECORDS = 500
LIMIT_S = 120


@contextlib.contextmanager
def program(*arguments):
    with subprocess.Popen(list(map(str, arguments)), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          bufsize=1, stderr=subprocess.DEVNULL, env=tools.quiet_environment()) as process:
        watchdog = threading.Timer(LIMIT_S, process.kill)
        watchdog.start()
        try:
            yield process
        finally:
            watchdog.cancel()
            process.kill()


def end_of(address, topic):
    """The high watermark, or -1 while no broker leads."""
    request = {"replica_id": -1, "topics": [
        {"name": topic, "partitions": [{"partition_index": 0, "current_leader_epoch": -1, "timestamp": -1}]}]}
    brokers = ask(address, "Metadata", 12, {"topics": []})["brokers"]
    answers = (ask(f"{one['host']}:{one['port']}", "ListOffsets", 7, request) for one in brokers)
    return max(answer["topics"][0]["partitions"][0]["offset"] for answer in answers)


def take_over(command, address):
    """Returns what is wrong, or nothing."""
    topic = f"sequenced-{uuid.uuid4().hex[:8]}"
    ask(address, "CreateTopics", 7, {"timeout_ms": 10_000, "topics": [
        {"name": topic, "num_partitions": 1, "replication_factor": -1,
         "configs": [{"name": "append.conditions", "value": "required"}]}]})
    wait_until("the topic has a leader", lambda: end_of(address, topic) == 0)
    with program(*command, address, topic, 0, 10**9) as primary, contextlib.ExitStack() as standbys:
        primary.stdin.write("\n")
        ends = [primary.stdout.readline() for _ in range(1_000)]
        primary.send_signal(signal.SIGSTOP)
        # What the primary had sent may still be committed after a look at the end.
        for _ in range(10):
            claimed = end_of(address, topic)
            standby = standbys.enter_context(program(*command, address, topic, claimed, STANDBY_RECORDS))
            if (claim := standby.stdout.readline()) != f"{claimed} fenced\n":
                break
        if claim != f"{claimed} {claimed}\n":
            return f"the claim of {claimed} gave {claim!r}"
        # The standby has one offset. Each later record of the primary would fit its own.
        primary.send_signal(signal.SIGCONT)
        lines = ends + primary.stdout.readlines()
        results = {int(line.split()[0]): line.split(maxsplit=1)[1].strip() for line in lines}
        wrong = {asked: got for asked, got in results.items() if got != (str(asked) if asked < claimed else "fenced")}
        if wrong or len(results) < claimed + 2:
            return f"after the claim of {claimed}, {len(results)} records of the primary ended: {wrong!r:.300}"
        lines = standby.communicate("\n")[0].splitlines()
        if lines != [f"{offset} {offset}" for offset in range(claimed + 1, claimed + STANDBY_RECORDS)]:
            return f"the standby has lost its claim of {claimed}: {lines[:3]}"
    end = end_of(address, topic)
    return "" if end == claimed + STANDBY_RECORDS else f"the log ends at {end} after the claim of {claimed}"


def run(broker):
    for client, command in PROGRAMS.items():
        try:
            why = take_over(command(), broker.bootstrap["core"])
            yield Outcome(f"{NAME} {client}", "FAIL" if why else "PASS", why)
        except (tools.Missing, tools.Broken) as error:
            yield Outcome(f"{NAME} {client}", "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))
