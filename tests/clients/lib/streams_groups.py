"""Kafka Streams with `group.protocol=streams`: the word count of streams.py begins as a classic group, goes on in two
processes with standbys under kills, and ends as a classic group again."""

import contextlib
import random
import re
import time

from lib import kafka, tools
from lib.java_tools import Call, Tools, judge
from lib.outcome import Outcome
from lib.streams import PAUSE_S, STEP_TIMEOUT_S, VICTIMS, Application, step

NAME = "streams-groups"
SETTINGS = {f"STREAMBUS_GROUPS__{name}": str(value) for name, value in {
    "MIN_SESSION_TIMEOUT_MS": 1_000, "STREAMS_MIN_SESSION_TIMEOUT_MS": 1_000, "STREAMS_SESSION_TIMEOUT_MS": 8_000,
    "STREAMS_INITIAL_REBALANCE_DELAY_MS": 500, "STREAMS_NUM_STANDBY_REPLICAS": 1}.items()}
TOOL = "streams.StreamsGroupCommand"
RUNNING = [
    Call("list", r"word-count +Stable", TOOL, "--list --state"),
    Call("members", r"ACTIVE: .*STANDBY: 1:", TOOL, "--describe --group word-count --members"),
    Call("offsets", r"word-count +text +0", TOOL, "--describe --group word-count --offsets"),
]


def until(paths, pattern):
    """Waits until the last reports of some applications match, joined by "; "."""
    deadline = time.monotonic() + STEP_TIMEOUT_S
    while True:
        reports = (re.findall(r"^\d+ (active.*)$", path.read_text(errors="replace"), re.M) for path in paths)
        last = "; ".join("".join(own[-1:]) for own in reports)
        if re.search(pattern, last):
            return
        assert time.monotonic() < deadline, f"{[it.name for it in paths]} end with {last!r}, not {pattern}"
        time.sleep(0.1)


def story(broker, logs):
    bootstrap, seed = broker.bootstrap["core"], random.randrange(1 << 32)
    moments, names = random.Random(seed), {"server": bootstrap}
    paths = [logs / f"{NAME}-{name}.log" for name in ("classic", "one", "two", "tools")]
    good, last = step("produce", bootstrap)
    assert good, last
    with contextlib.ExitStack() as stack:
        classic, *files, calls = (stack.enter_context(path.open("w", encoding="utf-8")) for path in paths)
        with Application(bootstrap, classic) as first:
            until(paths[:1], "active=[1-9]")
            first.stop()
        # Its member stays until its session ends. Until then, a thread is refused and replaced.
        both = [stack.enter_context(Application(bootstrap, file, "group.protocol=streams", "num.stream.threads=2",
                                                f"application.server=here:{port}"))
                for port, file in enumerate(files, 1)]
        # Two of the four tasks have state. The order of joining decides whether one process runs both.
        report = r"active=2 standby={} ports=\[1, 2\]"
        until(paths[1:3], "|".join(f"{report.format(own)}; {report.format(2 - own)}" for own in range(3)))
        yield Outcome(f"{NAME} standbys and interactive queries", "PASS")
        for call in RUNNING:
            yield Outcome(f"{NAME} tools: {call.name}", *judge(call, names, Tools(calls)))
        for victim in VICTIMS:
            time.sleep(moments.uniform(*PAUSE_S))
            if victim != "application":
                broker.kill()
            if victim != "broker":
                (application := moments.choice(both)).kill()
                application.start()
            if victim != "application":
                broker.start()
        good, last = step("check", bootstrap)
        yield Outcome(f"{NAME} counts", "PASS" if good else "FAIL", f"{last}, kills at moments of seed {seed}")
        for application in both:
            application.stop()
        with Application(bootstrap, classic, "application.server=here:3") as back:
            until(paths[:1], r"active=[1-9].* ports=\[3\]")
            good, last = step("check", bootstrap)
            back.stop()
        yield Outcome(f"{NAME} back to classic", "PASS" if good else "FAIL", last)


def run(broker, logs):
    try:
        kafka.classpath()
        yield from story(broker, logs)
    except (tools.Missing, tools.Broken, AssertionError) as error:
        yield Outcome(NAME, "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))
