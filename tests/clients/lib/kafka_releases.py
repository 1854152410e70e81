"""The Rust client's own tests, and a link that REST creates, against the oldest and the newer releases of Kafka."""

import contextlib
import pathlib
import re
import subprocess
import tempfile
from collections.abc import Iterator

from launcher import Node, wait_until

from lib import kafka, old_kafka, tools
from lib.outcome import Outcome

NAME = "kafka-releases"
TIMEOUT_S = 1_800
# These start nodes of their own, or need what only StreamBus has.
OURS = ("faults::", "silent_leader::", "conditions::", "views::")
# The tests that need more than a release has. The client's README lists the features.
SHARE_GROUPS = ("a_job_that_is_dropped",)
CONSUMER_PROTOCOL = ("a_static_member_returns", "a_member_reads_a_namesake")
TOPIC_IDS = ("an_offset_of_a_deleted_topic",)
MEMBERS_IN_TRANSACTIONS = ("pending_offsets_of_other", "copies_are_exact", "the_examples_work")
REASONS_OF_REFUSALS = ("a_refused_record_has_the_words",)
LACKS = {
    "2.1.1": SHARE_GROUPS + CONSUMER_PROTOCOL + TOPIC_IDS + MEMBERS_IN_TRANSACTIONS + REASONS_OF_REFUSALS,
    "3.9.1": SHARE_GROUPS + CONSUMER_PROTOCOL,
    "4.4.0": (),
}


@contextlib.contextmanager
def started(version: str, home: str, logs: pathlib.Path) -> Iterator[str]:
    if version.startswith("4."):
        with kafka.Kafka(logs, more="group.initial.rebalance.delay.ms=0\n") as peer:
            yield peer.bootstrap
    else:
        with old_kafka.started(version, home, logs) as address:
            yield address


def link(binary: pathlib.Path, source: old_kafka.Commands, logs: pathlib.Path) -> None:
    wait_until("Kafka serves", lambda: source.attempt("topic create linked -p 2 -r 1").returncode == 0,
               old_kafka.TIMEOUT_S, 1)
    source.run("topic produce linked", "one\ntwo\n")
    with Node(binary, logs, NAME, {"node.cores": 1}) as node:
        user = node.anonymous
        user.call("PUT /mirrors/move", {"source": source.address, "topics": "linked"})
        wait_until("the records arrive",
                   lambda: sorted(user.attempt("topic", "consume", "linked").stdout.split()) == ["one", "two"])
        user.call("POST /mirrors/move/promote")
        wait_until("the link is promoted", lambda: user.call("GET /mirrors/move")["state"] == "promoted")
        user.run("topic", "produce", "linked", text="three\n")


def client_tests(version: str, address: str, log: pathlib.Path) -> str:
    """Returns the line that counts them."""
    skips = [f"--skip={name}" for name in (*OURS, *LACKS[version])]
    command = ["cargo", "test", "--locked", "--test", "cluster", "--", "app::", *skips]
    with log.open("w", encoding="utf-8") as output:
        subprocess.run(command, cwd=tools.ROOT, env=tools.quiet_environment() | {"STREAMBUS_TEST_KAFKA": address},
                       stdout=output, stderr=output, timeout=TIMEOUT_S, check=False)
    passed = re.search(r"test result: ok\. ([1-9]\d* passed)", log.read_text())
    assert passed, f"see {log}"
    return passed[1]


def run(binary: pathlib.Path, logs: pathlib.Path) -> Iterator[Outcome]:
    """One outcome for each release."""
    for version in LACKS:
        try:
            with (tempfile.TemporaryDirectory(prefix="streambus-kafka-") as home,
                  started(version, home, logs) as address):
                link(binary, old_kafka.Commands(binary, address, home), logs)
                counted = client_tests(version, address, logs / f"{NAME}-{version}.log")
            yield Outcome(f"{NAME} {version}", "PASS", counted)
        except tools.Missing as error:
            yield Outcome(f"{NAME} {version}", "SKIP", str(error))
        except (tools.Broken, OSError, RuntimeError, AssertionError, subprocess.TimeoutExpired) as error:
            yield Outcome(f"{NAME} {version}", "FAIL", str(error))
