"""Stored queries give DuckDB's rows on three nodes, while workers and nodes are killed and paused at random.

Generated queries read disordered records, which flow during the faults. The nodes and two workers of their own share
the tasks. The seed decides the queries, the records and the faults, but not when those strike within a transaction.
"""

import argparse
import json
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import generate
from launcher import SMALL_FILES, Cluster, wait_until
from oracle import Oracle, difference

Row = dict[str, Any]
Records = list[tuple[int, Row]]
TOPICS = ["a", "b"]
WORKERS = ["worker-0", "worker-1"]
PATIENCE_SECONDS = 180
RECORDS_A_SECOND = 60
# One query of each line runs.
KINDS = [
    ["project"],
    ["tumbling", "hopping", "cascade"],
    ["session", "united"],
    ["moving", "top", "over_windows"],
    ["interval_join", "window_join", "join_then_window"],
    ["look_up", "earliest", "distinct"],
    ["running", "latest"],
]
# These give rows for the last records, which only close the windows of the others.
PROMPT_KINDS = {"project", "distinct", "running", "latest"}


def until(what: str, holds: Callable[[], bool]) -> None:
    wait_until(what, holds, PATIENCE_SECONDS, 0.5)


class Workers(Cluster):
    """Three nodes, and the commands that run beside them. Each of those has a name and a log."""

    def __init__(self, broker: Path, home: Path) -> None:
        super().__init__(broker, home, settings={**SMALL_FILES, "node.cores": 1, "storage.memtable_bytes": "4MiB"})
        self.home, self.attempt, self.run = home, self.operator.attempt, self.operator.run
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def __exit__(self, *failure: Any) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()
        super().__exit__(*failure)

    def spawn(self, name: str, *words: str) -> subprocess.Popen[bytes]:
        with (self.home / f"{name}.log").open("ab") as log:
            self.processes[name] = self.operator.spawn(*words, stdin=subprocess.PIPE, stdout=log, stderr=log, bufsize=0)
        return self.processes[name]

    def start_worker(self, name: str) -> None:
        self.spawn(name, "query", "worker", "--threads=1", f"--name={name}")

    def rows(self, topic: str, *, is_updating: bool = False) -> list[Row]:
        """The committed values of a topic; if they update each other, the last of each key."""
        lines = self.run("sql", "--format=json", f'SELECT _key AS k, _value AS v FROM "{topic}"').splitlines()
        found = [json.loads(line) for line in lines]
        kept = {json.dumps(record["k"]): record for record in found}.values() if is_updating else found
        return [json.loads(record["v"]) for record in kept if record["v"] is not None]

    def described(self, query: str) -> Row:
        described: Row = json.loads(self.attempt("query", "describe", query, "--format=json").stdout or "{}")
        return described


def feed(cluster: Workers, records: dict[str, Records], is_over: threading.Event) -> None:
    """Writes slowly until the faults are over. The producers are idempotent, and outlast each fault."""
    producers = {}
    for topic in TOPICS:
        for partition in range(generate.PARTITIONS):
            name = f"{topic}-{partition}"
            producers[name] = cluster.spawn(name, "topic", "produce", topic, f"--partition={partition}", "--timeout=3m")
    for place, pairs in enumerate(zip(*records.values(), strict=True)):
        for topic, (partition, row) in zip(records, pairs, strict=True):
            if pipe := producers[f"{topic}-{partition}"].stdin:
                pipe.write(f"{json.dumps(row)}\n".encode())
        if place % 3 == 0:
            is_over.wait(3 / RECORDS_A_SECOND)
    for producer in producers.values():
        producer.communicate()


def strike(cluster: Workers, dice: random.Random, seconds: float) -> None:
    """Takes each kind of fault in turn, at least once. A pause outlasts a session, so its victim wakes replaced."""
    end = time.monotonic() + seconds
    while True:
        kinds = [(noun, kills) for noun in ["node", "worker"] for kills in [True, False]]
        for noun, kills in dice.sample(kinds, len(kinds)):
            number = dice.randrange(len(cluster.nodes if noun == "node" else WORKERS))
            name = f"{noun}-{number}"
            victim = cluster.nodes[number] if noun == "node" else cluster.processes[name]
            away = dice.uniform(0, 4) if kills else dice.uniform(3.5, 6)
            print(f"  {'kill' if kills else 'pause'} {name} for {away:.1f} s", flush=True)
            os.kill(victim.pid, signal.SIGKILL if kills else signal.SIGSTOP)
            time.sleep(away)
            if not kills:
                os.kill(victim.pid, signal.SIGCONT)
            elif noun == "node":
                victim.kill()
                victim.spawn()
            else:
                victim.wait()
                cluster.start_worker(name)
            # Tasks get to commit in between, or the next fault would find no transaction.
            time.sleep(dice.uniform(1, 3))
        if time.monotonic() > end:
            return


