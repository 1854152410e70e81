"""Two ways to run a one-off query: `streambus sql` against a node, and the engine over files."""

import contextlib
import json
import pathlib
import re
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
        """Only late records may be left out, and then the command must fail."""
        done = self.user.attempt("sql", "--format", "json", sql)
        reasons = re.findall(r"gave no row \((\w+)\)", done.stderr)
        if (done.returncode, reasons) not in [(0, []), (1, ["late"])]:
            raise RuntimeError(f"streambus sql exits with {done.returncode}: {done.stderr.strip()}")
        return [json.loads(line) for line in done.stdout.split("\n") if line]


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
