"""One drill: `drills.py BINARY SEED`."""

import collections
import contextlib
import faulthandler
import functools
import json
import pathlib
import random
import re
import sys
import tempfile
import threading

from confluent_kafka import KafkaException
from launcher import Bed, wait_until
from money import audit, open_accounts, transfers
from state import PATIENCE_S, patiently, prefix_of, read, state_of
from work import Worker, done, meanwhile, restart

SECONDS_MAX = 300
EVERYTHING = ["--acls", "--deletions", "--tenants=.*"]
# Defaults that only the first cluster has.
DEFAULTS = [("topics.retention_ms", 500_000_000), ("topics.message_timestamp_type", "LogAppendTime"),
            ("topics.message_max_bytes", 3_000_000), ("topics.delete_retention_ms", 7_200_000)]


def command(bed, *words):
    """The report of a recovery command. One that fails is run again, as the manual says."""
    return json.loads(patiently(lambda: bed.operator.run(*words, "--format=json")))


def names_acl(notes, words, name):
    """Whether a note with these words is about an ACL that covers the topic."""
    tenant, _, topic = name.rpartition("/")
    for note in notes:
        found = re.match(r'(?:in tenant (\w+), )?the ACL to .* topic (with prefix )?"(.*?)"', note)
        if found and words in note and (found[1] or "") == tenant:
            if found[3] in ("*", topic) or (found[2] and topic.startswith(found[3])):
                return True
    return False


def unexplained(source, copy, notes, is_expected):
    """The differences that neither the notes nor `is_expected` explain."""
    def is_named(kind, name, *_, theirs, ours):
        if kind == "access":
            is_absent = ("partitions", name) not in source
            return names_acl(notes, "exists only here", name) or (
                theirs and is_absent and names_acl(notes, "narrowed", name))
        words = f"topic {name} is not mirrored" if ours is None else f"topic {name} stays as it is"
        return any(words in note for note in notes)

    pairs = {key: (source.get(key), copy.get(key)) for key in source | copy}
    return [f"{key}: {theirs!s:.80} became {ours!s:.80}" for key, (theirs, ours) in pairs.items()
            if theirs != ours and not is_named(*key, theirs=theirs, ours=ours) and not is_expected(key, theirs, ours)]


def compare(what, source, copy, notes, is_expected=lambda *_: False):
    kinds = collections.Counter(kind for kind, *_ in source)
    assert {"record", "offset", "schema", "setting"} <= set(kinds), kinds
    wrong = unexplained(source, copy, notes, is_expected)
    assert not wrong, "\n".join([f"{what}: {len(wrong)} differences are in no report", *wrong[:20], *notes])
    print(f"{what}: {dict(kinds)}, {sum(source.get(key) != copy.get(key) for key in source | copy)} explained")


def await_queries(bed, notes=()):
    """Each query has each record of its input once in its sink, unless a note says that it is paused."""
    def is_exact(user):
        records = patiently(lambda: read(user, [("input", 0), ("sink", 0)]))
        rows, sink = ([json.loads(one.value()) for one in records if one.topic() == name] for name in ("input", "sink"))
        assert sink == rows[:len(sink)], f"{user.login}: {rows} became {sink}"
        return sink == rows

    for user in (bed.operator, bed.tenant):
        if any(f"query {prefix_of(user)}copy is paused" in note for note in notes):
            assert user.call("GET /queries/copy")["state"] == "paused"
        else:
            wait_until("the query has caught up", functools.partial(is_exact, user), PATIENCE_S, 0.5)


def is_later_row(key, theirs, _ours):
    return key[0] == "record" and key[1].endswith(("input", "sink")) and theirs is None


def users_of(bed):
    return bed.operator, bed.tenant