def compare(cluster: Workers, query: generate.Query, expected: list[Row]) -> None:
    name, differs = query.kind, "it did not catch up"

    def is_equal() -> bool:
        nonlocal differs
        described = cluster.described(name)
        if described.get("state") == "paused":
            raise AssertionError(f"{name}: {described['why']}")
        if described.get("lag") == 0:
            rows = cluster.rows(f"{name}-out", is_updating=query.is_updating)
            if name not in PROMPT_KINDS:
                rows = [row for row in rows if row.get("one", row.get("id")) != -1]
            differs = difference(rows, expected)
        return not differs

    try:
        until(f"{name} has its rows", is_equal)
    except RuntimeError as error:
        raise AssertionError(f"{error}\n{query.ours}\n{differs}\n{cluster.described(name)}") from None
    print(f"  {name}: {len(expected)} rows equal DuckDB's", flush=True)


def prove(cluster: Workers, seed: int, seconds: float) -> None:
    dice = random.Random(seed)
    queries = [generate.query(dice, dice.choice(kinds)) for kinds in KINDS]
    records = {topic: generate.records(dice, int(RECORDS_A_SECOND * (seconds + 30))) for topic in TOPICS}
    last = [(partition, {"id": -1, "ts": generate.START + 10**7}) for partition in range(generate.PARTITIONS)]
    closed = {topic: records[topic] + last for topic in TOPICS}
    cluster.await_health()
    for topic in TOPICS:
        cluster.run("topic", "create", topic, f"--partitions={generate.PARTITIONS}")
    # A node that joins a group first keeps its task. So only these are sure to run on the workers.
    external = [query.kind for query in queries[seed % 2 :: 2]]
    for query in queries:
        # No partition falls idle, so the rows do not depend on how long a fault lasts.
        sql = f"INSERT INTO \"{query.kind}-out\" {query.ours} WITH (idle_timeout = '1 day')"
        where = ["--external"] if query.kind in external else []
        cluster.run("query", "create", query.kind, "--partitions=2", f"--sql={sql}", *where)
    for name in WORKERS:
        cluster.start_worker(name)

    def has_a_worker(name: str) -> bool:
        return any(str(task["worker"]).startswith("worker") for task in cluster.described(name).get("tasks", []))

    until("the workers share the tasks", lambda: all(map(has_a_worker, external)))
    is_over = threading.Event()
    feeder = threading.Thread(target=feed, args=(cluster, closed, is_over), daemon=True)
    feeder.start()
    for topic in TOPICS:
        words = [
            "sql",
            "--follow",
            "--from=start",
            f"SELECT DISTINCT _partition FROM {topic} LIMIT {generate.PARTITIONS}",
        ]
        # A producer outlasts a fault only once it has started.
        cluster.run(*words)
    try:
        strike(cluster, dice, seconds)
    finally:
        is_over.set()
    feeder.join()
    cluster.await_health()
    if failed := [name for name, process in cluster.processes.items() if process.poll()]:
        raise AssertionError(f"{failed} failed")
    oracle = Oracle()
    for query in queries:
        for topic in TOPICS:
            oracle.load(topic, (closed if query.kind in PROMPT_KINDS else records)[topic], generate.COLUMNS)
        compare(cluster, query, oracle.rows(query.duck))
    assert cluster.alive(), cluster.last_words()
    if ended := [name for name in WORKERS if cluster.processes[name].poll() is not None]:
        raise AssertionError(f"{ended} ended without a fault")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--broker", type=Path, default=Path(__file__).resolve().parents[2] / "target/debug/streambus")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=0, help="go on with faults for at least this long")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="sql-faults-") as home:
        try:
            with Workers(arguments.broker, Path(home)) as cluster:
                prove(cluster, arguments.seed, arguments.seconds)
        except (AssertionError, RuntimeError) as error:
            for log in sorted(Path(home).glob("*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n")
            print(f"FAILED with --seed={arguments.seed}: {error}")
            return 1
    print(f"passed with --seed={arguments.seed}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
