"""The tests that the crate `rdkafka` ships, with our broker in the place of their container. Our Cargo.lock pins the
crate, and the crate's own pins what its tests need. They use the library that `librdkafka-build` has built."""

import concurrent.futures
import json
import os
import pathlib
import re
import shutil
import subprocess

from lib import tools, upstream

# The tests expect the id of the broker in their container.
SETTINGS = {"STREAMBUS_NODE__ID": "1"}
# Only the crate's examples and its container need these.
UNUSED = re.compile(r"^\[dev-dependencies\.(async-std|chrono|clap|hdrhistogram|smol|testcontainers-modules)\]\n(.+\n)*",
                    re.M)
# Takes the place of the module that starts the container.
CONTEXT = """\
#[derive(Debug)]
pub struct KafkaContext {
    pub bootstrap_servers: String,
    pub version: String,
}

impl KafkaContext {
    pub async fn shared() -> anyhow::Result<std::sync::Arc<Self>> {
        let bootstrap_servers = std::env::var("BOOTSTRAP")?;
        Ok(Self { bootstrap_servers, version: "4.0.0".into() }.into())
    }
}
"""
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
    sources = (manifest, pathlib.Path(__file__))
    if not tools.fresh(place, *sources):
        shutil.copytree(manifest.parent, place, dirs_exist_ok=True)
        (place / "Cargo.toml").write_text(UNUSED.sub("", manifest.read_text()) + "\n[workspace]\n")
        (place / "tests/utils/containers.rs").write_text(CONTEXT)
        tools.built(place, *sources)
    (place / "rdkafka.pc").write_text(f"Name: rdkafka\nDescription: -\nVersion: {library.name.split('+')[1]}\n"
                                      f"Libs: -L{library}/src -lrdkafka\n")
    built = tools.run(["cargo", "test", "--no-run", "--message-format=json", "--test=*", "--no-default-features",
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
    library = tools.librdkafka()
    environment = {"BOOTSTRAP": bootstrap, "LD_LIBRARY_PATH": f"{library}/src"}
    tests = [(program, test) for program in build(library)
             for test in re.findall(r"(\S+): test", tools.run([program, "--list"], extra=environment))
             if not only or test in only]
    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
        yield from pool.map(lambda test: run_test(*test, environment, logs), tests)
