"""Stored queries give DuckDB's rows on three nodes, while workers and nodes are killed and paused at random.

Generated queries read disordered records, which flow during the faults. The nodes and two workers of their own share
the tasks. The seed decides the queries, the records and the faults, but not when those strike within a transaction.
"""

import argparse
import contextlib
import json
import random
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import generate
from oracle import Oracle, difference

Row = dict[str, Any]
Records = list[tuple[int, Row]]
TOPICS = ["a", "b"]
PATIENCE_SECONDS = 180
RECORDS_A_SECOND = 60
# One query of each line runs.
KINDS = [
    ["project"],
    ["tumbling", "hopping", "cascade"],
    ["session"],
    ["interval_join", "window_join", "join_then_window"],
    ["look_up", "earliest", "distinct"],
    ["running", "latest"],
]
# These give rows for the last records, which only close the windows of the others.
PROMPT_KINDS = {"project", "distinct", "running", "latest"}


def free_ports(count: int) -> list[int]:
    """Ports below the kernel's own range, which stay free while a node is down."""
    ports: list[int] = []
    for port in random.SystemRandom().sample(range(10_000, 20_000), 1_000):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            ports.append(port)
        if len(ports) == count:
            return ports
    sys.exit("there are too few free ports")


def until(what: str, holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"never came true: {what}")
        time.sleep(0.5)


