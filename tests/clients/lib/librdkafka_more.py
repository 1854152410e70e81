"""Tests of librdkafka's suite that the usual run leaves out, because they are slow or measure time."""

import concurrent.futures

from lib import librdkafka, tools, upstream

SETTINGS = {"STREAMBUS_TOPICS__NUM_PARTITIONS": "4"}
# These delay or break their connections with sockem.
SOCKEM = ("0049", "0068", "0075", "0076", "0088", "0094")
# The runner leaves out all or most of these when it is to be quick.
SLOW = ("0018", "0019", "0022", "0045", "0050", "0061", "0089", "0102", "0113", "0122", "0137")
TESTS = {"classic": (*SLOW, *SOCKEM, "0055", "0127", "0132"), "consumer": (*SLOW, "0153")}
TESTS_AT_ONCE = 10


def run(bootstrap, logs, only):
    """Yields the outcomes of all tests, or of those in `only`."""
    work = tools.librdkafka()

    def run_with(test, protocol):
        outcome = librdkafka.run_test(work, bootstrap, logs, test, None, protocol, whole=True)
        return upstream.scored("librdkafka-more", f"{test} {protocol}", outcome.result, logs / f"{test}-{protocol}/log")

    def run_test(test):
        # Some tests have a fixed group id, so their protocols take turns.
        return [run_with(test, protocol) for protocol, tests in TESTS.items() if test in tests]

    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
        for outcomes in pool.map(run_test, only or dict.fromkeys(TESTS["classic"] + TESTS["consumer"])):
            yield from outcomes
