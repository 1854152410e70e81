"""The alerts, the dashboards and the compose file."""

import json
import math
import pathlib
import re
import time

import incidents
from lab import ROOT, RULES, call, eventually
from runbook import FOLDER

METRIC = re.compile(r"\b(?:streambus|process)_\w+")
# What Grafana would put in. The interval is long, so that a rate covers the whole load.
VARIABLES = {"$job": "streambus", "$namespace": "", "$cluster": "", "$instance": ".*", "$__rate_interval": "5m"}


def alerts(_lab):
    tests = RULES.with_suffix(".test.yml")
    call("promtool", "check", "rules", "--lint=all", "--lint-fatal", RULES)
    call("promtool", "test", "rules", tests)
    manual, index = (ROOT / "ops/manual/monitoring.md").read_text(), (FOLDER / "README.md").read_text()
    rules = RULES.read_text().split("- alert: ")[1:]
    assert len(rules) > 8
    for rule in rules:
        name, page = rule.split()[0], ROOT / re.search(r"runbook_url: (\S+)", rule)[1]
        assert f"- alertname: {name}\n" in tests.read_text(), f"{name} has no test"
        assert f"`{name}`" in page.read_text(), f"{page} does not name {name}"
        mark = " (critical)" if "severity: critical" in rule else ""
        assert f"`{name}`{mark}" in manual, f"the manual lacks {name}{mark}"
    metrics = (ROOT / "ops/manual/metrics.md").read_text()
    for metric in METRIC.findall(RULES.read_text()):
        assert f"| `{metric.removesuffix('_bucket')}` |" in metrics, f"there is no metric {metric}"
    pages = {page.stem for page in FOLDER.glob("*.md")} - {"README"}
    assert pages == set(incidents.ALL), f"pages and incidents differ: {pages ^ set(incidents.ALL)}"
    assert all(f"]({page}.md)" in index for page in pages), "the index lacks a page"


def filled(query):
    for variable, value in VARIABLES.items():
        query = query.replace(variable, value)
    assert "$" not in query, query
    return query


def dashboards(lab):
    call(ROOT / "ops/dashboards/generate", "--check")
    lab.configured(settings={"node.cores": 2, **incidents.TENANT_LISTENER})
    first = lab.start()[0]
    incidents.tenant_with_records(first)
    first.must("streambus topic create orders --partitions=6")
    first.repeat("seq 1000 | streambus topic produce orders; streambus topic consume orders --group=billing", 1)
    boards = [json.loads(path.read_text()) for path in sorted((ROOT / "ops/dashboards").glob("*.json"))]
    targets = [(f"{board['title']}, {panel['title']}", target) for board in boards for panel in board["panels"]
               for target in panel.get("targets", [])]
    assert len(boards) == 3 and len(targets) > 50

    def finds_values(name, target):
        # As Grafana asks: one moment for a number, and a range for a graph.
        query, now = filled(target["expr"]), time.time()
        series = lab.query(query) if target["instant"] else lab.ask(
            "query_range", query=query, start=now - 20, end=now, step=2)["result"]
        values = [value for one in series for _, value in one.get("values") or [one["value"]]]
        assert any(math.isfinite(float(value)) for value in values), f"{name} finds nothing: {query}"
        for label in re.findall(r"{{(\w+)}}", target["legendFormat"]):
            assert all(label in one["metric"] for one in series), f"{name} has no label {label}"
        return True
    for name, target in targets:
        eventually(name, lambda name=name, target=target: finds_values(name, target))
    for variable in (one for board in boards for one in board["templating"]["list"] if one["type"] == "query"):
        selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", filled(variable["query"])).groups()
        assert bool(lab.ask(f"label/{label}/values", **{"match[]": selector})) == bool(VARIABLES[f"${label}"]), variable
    # A rule that joins series with the wrong labels fails only with real ones.
    rules = [rule for group in lab.ask("rules")["groups"] for rule in group["rules"]]
    assert rules and not [rule for rule in rules if rule["health"] == "err"], rules
    # The name of this gauge breaks a convention, and programs rely on it. Exit code 3 is for such findings.
    code, findings = first.run("curl -sf http://127.0.0.1:9644/metrics | promtool check metrics")
    assert code in (0, 3), findings
    assert all(line.startswith("streambus_group_lag_sum ") for line in findings.splitlines()), findings


def compose(lab):
    folder = ROOT / "ops/compose"

    def services(**variables):
        text = call("docker-compose", "--file", folder / "compose.yaml", "config", "--format=json",
                    env={**lab.environment, **variables})
        return json.loads(text)["services"]
    found = services()
    assert set(found) == {"node-0", "node-1", "node-2", "prometheus", "grafana", "jaeger", "collector"}
    version = re.search(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]
    assert found["node-0"]["image"] == f"streambus:{version}"
    assert services(STREAMBUS_IMAGE="own:1")["node-2"]["image"] == "own:1"
    for profile, added in {"loki": {"loki", "log-reader"}, "zipkin": {"zipkin"}}.items():
        assert set(services(COMPOSE_PROFILES=profile)) - set(found) == added, profile
    (lab.home / "containers").mkdir()
    for service in services(COMPOSE_PROFILES="loki,zipkin", DOCKER_DATA_ROOT=str(lab.home)).values():
        assert all(port["host_ip"] == "127.0.0.1" for port in service.get("ports", [])), service
        for mount in service.get("volumes", []):
            assert mount["type"] != "bind" or pathlib.Path(mount["source"]).exists(), mount

    for node in lab.machines(3):
        variables = {**found[node.host]["environment"], "STREAMBUS_DATA__DIR": str(node.data)}
        node.configure({"storage.wal_file_bytes": "16MiB", "storage.memtable_bytes": "4MiB"})
        assert node.must("streambus config show 2>&1 >/dev/null", variables) == "", "a variable is no setting"
        node.start(variables)
    lab.prometheus((folder / "prometheus.yml").read_text().replace("15s", "1s"))
    first = lab.nodes[0]
    first.must("streambus topic create orders --replication-factor=3")
    first.write("orders", 10)
    # Clients outside are sent to the published ports.
    published = {f"127.0.0.1:{found[node.host]['ports'][0]['published']}" for node in lab.nodes}
    inner = found["node-0"]["ports"][0]["target"]
    listed = first.must(f"kcat -L -b 127.0.0.1:{inner} 2>/dev/null")
    assert set(re.findall(r"broker \d+ at (\S+)", listed)) == published, listed
