"""Work in rounds: reads of old records, backups, and the REST API."""

import contextlib
import json
import pathlib
import tempfile
import time
from collections.abc import Callable

from checkers import require
from launcher import TENANT, Bed, User, wait_until
from load import Load, Supervisor, say
from readers import scan
from records import SCHEMA, Stream


class Chore(Load):
    def __init__(self, name: str, pause_s: float, work: Callable[[int], None]) -> None:
        super().__init__(name)
        self._pause_s, self._work, self._rounds = pause_s, work, 0

    def step(self) -> None:
        time.sleep(self._pause_s)
        self._work(self._rounds)
        self._rounds += 1

    def progress(self) -> int:
        return self._rounds


class Chores:
    def __init__(self, supervisor: Supervisor, east: Bed, west: Bed, streams: list[tuple[User, Stream]]) -> None:
        self._patiently, self._east, self._west, self._streams = supervisor.patiently, east, west, streams
        self._backups = tempfile.mkdtemp(prefix="backups-")
        self.may_prune = self.is_finalized = False
        self.overdue: dict[str, int] = {}

    def reread(self, turn: int) -> None:
        user, stream = self._streams[turn % len(self._streams)]
        if overdue := scan(user, stream, stream.topic, stream.acknowledged):
            # It disturbs no other check, so the run goes on and fails at its end.
            self.overdue[stream.topic] = max(overdue, self.overdue.get(stream.topic, 0))
            say(f"FAILED: {stream.topic} still has {overdue} records that are long expired or replaced")

    def back_up(self, turn: int) -> None:
        """Backs up the whole cluster, and restores one topic in the other cluster."""
        user, stream = self._streams[turn % len(self._streams)]
        count, east, west = stream.acknowledged, self._east.operator, self._west.operator
        self._patiently(east.run, "backup", "create", "--to", self._backups)
        if self.may_prune:
            east.run("backup", "prune", "--from", self._backups, "--keep-last=2", "--grace=0s")
        east.run("backup", "verify", "--from", self._backups)
        topic, copy = stream.topic if user is east else f"{TENANT}/{stream.topic}", f"restored-{turn}"
        # An older cluster version cannot hold retention back, and refuses records that would soon expire.
        keep = [] if self.is_finalized else ["--set=retention.ms=-1"]
        self._patiently(west.run, "backup", "restore", "--from", self._backups, "--topic", topic, "--as", copy, *keep)
        scan(west, stream, copy, count)
        self._patiently(expect, west, f"DELETE /api/v1/topics/{copy}", None, 404)

    def use_rest(self, turn: int) -> None:
        """The life of a tenant's topic. Node 0 gets the calls, because a crash may lose audit events."""
        node, name = self._east.nodes[0], f"brief-{turn}"
        user, path = self._east.tenant.on(node), f"/topics/{name}"
        self._patiently(expect, user, "POST /api/v1/topics", {"name": name, "partitions": 1}, 409)
        self._patiently(user.call, f"POST {path}/records", {"records": [{"key": "name", "value": name}]})

        def read() -> None:
            page = user.call(f"GET {path}/records")
            if not page["items"] and page["next_cursor"]:
                raise RuntimeError(f"the page of {name} ended before its first record")
            require({one["value"] for one in page["items"]} == {name}, f"{name} has {page}")

        def exceed_quota() -> None:
            status, text = user.exchange(f"PATCH /api/v1{path}/settings", {"settings": {"retention.ms": 1 << 40}})
            require(status // 100 != 2, f"the quota of retention does not hold: {text}")
            if "retention" not in text:
                raise RuntimeError(f"the settings of {name}: {status} {text}")

        self._patiently(read)
        self._patiently(exceed_quota)
        self._patiently(expect, user, f"DELETE /api/v1{path}", None, 404)
        wait_until(f"the audit log has {name}", lambda: is_audited(node.home / "data/audit", name), every_s=1)
        for route in ("topics", "groups", "queries"):
            self._patiently(user.call, f"GET /{route}")
        for bed in (self._east, self._west):
            text = self._patiently(expect, bed.operator, "GET /registry/subjects/payments-value/versions/1/schema")
            require(json.loads(text) == json.loads(SCHEMA), f"the schema became {text}")


def expect(user: User, line: str, body: object = None, if_repeated: int = 200) -> str:
    """The answer of a call that succeeds, or whose status says that an earlier attempt has."""
    status, text = user.exchange(line, body)
    if status // 100 != 2 and status != if_repeated:
        raise RuntimeError(f"{line}: {status} {text}")
    return text


def is_audited(folder: pathlib.Path, name: str) -> bool:
    with contextlib.suppress(FileNotFoundError):
        return any(f'"resource":"{name}"' in file.read_text() for file in folder.iterdir())
    return False
