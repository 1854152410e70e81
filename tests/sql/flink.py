"""Runs the manual's job for Flink as it is written, apart from the broker's address."""

import pathlib
import subprocess

from launcher import wait_until
from oracle import difference
from tutorial import blocks

JOB = pathlib.Path(__file__).resolve().with_name("flink-job")


def check(backend, *_):
    (text,) = (text for kind, text in blocks("flink.md") if kind == "sql" and "'connector'" in text)
    jars = backend.folder / "jars"
    maven = ["mvn", "-B", "-q", "-f", JOB / "pom.xml", "dependency:copy-dependencies"]
    subprocess.run([*maven, f"-DoutputDirectory={jars}"], check=True)
    payments = [{"user": f"u{n}", "cents": n * 10} for n in range(300)]
    backend.load("payments", [(n % 3, row) for n, row in enumerate(payments)])
    backend.run("topic", "create", "alerts")
    wanted = [row for row in payments if row["cents"] > 1000]
    text = text.replace("127.0.0.1:9092", backend.user.librdkafka()["bootstrap.servers"])
    java = ["java", "-XX:TieredStopAtLevel=1", f"-Djava.io.tmpdir={backend.folder}", "-cp", f"{jars}/*"]
    with subprocess.Popen([*java, JOB / "Statements.java", text]) as job:

        def is_over():
            # Flink's open transaction makes the result partial.
            committed = backend.run("sql", "--format=json", "--allow-partial", "SELECT * FROM alerts")
            return job.poll() is not None or len(committed.splitlines()) >= len(wanted)

        try:
            wait_until("Flink has committed its rows", is_over, 300, 2)
        finally:
            job.kill()
    wrong = difference(backend.rows("SELECT * FROM alerts"), wanted)
    return [wrong] if wrong else []
