"""Tests of librdkafka's suite that the usual run leaves out, because they are slow or measure time."""

import concurrent.futures

from lib import librdkafka, tools, upstream

# As in the cluster that librdkafka starts for its tests.
SETTINGS = {"STREAMBUS_TOPICS__NUM_PARTITIONS": "4", "STREAMBUS_GROUPS__SHARE_MIN_RECORD_LOCK_DURATION_MS": "1000"}
# These delay or break their connections with sockem.
SOCKEM = ("0049", "0068", "0075", "0076", "0088", "0094")
# The runner leaves out all or most of these when it is to be quick.
SLOW = ("0018", "0019", "0022", "0045", "0050", "0061", "0089", "0102", "0113", "0122", "0137")
SHARES = (*(f"0{number}" for number in range(170, 182)), "0184", "0185")
# 0170 gives its later half 60 s, and sleeps for longer.
CLIENT_SETTINGS = {"0170": "test.timeout.multiplier=3\n"}
TESTS = {"classic": (*SLOW, *SOCKEM, "0055", "0127", "0132"), "consumer": (*SLOW, *SHARES)}
TESTS_AT_ONCE = 10


def run(bootstrap, logs, only):
    """Yields the outcomes of all tests, or of those in `only`."""
    work = tools.librdkafka()

    def run_with(test, protocol):
        # The runner leaves share groups out before Kafka 4.2.
        variables = {"TEST_KAFKA_VERSION": "4.2.0"} if test in SHARES else None
        outcome = librdkafka.run_test(work, bootstrap, logs, test, None, protocol, whole=True,
                                      client=CLIENT_SETTINGS.get(test, ""), variables=variables)
        return upstream.scored("librdkafka-more", f"{test} {protocol}", outcome.result, logs / f"{test}-{protocol}/log")

    def run_test(test):
        # Some tests have a fixed group id, so their protocols take turns.
        return [run_with(test, protocol) for protocol, tests in TESTS.items() if test in tests]

    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
        for outcomes in pool.map(run_test, only or dict.fromkeys(TESTS["classic"] + TESTS["consumer"])):
            yield from outcomes
