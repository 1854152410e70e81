"""Two ways to run a one-off query: `streambus sql` against a node, and the engine over files."""

import contextlib
import json
import os
import pathlib
import random
import socket
import subprocess
import tempfile
import time

from generate import PARTITIONS

SECONDS_MAX = 180


class Broker:
    def __init__(self, binary, folder, port):
        self.binary, self.folder = binary, folder
        # No profile of the person who runs the test applies.
        own = {name: value for name, value in os.environ.items() if not name.startswith("STREAMBUS_")}
        self.environment = {**own, "STREAMBUS_BOOTSTRAP": f"127.0.0.1:{port}", "XDG_CONFIG_HOME": str(folder)}

    def run(self, *words, text=""):
        options = {"capture_output": True, "text": True, "env": self.environment, "timeout": SECONDS_MAX}
        done = subprocess.run([self.binary, *words], input=text, check=False, **options)
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(words)}: {done.stderr}")
        return done.stdout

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


def free_ports():
    """The first of 100 free ports below the range that the kernel hands out."""
    for first in random.SystemRandom().sample(range(12000, 30000, 100), 50):
        with contextlib.suppress(OSError), contextlib.ExitStack() as held:
            for port in range(first, first + 100):
                held.enter_context(socket.socket()).bind(("127.0.0.1", port))
            return first
    raise RuntimeError("no free ports")


@contextlib.contextmanager
def broker(binary):
    with tempfile.TemporaryDirectory(prefix="streambus-sql-") as name, open(f"{name}/log", "w") as log:
        folder, port = pathlib.Path(name), free_ports()
        node = Broker(binary, folder, port)
        command = [binary, "dev", "-n", "1", "--port", str(port), "--data-dir", folder / "data"]
        with subprocess.Popen(command, stdout=log, stderr=log, env=node.environment) as process:
            try:
                deadline = time.monotonic() + SECONDS_MAX
                while not is_ready(node):
                    if process.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError(f"the node did not start: {(folder / 'log').read_text()}")
                    time.sleep(0.2)
                yield node
            finally:
                process.terminate()


def is_ready(node):
    with contextlib.suppress(RuntimeError):
        node.run("topic", "create", "ready", "--if-not-exists")
        return True
    return False


@contextlib.contextmanager
def engine(binary):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with tempfile.TemporaryDirectory(prefix="streambus-sql-") as name, subprocess.Popen([binary], **pipes) as process:
        yield Engine(process, pathlib.Path(name))
