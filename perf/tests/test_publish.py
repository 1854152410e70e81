"""Runs perf/publish on copies of the real pages."""

import json
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from xml.etree import ElementTree

ROOT = Path(__file__).resolve().parents[2]
PAGES = ("README.md", "perf/README.md", "perf/headlines.svg")
RATE, P99 = "produce_mb_per_second", "end_to_end_p99_ms"
# For each peer: its figure beside our 400, the runner's verdict, and whether that is inconclusive.
SCENARIOS = {
    "many-partitions": (RATE, [(100, "better", False), (200, "too_few_pairs", True)]),
    "end-to-end": (P99, [(200, "worse", False), (800, "better", False)]),
    "high-throughput": (RATE, [(800, "worse", False), (100, "better", False)]),
    "storage-read-hot": ("consume_mb_per_second", [(400, "no_difference", False), (500, "no_difference", True)]),
}


def spread(value):
    return {"median": value, "min": 0.96 * value, "max": 1.04 * value}


def report(flags="", replicas=None, peers=("kafka", "kafka-synced")):
    comparisons, runs = [], []
    for scenario, (headline, outcomes) in SCENARIOS.items():
        for peer, (value, verdict, is_inconclusive) in zip(peers, outcomes, strict=False):
            figure = {"name": headline, "first": spread(400), "second": spread(value), "ratio": spread(400 / value),
                      "verdict": verdict, "is_inconclusive": is_inconclusive,
                      "interval": {"mean": 400 / value, "low": 384 / value, "high": 416 / value}}
            comparisons.append({"scenario": scenario, "first": "streambus", "second": peer, "headline": headline,
                                "pairs": 6, "figures": [figure]})
        runs += [{"scenario": scenario, "broker": broker, "void": None, "workload": {"topic": {"replicas": replicas}},
                  "conditions": {"warm_up": {"is_steady": True}}} for broker in ("streambus", *peers)]
    return {"runner": "0.3.0", "command": f"streambus perf compare streambus {' '.join(peers)} {flags}",
            "machine": {"cpu": "Some CPU", "cpus": 2, "memory_bytes": 1 << 33}, "comparisons": comparisons,
            "runs": runs, "limits": {}, "skipped": [], "failures": []}


class Publish(unittest.TestCase):
    def setUp(self):
        self.home = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.home)
        (self.home / "perf").mkdir()
        for name in (*PAGES, "perf/publish"):
            shutil.copy(ROOT / name, self.home / name)

    def pages(self):
        return [" ".join((self.home / name).read_text(encoding="utf-8").split()) for name in PAGES]

    def publish(self, *reports, code=0):
        paths = [self.home / f"{place}.json" for place in range(len(reports))]
        for path, content in zip(paths, reports, strict=True):
            path.write_text(json.dumps(content))
        done = subprocess.run([self.home / "perf/publish", *paths], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertNotIn("Traceback", done.stderr)
        return self.pages()

    def test_each_table_has_its_size_both_peers_and_all_verdicts(self):
        reports = report(), report("--nodes 3 --replicas 3", 3)
        pages = self.publish(*reports)
        for text in (
            "### One node | Scenario | StreamBus | Kafka as shipped | Kafka synced |",
            "### 3 nodes, 3 replicas |",
            "produce MB/s | 400 | 800 | 100 | worse: 0.50 (0.48-0.52) | better: 4.00 (3.84-4.16) |",
            "p99 in ms | 400 | 200 | 800 | worse: 2.00 (1.92-2.08) | better: 0.50",
            "| no difference: 1.00 (0.96-1.04) | inconclusive: 0.80",
            "Against Kafka as shipped: 1 better, 2 worse, 1 no difference, 0 inconclusive.",
            "Against Kafka synced: 2 better, 0 worse, 0 no difference, 2 inconclusive. * All brokers were warm.",
        ):
            self.assertIn(text, pages[1])
        self.assertEqual(self.publish(*reports), pages)

    def test_headlines_are_decided_results_of_one_node_and_a_line_names_the_rest(self):
        cluster, before = report("--nodes=3", peers=["kafka"]), self.pages()
        self.assertEqual(self.publish(cluster)[::2], before[::2])
        readme, _, picture = self.publish(cluster, report())
        self.assertIn("* **many-partitions**, produce MB/s: 400, against 100 for Kafka as shipped. "
                      "The ratio is 4.00 (3.84 to 4.16). Kafka is ahead in `end-to-end` on 3 nodes, "
                      "`high-throughput` on 3 nodes, `end-to-end`, `high-throughput`. Kafka is level in", readme)
        widths = [float(bar.get("width")) for bar in ElementTree.fromstring(picture).findall("{*}rect")]
        self.assertEqual(widths, [380, 95, 190])

    def test_a_cold_peer_is_marked_on_each_page(self):
        for warm_up, text in (({"is_steady": False}, "(not warm)"), (None, "(perhaps not warm)")):
            cold = report()
            cold["runs"][1]["conditions"] = {"warm_up": warm_up, "machine_busy": True}
            readme, results, picture = self.publish(cold)
            self.assertIn(f"100 {text} for Kafka as shipped", readme)
            self.assertIn(f"| 400 | 100 {text} | 200 |", results)
            self.assertIn("may be faster than shown. The machine was busy in 1 of 12 runs.", results)
            self.assertIn(f"100 Kafka as shipped {text}", picture)

    def test_a_missing_peer_is_named_and_a_tuned_one_is_not_as_shipped(self):
        before = self.pages()
        readme, results, _ = self.publish(report(peers=["kafka=/jars,num.io.threads=1", "kafka-synced=/jars"]))
        self.assertEqual(readme, before[0])
        self.assertIn("Kafka as shipped was left out.", results)
        self.assertNotIn("Kafka synced was left out.", results)

    def test_a_bad_report_changes_no_page(self):
        void, empty, before = report(), report(), self.pages()
        void["runs"][0]["void"] = "a record is missing"
        empty["comparisons"][1]["figures"] = []
        few = report()
        few["comparisons"][0]["figures"][0]["interval"] = None
        for bad in (void, empty, few, report() | {"failures": ["steady failed"]}, {}, []):
            self.assertEqual(self.publish(report(), bad, code=1), before)
