"""Runs perf/scoreboard with a stand-in for the runner, on copies of the real pages."""

import json
import shutil
import signal
import subprocess
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
PAGES = ("README.md", "perf/README.md", "perf/headlines.svg", "perf/peers/README.md")
ROWS = 27
# It logs its arguments, and prints the report of its scenario, or else the usual one. An empty report is a failure.
RUNNER = """#!/bin/sh
home=${0%/*}
echo "$*" >>"$home/calls"
while [ "$1" != --scenario ]; do shift; done
[ -e "$home/$2.json" ] || set -- - usual
[ -s "$home/$2.json" ] && cat "$home/$2.json"
"""
PEER_ROWS = 16
# The stand-in for perf/peers/measure prints the report of its peer.
PEERS = """#!/bin/sh
home=${1%/*}
echo "$*" >>"$home/calls"
cat "$home/$2.json"
"""
MACHINE = {"cpu": "Some CPU", "cpus": 2, "memory_bytes": 1 << 33}


def peer_report(peer, theirs):
    return json.dumps({"runner": "0.4.0", "machine": MACHINE, "peer": peer, "ours": [100] * len(theirs),
                       "theirs": theirs, "conditions": [{"machine_busy": peer == "Aeron 1"}]})


def report(name="produce_mb_per_second", kafka=100, verdict="better", cpu="Some CPU", own=0.2):
    figure = {"name": name, "first": {"median": 400}, "second": {"median": kafka}, "verdict": verdict,
              "is_inconclusive": verdict == "not_warm",
              "interval": {"mean": 400 / kafka, "low": 384 / kafka, "high": 416 / kafka}}
    cost = {"name": "broker_cpu_us_per_record", "ratio": {"median": 0.3}}
    run = {"conditions": {"machine_busy": False, "disk_settled": True}, "figures": {"own_stalls_percent": own}}
    return json.dumps({"runner": "0.4.0", "machine": MACHINE | {"cpu": cpu},
                       "runs": [run] * 6, "comparisons": [{"headline": name, "figures": [figure, cost]}]})


