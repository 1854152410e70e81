"""Void runs, and calls of programs whose failure makes a run void."""

import subprocess

RUN_TIMEOUT_S = 300


class Void(Exception):
    """The run does not count."""


def call(command):
    """Its standard output; void if it fails."""
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          errors="replace", timeout=RUN_TIMEOUT_S, check=False)
    if done.returncode != 0:
        raise Void(f"{command[0]} ended with {done.returncode}: {(done.stderr or done.stdout)[-300:].strip()}")
    return done.stdout
