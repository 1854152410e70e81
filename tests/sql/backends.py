"""Two ways to run a one-off query: `streambus sql` against a node, and the engine over files."""

import contextlib
import json
import pathlib
import subprocess
import tempfile

from generate import PARTITIONS
from launcher import SHARED_CORES, SMALL_FILES, Node


class Broker:
    def __init__(self, node):
        self.binary, self.folder, self.user = node.binary, node.home, node.anonymous
        self.environment, self.run = node.anonymous.environment(), node.anonymous.run

    def load(self, topic, records):
        self.run("topic", "create", topic, "-p", str(PARTITIONS))
        for partition in range(PARTITIONS):
            lines = "".join(json.dumps(value) + "\n" for own, value in records if own == partition)
            self.run("topic", "produce", topic, "-p", str(partition), text=lines)

    def rows(self, sql):
        return [json.loads(line) for line in self.run("sql", "--format", "json", sql).split("\n") if line]


class Engine:
    def __init__(self, process, folder):
        self.process, self.folder = process, folder

    def load(self, topic, records):
        lines = (f"{partition}\t0\t\t{json.dumps(value)}\n" for partition, value in records)
        (self.folder / topic).write_text("".join(lines))

    def rows(self, sql):
        print(json.dumps({"sql": sql, "folder": str(self.folder)}), file=self.process.stdin, flush=True)
        answer = json.loads(self.process.stdout.readline())
        if failure := answer.get("error") or next((side for side in answer["side"] if '"late"' not in side), None):
            raise RuntimeError(failure)
        return [json.loads(row) for row in answer["rows"]]


@contextlib.contextmanager
def broker(binary):
    with Node(binary, settings={**SHARED_CORES, **SMALL_FILES}) as node:
        yield Broker(node)


@contextlib.contextmanager
def engine(binary):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with tempfile.TemporaryDirectory(prefix="streambus-sql-") as name, subprocess.Popen([binary], **pipes) as process:
        yield Engine(process, pathlib.Path(name))
