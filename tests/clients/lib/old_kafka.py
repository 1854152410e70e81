"""Backs up and mirrors releases of Kafka that lack some requests, or have settings that Kafka 4 has dropped."""

import contextlib
import json
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator

from launcher import Node, free_ports, wait_until

from lib import kafka, tools
from lib.outcome import Outcome

NAME = "old-kafka"
VERSIONS = ("2.7.2", "3.6.2")
# Of these, only the settings are tried.
IMPORTED_VERSIONS = ("3.9.1", "4.4.0")
TIMEOUT_S = 180
GUARDED = {"security.authorize": "true", "security.super_users": "User:ANONYMOUS", "node.cores": 1}
ZOOKEEPER = "dataDir=zookeeper\nclientPortAddress=127.0.0.1\nclientPort={keeper}\nadmin.enableServer=false\n"
BROKER = """listeners=PLAINTEXT://127.0.0.1:{broker}
zookeeper.connect=127.0.0.1:{keeper}
zookeeper.connection.timeout.ms=120000
log.dirs=data
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
authorizer.class.name=kafka.security.{authorizer}
super.users=User:ANONYMOUS
"""


class Commands:
    """The command line, against one cluster."""

    def __init__(self, binary: pathlib.Path, address: str, home: str) -> None:
        self.binary, self.address, self.home = binary, address, home

    def attempt(self, line: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run([self.binary, *line.split(), "-b", self.address], input=text, cwd=self.home,
                              capture_output=True, text=True, timeout=TIMEOUT_S, check=False)

    def run(self, line: str, text: str = "") -> str:
        ran = self.attempt(line, text)
        assert ran.returncode == 0, f"{line}: {ran.stderr}"
        return ran.stdout


@contextlib.contextmanager
def started(version: str, home: str, logs: pathlib.Path) -> Iterator[str]:
    """Runs ZooKeeper and one broker, and yields the broker's address."""
    classpath, port = kafka.classpath(version), free_ports(2)
    authorizer = "auth.SimpleAclAuthorizer" if version.startswith("2.1.") else "authorizer.AclAuthorizer"
    with contextlib.ExitStack() as stack:
        log = stack.enter_context((logs / f"kafka-{version}.log").open("wb"))
        for main, settings in (("org.apache.zookeeper.server.ZooKeeperServerMain", ZOOKEEPER), ("kafka.Kafka", BROKER)):
            file = pathlib.Path(home, f"{main}.properties")
            file.write_text(settings.format(broker=port, keeper=port + 1, authorizer=authorizer))
            java = ["java", kafka.HEAP, *kafka.QUICK, "-Dzookeeper.jmx.log4j.disable=true", "-cp", classpath]
            process = stack.enter_context(subprocess.Popen([*java, main, file], cwd=home, stdout=log, stderr=log))
            stack.callback(process.kill)
        yield f"127.0.0.1:{port}"


def fill(source: Commands) -> None:
    """Makes two backups. The second must tell topics without ids apart."""
    wait_until("Kafka serves", lambda: source.attempt("topic create plain -p 1").returncode == 0, TIMEOUT_S, 1)
    source.run("topic create dated -p 1 -c message.downconversion.enable=false -c message.format.version=2.7 "
               "-c message.timestamp.difference.max.ms=86400000 -c segment.ms=7654321")
    source.run("acl create --user=app --operation=all --topic=app- --transactional-id=app- --prefix")
    for number in (1, 2):
        for topic in ("plain", "dated"):
            source.run(f"topic produce {topic}", f"{topic}{number}\n")
        source.run("group seek readers --topic plain --to 1")
        backup = json.loads(source.run("backup create --to saved --format=json"))
        assert not backup["warnings"] and backup["bytes"] == number * backup["new_bytes"], backup


def compare(source: Commands, target: Commands) -> None:
    for line in ("topic consume plain", "topic consume dated", "acl list"):
        theirs, ours = (sorted(side.run(line).splitlines()) for side in (source, target))
        assert theirs == ours, f"{line}: {theirs} became {ours}"
    assert "7654321" in target.run("topic describe dated --format=json"), "segment.ms is lost"
    assert target.run("topic consume plain --group readers") == "plain2\n", "the group's offset is lost"


def move(binary: pathlib.Path, version: str, logs: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory(prefix="streambus-kafka-") as home, started(version, home, logs) as address:
        source = Commands(binary, address, home)
        fill(source)
        for lines in (["backup restore --from saved"],
                      [f"mirror create move --source {address} --acls", "mirror promote move"]):
            with Node(binary, logs, NAME, GUARDED) as node:
                target = Commands(binary, node.bootstrap["node"], home)
                for line in lines[:-1]:
                    target.run(line)
                report = target.run(f"{lines[-1]} --format=json")
                assert "message.format.version" in report, report
                compare(source, target)


def import_defaults(binary: pathlib.Path, version: str) -> None:
    """Imports a file that has each setting of a release, with its default."""
    source = tools.HERE / "kafka" / "Defaults.java"
    defaults = subprocess.run(["java", *kafka.QUICK, "-cp", kafka.classpath(version), source], capture_output=True,
                              text=True, timeout=TIMEOUT_S, check=False).stdout
    assert "num.partitions=1" in defaults, "Kafka lists no settings"
    ran = subprocess.run([binary, "config", "import", "/dev/stdin", "--data-dir", "/data"], input=defaults,
                         capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert ran.returncode == 0, ran.stderr
    unknown = [line for line in ran.stdout.splitlines() if "does not know" in line]
    assert not unknown, unknown


def run(binary: pathlib.Path, logs: pathlib.Path) -> Iterator[Outcome]:
    """One outcome for each release."""
    for version in (*VERSIONS, *IMPORTED_VERSIONS):
        try:
            import_defaults(binary, version)
            if version in VERSIONS:
                move(binary, version, logs)
            yield Outcome(f"{NAME} {version}", "PASS")
        except tools.Missing as error:
            yield Outcome(f"{NAME} {version}", "SKIP", str(error))
        except (tools.Broken, OSError, RuntimeError, AssertionError, subprocess.TimeoutExpired) as error:
            yield Outcome(f"{NAME} {version}", "FAIL", str(error))
