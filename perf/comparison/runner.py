"""Calls `streambus perf` for the scripts."""

import functools
import json
import subprocess
import tempfile
from pathlib import Path
from typing import Any

BUILT = Path(__file__).resolve().parents[2] / "target/release/streambus"


@functools.cache
def program(binary: Path) -> Path:
    """The binary that sends the load. The measured one may be a release whose runner lacks what the scripts use."""
    for candidate in (binary.resolve(), BUILT):
        if candidate.is_file():
            said = subprocess.run([candidate, "perf", "compare", "--help"], capture_output=True, check=False)
            if b"--warm-up-max" in said.stdout:
                return candidate
    raise SystemExit(f"neither {binary} nor {BUILT} has the current `perf` command: cargo build --release")


def report(binary: Path, *words: str, **how: Any) -> Any:
    """The report of one call, which may hold void runs and failures. `how` is for `Popen`."""
    with tempfile.TemporaryDirectory() as home:
        path = Path(home, "report.json")
        command = [str(program(binary)), "perf", *words, "--no-probe", f"--json={path}"]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, **how)
        try:
            process.wait()
        finally:
            # After SIGKILL the brokers that it has started would stay.
            process.terminate()
            process.wait()
        if not path.exists():
            raise RuntimeError(f"`streambus perf {words[0]}` ended with {process.returncode}, and without a report")
        return json.loads(path.read_text(encoding="utf-8"))


def figures(binary: Path, bootstrap: str, scenario: str, records: int, *flags: str) -> Any:
    """The figures of one verified run of about this many records of 1 KiB, on a running broker."""
    size = ("--warm-up=0", "--duration=5m", f"--bytes-max={records}KiB")
    done = report(binary, "run", scenario, f"--bootstrap={bootstrap}", *size, *flags, stdout=subprocess.DEVNULL)
    run = done["runs"][0]
    if run["void"]:
        raise RuntimeError(run["void"])
    return run["figures"]
