"""Tests of librdkafka's suite that need three nodes which create no topics by themselves."""

from lib import librdkafka, tools, upstream

NODES = 3
SETTINGS = {"STREAMBUS_TOPICS__AUTO_CREATE_TOPICS_ENABLE": "false"}
TESTS = ("0107", "0111")


def run(bootstrap, logs, only):
    """Yields the outcomes of all tests, or of those in `only`."""
    work = tools.librdkafka()
    for test in only or TESTS:
        outcome = librdkafka.run_test(work, bootstrap, logs, test, None, "classic", whole=True, scenario="noautocreate")
        yield upstream.scored("librdkafka-nodes", test, outcome.result, logs / f"{test}-classic/log")
