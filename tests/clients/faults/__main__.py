"""Runs one scenario and prints its result. `lib/faults.py` starts this program in new namespaces."""

import logging
import os
import re
import sys

from faults import history
from faults.machines import Machines
from faults.scenarios import FIRST_NODES, SCENARIOS
from faults.workload import PARTITIONS, TOPICS, Workload
from lib import tools


def run(name, cluster):
    """Runs the scenario under load, then judges each node's copies."""
    for topic in TOPICS:
        cluster.operate("topic", "create", topic, "-p", PARTITIONS, "-r", len(cluster.nodes),
                        "--config", "min.insync.replicas=2")
    load = Workload(",".join(node.bootstrap["core"] for node in cluster.nodes))
    load.proceeds("at the start")
    load.waits.clear()
    SCENARIOS[name](cluster, load)
    load.finish()
    for node in cluster.nodes:
        cluster.lead(TOPICS, [node])
        found = history.breaches(load.history, load.read_all(node.bootstrap["core"]))
        load.errors += [f"node {node.number}: {kind}: {example}" for kind, example in found.items()]
    assert cluster.alive(), "a node has ended"
    # One error of each kind, so that a frequent one hides no other.
    kinds = {re.sub(r"\d+", "", error): error for error in load.errors}
    assert not kinds, "; ".join(kinds.values())
    seconds, when = max(load.waits)
    return f"{load.history.summary()}; clients waited at most {seconds:.1f} s ({when})"


def main(name, binary, logs):
    """Prints PASS, FAIL or SKIP, and why."""
    assert os.getpid() == 1, "this program changes networks and mounts: tests/clients/run gives it its own"
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    history.prove_checkers()
    with Machines(binary, logs, f"faults-{name}", FIRST_NODES.get(name, 3)) as cluster:
        try:
            result = f"PASS {run(name, cluster)}"
        except tools.Missing as missing:
            result = f"SKIP {missing}"
        except Exception as error:  # noqa: BLE001: whatever goes wrong is the result
            logging.exception("the scenario failed")
            result = f"FAIL {error} {cluster.last_words()}"
    print(" ".join(result.split()), flush=True)
    # The clients would wait for the brokers, which are gone.
    os._exit(0)


main(*sys.argv[1:])
