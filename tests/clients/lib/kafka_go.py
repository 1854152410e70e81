"""The tests of segmentio/kafka-go's main package, unchanged. Each runs in its own process."""

import concurrent.futures
import json
import os
import re
import shutil
import subprocess

from lib import tools, upstream

MODULE = "github.com/segmentio/kafka-go@v0.4.51"
CHECKSUM = "h1:JgDPPG75tC1rWIS2Me6MwcvXJ6f49UQ4HjAOef71Hno="
# As in the module's docker-compose.yml.
SETTINGS = {**upstream.LISTENER, "STREAMBUS_NODE__ID": "1"}
TEST_TIMEOUT_S = 120
# Most tests wait more than they work.
TESTS_AT_ONCE = 4
# These panic with any broker, which would end the subtests beside them. They are not started.
PANICS = [f"TestReaderConsumerGroup/{name}" for name in (
    "verify_offset_committed", "verify_offset_committed_when_using_interval_committer", "consumer_group_commits_on_close")]
BEGUN = re.compile(r"^=== RUN +(\S+)$", re.M)
ENDED = re.compile(r"--- (PASS|FAIL|SKIP): (\S+) \(")


def build():
    """The test program, and the directory of its sources."""
    tools.need("go")
    local, program = {"GOTOOLCHAIN": "local"}, tools.WORK / "kafka-go.test"
    text = tools.run(["go", "mod", "download", "-json", MODULE], extra=local)
    module = json.loads(text[text.index("{"):])
    if module["Sum"] != CHECKSUM:
        raise tools.Broken(f"{MODULE} has the checksum {module['Sum']}")
    # Go must correct the language version in go.mod, and the module's own file is read-only.
    for suffix in (".mod", ".sum"):
        shutil.copyfile(f"{module['Dir']}/go{suffix}", program.with_suffix(suffix))
    tools.run(["go", "test", "-c", "-vet=off", "-mod=mod", f"-modfile={program.with_suffix('.mod')}", "-o", program],
              cwd=module["Dir"], extra=local)
    return program, module["Dir"]


def run_test(program, sources, test, log):
    """An outcome for the test, or for each of its subtests."""
    with open(log, "wb") as output:
        code = subprocess.run(
            [program, "-test.v", "-test.parallel=8", f"-test.timeout={TEST_TIMEOUT_S}s", f"-test.run=^{test}$",
             f"-test.skip={'|'.join(PANICS)}"],
            cwd=sources, env={**os.environ, "KAFKA_VERSION": "4.0.0", "KAFKA_SKIP_NETTEST": "1"},
            stdin=subprocess.DEVNULL, stdout=output, stderr=output, check=False).returncode
    text = log.read_text(errors="replace")
    results = dict.fromkeys([test, *BEGUN.findall(text)], "FAIL")
    results.update({name: result for result, name in ENDED.findall(text)})
    leaves = {name: result for name, result in results.items()
              if not any(other.startswith(f"{name}/") for other in results)}
    if code != 0 and "FAIL" not in leaves.values():
        leaves[test] = "FAIL"
    leaves.update({name: "FAIL" for name in PANICS if name.startswith(f"{test}/")})
    return [upstream.scored("kafka-go", name, result, log) for name, result in leaves.items()]


def run(bootstrap, logs, only):
    """Yields the outcomes of all tests, or of those in `only`."""
    upstream.need_address(bootstrap)
    program, sources = build()
    tests = only or tools.run([program, "-test.list=^Test"]).split()
    with concurrent.futures.ThreadPoolExecutor(TESTS_AT_ONCE) as pool:
        for outcomes in pool.map(lambda test: run_test(program, sources, test, logs / f"{test}.log"), tests):
            yield from outcomes
