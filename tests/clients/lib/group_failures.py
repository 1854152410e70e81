"""Kills and replaces group members of each stock client, and gives each client bad input.

Each language has a program `members`, with the arguments CLIENT ACTION SERVER TOPIC GROUP PROTOCOL INSTANCE AMOUNT:

  consume   joins with a session of AMOUNT ms, prints `read PARTITION OFFSET` for each record, and commits;
            a member of the protocol `consumer` closes when a line arrives on its standard input
  show      does the same with read_committed, and prints `read PARTITION OFFSET KEY VALUE`
  commit    commits an offset with AMOUNT bytes of metadata
  delete    deletes the group
  transact  starts a producer with a transaction timeout of AMOUNT ms
  wide      commits and fetches the offsets of all partitions (sarama only)

A program prints `error TEXT` when the client hands an error to the application.
"""

import concurrent.futures
import contextlib
import functools
import os
import re
import subprocess
import time

from lib import batches, tools, upstream, wire
from lib.group_errors import ERRORS
from lib.outcome import Outcome

# A static member must restart within its session, even a JVM on a busy machine.
SESSION_MS, STATIC_SESSION_MS, CONSUMER_SESSION_MS = 6_000, 30_000, 12_000
SETTINGS = {"STREAMBUS_GROUPS__CONSUMER_MIN_SESSION_TIMEOUT_MS": str(CONSUMER_SESSION_MS),
            "STREAMBUS_GROUPS__CONSUMER_SESSION_TIMEOUT_MS": str(CONSUMER_SESSION_MS)}
WAIT_S, GENERATION_MAX = 30, 50
PARTITIONS, WIDE_PARTITIONS = 4, 600
CHECKS_AT_ONCE = 8
CLASSIC = ("eager", "cooperative")
PROTOCOLS = {"confluent-kafka-python": (*CLASSIC, "consumer"), "aiokafka": ("eager",), "kafka-python": CLASSIC,
             "java": (*CLASSIC, "consumer"), "franz-go": (*CLASSIC, "consumer"), "sarama": CLASSIC, "kafkajs": ("eager",)}
apis = functools.cache(wire.apis)


def program(client):
    """Builds the client's program and returns its command."""
    if client == "java":
        return ["java", "-XX:TieredStopAtLevel=1", "-cp", tools.java_classpath(), "Members", client]
    if client == "kafkajs":
        return ["node", tools.node_modules() / "members.js", client]
    if client in ("franz-go", "sarama"):
        binary = tools.go_programs() / "members"
        tools.run(["go", "build", "-mod=readonly", "-o", binary, "./members"], cwd=tools.HERE / "go",
                  extra={"GOTOOLCHAIN": "local"})
        return [binary, client]
    return [tools.python(), tools.HERE / "python" / "members.py", client]


def until(what, is_done):
    """Waits for a condition."""
    deadline = time.monotonic() + WAIT_S
    while not is_done():
        assert time.monotonic() < deadline, f"no {what} within {WAIT_S} s"
        time.sleep(0.1)


class Process(subprocess.Popen):
    """A running program and its output."""

    def __init__(self, command, log):
        self._log = log
        with open(log, "wb") as output:
            super().__init__(command, stdin=subprocess.PIPE, stdout=output, stderr=output, env=tools.quiet_environment())

    def lines(self, word):
        """Returns the rest of each line that starts with the word."""
        return re.findall(f"^{word} (.*)\n", self._log.read_text(errors="replace"), re.M)

    def result(self, word="error"):
        """Waits for the first such line."""
        until(word, lambda: self.lines(word) or self.poll() is not None)
        assert self.lines(word), f"the program ended without {word}"
        return self.lines(word)[0]


