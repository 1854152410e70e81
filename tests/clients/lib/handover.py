"""How soon the tasks of a streams group's member run elsewhere after its clean leave, beside Apache Kafka.

Two processes share the four tasks of a word count without records. The time runs from the SIGTERM of one until the
other runs all. Both brokers have their default settings."""

import random
import re
import statistics
import time

from lib import kafka
from lib.outcome import Outcome
from lib.shares import ask
from lib.streams import Application
from lib.streams_groups import until

SETTINGS = {}
ROUNDS = 7
# A leave comes at any time between two of Kafka's heartbeats.
HEARTBEAT_S = 5


def handovers_ms(address, logs, name):
    ask(address, "CreateTopics", 7, {"timeout_ms": 10_000, "topics": [
        {"name": topic, "num_partitions": 2, "replication_factor": 1} for topic in ("text", "counts")]})
    path, times = logs / f"{name}.log", []
    with (path.open("w", encoding="utf-8") as log, (logs / f"{name}-leaver.log").open("w", encoding="utf-8") as other,
          Application(address, log, "group.protocol=streams")):
        until(path, "active=4")
        for _ in range(ROUNDS):
            with Application(address, other, "group.protocol=streams") as leaver:
                until(path, "active=2")
                time.sleep(HEARTBEAT_S + random.uniform(1, 1 + HEARTBEAT_S))
                began_ms = time.time() * 1_000
                leaver.stop()
                until(path, "active=4")
            times.append(round(int(re.findall(r"^(\d+) active=4", path.read_text(), re.M)[-1]) - began_ms))
    return sorted(times)


def run(address, logs, _tests):
    own = handovers_ms(address, logs, "streambus")
    with kafka.Kafka(logs) as peer:
        other = handovers_ms(peer.bootstrap, logs, "kafka-streams")
    ratio = statistics.median(own) / statistics.median(other)
    figures = f"{ratio:.2f}: {own} ms, and Kafka {other} ms"
    yield Outcome("streams-handover", "PASS" if ratio <= 0.5 else "FAIL", figures)
