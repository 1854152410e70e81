"""Runs the tests of librdkafka's own suite that `librdkafka-tests.tsv` chooses, each in a process of
its own: one that crashes or hangs costs its own row, and no test sees another's leavings."""

import concurrent.futures
import os
import pathlib
import re
import subprocess

from lib.outcome import Outcome

TABLE = pathlib.Path(__file__).parent.parent / "librdkafka-tests.tsv"
# Ends a test that hangs. The slowest chosen test waits for 110 s.
TEST_TIMEOUT_S = 300
WHOLE_TIMEOUT_S = 900
# All tests together work for 20 s, and wait for 20 minutes.
TESTS_AT_ONCE = 8
# What a test needs of its client. Between two fetches, a client whose queue is full waits for this long, 1 s unless set:
# 0059 seeks ten times, may wait after each one, and gives itself 10 s.
CLIENT_SETTINGS = {"0059": "fetch.queue.backoff.ms=1\n"}
# Tests that the runner leaves out when it is to be quick.
THOROUGH = {"0082"}
# The group protocols that a test runs with, by the third column of the table.
PROTOCOLS = {"run": ("classic",), "both": ("classic", "consumer"), "more": (), "skip": ()}
COLOUR = re.compile(r"\x1b\[[0-9;]*m")
SUMMARY = re.compile(r"^\| *(\d{4}\S*) +\| +(PASSED|FAILED|SKIPPED|RUNNING) +\| +([\d.]+)s +\| ?(.*)$", re.M)
FAILURE = re.compile(r'^### Test "\d{4}.*\n(.*)$', re.M)
SUBTEST_PASSED = re.compile(r"\[ (.*): PASS .*\]")


def table_rows():
    """The committed table: (test, part or None, group protocols it runs with, what it proves or why it is not run)."""
    rows = []
    for line in TABLE.read_text().splitlines():
        if line and not line.startswith("#"):
            test, part, run_or_skip, words = line.split("\t")
            if run_or_skip not in PROTOCOLS:
                raise ValueError(f"{TABLE.name}: {run_or_skip!r} is none of {', '.join(PROTOCOLS)}")
            if run_or_skip == "more":
                words = f"on request: {words}"
            rows.append((test, None if part == "-" else part, PROTOCOLS[run_or_skip], words))
    return rows


def run_row(work, bootstrap, logs, test, part, protocols):
    """One row, with each protocol in turn until one fails."""
    for protocol in protocols:
        outcome = run_test(work, bootstrap, logs, test, part, protocol)
        if outcome.result == "FAIL":
            return Outcome(outcome.name, "FAIL", f"{protocol} protocol: {outcome.why}")
    return outcome


def run_test(work, bootstrap, logs, test, part, protocol, whole=False, scenario="default", client="", variables=None):
    """A result and, when it did not pass, why. `whole` leaves out no slow part of the test. `client` has
    more lines for its settings, and `variables` changes its environment."""
    name = test if part is None else f"{test} {part}"
    place = logs / re.sub(r"\W+", "-", f"{name} {protocol}")
    place.mkdir(parents=True, exist_ok=True)
    # The library would replace the runner's seed by one of only 1,000. Two runs could then draw the same topics.
    settings = f"bootstrap.servers={bootstrap}\nenable.random.seed=false\n"
    (place / "test.conf").write_text(settings + CLIENT_SETTINGS.get(test, "") + client)
    environment = {
        **os.environ,
        "BROKERS": bootstrap,
        "RDKAFKA_TEST_CONF": str(place / "test.conf"),
        "TEST_KAFKA_VERSION": "4.0.0",
        "TESTS": test,
        "TEST_SCENARIO": scenario,
        "TEST_CONSUMER_GROUP_PROTOCOL": protocol,
        "LD_LIBRARY_PATH": f"{work}/src:{work}/src-cpp",
        **(variables or {}),
    }
    # With CI set the runner turns other things on, and a developer's run would differ.
    environment.pop("CI", None)
    if part:
        environment["SUBTESTS"] = part
    # -Q: less data; -E: without sockem; -L: without local tests; -K: without known issues.
    command = [f"{work}/tests/test-runner", "-p1", "-L", "-K", *([] if whole else ["-E"])]
    timeout_s = WHOLE_TIMEOUT_S if whole else TEST_TIMEOUT_S
    if not whole and part is None and test not in THOROUGH:
        command.append("-Q")  # which would leave some of the parts out
    with open(place / "log", "w+", errors="replace") as log:
        try:
            code = subprocess.run(command, cwd=f"{work}/tests", env=environment, stdin=subprocess.DEVNULL,
                                  stdout=log, stderr=log, timeout=timeout_s, check=False).returncode
        except subprocess.TimeoutExpired:
            return Outcome(name, "FAIL", f"took more than {timeout_s} s")
        log.seek(0)
        text = COLOUR.sub("", log.read())
    return judge(name, part, code, text)


def judge(name, part, code, text):
    """What the runner's closing table and exit code say."""
    ran = [row for row in SUMMARY.findall(text) if row[1] != "SKIPPED"]
    failed = [row for row in ran if row[1] != "PASSED"]
    if failed:
        return Outcome(name, "FAIL", "; ".join(row[3].strip() or row[1].lower() for row in failed))
    if code != 0:
        told = FAILURE.findall(text)
        return Outcome(name, "FAIL", told[0][:300] if told else f"the runner ended with code {code}")
    if not ran:
        return Outcome(name, "FAIL", "the runner chose no test")
    if part and not any(part in done for done in SUBTEST_PASSED.findall(text)):
        return Outcome(name, "FAIL", f"no subtest named {part} ran")
    return Outcome(name, "PASS", f"{sum(float(row[2]) for row in ran):.1f} s")


def run_suite(work, bootstrap, logs, only=None):
    """Every chosen row, in the table's order. `only` keeps the rows of these test numbers."""
    rows = [row for row in table_rows() if row[2] and (not only or row[0] in only)]
    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
        tests = [pool.submit(run_row, work, bootstrap, logs, *row[:3]) for row in rows]
        return [test.result() for test in tests]
