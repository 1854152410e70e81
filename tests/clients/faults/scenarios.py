"""The faults. Each scenario gets a running cluster and its workload, and leaves three healthy nodes."""

import itertools
import os
import random
import signal
import time

from faults.history import TOPICS
from lib.cluster import partitions, wait_until

# Long enough that writes queue up and requests time out.
HOLD_S = 4
# Longer than a copy may lag before it leaves the in-sync set.
LAG_S = 13
# Shorter than a session, so that a copy lags and stays in the in-sync set.
BEHIND_S = 0.5


def victims(cluster):
    """The controller, then a node that is not the controller. Each leads partitions when its turn comes."""
    for role in ("the controller", "another node"):
        cluster.lead(TOPICS, cluster.nodes)
        controller = cluster.controller()
        yield role, controller if role == "the controller" else cluster.others(controller)[0]


def heal(cluster, load, fault):
    """After a fault all clients must proceed, and all copies must get in sync."""
    cluster.start()
    load.proceeds(f"after {fault}")
    cluster.wait_in_sync()
    # So that the next fault does not always come right after a commit.
    time.sleep(random.random())


def kill(cluster, load):
    """kill -9 of each node in rotation, twice, then of all nodes."""
    for node in cluster.nodes * 2:
        node.kill()
        load.proceeds(f"while node {node.number} is dead")
        heal(cluster, load, f"the kill of node {node.number}")
    for node in cluster.nodes:
        node.kill()
    heal(cluster, load, "the kill of all nodes")


def pause(cluster, load):
    """A node wakes up after others have taken over its partitions. Four times: it must often cut its logs then."""
    for role, node in itertools.chain(victims(cluster), victims(cluster)):
        os.kill(node.pid, signal.SIGSTOP)
        load.proceeds(f"while {role} is paused")
        os.kill(node.pid, signal.SIGCONT)
        heal(cluster, load, f"the pause of {role}")


def partition(cluster, load):
    """A node reaches no other node. Then only the link between two nodes fails."""
    for role, node in victims(cluster):
        with cluster.partition([node], cluster.others(node)):
            load.proceeds(f"while {role} is cut off")
        heal(cluster, load, f"{role} was cut off")
    cluster.lead(TOPICS, cluster.nodes)
    controller = cluster.controller()
    one, other = cluster.others(controller)
    with cluster.partition([controller], [one]):
        load.proceeds("while a link of the controller is cut")
    heal(cluster, load, "a link of the controller was cut")
    cluster.operate("cluster", "health", "--watch", "--exit-when-healthy")
    cluster.lead(TOPICS, cluster.nodes)
    one, other = cluster.others(cluster.controller())
    with cluster.partition([one], [other]):
        load.proceeds("while one link is cut")
    heal(cluster, load, "one link was cut")
    # Leaders return only after the link has worked for a while.
    cluster.operate("cluster", "health", "--watch", "--exit-when-healthy")


def one_way(cluster, load):
    """A node cannot connect to the others. They can connect to it."""
    for role, node in victims(cluster):
        with cluster.one_way([node], cluster.others(node)):
            load.proceeds(f"while {role} cannot call")
        heal(cluster, load, f"{role} could not call")


def unreachable(cluster, load):
    """The others cannot connect to a node. It can connect to them."""
    for role, node in victims(cluster):
        with cluster.one_way(cluster.others(node), [node]):
            load.proceeds(f"while {role} cannot be called")
        heal(cluster, load, f"{role} could not be called")


def cut_power(cluster, nodes):
    """The processes stop first, so that none of them sees its disk fail."""
    for node in nodes:
        os.kill(node.pid, signal.SIGSTOP)
    for node in nodes:
        cluster.disks[node.number].lose_power()
    for node in nodes:
        node.kill()
        wait_until("the disk is unused", cluster.disks[node.number].remount)


