"""A cluster whose partitions a suite watches and moves."""

import launcher
from launcher import READY_S, wait_until
from lib import wire

METADATA = wire.apis()["Metadata"]
# The copies of a disk that was slow or full return only after this time.
DISK_PROBATION_S = 60


def partitions(address, topic=None):
    """The partitions of a topic, or of all topics, as one broker knows them."""
    asked = {"topics": topic and [{"name": topic}], "allow_auto_topic_creation": False}
    with wire.Connection(address) as connection:
        return [one for found in connection.ask(METADATA, 7, asked)["topics"] for one in found["partitions"]]


def in_sync(address, topic=None):
    """Whether each of these partitions has a leader and all its copies."""
    try:
        found = partitions(address, topic)
    except ConnectionError:
        # A node gives no metadata while it is cut off.
        return False
    return all(one["leader_id"] >= 0 and len(one["isr_nodes"]) == len(one["replica_nodes"]) for one in found)


class Cluster(launcher.Cluster):
    """Its commands name brokers as the listener "node" does."""

    def wait_in_sync(self):
        """Waits until every node says that all copies are in sync."""
        wait_until("all copies are in sync", lambda: all(in_sync(node.bootstrap["node"]) for node in self.nodes),
                   READY_S + DISK_PROBATION_S)

    def lead(self, topics, nodes):
        """Deals the leadership of the topics' partitions out to `nodes` in turn."""
        def misplaced(asked):
            return [(topic, one["partition_index"], f"--to={leader}") for topic in topics
                    for one in partitions(asked.bootstrap["node"], topic)
                    # A leader that is not the first replica is replaced in a moment.
                    if {one["leader_id"], one["replica_nodes"][0]}
                    != {leader := nodes[one["partition_index"] % len(nodes)].number}]
        for words in misplaced(nodes[0]):
            try:
                self.operate("partition", "transfer-leader", *words)
            except RuntimeError as error:
                # The controller balances leaders too, and may be first.
                if "ELECTION_NOT_NEEDED" not in str(error):
                    raise
        wait_until("all nodes know the new leaders", lambda: not any(map(misplaced, self.nodes)))

    def operate(self, *words):
        """Runs a command of the command line against the cluster."""
        return self.operator.run(*words, "-b", self.bootstrap["node"])