class Scoreboard(unittest.TestCase):
    def setUp(self):
        self.home = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.home)
        (self.home / "perf/peers").mkdir(parents=True)
        for name in (*PAGES, "perf/scoreboard"):
            shutil.copy(ROOT / name, self.home / name)
        self.runner = self.home / "runner"
        self.runner.write_text(RUNNER)
        self.runner.chmod(0o755)
        self.answer("usual", report())
        (self.home / "perf/peers/measure").write_text(PEERS)
        (self.home / "perf/peers/measure").chmod(0o755)
        self.answer("nats", peer_report("NATS 2", [200, 400, 200, 200, 200, 200]))
        self.answer("valkey", peer_report("Valkey 9", [150, 150, 150, 150, 150, 90]))
        self.answer("aeron", peer_report("Aeron 1", [20] * 6))

    def answer(self, scenario, text):
        (self.home / f"{scenario}.json").write_text(text)

    def pages(self):
        return [" ".join((self.home / name).read_text(encoding="utf-8").split()) for name in PAGES]

    def call(self, *words, code=0):
        """Returns what it has printed, and its calls of the runner."""
        (self.home / "calls").write_text("")
        done = subprocess.run([self.home / "perf/scoreboard", self.runner, *words], capture_output=True, text=True,
                              check=False, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertNotIn("Traceback", done.stderr)
        return done.stdout + done.stderr, (self.home / "calls").read_text().splitlines()

    def test_a_failed_row_publishes_nothing_and_is_measured_again_alone(self):
        self.answer("zstd", "")
        before = self.pages()
        said, calls = self.call("--publish", code=1)
        self.assertIn("no result: zstd;", said)
        self.assertEqual((len(calls), self.pages()), (ROWS, before))
        self.answer("zstd", report(cpu="Other CPU"))
        said, calls = self.call()
        self.assertEqual(len(calls), 1)
        self.assertIn("compressed writes; MB/s | 400 | 100 | 4.00 (3.84-4.16) | better | 0.30 | 0.4.0 | B |", said)
        self.assertIn("Machine B has 2 CPUs (Other CPU)", " ".join(said.split()))

    def test_rows_of_another_binary_or_of_the_quick_form_do_not_count(self):
        self.assertEqual(len(self.call("--quick")[1]), ROWS)
        bulk = [call for call in self.call()[1] if "sustained" in call or "random-keys" in call]
        self.assertEqual(["--duration" in call for call in bulk], [False] * 4)
        self.assertEqual(len(self.call()[1]), 0)
        self.assertEqual(len(self.call("--only", "reads,bulk")[1]), 2)
        self.runner.write_text(RUNNER + "\n")
        self.assertEqual(len(self.call()[1]), ROWS)

    def test_the_pages_have_wins_losses_and_no_verdict_on_a_cold_peer(self):
        self.answer("request-latency", report("produce_p50_ms", 200, "worse"))
        self.answer("transactions", report("transactions_per_second", 50, "not_warm"))
        self.answer("storage-read-hot", report(verdict="not_warm"))
        self.answer("fan-out", report("end_to_end_p99_ms", 1_200, own=2.5))
        self.call("--publish")
        readme, results, picture, _ = pages = self.pages()
        self.assertIn("| bulk writes, only StreamBus syncs | better: 4.00 times the rate | not measured |", readme)
        self.assertIn("| one request at p50, only StreamBus syncs | **worse**: 2.00 times the latency |", readme)
        self.assertIn("**also worse** in: one request at a time, with TLS (2.00 times the latency of Kafka);", readme)
        self.assertIn("| reads from memory | not judged: a broker was not warm |", readme)
        self.assertIn("| 400 | 50.0 | 8.00 (7.68-8.32) | not judged: a broker was not warm |", results)
        self.assertIn("| A | up to 2.5 % of a run were our own stalls | | `groups` |", results)
        bars = ElementTree.fromstring(picture).findall("{*}rect")
        self.assertEqual([(bar.get("x"), bar.get("width")) for bar in (bars[0], bars[8])],
                         [("480.0", "120.0"), ("440.0", "40.0")])
        self.call("--publish")
        self.assertEqual(self.pages(), pages)

    def test_rows_are_published_in_parts_from_several_versions_and_machines(self):
        self.answer("fan-out", report("end_to_end_p99_ms", 100_000, own=2.5))
        self.call("--publish")
        self.answer("usual", report(kafka=200, cpu="Other CPU").replace("0.4.0", "0.5.0"))
        self.assertEqual(len(self.call("--publish", "--only", "bulk,java")[1]), 2)
        readme, results, picture, _ = self.pages()
        for words in ("| 2.00 (1.92-2.08) | better | 0.30 | 0.5.0 | A | - | | `partitions` |",
                      "| 4.00 (3.84-4.16) | better | 0.30 | 0.4.0 | B | - | | `java` |",
                      "| 0.0040 (0.0038-0.0042) | better | 0.30 | 0.4.0 | B | up to 2.5 % of a run were our own",
                      "Machine A has 2 CPUs (Other CPU) with 8 GiB. Machine B has 2 CPUs (Some CPU) with 8 GiB."):
            self.assertIn(words, results)
        self.assertIn("| bulk writes, only StreamBus syncs | better: 2.00 times the rate |", readme)
        self.assertIn("The version is 0.4.0 or 0.5.0 beside Kafka,", readme)
        self.assertEqual((picture.count("<rect"), "250.0 times better" in picture), (ROWS, True))

    def test_a_row_that_was_never_published_is_named(self):
        self.call("--publish")
        self.assertNotIn("Not measured", self.pages()[1])
        page = self.home / "perf/README.md"
        lines = page.read_text(encoding="utf-8").splitlines(keepends=True)
        page.write_text("".join(line for line in lines if not line.startswith("| `reads` |")), encoding="utf-8")
        self.call("--publish", "--only", "bulk")
        readme, results, _, _ = self.pages()
        self.assertIn("Not measured: `reads`.", results)
        self.assertIn("| reads from memory | not measured |", readme)

    def test_the_peers_have_a_page_of_their_own_that_says_who_polls(self):
        before = self.pages()
        calls = self.call("--peers", "--publish")[1]
        _, *of_kafka, published = self.pages()
        self.assertEqual((len(calls), of_kafka), (PEER_ROWS, before[1:3]))
        self.assertIn(f"{self.runner} aeron request --synced --poll", calls)
        for words in ("both sync; µs at p50 | NATS 2 | nobody | 100 | 200 | 0.50 (0.25-0.50) | better |",
                      "neither syncs; MB/s | NATS 2 | nobody | 100 | 200 | 0.50 (0.25-0.50) | worse |",
                      "Valkey 9 | our node and client | 100 | 150 | 0.67 (0.67-1.11) | inconclusive |",
                      "our node and client; their server and client | 100 | 20.0 | 5.00 (5.00-5.00) | worse |",
                      "| worse | 0.4.0 | A | busy in 1 of 1 | | `nats-request` |"):
            self.assertIn(words, published)
        self.answer("aeron", peer_report("Aeron 1", [20] * 2))
        self.assertIn("| inconclusive |", self.call("--peers", "--quick", "--only", "aeron-bulk")[0])

    def test_the_readme_follows_both_tables_in_either_order_and_names_their_versions(self):
        self.answer("usual", report().replace("0.4.0", "0.3.0"))
        self.call("--peers", "--publish")
        self.assertIn("0.4.0 beside the other peers", self.pages()[0])
        self.call("--publish")
        readme = self.pages()[0]
        for words in ("both sync | better: 4.00 times the rate | **worse**: 0.50 times the rate of NATS |",
                      "neither syncs | better: 4.00 times the rate | **worse**: 5.00 times the latency of Aeron |",
                      "**also worse** in: bulk writes, neither syncs (0.50 times the rate of NATS).",
                      "The version is 0.3.0 beside Kafka, and 0.4.0 beside the other peers."):
            self.assertIn(words, readme)
        self.call("--peers", "--publish")
        self.assertEqual(self.pages()[0], readme)

    def test_the_readme_of_the_repository_has_the_published_figures(self):
        before = self.pages()
        readme = self.home / "README.md"
        readme.write_text(readme.read_text(encoding="utf-8").replace("| throughput |", "| stale |"), encoding="utf-8")
        self.assertNotEqual(self.pages(), before)
        self.assertEqual((self.call("--readme")[1], self.pages()), ([], before))

    def test_a_page_without_its_marks_changes_no_page(self):
        (self.home / "perf/peers/README.md").write_text("no table")
        before = self.pages()
        self.assertIn("perf/peers/README.md must have the marks", self.call("--publish", code=1)[0])
        self.assertEqual(self.pages(), before)

    def test_an_interrupted_runner_may_clean_up(self):
        for name in ("INT", "TERM"):
            self.runner.write_text(f"""#!/bin/sh
trap 'sleep 1; echo cleaned >>"${{0%/*}}/calls"; exit 1' INT
kill -{name} $PPID
for i in $(seq 600); do sleep 0.1; done
""")
            said, calls = self.call(code=1)
            self.assertEqual(("interrupted" in said, calls), (True, ["cleaned"]))

    def test_what_is_no_report_is_measured_again_or_named(self):
        self.call()
        for name, text in (("bulk", "{}"), ("zstd", "[]"), ("reads", '{"ori')):
            (self.home / f"target/scoreboard/full/{name}.json").write_text(text)
        self.assertEqual(len(self.call()[1]), 3)
        self.answer("usual", "hello")
        self.assertIn("has printed no report", self.call("--only", "bulk", code=1)[0])

    def test_wrong_arguments_measure_nothing(self):
        for words, reason in ((["--only", "red"], "no row red"), (["--quick", "--publish"], "full length"),
                              (["--dir", "a,b"], "no comma"), (["--readme", "--publish"], "leave out --readme")):
            said, calls = self.call(*words, code=2)
            self.assertEqual((reason in said, calls), (True, []))
