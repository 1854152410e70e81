"""How a suite starts and ends."""

import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence

from launcher import ROOT, Place

# The exit code of a suite that has no failure, but could not run all of its cases. .ci/run knows it.
SKIPPED = 77
CLIENT = "confluent-kafka==2.16.2"
TOOLS = pathlib.Path(os.environ.get("CI_CACHE", ROOT / "target")) / "tools"


def python_with(name: str, *requirements: str) -> pathlib.Path:
    """The Python of the virtual environment `name`. It is made anew if pip's arguments or our Python have changed."""
    place, wanted = TOOLS / name, " ".join([sys.version, *requirements])
    stamp, program = place / "packages", place / "bin" / "python"
    if not (stamp.exists() and stamp.read_text() == wanted and program.exists()):
        subprocess.run([sys.executable, "-m", "venv", "--clear", place], check=True)
        install = ["-m", "pip", "install", "-q", "--disable-pip-version-check"]
        subprocess.run([program, *install, *requirements], check=True)
        stamp.write_text(wanted)
    return program


def python_with_client() -> pathlib.Path:
    """A Python that has `CLIENT`. The first call installs it."""
    return python_with("recovery", CLIENT)


def run_apart(command: Sequence[Place]) -> int:
    """The exit code of a test. A client library may abort it, and its nodes and their files must not stay behind."""
    with tempfile.TemporaryDirectory(prefix="streambus-", ignore_cleanup_errors=True) as home:
        environment = os.environ | {"TMPDIR": home, "PYTHONFAULTHANDLER": "1"}
        test = subprocess.Popen(command, stdin=subprocess.DEVNULL, env=environment, process_group=0)
        try:
            if test.wait() < 0:
                print(f"the test was ended by a signal: {signal.strsignal(-test.returncode)}", flush=True)
            return test.returncode
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(test.pid, signal.SIGKILL)


def conclude(name: str, counts: Mapping[str, int]) -> int:
    """Prints the closing line for the cases that have `passed`, `failed` and were `skipped`. Returns the exit code."""
    print(f"{name}: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    return 1 if counts["failed"] else SKIPPED if counts["skipped"] else 0
