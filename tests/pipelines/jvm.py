"""Builds and runs the Java programs."""

import pathlib
import shutil
import subprocess

from launcher import COMMAND_S, clean_environment
from lib import kafka, tools

SOURCES = pathlib.Path(__file__).resolve().with_name("java")
FLAGS = [kafka.HEAP, *kafka.QUICK, "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies"


def classpath():
    """The first call fetches the jars, and compiles our classes."""
    tools.need("java", "javac", "mvn")
    place, pom, own = tools.WORK / "pipelines", SOURCES / "pom.xml", sorted(SOURCES.glob("*.java"))
    if not tools.fresh(place, pom, *own):
        shutil.rmtree(place, ignore_errors=True)
        tools.run(["mvn", "-B", "-q", "-f", pom, COPY_JARS, "-DincludeScope=runtime", f"-DoutputDirectory={place}/lib"])
        tools.run(["javac", "-proc:none", "-cp", f"{place}/lib/*", "-d", place / "classes", *own])
        tools.built(place, pom, *own)
    return f"{place}/classes:{place}/lib/*:{SOURCES}"


def login_of(user):
    """The settings of a Java client. PLAIN saves a hash for each of Connect's many connections."""
    given = user.librdkafka()
    settings = {name: given[name] for name in ("bootstrap.servers", "security.protocol")} | {
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": "org.apache.kafka.common.security.plain.PlainLoginModule required "
                            f'username="{given["sasl.username"]}" password="{given["sasl.password"]}";'}
    if "ssl.ca.location" in given:
        settings |= {"ssl.truststore.type": "PEM", "ssl.truststore.location": given["ssl.ca.location"]}
    return settings


class JavaProgram:
    """A main class that takes a file of settings."""

    def __init__(self, main, home, log):
        self._main, self._home, self._log, self._process = main, home, log, None

    def spawn(self, settings):
        file = self._home / f"{self._main}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        command = ["java", *FLAGS, f"-Djava.io.tmpdir={self._home}", "-cp", classpath(), self._main, file]
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(command, env=clean_environment(self._home), stdout=log, stderr=log)

    def assert_alive(self):
        if self._process and self._process.poll() is not None:
            causes = [line for line in self._log.read_text(errors="replace").splitlines() if "Exception" in line]
            raise AssertionError(f"{self._main} has ended: {causes[-2:]}")

    def stop(self):
        self.assert_alive()
        self._process.terminate()
        self._process.wait(COMMAND_S)
        self._process = None

    def kill(self):
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None