def power_one(cluster, load):
    """One node loses power."""
    for role, node in victims(cluster):
        cut_power(cluster, [node])
        load.proceeds(f"while {role} has no power")
        heal(cluster, load, f"{role} lost power")


def power_all(cluster, load):
    """All nodes lose power at once, three times."""
    for _ in range(3):
        cut_power(cluster, cluster.nodes)
        heal(cluster, load, "all nodes lost power")


def majority(cluster, load):
    """All topics commit on a majority. While each node in turn lags, another one loses power, and then all."""
    cluster.operate("cluster", "config", "set", "internal.topics.commit.quorum=majority")
    for topic in TOPICS:
        cluster.operate("topic", "alter", topic, "--set", "commit.quorum=majority")
    for node, count in itertools.product(cluster.nodes, (1, 2)):
        victims = cluster.others(node)[:count]
        cluster.lead(TOPICS, victims)
        load.proceeds("before the lag")
        # The leaders take up to a second to leave out a follower again.
        time.sleep(1.5)
        with cluster.partition([node], victims):
            time.sleep(BEHIND_S)
            cut_power(cluster, victims if count == 1 else cluster.nodes)
        if count == 1:
            load.proceeds(f"while node {node.number} lags and another has no power")
        heal(cluster, load, f"the loss of power while node {node.number} lagged")
    partition(cluster, load)


def slow_disk(cluster, load):
    """One disk does ten writes a second."""
    for role, node in victims(cluster):
        with cluster.disks[node.number].slow(node.pid, 10):
            time.sleep(HOLD_S)
            load.proceeds(f"while the disk of {role} is slow")
        heal(cluster, load, f"the disk of {role} was slow")


def full_disk(cluster, load):
    """One disk has no free block. Its node may refuse records, and must recover without a restart."""
    for role, node in victims(cluster):
        with cluster.disks[node.number].full():
            time.sleep(LAG_S)
        heal(cluster, load, f"the disk of {role} was full")


def rolling_restart(cluster, load):
    """An operator stops and starts each node."""
    for node in cluster.nodes:
        node.stop()
        load.proceeds(f"while node {node.number} is stopped")
        heal(cluster, load, f"the restart of node {node.number}")


def grow(cluster, load):
    """A node that was alone grows to three nodes, then five. Then the two oldest nodes leave."""
    first = cluster.nodes[0]
    first.stop()
    first.seed([first])
    heal(cluster, load, "the first node got an address")
    for count in (3, 5):
        while len(cluster.nodes) < count:
            cluster.add().seed([first])
        heal(cluster, load, f"the growth to {count} nodes")
        for topic in TOPICS:
            for index in range(len(partitions(cluster.bootstrap["node"], topic))):
                places = ",".join(str((index + copy) % count) for copy in range(3))
                cluster.operate("partition", "move", topic, index, f"--to={places}")
        cluster.operate("cluster", "health", "--watch", "--exit-when-healthy")
        heal(cluster, load, f"the moves to {count} nodes")
    for node in cluster.nodes[:2]:
        cluster.operate("cluster", "decommission", node.number)
        node.stop()
        cluster.nodes.remove(node)
        cluster.operate("cluster", "remove", node.number)
        heal(cluster, load, f"the removal of node {node.number}")
    # This needs the votes of the new nodes.
    cluster.nodes[0].kill()
    load.proceeds("while the last of the first voters is dead")
    heal(cluster, load, "the kill of the last of the first voters")
    # The rebalance for the new nodes may still be due. It would move the leaders that the final reads choose.
    cluster.operate("cluster", "config", "set", "cluster.auto.rebalance.enable=false")
    cluster.operate("cluster", "health", "--watch", "--exit-when-healthy")


SCENARIOS = {scenario.__name__.replace("_", "-"): scenario for scenario in (
    kill, pause, partition, one_way, unreachable, power_one, power_all, majority, slow_disk, full_disk, rolling_restart,
    grow)}
# The scenarios that do not begin with three nodes.
FIRST_NODES = {"grow": 1}
