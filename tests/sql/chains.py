"""Queries on the sinks of queries lose no row: as a backfill, in an uneven replay, and with a small state."""

import json
import subprocess
from typing import Any

from generate import START
from launcher import wait_until
from stored import PATIENCE_SECONDS, Topics

SYMBOLS = "ABCDEF"
# All windows begin here.
OPEN = START - START % 300_000
BARS = "SELECT sym, {} AS ts, sum(qty) AS qty FROM TUMBLE({}, INTERVAL {} MINUTE) GROUP BY sym, window_start"
WRITERS = {
    "clean": "SELECT sym AS _key, * FROM trades WHERE qty > 0",
    "minutes": BARS.format("window_start", "trades, ts", 1),
    "renamed": "SELECT sym, qty, ts AS seen FROM clean",
    "once": "SELECT DISTINCT ON (_partition, _offset) * FROM trades",
}


def bars(source: str) -> str:
    return BARS.format("epoch_ms(window_start)", source, 5)


def trades(partition: int, minutes: range) -> dict[str, list[Any]]:
    seconds = range(minutes.start * 60, minutes.stop * 60, 2)
    return {
        "trades": [(partition, {"sym": sym, "ts": OPEN + 1000 * at, "qty": 1}) for at in seconds for sym in SYMBOLS]
    }


def volumes(minutes: int) -> list[dict[str, object]]:
    return [{"sym": sym, "ts": OPEN + 60_000 * at, "qty": 450} for at in range(0, minutes, 5) for sym in SYMBOLS]


def store(user: Any, name: str, sql: str, *flags: str, idle: str = "1 hour") -> None:
    user.run("query", "create", name, f"--sql=INSERT INTO {name} {sql} WITH (idle_timeout = '{idle}')", *flags)


def check(backend: Any, *_: object) -> list[str]:
    topics, user, failures = Topics(backend), backend.user, []
    for topic in ["trades", "clean"]:
        user.run("topic", "create", topic, "--partitions=3")
    for partition in range(3):
        topics.write(trades(partition, range(12)))
    readers = {"of_clean": "clean, ts", "of_minutes": "minutes, ts", "of_renamed": "renamed, seen"}
    readers["of_once"] = "once, ts"
    # The first reader runs before its writer exists.
    store(user, "of_clean", bars("clean, ts"))
    wait_until("it runs", lambda: user.call("GET /queries/of_clean")["state"] == "running", PATIENCE_SECONDS)
    for name, sql in [*WRITERS.items(), *((name, bars(source)) for name, source in list(readers.items())[1:])]:
        store(user, name, sql)
    for name in readers:
        failures += topics.compare(name, volumes(10), within_s=5 if failures else PATIENCE_SECONDS)
    if failures:
        return failures
    # One partition is ten minutes ahead of the others, until its rows have passed all stages.
    topics.write(trades(0, range(12, 22)))
    wait_until("it is read", lambda: user.call("GET /queries/of_renamed")["read"] == 46 * 180, PATIENCE_SECONDS)
    for partition in [1, 2]:
        topics.write(trades(partition, range(12, 22)))
    with user.spawn("sql", "-f", "--from=start", "--format=json", bars("clean, ts") + " LIMIT 24",
                    stdout=subprocess.PIPE) as tail:  # fmt: skip
        try:
            rows = [json.loads(line) for line in tail.communicate(timeout=PATIENCE_SECONDS)[0].splitlines()]
        finally:
            tail.kill()
    assert sorted(rows, key=lambda row: (row["ts"], row["sym"])) == volumes(20), rows
    return [wrong for name in readers for wrong in topics.compare(name, volumes(20))]


def with_pauses(backend: Any, *_: object) -> list[str]:
    """A writer is paused for longer than `idle_timeout`, cannot tell its time, or has a history beyond the state."""
    topics, user = Topics(backend), backend.user
    user.run("topic", "create", "trades", "--partitions=4")
    for minute in range(202):
        topics.write({"trades": [row for one in range(3) for row in trades(one, range(minute, minute + 1))["trades"]]})
    store(user, "clean", WRITERS["clean"])
    store(user, "unique", "SELECT DISTINCT ON (_partition, _offset) sym, qty, ts + 0 AS ts FROM trades")
    store(user, "minutes", WRITERS["minutes"], idle="1 second")
    readers = ["clean", "unique", "minutes"]
    for name in readers:
        store(user, f"of_{name}", bars(f"{name}, ts"), idle="2 seconds")
    failures = [wrong for name in readers for wrong in topics.compare(f"of_{name}", volumes(200))]
    moving = "SELECT count(*) OVER (PARTITION BY sym ORDER BY ts ROWS 1 PRECEDING) AS n, ts FROM ordered"
    store(user, "ordered", "SELECT sym, ts, lag(qty) OVER (PARTITION BY sym ORDER BY ts) FROM trades", idle="1 second")
    counted = f"SELECT count(*) AS n FROM ({moving}) WHERE ts < {OPEN + 200 * 60_000}"
    store(user, "small", counted, "--state-limit=6MiB", "--partitions=1", idle="2 seconds")
    # The history passes the small state in many commits, which take minutes on a busy machine.
    for rows in (30_000, 60_000, 90_000):
        await_read(user, "small", rows)
    failures += topics.compare("small", [{"n": 200 * 540}], is_updating=True)
    user.run("query", "pause", "clean")
    wait_until("its workers have left", lambda: has_no_members(user, "_query.clean."), PATIENCE_SECONDS)
    topics.write({"trades": [row for one in range(3) for row in trades(one, range(202, 212))["trades"]]})
    wait_until("it waits", lambda: "follows the queries" in user.run("query", "describe", "of_clean"), PATIENCE_SECONDS)
    for verb, name in [("pause", "of_clean"), ("resume", "clean")]:
        user.run("query", verb, name)
    wait_until("it has caught up", lambda: user.call("GET /queries/clean")["lag"] == 0, PATIENCE_SECONDS)
    user.run("query", "delete", "clean", "--yes")
    user.run("query", "resume", "of_clean")
    return failures + [wrong for name in readers for wrong in topics.compare(f"of_{name}", volumes(210))]


def await_read(user: Any, name: str, rows: int) -> None:
    wait_until(f"{name} reads {rows} rows", lambda: user.call(f"GET /queries/{name}")["read"] >= rows, PATIENCE_SECONDS)


def has_no_members(user: Any, prefix: str) -> bool:
    return any(prefix in line and "empty" in line.lower() for line in user.run("group", "list").splitlines())
