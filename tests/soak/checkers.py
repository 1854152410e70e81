"""What must hold, without clients or clocks. test_checkers.py shows each checker fail."""

import itertools
import re
import statistics
from collections.abc import Callable, Iterable, Mapping, Sequence

from records import PARTITIONS, Stream, key_of, latest_before

# Retention has begun, and the memtables, caches and log files are full.
WARM_UP_S = 360
JUDGED_S_MIN = 480
SAMPLES_MIN = 5
# A figure may grow by this factor, and then by this amount. Connections move with leaders, and merges come in steps.
GROWTH_MAX = {"memory MiB": (1.15, 16), "open files": (1.15, 32), "disk MiB": (1.2, 16), "p99 ms": (1.5, 5)}
AHEAD_MAX = 100_000
ALARM = re.compile(r'^streambus_(?:service_panics_total|damage_found_total|cluster_cache_losses_total'
                   r'|audit_events_total\S*"dropped")\S* [1-9].*', re.MULTILINE)


class Violation(Exception):
    """The product broke a promise. Nothing tries again after it."""


def require(holds: object, otherwise: str) -> None:
    if not holds:
        raise Violation(otherwise)


def check_record(stream: Stream, partition: int, number: int, found: tuple[object, object, int]) -> None:
    """`found` has the key, the value and the timestamp."""
    require(0 <= number < stream.sent, f"partition {partition} has record {number}, which nobody has committed")
    expected = key_of(number), stream.value(partition, number), stream.timestamp_ms(number)
    if found != expected:
        raise Violation(f"record {number} of partition {partition} is {found}, not {expected}")


class Order:
    """Each partition has its records once and in order."""

    def __init__(self, may_lack: Callable[[int], bool] = lambda _: False) -> None:
        self.next, self._may_lack = [0 for _ in PARTITIONS], may_lack

    def see(self, partition: int, number: int) -> None:
        expected = self.next[partition]
        require(number >= expected, f"partition {partition} repeats record {number} after {expected - 1}")
        require(all(map(self._may_lack, range(expected, number))),
                f"partition {partition} lacks records from {expected} to {number - 1}")
        self.next[partition] = number + 1


class ViewOrder:
    """Each partition of a view has exactly the records that match, once and in order.

    `next` has the next record that must come. `may_lack` excuses only records before a partition's first one.
    """

    def __init__(self, matches: Callable[[int], bool], may_lack: Callable[[int], bool]) -> None:
        self._matches, self._may_lack = matches, may_lack
        self._begun: set[int] = set()
        self.next = [self._first_from(0) for _ in PARTITIONS]

    def _first_from(self, number: int) -> int:
        return next(filter(self._matches, itertools.count(number)))

    def see(self, partition: int, number: int) -> None:
        expected = self.next[partition]
        require(self._matches(number), f"partition {partition} shows record {number}, which does not match")
        require(number >= expected, f"partition {partition} goes back to record {number}; the next is {expected}")
        lacking = list(filter(self._matches, range(expected, number)))
        is_excused = partition not in self._begun and all(map(self._may_lack, lacking))
        require(not lacking or is_excused, f"partition {partition} lacks the records {lacking[:10]}")
        self._begun.add(partition)
        self.next[partition] = self._first_from(number + 1)


def check_latest(firsts: Iterable[int], end: int, found: Sequence[int], may_lack: Callable[[int], bool]) -> None:
    """`found` has the last record below `end` of each key, and no other. `firsts` has the first record of each key."""
    expected = {latest for first in firsts if (latest := latest_before(first, end)) is not None}
    is_exact = len(set(found)) == len(found) and set(found) <= expected and all(map(may_lack, expected - set(found)))
    require(is_exact, f"the latest records below {end} are {sorted(found)}, not {sorted(expected)}")


class Coverage:
    """The records that were seen, in any order. All before `next` were."""

    def __init__(self) -> None:
        self.next = [0 for _ in PARTITIONS]
        self._ahead: set[tuple[int, int]] = set()

    def see(self, partition: int, number: int) -> None:
        if number >= self.next[partition]:
            self._ahead.add((partition, number))
        while (partition, self.next[partition]) in self._ahead:
            self._ahead.remove((partition, self.next[partition]))
            self.next[partition] += 1
        require(len(self._ahead) <= AHEAD_MAX, f"one of the records {self.next} never came")


class Acknowledgements:
    """A share group ends each record once. Of the last `window` records, none has two confirmed ends."""

    def __init__(self, window: int = AHEAD_MAX) -> None:
        self._slots = [[-1] * window for _ in PARTITIONS]

    def confirm(self, partition: int, number: int) -> None:
        slots = self._slots[partition]
        require(slots[number % len(slots)] < number, f"record {number} of partition {partition} was done twice")
        slots[number % len(slots)] = number


class GroupProgress:
    """A consumer group skips nothing. Only a new assignment repeats records, and none that were committed."""

    def __init__(self) -> None:
        self.next, self.committed = [0 for _ in PARTITIONS], [0 for _ in PARTITIONS]
        self._allowed: dict[tuple[str, int], tuple[int, int | None]] = {}

    def assign(self, member: str, partition: int) -> None:
        self._allowed[member, partition] = self.committed[partition], None

    def see(self, member: str, partition: int, number: int) -> None:
        least, most = self._allowed[member, partition]
        most = self.next[partition] if most is None else most
        require(least <= number <= most, f"partition {partition} goes on at {number}, not at {least} to {most}")
        self._allowed[member, partition] = number + 1, number + 1
        self.next[partition] = max(self.next[partition], number + 1)


class Totals:
    """Each row of a running aggregate counts the first records of a partition exactly once, and more than the last."""

    def __init__(self) -> None:
        self.next = [0 for _ in PARTITIONS]

    def see(self, row: Mapping[str, int]) -> None:
        count = row["newest"] + 1
        require((row["records"], row["total"]) == (count, count * (count - 1) // 2), f"{row} is not exact")
        require(count > self.next[row["p"]], f"{row} follows the counts {self.next}")
        self.next[row["p"]] = count


def alarms(metrics: str, has_failed_disk: bool) -> list[str]:
    """The lines that a sound node never has. Bytes that a failed disk cannot read count as damage."""
    return [line for line in ALARM.findall(metrics) if not (has_failed_disk and "damage_found" in line)]


def judge_level(unit: str, samples: Sequence[tuple[float, float]], seconds: float) -> tuple[str, str]:
    """The result for pairs of a time and a value, and why. It compares the first and last third after the warm-up."""
    third = (seconds - WARM_UP_S) / 3
    early = [value for at, value in samples if WARM_UP_S <= at < WARM_UP_S + third]
    late = [value for at, value in samples if at >= seconds - third]
    if seconds < WARM_UP_S + JUDGED_S_MIN:
        return "skipped", f"too short to judge: that takes {(WARM_UP_S + JUDGED_S_MIN) // 60} minutes"
    if min(len(early), len(late)) < SAMPLES_MIN:
        return "skipped", "too few samples between faults: raise --fault-seconds"
    factor, slack = GROWTH_MAX[unit]
    first, last = statistics.median(early), statistics.median(late)
    limit = first * factor + slack
    return "passed" if last <= limit else "failed", f"{first:.0f}, then {last:.0f}; the limit is {limit:.0f}"
