"""The brokers, each a process with a directory of its own, on ports of this run."""

import collections
import contextlib
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.request

sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "tests/harness"))
from launcher import MeasuredNode, free_ports

READY_S = 90
STOP_S = 30
# For clients, and for controllers.
KAFKA_PORTS = 2
KAFKA_CLUSTER = "4L6g3nShT-eMCtK--X86sw"

OURS, SHIPPED = "streambus", "kafka"
# What the rows need of our node.
OurBroker = collections.namedtuple("OurBroker", "name bootstrap admin pid")


class Broker:
    """A node of Kafka that accepts connections."""

    def __init__(self, name, command, home, port):
        self.name, self.bootstrap, self.log = name, f"127.0.0.1:{port}", home / "log"
        with open(self.log, "wb") as log:
            # A session of its own: Ctrl-C reaches it once, by us.
            self.process = subprocess.Popen([str(word) for word in command], cwd=home, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, start_new_session=True)
        self.pid = self.process.pid
        deadline = time.monotonic() + READY_S
        while not self._answers(port):
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                words = " ".join(self.log.read_text(errors="replace").split())[-600:]
                raise SystemExit(f"{self.name} did not start: {words}")
            time.sleep(0.1)

    @staticmethod
    def _answers(port):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
            return True
        return False

    def stop(self):
        """Asks, then kills."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(STOP_S)
            except subprocess.TimeoutExpired:
                self.process.kill()
                self.process.wait()


def metric(broker, name):
    """The sum of a metric of our broker over all its labels."""
    with urllib.request.urlopen(f"http://{broker.admin}/metrics", timeout=READY_S) as answer:
        return sum(float(line.split()[-1]) for line in answer.read().decode().splitlines() if line.startswith(name))


def kafka(jars, home, port):
    """One KRaft node that is broker and controller, with the defaults of its quick start."""
    settings = {
        "process.roles": "broker,controller", "node.id": 1,
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{port + 1}",
        "listeners": f"PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{port + 1}",
        "advertised.listeners": f"PLAINTEXT://127.0.0.1:{port}", "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "inter.broker.listener.name": "PLAINTEXT", "num.network.threads": 3, "num.io.threads": 8,
        "log.dirs": home / "data", "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1, "transaction.state.log.min.isr": 1,
        "share.coordinator.state.topic.replication.factor": 1, "share.coordinator.state.topic.min.isr": 1,
    }
    properties = home / "server.properties"
    properties.write_text("".join(f"{key}={value}\n" for key, value in settings.items()), encoding="utf-8")
    quiet = home / "log4j2.properties"
    quiet.write_text("rootLogger.level=WARN\nrootLogger.appenderRef.out.ref=out\nappender.out.type=Console\n"
                     "appender.out.name=out\nappender.out.layout.type=PatternLayout\n", encoding="utf-8")
    java = ["java", "-cp", f"{jars}/*", f"-Dlog4j2.configurationFile={quiet}"]
    format_it = [*java, "kafka.tools.StorageTool", "format", "-t", KAFKA_CLUSTER, "-c", properties, "--standalone"]
    done = subprocess.run(format_it, capture_output=True, text=True, timeout=READY_S, check=False)
    if done.returncode != 0:
        raise SystemExit(f"Kafka's storage was not formatted: {(done.stdout + done.stderr)[-600:]}")
    # The memory and collector that bin/kafka-server-start.sh gives it.
    tuned = ["-Xms1G", "-Xmx1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
             "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"]
    return Broker(SHIPPED, [*java, *tuned, "kafka.Kafka", properties], home, port)


@contextlib.contextmanager
def side_by_side(wanted, directory):
    """Starts brokers in an empty directory, and ends them with it. `wanted` has the binary of each
    name, or Kafka's jars."""
    for program in wanted.values():
        if not program.exists():
            raise SystemExit(f"{program} is not there: cargo build --release")
    place = directory / f"compare-{os.getpid()}"
    running = []
    with contextlib.ExitStack() as exits:
        exits.callback(shutil.rmtree, place, ignore_errors=True)
        for name, program in wanted.items():
            home = place / name
            home.mkdir(parents=True)
            if name == SHIPPED:
                running.append(kafka(program, home, free_ports(KAFKA_PORTS)))
                # The data is deleted next, and Kafka would first sync each of its partitions.
                exits.callback(running[-1].process.wait)
                exits.callback(running[-1].process.kill)
            else:
                node = exits.enter_context(MeasuredNode(program, "log.format=text", directory=home))
                running.append(OurBroker(OURS, node.bootstrap["core"], node.admin, node.pid))
        yield running
