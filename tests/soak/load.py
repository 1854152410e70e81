"""A load is a thread that must make progress. A failure of one ends the soak."""

import contextlib
import math
import os
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from typing import TypeVar

from checkers import Violation, require
from records import Stream

# Above the 45 s of a group's session and the 60 s of a client's request, and below the retention of a long run.
STALL_S = 150
# Clients and other nodes may use old metadata for a while.
AFTERMATH_S = 15
BEGAN = time.monotonic()
T = TypeVar("T")


def say(text: str) -> None:
    """With the time in UTC, as the nodes' logs have it."""
    print(f"{time.strftime('%H:%M:%S', time.gmtime())} {time.monotonic() - BEGAN:5.0f} s  {text}\n", end="")


def stack_of(name: str) -> str:
    """Where the thread of that name waits."""
    frames = sys._current_frames()
    found = [frames[one.ident] for one in threading.enumerate() if one.name == name and one.ident in frames]
    return "".join(line for frame in found for line in traceback.format_stack(frame))


def raise_priority() -> None:
    """Lets this thread run ahead of the nodes, if the user is root. What the thread starts keeps the usual priority.

    The loads share Python's lock, and each polled record passes it on. If a load waits for a busy CPU at each pass, a
    member of a group reads only a few records a second. Lowering the nodes instead would starve their logins.
    """
    os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
    with contextlib.suppress(PermissionError):
        os.nice(-10)


class Load:
    def __init__(self, name: str, stream: Stream | None = None) -> None:
        self.name, self.stream = name, stream

    def step(self) -> None:
        raise NotImplementedError

    def progress(self) -> int:
        """The records of the stream that are verified in every partition. Without a stream, the rounds."""
        raise NotImplementedError


class Supervisor:
    def __init__(self) -> None:
        self.loads: list[Load] = []
        self.writes_end = math.inf
        self._calm_from = 0.0
        self._failures: list[str] = []
        self._advances: dict[Load, tuple[int, float]] = {}

    def start(self, *loads: Load) -> None:
        for load in loads:
            self.loads.append(load)
            self._advances[load] = 0, time.monotonic()
            threading.Thread(target=self._run, args=[load], name=load.name, daemon=True).start()

    def _run(self, load: Load) -> None:
        try:
            raise_priority()
            while True:
                load.step()
        except Exception as error:
            self._failures.append(f"{load.name}: {error if isinstance(error, Violation) else traceback.format_exc()}")
            say(f"{load.name} has failed")

    def due(self, stream: Stream) -> int:
        return stream.due(min(time.time(), self.writes_end))

    def check(self, now: float) -> None:
        require(not self._failures, "\n".join(self._failures))
        for load, (progress, since) in self._advances.items():
            if load.progress() > progress or (load.stream and progress == self.due(load.stream)):
                self._advances[load] = load.progress(), now
            elif now - since >= STALL_S:
                raise Violation(f"{load.name} has stayed at {progress} for {STALL_S} s\n{stack_of(load.name)}")

    def lags(self) -> dict[str, int]:
        """The records that are due and not verified, for each load of a stream."""
        return {load.name: self.due(load.stream) - load.progress() for load in self.loads if load.stream}

    def sleep(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(0.1)
            self.check(time.monotonic())

    def catch_up(self, rounds: int = 0) -> str:
        """Waits until all records that are due now are verified, and for more rounds. Returns the slowest load."""
        goals = {load: self.due(load.stream) if load.stream else load.progress() + rounds for load in self.loads}
        firsts = {load: load.progress() for load in goals}
        deadline, slowest = time.monotonic() + STALL_S, "none"
        while behind := [load for load, goal in goals.items() if load.progress() < goal]:
            # The way that a load has come tells a slow load from one that stands still.
            ways = (f"{load.name} came from {firsts[load]} to {load.progress()} of {goals[load]}" for load in behind)
            require(time.monotonic() < deadline, f"loads have not caught up in {STALL_S} s: {'; '.join(ways)}")
            slowest = behind[0].name
            self.sleep(0.1)
        return slowest

    @contextlib.contextmanager
    def disturbance(self, what: str) -> Iterator[None]:
        say(what)
        self._calm_from = math.inf
        yield
        healed = time.monotonic()
        slowest = self.catch_up()
        say(f"  all loads caught up {time.monotonic() - healed:.0f} s after its end; the last: {slowest}")
        self._calm_from = time.monotonic() + AFTERMATH_S

    def is_calm_since(self, moment: float) -> bool:
        return self._calm_from <= moment

    def patiently(self, call: Callable[..., T], *arguments: object) -> T:
        """Repeats a command or a call of a route that fails. Only a fault excuses that."""
        deadline = time.monotonic() + STALL_S
        while True:
            began = time.monotonic()
            try:
                return call(*arguments)
            except RuntimeError as error:
                require(not self.is_calm_since(began), f"without a fault: {error}")
                require(began < deadline, f"for {STALL_S} s: {error}")
                say(f"  again after: {' '.join(str(error).split()):.300}")
                time.sleep(3)
