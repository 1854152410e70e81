"""Several broker processes as one cluster."""

import concurrent.futures
import contextlib
import json
import subprocess
import time

from lib import wire
from lib.broker import PORT_STEP, READY_S, Broker, free_block

METADATA = wire.apis()["Metadata"]
# The copies of a disk that was slow or full return only after this time.
DISK_PROBATION_S = 60
# The nodes share the machine's cores with each other and with the clients.
SHARED_CORES = {"STREAMBUS_NODE__CORES": "2", "STREAMBUS_NODE__PIN": "false", "STREAMBUS_NODE__SPIN_US": "0"}


def wait_until(what, holds, within_s=READY_S, every_s=0.1):
    """Returns the seconds until `holds()` is true."""
    began = time.monotonic()
    while not holds():
        if time.monotonic() - began > within_s:
            raise RuntimeError(f"waited {within_s} s until {what}")
        time.sleep(every_s)
    return time.monotonic() - began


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


class Node(Broker):
    """A broker with an address for other nodes. Its `number` is its broker id at the listener "node"."""

    def __init__(self, binary, logs, name, number, settings, host, first, prefix):
        super().__init__(binary, logs, f"{name}-{number}", settings, host, first)
        self.number, self.address = number, f"{host}:{first + PORT_STEP - 1}"
        self._command = [*prefix, *self._command]
        self._environment["STREAMBUS_NODE__ID"] = str(number)
        self._log.write_bytes(b"")

    def seed(self, seeds):
        """From its next start, the node founds or joins a cluster with these nodes."""
        self._environment["STREAMBUS_CLUSTER__ADDRESS"] = self.address
        self._environment["STREAMBUS_CLUSTER__SEEDS"] = ",".join(seed.address for seed in seeds)

    @property
    def pid(self):
        """The id of its process."""
        return self._process.pid

    def died(self):
        """Whether the process has ended though nobody stopped or killed it."""
        return self._process is not None and not self.alive()

    def last_term(self):
        """The last term in which it became the controller, or 0."""
        lines = self._log.read_text(errors="replace").splitlines()
        return max((json.loads(line)["term"] for line in lines if "is the controller now" in line), default=0)


class Cluster:
    """Founds a cluster of `count` nodes on 127.0.0.1. A suite uses it like a `Broker`, in a `with`."""

    def __init__(self, binary, logs, name, settings=None, count=3, base=SHARED_CORES):
        self._binary, self._logs, self._name = binary, logs, name
        self._settings = {"STREAMBUS_TOPICS__DEFAULT_REPLICATION_FACTOR": str(min(3, count)), **base, **(settings or {})}
        self._count, self._blocks, self._kills = count, [], 0
        self._exits = contextlib.ExitStack()
        self.nodes = []

    def __enter__(self):
        try:
            for _ in range(self._count):
                self.add()
            for node in self.nodes if self._count > 1 else ():
                node.seed(self.nodes)
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        # A node that stops waits for a controller, and the last nodes have none.
        for node in self.running():
            node.kill()
        self._exits.close()

    def place(self, _number):
        """Where a new node runs: its host, the words before its command, and further settings."""
        return "127.0.0.1", [], {}

    def add(self):
        """Makes a node that does not run yet."""
        number = len(self._blocks)
        self._blocks.append(free_block(self._blocks))
        host, prefix, settings = self.place(number)
        node = Node(self._binary, self._logs, self._name, number, {**self._settings, **settings}, host,
                    self._blocks[-1], prefix)
        self.nodes.append(self._exits.push(node))
        return node

    @property
    def bootstrap(self):
        """The listeners of the first node that runs."""
        return self.running()[0].bootstrap

    def running(self):
        """The nodes that have a process."""
        return [node for node in self.nodes if node.alive()]

    def controller(self):
        """The node that was elected last."""
        return max(self.nodes, key=Node.last_term)

    def start(self):
        """Starts the nodes that do not run, all at once: none is ready without a majority."""
        if not self.alive():
            raise RuntimeError(self.last_words())
        with concurrent.futures.ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(Node.start, [node for node in self.nodes if not node.alive()]))

    def kill(self):
        """Kills one node, each time the next one."""
        self.nodes[self._kills % len(self.nodes)].kill()
        self._kills += 1

    def alive(self):
        """Whether no node has ended by itself."""
        return not any(node.died() for node in self.nodes)

    def last_words(self):
        """The end of the log of each node that has ended by itself."""
        return "; ".join(f"node {node.number} ended: {node.last_words()}" for node in self.nodes if node.died())

    def wait_in_sync(self):
        """Waits until every node says that all copies are in sync."""
        wait_until("all copies are in sync", lambda: all(in_sync(node.bootstrap["node"]) for node in self.nodes),
                   READY_S + DISK_PROBATION_S)

    def lead(self, topics, nodes):
        """Deals the leadership of the topics' partitions out to `nodes` in turn."""
        def misplaced(asked):
            return [(topic, one["partition_index"], f"--to={leader}") for topic in topics
                    for one in partitions(asked.bootstrap["node"], topic)
                    if one["leader_id"] != (leader := nodes[one["partition_index"] % len(nodes)].number)]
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
        words = [str(word) for word in words]
        done = subprocess.run([self._binary, *words, "-b", self.bootstrap["node"]], stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=READY_S, check=False)
        if done.returncode != 0:
            raise RuntimeError(f"streambus {' '.join(words)}: {(done.stderr or done.stdout).strip()}")
        return done.stdout
