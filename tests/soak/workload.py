"""Puts the features to work. The cluster east has the loads, and west mirrors it."""

import json
import re
import time
from collections.abc import Callable

from checkers import Acknowledgements, Coverage, GroupProgress
from chores import Chore, Chores, expect
from groups import DEAD_LETTERS, DELIVERIES_MAX, LIFETIMES_S, SHARE_GROUP, LetterReader, Member, ShareMember
from launcher import TENANT, Bed, User, wait_until
from load import STALL_S, Supervisor
from readers import CopyReader, Reader, TotalsReader, scan
from records import PARTITIONS, SCHEMA, Stream
from views import PREFIXES, SHOWN_KEYS, ViewReader, ask_latest, has_prefix, has_shown_key
from writers import Transactor, Writer

DOWNLOADED = re.compile(r"^streambus_tier_downloaded_bytes_total\S* (\S+)", re.MULTILINE)
LOCAL_RETENTION_S = 20
BUFFERED = "ticks-local"


class Workload:
    def __init__(self, supervisor: Supervisor, east: Bed, west: Bed, retention_s: int, thin: int) -> None:
        self._supervisor, self._east, self._west, self._retention_s = supervisor, east, west, retention_s
        self._thin = thin
        self._streams: list[tuple[User, Stream]] = []
        self._chores = Chores(supervisor, east, west, self._streams)

    def _create(self, user: User, topic: str, *settings: str, partitions: int = len(PARTITIONS)) -> None:
        settings += (f"retention.ms={self._retention_s * 1_000}", "min.insync.replicas=2")
        user.run("topic", "create", topic, "-p", partitions, *(f"--set={one}" for one in settings))

    def _stream(self, topic: str, rate: int, pad_bytes: int = Stream.pad_bytes, *, is_compacted: bool = False,
                schema_id: int | None = None) -> Stream:
        """A thin stream has about as many bytes, so that memtables and caches still fill in the warm-up."""
        return Stream(topic, rate // self._thin, self._retention_s, pad_bytes * self._thin, is_compacted, schema_id)

    def _write(self, user: User, stream: Stream, codec: str) -> None:
        self._supervisor.start(Writer(self._supervisor, user, stream, codec, pause_s=0.2 * self._thin))
        self._streams.append((user, stream))

    def _await_mirror(self, topic: str) -> None:
        west, line = self._west.operator, f"GET /api/v1/topics/{topic}"
        wait_until(f"{topic} is mirrored", lambda: west.exchange(line)[0] == 200, every_s=0.5)

    def _follow(self, stream: Stream) -> None:
        """Reads a topic of the operator in both clusters."""
        self._await_mirror(stream.topic)
        self._supervisor.start(Reader(f"reader of {stream.topic}", self._east.operator, stream),
                               Reader(f"mirror of {stream.topic}", self._west.operator, stream))

    def _follow_view(self, stream: Stream, setting: str, matches: Callable[[int], bool]) -> str:
        """Creates a view of a topic of the operator, and reads it in both clusters. Returns its name."""
        view = f"{stream.topic}-view"
        self._east.operator.run("topic", "create", view, f"--set=view.of={stream.topic}", f"--set={setting}")
        self._await_mirror(view)
        self._supervisor.start(ViewReader(f"reader of {view}", self._east.operator, stream, view, matches),
                               ViewReader(f"mirror of {view}", self._west.operator, stream, view, matches))
        return view

    def start_services(self, seed: int) -> None:
        """The basic loads, with those of schemas, queries and links."""
        operator, tenant, start = self._east.operator, self._east.tenant, self._supervisor.start
        schema = json.loads(expect(operator, "POST /registry/subjects/payments-value/versions", {"schema": SCHEMA}))
        self._create(operator, "events")
        self._create(operator, "payments", "value.schema.validation=payload")
        self._create(operator, "accounts", "cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01",
                     f"min.compaction.lag.ms={self._retention_s * 1_000}",
                     f"max.compaction.lag.ms={self._retention_s * 1_000 + 10_000}")
        self._create(tenant, "orders")
        # Rows are spread by their keys, so only one partition keeps their order.
        self._create(tenant, "copies", partitions=1)
        operator.run("query", "create", "totals", "--commit-interval=1s", "--sql", TotalsReader.SQL)
        tenant.run("query", "create", "copies", "--commit-interval=1s", "--sql", CopyReader.SQL)
        self._west.operator.run("mirror", "create", "dr", "--source-profile", operator.profile(),
                                "--topics=events,payments.*,accounts,totals,tick.*")

        events = self._stream("events", 50, pad_bytes=1_000)
        payments = self._stream("payments", 10, schema_id=schema["id"])
        accounts = self._stream("accounts", 20, pad_bytes=200, is_compacted=True)
        orders = self._stream("orders", 20)
        self._write(operator, events, "none")
        self._write(operator, accounts, "zstd")
        self._write(tenant, orders, "lz4")
        start(Transactor(self._supervisor, operator, payments, seed, pause_s=0.4 * self._thin))
        self._streams.append((operator, payments))
        for stream in (events, payments, accounts):
            self._follow(stream)
        for user, stream, protocol in ((operator, events, "classic"), (tenant, orders, "consumer")):
            group = GroupProgress()
            start(*(Member(user, stream, protocol, group, lifetime_s) for lifetime_s in LIFETIMES_S))
        start(TotalsReader(operator, payments), CopyReader("query copies", tenant, orders, "copies", [0]),
              Chore("old records", 10, self._chores.reread), Chore("backups", 25, self._chores.back_up),
              Chore("REST", 5, self._chores.use_rest))

    def start_queues(self) -> None:
        """The loads with write caching and share groups."""
        operator, tenant = self._east.operator, self._east.tenant
        self._chores.may_prune = True
        self._create(operator, "ticks", "write.caching=true")
        self._create(tenant, "jobs")
        self._create(tenant, DEAD_LETTERS, "errors.deadletterqueue.group.enable=true")
        tenant.run("group", "config", "set", SHARE_GROUP, "share.auto.offset.reset=earliest",
                   f"share.delivery.count.limit={DELIVERIES_MAX}", f"errors.deadletterqueue.topic.name={DEAD_LETTERS}",
                   "errors.deadletterqueue.copy.record.enable=true")
        self._west.operator.run("mirror", "update", "dr", "--deletions=true", f"--tenants={TENANT}",
                                f"--exclude={TENANT}/brief-.*")
        ticks, jobs = self._stream("ticks", 30), self._stream("jobs", 10)
        self._write(operator, ticks, "snappy")
        self._write(tenant, jobs, "gzip")
        self._follow(ticks)
        handled, ends = Coverage(), Acknowledgements()
        self._supervisor.start(*(ShareMember(tenant, jobs, handled, ends, lifetime_s) for lifetime_s in LIFETIMES_S),
                               LetterReader(tenant, jobs))

    def start_tiers(self) -> None:
        """The loads with tiered storage and majority commits."""
        operator, majority = self._east.operator, "commit.quorum=majority"
        tiers = ("remote.storage.enable=true", f"local.retention.ms={LOCAL_RETENTION_S * 1_000}")
        operator.run("cluster", "config", "set", f"internal.topics.{majority}")
        for name, settings in (("majority", [majority]), ("tiered", [*tiers]), ("both", [majority, *tiers])):
            self._create(operator, f"ticks-{name}", *settings)
            stream = self._stream(f"ticks-{name}", 10, pad_bytes=1_000)
            self._write(operator, stream, "none")
            self._follow(stream)

    def start_views(self) -> None:
        """The loads that need cluster version 6: views, `write.caching=local` and the key index."""
        operator, patiently = self._east.operator, self._supervisor.patiently
        self._chores.is_finalized = True
        self._create(operator, BUFFERED, "write.caching=local", "key.index=true")
        ticks = self._stream(BUFFERED, 10, pad_bytes=400)
        self._write(operator, ticks, "zstd")
        self._follow(ticks)
        view = self._follow_view(ticks, f"view.keys={b','.join(SHOWN_KEYS).decode()}", has_shown_key)
        payments = next(stream for _, stream in self._streams if stream.topic == "payments")
        self._follow_view(payments, f"view.key.prefixes={b','.join(PREFIXES).decode()}", has_prefix)
        self._supervisor.start(Chore("latest", 2, lambda turn: patiently(ask_latest, operator, ticks, view, turn)))

    def judge_buffers(self) -> tuple[str, str]:
        """A replica without a crash buffer syncs, and proves nothing about `write.caching=local`."""
        note = self._east.operator.call(f"GET /topics/{BUFFERED}").get("write_caching_note")
        return ("failed", note) if note else ("passed", f"each replica of {BUFFERED} has one")

    def judge_tiers(self) -> tuple[str, str]:
        """The readers prove nothing about the store unless it has served them."""
        texts = [expect(self._east.operator.on(node), "GET /metrics") for node in self._east.nodes]
        mib = sum(map(float, DOWNLOADED.findall("".join(texts)))) / (1 << 20)
        return "passed" if mib > 1 else "failed", f"{mib:.1f} MiB since the nodes' last starts"

    def judge_removal(self) -> tuple[str, str]:
        if self._chores.overdue:
            return "failed", f"overdue records: {self._chores.overdue}"
        if all(stream.is_overdue(0, time.time() - 60) for _, stream in self._streams):
            return "passed", "no record is overdue"
        return "skipped", "too short to judge"

    def check_end(self) -> None:
        """After the last write, each topic is whole, the share group is done, and the mirror is equal."""
        for user, stream in self._streams:
            scan(user, stream, stream.topic, stream.acknowledged)
        wait_until("the share group has no lag",
                   lambda: self._east.tenant.call(f"GET /groups/{SHARE_GROUP}")["lag"] == 0, STALL_S, 1)
        self._west.operator.run("mirror", "verify", "dr")
