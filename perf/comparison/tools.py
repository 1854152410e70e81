"""librdkafka's own load tool, and Kafka's jars. Both are built or fetched once, below target/."""

import functools
import pathlib
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]
HERE = ROOT / "perf" / "comparison"
WORK = ROOT / "target" / "perf"
# Fetching and compiling for the first time, on a slow line and two cores.
BUILD_TIMEOUT_S = 1_200


def run(command, **how):
    """A build step; fails with its last words."""
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, timeout=BUILD_TIMEOUT_S, check=False, text=True, **how)
    if done.returncode != 0:
        raise SystemExit(f"{command[0]} failed: {' '.join((done.stdout + done.stderr).split())[-500:]}")
    return done.stdout


@functools.cache
def rdkafka_performance():
    """The path of librdkafka's load tool. The first call builds it."""
    librdkafka = pathlib.Path(run([ROOT / "tests" / "clients" / "librdkafka-build"]).splitlines()[-1])
    return librdkafka / "examples" / "rdkafka_performance"


def kafka_jars():
    """The directory of Kafka's jars. The first call fetches them."""
    kafka = WORK / "kafka-4.4.0"
    if not kafka.is_dir():
        run(["mvn", "-q", "-B", "dependency:copy-dependencies", f"-DoutputDirectory={kafka}.part"],
            cwd=HERE / "kafka")
        pathlib.Path(f"{kafka}.part").rename(kafka)
    return kafka
