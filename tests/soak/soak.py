"""The course of a soak. `run` starts it, with its options as JSON."""

import argparse
import collections
import json
import logging
import os
import pathlib
import random
import subprocess
import sys
import tempfile
import time
import traceback

from checkers import Violation, require
from chores import Chore
from disks import BedWithDisks
from faults import FAILED_DISK, FAULTS, Fault, schedule
from launcher import Bed, wait_until
from levels import Levels
from load import Supervisor, raise_priority, say
from records import PARTITIONS
from suite import conclude
from workload import Workload

# All that grows up to a limit must reach it within the warm-up.
SETTINGS = {"storage.wal_file_bytes": "4MiB", "storage.memtable_bytes": "1MiB", "storage.cache_bytes": "1MiB",
            "storage.memtables_kept_bytes": "2MiB", "storage.scrub_interval_ms": 120_000,
            "topics.retention_check_interval_ms": 5_000, "audit.file_bytes_max": "256KiB", "audit.files_max": 4}
RETENTION_S = 180


class Soak:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options, self._logs, self._supervisor = options, pathlib.Path(options.logs), Supervisor()
        first = options.released or options.broker
        self._store = pathlib.Path(tempfile.mkdtemp(prefix="tiers-"))
        self._tiers = {"tiering.url": self._store.as_uri(), "tiering.upload_age_ms": 5_000}
        make = BedWithDisks if FAILED_DISK in options.faults else Bed
        settings = SETTINGS | {"node.cores": options.cores, "data.lanes": options.cores}
        # A release without tiers or crash buffers refuses their settings.
        self._buffers = {"storage.crash_buffer_dir": options.crash_buffers}
        settings |= {} if options.released else self._buffers
        knows_tiers = "tiering" in subprocess.check_output([first, "config", "show"], text=True)
        east = make(first, self._logs, "east", settings | self._tiers if knows_tiers else settings)
        west = make(first, self._logs, "west", settings, is_empty=True)
        self._beds = {"east": east.__enter__(), "west": west.__enter__()}
        self._workload = Workload(self._supervisor, east, west, RETENTION_S, options.thin)

    def run(self) -> int:
        try:
            return self._run()
        except Violation:
            say(f"the lags of the loads: {self._supervisor.lags()}")
            raise
        finally:
            self._check_nodes()

    def _check_nodes(self) -> None:
        """A node that has ended by itself explains other failures, and a fault must not restart it."""
        for name, bed in self._beds.items():
            require(bed.alive(), f"in {name}, {bed.last_words()}")

    def _run(self) -> int:
        supervisor = self._supervisor
        with supervisor.disturbance("the loads of the services start"):
            self._workload.start_services(self._options.seed)
        with supervisor.disturbance("the loads with caching and share groups start"):
            self._workload.start_queues()
        with supervisor.disturbance("the loads with tiers and majority commits start"):
            self._workload.start_tiers()
        if self._options.released:
            self._upgrade()
        with supervisor.disturbance("the loads with views, local caching and the key index start"):
            self._workload.start_views()
        levels = Levels(supervisor, self._beds, self._store, self._logs / "samples.csv")
        supervisor.start(Chore("samples", 5, levels.sample), Chore("metrics", 10, levels.scrape))
        faults = self._inject_faults()
        verdicts = [("faults", "passed" if faults else "skipped", f"{faults.total()}: {dict(faults)}"),
                    *levels.verdicts()]
        say("the writers stop")
        supervisor.writes_end = time.time()
        supervisor.catch_up(rounds=1)
        self._workload.check_end()
        self._check_logs()
        supervisor.check(time.monotonic())
        verdicts.append(("retention and compaction", *self._workload.judge_removal()))
        verdicts.append(("reads from the store", *self._workload.judge_tiers()))
        verdicts.append(("crash buffers", *self._workload.judge_buffers()))
        for load in supervisor.loads:
            work = f"{load.progress() * len(PARTITIONS)} records" if load.stream else f"{load.progress()} rounds"
            verdicts.append((load.name, "passed", work))
        for name, result, detail in verdicts:
            print(f"{result:8}{name:28}{detail}")
        return conclude("soak", collections.Counter(result for _, result, _ in verdicts))

    def _upgrade(self) -> None:
        supervisor, new, old = self._supervisor, self._options.broker, self._options.released
        # The released binary writes the first backup.
        supervisor.catch_up(rounds=1)
        for step, binary in (("upgrade", new), ("way back", old), ("second upgrade", new)):
            for number in range(3):
                if step == "second upgrade":
                    self._beds["east"].nodes[number].configure(self._tiers)
                    for bed in self._beds.values():
                        bed.nodes[number].configure(self._buffers)
                with supervisor.disturbance(f"{step} of east-{number} and west-{number}"):
                    for bed in self._beds.values():
                        Fault(supervisor, bed, bed.nodes[number]).switch_to(binary)
                        bed.await_health()
        with supervisor.disturbance("finalize"):
            for bed in self._beds.values():
                finalize(bed)

    def _inject_faults(self) -> collections.Counter[str]:
        options, supervisor = self._options, self._supervisor
        dice, last = random.Random(options.seed), time.monotonic()
        end, counts = last + options.minutes * 60, collections.Counter[str]()
        for kind, name, number, seconds in schedule(options.seed, options.faults):
            supervisor.sleep(min(end, last + options.fault_seconds * dice.uniform(2 / 3, 4 / 3)) - time.monotonic())
            if (last := time.monotonic()) >= end:
                break
            self._check_nodes()
            bed = self._beds[name]
            with supervisor.disturbance(f"{kind} of {name}-{number}, {seconds} s"):
                FAULTS[kind](Fault(supervisor, bed, bed.nodes[number], seconds))
                bed.await_health()
            counts[kind] += 1
        return counts

    def _check_logs(self) -> None:
        self._check_nodes()
        for bed in self._beds.values():
            for node in bed.nodes:
                with node.log.open(errors="replace") as log:
                    for line in log:
                        require("panic" not in line, f"{node.log.name}: {line}")


def version(bed: Bed) -> int:
    return min(int(bed.operator.on(node).call("GET /cluster/upgrade")["version"]) for node in bed.nodes)


def finalize(bed: Bed) -> None:
    newest = max(node["newest"] or 0 for node in bed.operator.call("GET /cluster/upgrade")["nodes"])
    bed.operator.run("cluster", "upgrade", "finalize")
    wait_until(f"the cluster has version {newest}", lambda: version(bed) == newest)


def main(options: argparse.Namespace) -> int:
    os.makedirs(options.logs, exist_ok=True)
    logging.Formatter.converter = time.gmtime
    logging.basicConfig(filename=f"{options.logs}/clients.log", filemode="w", format="%(asctime)s %(name)s %(message)s")
    raise_priority()
    say(f"seed {options.seed}; the logs are in {options.logs}")
    try:
        return Soak(options).run()
    except Exception as error:
        say(f"FAILED with seed {options.seed}: {error if isinstance(error, Violation) else traceback.format_exc()}")
        return conclude("soak", collections.Counter(failed=1))


if __name__ == "__main__":
    # A client that hangs would block an orderly exit. `run` ends the nodes and removes their files.
    os._exit(main(argparse.Namespace(**json.loads(sys.argv[1]))))
