"""Runs the applications against one cluster at a time, and does for them what ops/manual/pipelines.md says."""

import dataclasses
import shutil
import time

from connect import POSITIONS, ConnectWorker
from jvm import JavaProgram, login_of
from launcher import COMMAND_S, wait_until
from outputs import (
    CHANGELOG,
    ORDERS,
    PARTITIONS,
    PAYMENTS,
    REPARTITION,
    STATEMENTS,
    Debezium,
    FileSink,
    FileSource,
    Statements,
    partitions_of,
    records_of,
)
from state import offsets_of, patiently

LOGINS = ["connect", "ledger"]
ACLS = [
    "--user=connect --operation=all --prefix --topic=shop. --topic=worker- --group=connect --transactional-id=connect",
    "--user=ledger --operation=all --prefix --topic=ledger- --group=ledger --transactional-id=ledger-",
    f"--user=ledger --operation=read --topic={PAYMENTS}",
    f"--user=ledger --operation=write --topic={STATEMENTS}",
]
STREAMS = {"application.id": Statements.group, "processing.guarantee": "exactly_once_v2", "commit.interval.ms": 300,
           "producer.transaction.timeout.ms": 60_000}
NEVER_MS = 2**63 - 1


@dataclasses.dataclass
class Savepoint:
    """What an operator keeps to go back to. All outputs had these `steps` of the load."""

    steps: int
    time_ms: int
    positions: list[str]


class Applications:
    """`site` is the cluster that they use."""

    def __init__(self, shop, home, logs):
        self.shop, self.site, self._state = shop, None, home / "state"
        self.worker, self.streams = ConnectWorker(home, logs), JavaProgram("Ledger", home, logs / "streams.log")
        self.payments, self.orders = FileSource(shop), Debezium(home, shop.database)
        self.copy, self.statements = FileSink(home), Statements()
        self.sources, self.readers = [self.payments, self.orders], [self.copy, self.statements]

    def deploy(self, site, purge_ms=NEVER_MS):
        for topic in (PAYMENTS, ORDERS, STATEMENTS):
            site.operator.run("topic", "create", topic, f"--partitions={PARTITIONS}")
        for flags in ACLS:
            site.operator.run("acl", "create", *flags.split())
        self.start(site, purge_ms)
        for connector in (self.orders, self.payments, self.copy):
            self.worker.create(connector.name, connector.settings)
        # Earlier changes would be in its snapshot, and not in its stream.
        self.wait("Debezium streams", lambda: self.shop.database.rows(
            "SELECT pid FROM pg_stat_replication WHERE state = 'streaming'"))

    def start(self, site, purge_ms=NEVER_MS):
        """The connectors and their positions come from the cluster."""
        self.site = site
        self.worker.start(site.user("connect"))
        self._start_streams(purge_ms)

    def _start_streams(self, purge_ms=NEVER_MS):
        own = {"state.dir": self._state, "repartition.purge.interval.ms": purge_ms}
        self.streams.spawn(STREAMS | own | login_of(self.site.user("ledger")))

    def kill(self):
        self.worker.kill()
        self.streams.kill()

    def wait(self, what, holds):
        def holds_while_well():
            self.worker.assert_well()
            self.streams.assert_alive()
            return holds()

        wait_until(what, holds_while_well, COMMAND_S, 1)

    def await_step(self, number, outputs):
        for one in outputs:
            self.wait(f"{one.name} has step {number}", lambda one=one: number in one.numbers(self.site.operator))

    def await_progress(self):
        """Waits until new steps have passed through all applications. Ten steps reach each account of the ledger."""
        self.shop.await_steps(10)
        self.await_step(self.shop.steps, [*self.sources, *self.readers])

    def await_commits(self, reader):
        """Waits until a reader has committed all its input."""
        def is_committed(topic):
            offsets = offsets_by_partition(self.site.operator, reader)
            return all(one.offset() < offsets.get((topic, one.partition()), 0)
                       for one in records_of(self.site.operator, topic))

        for topic in reader.inputs:
            self.wait(f"{reader.name} has committed {topic}", lambda topic=topic: is_committed(topic))

    def settle(self):
        """Waits for the end of the work, after the load has stopped."""
        self.await_step(self.shop.steps, self.sources)
        for reader in self.readers:
            self.await_commits(reader)

    def save(self):
        self._copy_slot("debezium", "spare")
        positions = self.site.operator.run("topic", "consume", POSITIONS, "--isolation=committed", "-K", r"\t")
        return Savepoint(self.shop.steps, int(time.time() * 1_000), positions.splitlines())

    def lose_cluster(self):
        """Kills the cluster and the applications. Returns the last step that can have reached them."""
        assert self.site.alive(), self.site.last_words()
        for node in self.site.nodes:
            node.kill()
        self.kill()
        last = self.shop.steps + 1
        # The slot and the local state are ahead of what a recovery brings.
        wait_until("the slot is free", lambda: not self.shop.database.rows(
            "SELECT slot_name FROM pg_replication_slots WHERE active"))
        self._copy_slot("spare", "debezium")
        shutil.rmtree(self._state)
        return last

    def _copy_slot(self, source, target):
        self.shop.database.run(
            f"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{target}';"
            f"SELECT pg_copy_logical_replication_slot('{source}', '{target}');")

    def reset_streams(self):
        self.streams.stop()
        self.site.operator.run("group", "seek", Statements.group, "--topic", PAYMENTS, "--to=start")
        self.site.operator.run("topic", "delete", REPARTITION, CHANGELOG, "--yes")
        shutil.rmtree(self._state)
        self._start_streams()
        self.await_commits(self.statements)


def offsets_by_partition(user, reader):
    found = patiently(lambda: offsets_of(user, reader.group, partitions_of(*reader.inputs)))
    return {(one.topic, one.partition): one.offset for one in found}


def rewind_source(user, source, savepoint):
    own = [line for line in savepoint.positions if line.startswith(f'["{source.name}",')]
    user.run("topic", "produce", POSITIONS, "-K", r"\t", text=own[-1])


def rewind_streams(user, savepoint):
    user.run("group", "seek", Statements.group, "--topic", PAYMENTS, f"--to=timestamp:{savepoint.time_ms}")
