"""Times the heartbeats of a small group while a very large group of the same coordinator gets new assignments."""

import concurrent.futures
import contextlib
import time

from comparison.idle_groups import APIS, Heartbeats, Member, coordinators, until, wire
from comparison.meters import percentile

PARTITIONS = 50
TOPICS_A_REQUEST = 100


def heartbeat_times(address, group, seconds):
    """Sends about 1,000 heartbeats a second. Returns how long each took, in ms."""
    times, end = [], time.monotonic() + seconds
    with wire.Connection(address) as connection:
        member = Member(connection, group, 0)
        while (began := time.monotonic()) < end:
            has_joined = member.partitions > 0
            member.step(began)
            member.step(began)
            if has_joined:
                times.append(1e3 * (time.monotonic() - began))
            time.sleep(0.001)
    return times


def create(broker, topics):
    """Creates the topics."""
    with wire.Connection(broker.bootstrap) as connection:
        for first in range(0, len(topics), TOPICS_A_REQUEST):
            connection.ask(APIS["CreateTopics"], 7, {"timeout_ms": 15_000, "topics": [
                {"name": name, "num_partitions": PARTITIONS, "replication_factor": 1}
                for name in topics[first:first + TOPICS_A_REQUEST]]})


def measure(broker, count, leavers, limit_s):
    """`count` members read as many topics, and one leaves each second. Returns p99 and the maximum, in ms."""
    deadline = time.monotonic() + limit_s
    topics = [f"wide-{number}" for number in range(count)]
    create(broker, topics)
    addresses = coordinators(broker, [f"group-{number}" for number in range(100)], deadline)
    large, small, *_ = (group for group, address in addresses.items() if address == addresses["group-0"])
    with contextlib.ExitStack() as stack:
        members = [Member(stack.enter_context(wire.Connection(addresses[large])), large, number, topics)
                   for number in range(count)]
        heartbeats = Heartbeats(members)
        for _ in until(deadline, "equal shares"):
            heartbeats.run(1)
            if all(member.partitions == PARTITIONS for member in members):
                break
        pool = stack.enter_context(concurrent.futures.ProcessPoolExecutor(1))
        timing = pool.submit(heartbeat_times, addresses[small], small, leavers)
        for _ in range(leavers):
            heartbeats.remove_one().leave()
            heartbeats.run(1)
        times = timing.result()
    return [percentile(times, 99), max(times)]
