"""Watches the nodes: their processes, their metrics, and the figures that must stay level."""

import collections
import contextlib
import os
import pathlib
import time
from collections.abc import Iterator, Mapping

import disks
from checkers import alarms, judge_level, require
from chores import expect
from launcher import Bed, Node
from load import Supervisor
from writers import Writer

MIB = 1 << 20


def disk_bytes(directory: pathlib.Path) -> int:
    total = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            # The file may be gone, or its disk may have failed.
            with contextlib.suppress(OSError):
                total += os.stat(f"{folder}/{name}").st_blocks * 512
    return total


def processes_of(node: Node) -> Iterator[tuple[str, pathlib.Path]]:
    yield "", pathlib.Path(f"/proc/{node.pid}")
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(stat.read_text().rpartition(")")[2].split()[1]) == node.pid:
                yield " SQL", stat.parent


def cpu_ticks(beds: Mapping[str, Bed]) -> Iterator[tuple[str, int]]:
    """Where CPU time has gone. That tells a node that gets slower from a machine that does."""
    machine = pathlib.Path("/proc/stat").read_text().split()
    yield "idle", int(machine[4]) + int(machine[5])
    yield "stolen", int(machine[8])
    pids = {f"{name}-0": bed.nodes[0].pid for name, bed in beds.items()} | {"the clients": os.getpid()}
    for name, pid in pids.items():
        with contextlib.suppress(OSError):
            yield name, sum(map(int, pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]))


class Levels:
    def __init__(self, supervisor: Supervisor, beds: Mapping[str, Bed], store: pathlib.Path,
                 file: pathlib.Path) -> None:
        self._supervisor, self._beds, self._store, self._file = supervisor, beds, store, file
        self._began = self._sampled = time.monotonic()
        self._series: dict[tuple[str, str], list[tuple[float, float]]] = collections.defaultdict(list)
        file.write_text("seconds,of,unit,value,calm\n")

    def _figures(self) -> Iterator[tuple[str, str, float]]:
        yield "the store", "disk MiB", disk_bytes(self._store) / MIB
        for name, bed in self._beds.items():
            for node in bed.nodes:
                yield f"{name}-{node.number}", "disk MiB", sum(map(disk_bytes, disks.directories(node))) / MIB
            for role, process in processes_of(bed.nodes[0]):
                with contextlib.suppress(OSError):
                    # Without the pages of files: those of the program come and go with the page cache.
                    resident, of_files = map(int, (process / "statm").read_text().split()[1:3])
                    yield f"{name}-0{role}", "memory MiB", (resident - of_files) * os.sysconf("SC_PAGE_SIZE") / MIB
                    yield f"{name}-0{role}", "open files", len(os.listdir(process / "fd"))
        for load in self._supervisor.loads:
            if isinstance(load, Writer) and load.latencies_s:
                latencies = sorted(load.latencies_s.popleft() for _ in range(len(load.latencies_s)))
                yield load.stream.topic, "p99 ms", latencies[len(latencies) * 99 // 100] * 1_000

    def sample(self, _turn: int) -> None:
        figures, is_calm = list(self._figures()), self._supervisor.is_calm_since(self._sampled)
        self._sampled = time.monotonic()
        seconds = self._sampled - self._began
        with self._file.open("a") as file:
            for name, unit, value in figures:
                file.write(f"{seconds:.0f},{name},{unit},{value:.1f},{is_calm:d}\n")
                self._series[unit, name] += [(seconds, value)] if is_calm else []
            for name, ticks in cpu_ticks(self._beds):
                file.write(f"{seconds:.0f},{name},CPU s,{ticks / os.sysconf('SC_CLK_TCK'):.2f},{is_calm:d}\n")

    def scrape(self, _turn: int) -> None:
        for bed in self._beds.values():
            for node in bed.nodes:
                self._supervisor.patiently(check_metrics, bed, node)

    def verdicts(self) -> list[tuple[str, str, str]]:
        seconds = time.monotonic() - self._began
        return [(f"{unit} of {name}", *judge_level(unit, samples, seconds))
                for (unit, name), samples in sorted(self._series.items())]


def check_metrics(bed: Bed, node: Node) -> None:
    if node.alive():
        had_failed = node in disks.FAILED
        text = expect(bed.operator.on(node), "GET /metrics")
        require("process_resident_memory_bytes" in text, f"{node.log.stem} has no metrics: {text:.200}")
        found = alarms(text, has_failed_disk=had_failed or node in disks.FAILED)
        require(not found, f"{node.log.stem} has {found}")