class Cluster:
    """Three nodes and two workers. Each process has a name, a command and a log."""

    def __init__(self, broker: Path, home: Path) -> None:
        self.broker, self.home = str(broker), home
        ports = free_ports(6)
        self.bootstrap = ",".join(f"127.0.0.1:{port}" for port in ports[:3])
        seeds = [f"127.0.0.1:{port}" for port in ports[3:]]
        self.commands: dict[str, list[str]] = {}
        for node in range(3):
            settings = [
                f"cluster.address={seeds[node]}",
                f"cluster.seeds={','.join(seeds)}",
                "listeners.main.advertise=node",
                "storage.min_free_bytes=64MiB",
                "storage.wal_file_bytes=16MiB",
                "storage.memtable_bytes=4MiB",
            ]
            self.commands[f"node-{node}"] = [
                *["start", "--cores=1", f"--node-id={node}", f"--port={ports[node]}", "--admin-address=127.0.0.1:0"],
                f"--data-dir={home / str(node)}",
                *[f"--set={setting}" for setting in settings],
            ]
        for name in ["worker-0", "worker-1"]:
            self.commands[name] = ["query", "worker", "--threads=1", f"--name={name}", "-b", self.bootstrap]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str) -> None:
        with (self.home / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen([self.broker, *self.commands[name]], stdout=log, stderr=log)

    def stop(self) -> None:
        for process in self.processes.values():
            process.kill()
            process.wait()

    def attempt(self, *words: str) -> "subprocess.CompletedProcess[str]":
        command = [self.broker, *words, "-b", self.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def run(self, *words: str) -> str:
        ran = self.attempt(*words)
        if ran.returncode != 0:
            raise AssertionError(f"{' '.join(words)}: {ran.stderr}")
        return ran.stdout

    def is_healthy(self) -> bool:
        return self.attempt("cluster", "health").returncode == 0

    def rows(self, topic: str, *, is_updating: bool = False) -> list[Row]:
        """The committed values of a topic; if they update each other, the last of each key."""
        lines = self.run("sql", "--format=json", f'SELECT _key AS k, _value AS v FROM "{topic}"').splitlines()
        found = [json.loads(line) for line in lines]
        kept = {json.dumps(record["k"]): record for record in found}.values() if is_updating else found
        return [json.loads(record["v"]) for record in kept if record["v"] is not None]

    def described(self, query: str) -> Row:
        described: Row = json.loads(self.attempt("query", "describe", query, "--format=json").stdout or "{}")
        return described


def feed(cluster: Cluster, records: dict[str, Records], is_over: threading.Event) -> None:
    """Writes slowly until the faults are over. The producers are idempotent, and outlast each fault."""
    producers = {}
    for topic in TOPICS:
        for partition in range(generate.PARTITIONS):
            name = f"{topic}-{partition}"
            command = ["topic", "produce", topic, f"--partition={partition}", "--timeout=3m", "-b", cluster.bootstrap]
            with (cluster.home / f"{name}.log").open("ab") as log:
                producer = subprocess.Popen([cluster.broker, *command], stdin=subprocess.PIPE, stderr=log, bufsize=0)
            producers[name] = cluster.processes[name] = producer
    for place, pairs in enumerate(zip(*records.values(), strict=True)):
        for topic, (partition, row) in zip(records, pairs, strict=True):
            if pipe := producers[f"{topic}-{partition}"].stdin:
                pipe.write(f"{json.dumps(row)}\n".encode())
        if place % 3 == 0:
            is_over.wait(3 / RECORDS_A_SECOND)
    for producer in producers.values():
        producer.communicate()


def strike(cluster: Cluster, dice: random.Random, seconds: float) -> None:
    """Takes each kind of fault in turn, at least once. A pause outlasts a session, so its victim wakes replaced."""
    end = time.monotonic() + seconds
    while True:
        kinds = [(noun, kills) for noun in ["node", "worker"] for kills in [True, False]]
        for noun, kills in dice.sample(kinds, len(kinds)):
            name = dice.choice([name for name in cluster.commands if name.startswith(noun)])
            away = dice.uniform(0, 4) if kills else dice.uniform(3.5, 6)
            print(f"  {'kill' if kills else 'pause'} {name} for {away:.1f} s", flush=True)
            cluster.processes[name].send_signal(signal.SIGKILL if kills else signal.SIGSTOP)
            time.sleep(away)
            if kills:
                cluster.processes[name].wait()
                cluster.start(name)
            else:
                cluster.processes[name].send_signal(signal.SIGCONT)
            # Tasks get to commit in between, or the next fault would find no transaction.
            time.sleep(dice.uniform(1, 3))
        if time.monotonic() > end:
            return


def compare(cluster: Cluster, query: generate.Query, expected: list[Row]) -> None:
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
    except TimeoutError:
        raise AssertionError(f"{query.ours}\n{differs}\n{cluster.described(name)}") from None
    print(f"  {name}: {len(expected)} rows equal DuckDB's", flush=True)


def prove(cluster: Cluster, seed: int, seconds: float) -> None:
    dice = random.Random(seed)
    queries = [generate.query(dice, dice.choice(kinds)) for kinds in KINDS]
    records = {topic: generate.records(dice, int(RECORDS_A_SECOND * (seconds + 30))) for topic in TOPICS}
    last = [(partition, {"id": -1, "ts": generate.START + 10**7}) for partition in range(generate.PARTITIONS)]
    closed = {topic: records[topic] + last for topic in TOPICS}
    for node in range(3):
        cluster.start(f"node-{node}")
    until("three nodes run", lambda: cluster.attempt("node", "list").stdout.count("running") == 3)
    for topic in TOPICS:
        cluster.run("topic", "create", topic, f"--partitions={generate.PARTITIONS}")
    # A node that joins a group first keeps its task. So only these are sure to run on the workers.
    external = [query.kind for query in queries[seed % 2 :: 2]]
    for query in queries:
        # No partition falls idle, so the rows do not depend on how long a fault lasts.
        sql = f"INSERT INTO \"{query.kind}-out\" {query.ours} WITH (idle_timeout = '1 day')"
        where = ["--external"] if query.kind in external else []
        cluster.run("query", "create", query.kind, "--partitions=2", f"--sql={sql}", *where)
    for name in ["worker-0", "worker-1"]:
        cluster.start(name)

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
    until("the cluster is healthy", cluster.is_healthy)
    if failed := [name for name, process in cluster.processes.items() if process.poll()]:
        raise AssertionError(f"{failed} failed")
    oracle = Oracle()
    for query in queries:
        for topic in TOPICS:
            oracle.load(topic, (closed if query.kind in PROMPT_KINDS else records)[topic], generate.COLUMNS)
        compare(cluster, query, oracle.rows(query.duck))
    if ended := [name for name in cluster.commands if cluster.processes[name].poll() is not None]:
        raise AssertionError(f"{ended} ended without a fault")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--broker", type=Path, default=Path(__file__).resolve().parents[2] / "target/debug/streambus")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--seconds", type=float, default=0, help="go on with faults for at least this long")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="sql-faults-") as home:
        cluster = Cluster(arguments.broker.resolve(), Path(home))
        try:
            prove(cluster, arguments.seed, arguments.seconds)
        except (AssertionError, TimeoutError) as error:
            for log in sorted(Path(home).glob("*.log")):
                print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n")
            print(f"FAILED with --seed={arguments.seed}: {error}")
            return 1
        finally:
            cluster.stop()
    print(f"passed with --seed={arguments.seed}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