class Group(contextlib.ExitStack):
    """The group, the topic and the processes of one check. Leaving the `with` kills the processes."""

    def __init__(self, command, server, protocol, logs):
        super().__init__()
        self._command, self._server, self._logs = command, server, logs
        self.protocol, self.name = protocol, f"{logs.name}-{os.getpid()}"
        self._processes, self._end_offset = [], 0
        logs.mkdir(exist_ok=True)

    def ask(self, api, version, **request):
        """Sends one raw request."""
        with wire.Connection(self._server) as connection:
            return connection.ask(apis()[api], version, request)

    def start(self, action="consume", amount=SESSION_MS, instance="", group=None):
        """Starts the client's program."""
        words = [action, self._server, self.name, self.name if group is None else group, self.protocol, instance, str(amount)]
        process = self.enter_context(Process([*self._command, *words], self._logs / f"{len(self._processes)}.log"))
        self.callback(process.kill)
        self._processes.append(process)
        return process

    def start_static(self, instance):
        """Starts a static member."""
        return self.start(amount=STATIC_SESSION_MS, instance=instance)

    def write(self):
        """Writes a record to each partition."""
        def is_written(index):
            answer = self.ask("Produce", 9, acks=-1, timeout_ms=10_000, topic_data=[
                {"name": self.name, "partition_data": [{"index": index, "records": batches.batch([(b"k", b"v")])}]}])
            return answer["responses"][0]["partition_responses"][0]["error_code"] == 0

        for index in range(PARTITIONS):  # a new partition may have no leader yet
            until("write", functools.partial(is_written, index))
        self._end_offset += 1

    def shares(self, *members):
        """Writes records and waits until the members have read them. Returns the partitions that each member read."""
        def read():
            return [[index for index in range(PARTITIONS) if f"{index} {self._end_offset - 1}" in member.lines("read")]
                    for member in members]

        self.write()
        until("read of every partition", lambda: len(set().union(*read())) == PARTITIONS)
        return read()

    def settle(self, *members):
        """Waits until the members read equal shares and have committed. Returns the shares."""
        def is_committed():
            answer = self.ask("OffsetFetch", 7, group_id=self.name, topics=None)
            offsets = [one["committed_offset"] for topic in answer["topics"] for one in topic["partitions"]]
            return offsets == [self._end_offset] * PARTITIONS

        until("equal shares", lambda: all(len(share) == PARTITIONS // len(members) for share in self.shares(*members)))
        shares = self.shares(*members)
        until("commit", is_committed)
        return shares

    @contextlib.contextmanager
    def reading_once(self):
        """Inside the `with`, members must read each new record once. No record may be skipped, new or old."""
        def read():
            return [line for process in self._processes for line in process.lines("read")]

        def repeats():
            return len(read()) - len(set(read()))

        before = repeats()
        yield
        assert len(set(read())) == PARTITIONS * self._end_offset, "records were skipped"
        assert repeats() == before, "records were read again"

    def generation(self):
        """Returns the number that each rebalance raises."""
        if self.protocol == "consumer":
            return self.ask("ConsumerGroupDescribe", 0, group_ids=[self.name])["groups"][0]["group_epoch"]
        # No request describes a classic generation, but a heartbeat succeeds only with the current one.
        member = self.ask("DescribeGroups", 5, groups=[self.name])["groups"][0]["members"][0]["member_id"]
        for generation in range(GENERATION_MAX):
            if not self.ask("Heartbeat", 2, group_id=self.name, member_id=member, generation_id=generation)["error_code"]:
                return generation
        raise AssertionError("the group is rebalancing")


def killed_member(group):
    """After kill -9 of a member, the other continues at the committed offsets."""
    victim, survivor = group.start(), group.start()
    group.settle(victim, survivor)
    with group.reading_once():
        victim.kill()
        victim.wait()
        group.shares(survivor)


def static_restart(group):
    """A static member returns to its partitions without a rebalance."""
    leader = group.start_static("a")
    group.settle(leader)
    follower = group.start_static("b")
    shares, generation = group.settle(leader, follower), group.generation()
    with group.reading_once():
        if group.protocol != "consumer":  # KIP-848 releases an instance id only when its member closes
            follower.kill()
        follower.communicate(b"\n", WAIT_S)
        assert group.shares(leader, group.start_static("b")) == shares, "partitions moved"
    assert group.generation() == generation, "the group rebalanced"


def replaced_member(group):
    """A second process takes a classic member's instance id. The first process gets an error."""
    first = group.start_static("a")
    group.settle(first)
    group.start_static("a")
    return first.result()


def instance_in_use(group):
    """With KIP-848, the second process gets the error."""
    group.settle(group.start_static("a"))
    return group.start_static("a").result()


def foreign_commit(group):
    """A consumer commits to an active group without being a member."""
    group.settle(group.start())
    return group.start("commit", 1).result()


def wide_topic(group):
    """sarama keeps only the last entry of a topic in a response, so the broker must not split a topic."""
    counts = group.start("wide").result("counts")
    assert counts == f"{WIDE_PARTITIONS} committed, {WIDE_PARTITIONS} fetched", f"of {WIDE_PARTITIONS} partitions: {counts}"


# Each returns the error that the application gets.
BAD_INPUT = {
    "unknown-group": lambda group: group.start("delete").result(),
    "large-metadata": lambda group: group.start("commit", 5_000).result(),
    "empty-group-id": lambda group: group.start(group="").result(),
    "short-session": lambda group: group.start(amount=1_000).result(),
    "long-transaction": lambda group: group.start("transact", 3_600_000).result(),
    "foreign-commit": foreign_commit, "replaced-member": replaced_member, "instance-in-use": instance_in_use,
}


def checks(client):
    """Yields the name, the protocol and the function of each check of a client."""
    for protocol in PROTOCOLS[client]:
        yield f"killed-member-{protocol}", protocol, killed_member
        if client != "kafkajs":  # no static members
            yield f"static-restart-{protocol}", protocol, static_restart
    for name in ERRORS[client]:
        yield name, "consumer" if name == "instance-in-use" else "eager", BAD_INPUT[name]
    if client == "sarama":
        yield "wide-topic", "eager", wide_topic


def run(bootstrap, logs, only):
    """Yields the outcomes of all checks, or of the clients and checks in `only`."""
    chosen = [(client, *check) for client in PROTOCOLS for check in checks(client)
              if not only or client in only or check[0] in only]
    if not chosen:
        raise RuntimeError(f"no client or check is named {only[0]}")
    commands = {client: program(client) for client in {client for client, *_ in chosen}}

    def run_check(client, name, protocol, check):
        title, place = f"group-failures {client} {name}", logs / f"{client}-{name}"
        try:
            with Group(commands[client], bootstrap, protocol, place) as group:
                group.ask("CreateTopics", 7, timeout_ms=10_000, topics=[{
                    "name": group.name, "num_partitions": WIDE_PARTITIONS if check is wide_topic else PARTITIONS,
                    "replication_factor": 1, "configs": [{"name": "retention.ms", "value": "-1"}]}])
                error = check(group)
            if wanted := ERRORS[client].get(name):
                assert re.search(wanted, error), f"wanted {wanted}, got {error}"
            return Outcome(title, "PASS")
        except (AssertionError, subprocess.TimeoutExpired) as failure:
            known = upstream.scored("group-failures", f"{client} {name}", "FAIL", place)
            if known.result == "SKIP":
                return known
            return Outcome(title, "FAIL", f"{failure}; see {place.relative_to(tools.ROOT)}")

    with concurrent.futures.ThreadPoolExecutor(CHECKS_AT_ONCE) as pool:
        yield from pool.map(lambda row: run_check(*row), chosen)
