"""How a suite ends."""

from collections.abc import Mapping

# The exit code of a suite that has no failure, but could not run all of its cases. .ci/run knows it.
SKIPPED = 77


def conclude(name: str, counts: Mapping[str, int]) -> int:
    """Prints the closing line for the cases that have `passed`, `failed` and were `skipped`. Returns the exit code."""
    print(f"{name}: {counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")
    return 1 if counts["failed"] else SKIPPED if counts["skipped"] else 0
