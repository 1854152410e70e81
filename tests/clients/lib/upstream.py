"""What the test suites of client libraries share: their broker's address, and `ignored-tests.tsv`."""

import re

from lib import tools
from lib.outcome import Outcome

TABLE = tools.HERE / "ignored-tests.tsv"
# The tests have this address in their sources.
ADDRESS = "localhost:9092"
LISTENER = {"STREAMBUS_LISTENERS__NODE__PORT": "9092", "STREAMBUS_LISTENERS__NODE__ADVERTISED_HOST": "localhost"}


def need_address(bootstrap):
    """Skips a suite whose broker listens elsewhere."""
    if bootstrap != ADDRESS:
        raise tools.Missing(f"the tests need their broker at {ADDRESS}")


def reason(suite, test):
    """Why a test may fail, or None."""
    rows = [line.split("\t") for line in TABLE.read_text().splitlines() if not line.startswith("#")]
    return next((why for of, pattern, why in rows if of == suite and re.fullmatch(pattern, test)), None)


def scored(suite, test, result, log):
    """An ignored test runs too. If it fails, it counts as skipped."""
    name = f"{suite} {test}"
    if result == "FAIL" and (why := reason(suite, test)):
        return Outcome(name, "SKIP", f"ignored: {why}", is_expected=True)
    return Outcome(name, result, {"PASS": "", "SKIP": "it skips itself", "FAIL": f"see {log}"}[result], is_expected=True)
