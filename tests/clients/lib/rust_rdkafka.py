"""The tests that the crate `rdkafka` ships, unchanged. Our Cargo.lock pins the crate, and the
crate's own pins what its tests need. They use the library that `librdkafka-build` has built."""

import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import subprocess

from lib import tools, upstream

# As in the crate's docker-compose.yaml.
SETTINGS = {**upstream.LISTENER, "STREAMBUS_NODE__ID": "0", "STREAMBUS_TOPICS__NUM_PARTITIONS": "3"}
# Only the crate's examples need these.
UNUSED = re.compile(r"^\[dev-dependencies\.(async-std|chrono|clap|hdrhistogram|smol)\]\n(.+\n)*", re.M)
TEST_TIMEOUT_S = 120
# Most tests wait more than they work.
TESTS_AT_ONCE = 4


def messages(text):
    """The lines of JSON in what cargo printed."""
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


def build(library):
    """The test programs, not optimized."""
    tools.need_packages("pkg-config")
    metadata, = messages(tools.run(["cargo", "metadata", "--format-version=1", "--locked"]))
    manifest = pathlib.Path(next(one["manifest_path"] for one in metadata["packages"] if one["name"] == "rdkafka"))
    place = tools.WORK / manifest.parent.name
    if not tools.fresh(place, manifest):
        shutil.copytree(manifest.parent, place, dirs_exist_ok=True)
        (place / "Cargo.toml").write_text(UNUSED.sub("", manifest.read_text()) + "\n[workspace]\n")
        tools.built(place, manifest)
    (place / "rdkafka.pc").write_text(f"Name: rdkafka\nDescription: -\nVersion: {library.name.split('+')[1]}\n"
                                      f"Libs: -L{library}/src -lrdkafka\n")
    built = tools.run(["cargo", "test", "--no-run", "--message-format=json", "--test=test_*", "--no-default-features",
                       "--features=tokio,dynamic-linking"], cwd=place,
                      extra={"PKG_CONFIG_PATH": str(place), "CARGO_TARGET_DIR": str(place / "target"),
                             "CARGO_INCREMENTAL": "0", "CARGO_PROFILE_DEV_DEBUG": "0"})
    return sorted(message["executable"] for message in messages(built) if message.get("executable"))


def run_test(program, test, environment, logs):
    """One test, in its own process."""
    name = f"{pathlib.Path(program).name.split('-')[0]}::{test}"
    log = logs / f"{name}.log"
    with open(log, "wb") as output:
        try:
            subprocess.run([program, "--exact", "--nocapture", test], env={**os.environ, **environment}, check=True,
                           stdin=subprocess.DEVNULL, stdout=output, stderr=output, timeout=TEST_TIMEOUT_S)
        except subprocess.SubprocessError:
            return upstream.scored("rust-rdkafka", name, "FAIL", log)
    return upstream.scored("rust-rdkafka", name, "PASS" if b" 1 passed" in log.read_bytes() else "SKIP", log)


def run(bootstrap, logs, only):
    """Yields the outcomes of all tests, or of those in `only`."""
    upstream.need_address(bootstrap)
    library = tools.librdkafka()
    environment = {"KAFKA_HOST": bootstrap, "KAFKA_VERSION": "4.0.0", "LD_LIBRARY_PATH": f"{library}/src"}
    tests = [(program, test) for program in build(library)
             for test in re.findall(r"(\S+): test", tools.run([program, "--list"], extra=environment))
             if not only or test in only]
    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
        yield from pool.map(lambda test: run_test(*test, environment, logs), tests)