class Drill:
    def __init__(self, dice, home, east, west):
        self.dice, self.home, self.east, self.west = dice, home, east, west
        for login in ("ann", "shop/ann"):
            east.add_user(login)
        self.workers = self.workers_of(east)
        with meanwhile(self.workers[0].prepare):
            self.workers[1].prepare()
        for user in users_of(east):
            open_accounts(user)

    def workers_of(self, bed):
        return [Worker(user, self.dice) for user in (bed.operator, bed.tenant)]

    def working(self, *beds, **options):
        """Works, while a node of these beds restarts."""
        jobs = [functools.partial(worker.work, 15, **options) for worker in self.workers]
        return meanwhile(*jobs, restart(self.dice, *beds))

    def settled_east(self):
        await_queries(self.east)
        return state_of(self.east)

    def restore(self):
        for _ in range(2):
            with self.working(self.east):
                command(self.east, "backup", "create", "--to", self.home)
        source, is_over = self.settled_east(), threading.Event()

        def feed(worker):
            while not is_over.wait(0.05):
                worker.feed()

        with meanwhile(restart(self.dice, self.east), *(functools.partial(feed, one) for one in self.workers)):
            try:
                with transfers(*users_of(self.east)):
                    command(self.east, "backup", "create", "--to", self.home)
            finally:
                is_over.set()
        command(self.east, "backup", "prune", "--from", self.home, "--keep-last=1", "--grace=0s")
        for node in self.east.nodes:
            node.kill()
        with meanwhile(restart(self.dice, self.west)):
            report = command(self.west, "backup", "restore", "--from", self.home)
        compare("restore", source, state_of(self.west), report["warnings"], is_later_row)
        audit("restore", *users_of(self.west))
        for worker in self.workers_of(self.west):
            worker.feed()
        await_queries(self.west)

    def link(self):
        self.west.add_user("ann")
        self.has_own = self.dice.random() < 0.5
        if self.has_own:
            self.west.operator.run("topic", "create", "own")
        self.west.operator.run("mirror", "create", "dr", "--source-profile", self.east.operator.profile(), *EVERYTHING)
        command(self.west, "mirror", "verify", "dr")
        with transfers(*users_of(self.east)), self.working(self.east, self.west):
            pass

    def switched_west(self):
        copy = state_of(self.west)
        assert not (self.has_own and any(key[:2] == ("access", "own") for key in copy)), "its own topic is open"
        return copy

    def promote(self):
        self.link()
        await_queries(self.east)
        # Records race with the promotion. The source refuses those that come too late.
        with meanwhile(restart(self.dice, self.east, self.west), self.workers[0].produce):
            report = command(self.west, "mirror", "promote", "dr")
        compare("promote", state_of(self.east), self.switched_west(), report["notes"])
        audit("promote", *users_of(self.west))
        command(self.west, "mirror", "verify", "dr")
        self.fail_back({})

    def fail_over(self):
        self.link()
        source = self.settled_east()

        def has_followed():
            notes = command(self.west, "mirror", "describe", "dr")["notes"]
            if wrong := unexplained(source, state_of(self.west), notes, lambda *_: False):
                raise RuntimeError(wrong[0])

        patiently(has_followed)
        torn = patiently(self.workers[0].begin_bill)
        self.workers = self.workers[1:]
        with transfers(*users_of(self.east)):
            if self.dice.random() < 0.5:
                self.west.operator.run("mirror", "pause", "dr")
                self.workers[0].create()
                wait_until("it is noted", lambda: "not mirrored" in self.west.operator.run("mirror", "describe", "dr"))
            with self.working(self.west, only_records=True):
                report = command(self.west, "mirror", "failover", "dr", "--save-to", self.home / "rewound")
        audit("failover", *users_of(self.west))
        with contextlib.suppress(KafkaException):
            torn.commit_transaction(30)
        source, copy = self.settled_east(), self.switched_west()
        forks = {(one["topic"], one["partition"]): min([one["offset"], *(it["first_offset"] for it in one["aborted"])])
                 for one in report["partitions"]}

        def is_tail(key, theirs, ours):
            if key[0] == "offset":
                return key[1].endswith("job") and ours[0] < theirs[0]
            return key[0] == "record" and theirs and theirs[0] >= forks[key[1:3]]

        compare("failover", source, copy, report["notes"], is_tail)
        for prefix in ("", "shop/"):
            billed = max(int(value[2]) for key, value in copy.items() if key[:2] == ("record", f"{prefix}invoices"))
            assert copy["offset", f"{prefix}job", "orders", 0][0] == billed, report
        for node in self.east.nodes:
            node.kill()
        self.fail_back({(*key[1:3], value[0]): value[2] for key, value in source.items()
                        if key[0] == "record" and key[1:3] in forks and copy.get(key) != value})

    def fail_back(self, tail):
        self.workers = self.workers_of(self.west)
        with self.working(self.west):
            self.east.start()
        with meanwhile(restart(self.dice, self.east, self.west)):
            notes = self.turn_round()
        lines = (json.loads(line) for path in self.home.glob("*.jsonl") for line in path.read_text().splitlines())
        saved = {(one["topic"], one["partition"], one["offset"]): one["value"] and one["value"].encode()
                 for one in lines}
        assert tail.items() <= saved.items(), f"neither mirrored nor saved: {sorted(tail.keys() - saved.keys())}"
        notes += command(self.east, "mirror", "promote", "back")["notes"]
        compare("failback", state_of(self.west), state_of(self.east), notes, is_later_row)
        audit("failback", *users_of(self.east))
        await_queries(self.east, notes)

    def turn_round(self):
        """The notes of all runs of the failback. One that fails may have done a part."""
        notes = []

        def attempt():
            ran = self.east.operator.attempt("mirror", "failback", "back", "--source-profile",
                                             self.west.operator.profile(), "--save-to", self.home, *EVERYTHING)
            notes.extend(ran.stderr.splitlines())
            if ran.returncode:
                raise RuntimeError(ran.stderr)

        patiently(attempt)
        return notes


def main(binary, seed):
    faulthandler.dump_traceback_later(SECONDS_MAX, exit=True)
    dice, often = random.Random(seed), {"topics.retention_check_interval_ms": 1_000}
    east = Bed(binary, name="east", settings=often | dict(dice.sample(DEFAULTS, 2)))
    west = Bed(binary, name="west", settings=often, is_empty=True)
    # Users come along with their passwords, and a bed gives all its users the admin's.
    west.files.admin_password = east.files.admin_password
    (west.files.home / "admin.password").write_text(east.files.admin_password)
    with tempfile.TemporaryDirectory(prefix="streambus-drill-") as home, east, west:
        drill = Drill(dice, pathlib.Path(home), east, west)
        [drill.restore, drill.promote, drill.fail_over][seed % 3]()
        assert east.alive() and west.alive(), east.last_words() + west.last_words()
        assert done["succeeded"] > done["tried"] / 2, done


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))
