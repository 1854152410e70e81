#!/usr/bin/env python3
"""Writes the files of k8s/ that follow from the chart's templates, values.py, resources.py and the alerts.

usage: k8s/with-tools k8s/generator/generate.py [--check]
  --check   writes nothing, names the files that are out of date, and exits with 1 if there are any
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]
from resources import definitions
from values import VALUES, Schema

K8S = Path(__file__).resolve().parent.parent
CHART = K8S / "helm/streambus"
ALERTS = K8S.parent / "ops/alerts/streambus.rules.yml"
NOTICE = "Written by k8s/generator/generate.py. Do not edit."
# The files of Kustomize, by the kind of their objects.
PLACES = {
    "StatefulSet": "base/statefulset.yaml",
    "Service": "base/services.yaml",
    "ServiceAccount": "base/serviceaccount.yaml",
    "PodDisruptionBudget": "base/disruption-budget.yaml",
    "NetworkPolicy": "base/network-policy.yaml",
    "ServiceMonitor": "components/service-monitor/service-monitor.yaml",
    "PodMonitor": "components/pod-monitor/pod-monitor.yaml",
    "PrometheusRule": "components/alerts/alerts.yaml",
}


def as_yaml(documents: list[Any]) -> str:
    # The detour through JSON separates shared objects, which would become anchors.
    return f"# {NOTICE}\n" + str(yaml.safe_dump_all(json.loads(json.dumps(documents)), sort_keys=False, width=120))


def values_file() -> str:
    lines = [f"# {NOTICE}"]
    opened: list[str] = []
    for value in VALUES:
        *parents, name = value.path.split(".")
        if not parents or parents[:1] != opened[:1]:
            lines.append("")
        for depth, part in enumerate(parents):
            if parents[: depth + 1] != opened[: depth + 1]:
                lines.append(f"{'  ' * depth}{part}:")
        opened, indent = parents, "  " * len(parents)
        lines += [f"{indent}# {value.text}", f"{indent}{name}: {json.dumps(value.default)}"]
    return "\n".join(lines) + "\n"


def values_schema() -> str:
    def closed() -> Schema:
        return {"type": "object", "additionalProperties": False, "required": [], "properties": {}}

    root: Schema = {"$schema": "http://json-schema.org/draft-07/schema#", "$comment": NOTICE} | closed()
    for value in VALUES:
        parent = root
        for part in value.path.split("."):
            if value.required and part not in parent["properties"]:
                parent["required"].append(part)
            owner, parent = parent, parent["properties"].setdefault(part, closed())
        owner["properties"][part] = value.schema | {"description": value.text}
    # Helm adds this to the values of a chart that another one includes.
    root["properties"]["global"] = {"type": "object"}
    # The usual condition of such a chart.
    root["properties"]["enabled"] = {"type": "boolean"}
    return json.dumps(root, indent=2) + "\n"


def values_table() -> str:
    rows = [
        f"| `{value.path}` | `{json.dumps(value.default)}` | {'yes' if value.shared else ''} | {value.text}"
        + (f" One of {', '.join(f'`{word}`' for word in value.schema['enum'])}." if "enum" in value.schema else "")
        + " |"
        for value in VALUES
    ]
    head = [
        f"<!-- {NOTICE} -->",
        "# The values of the chart",
        "",
        "[Helm](../../../ops/manual/helm.md) says how to install the chart. The third column marks the values that the",
        "[operator's](../../../ops/manual/operator.md) cluster resource takes too.",
        "",
        "| Value | Default | Operator | Meaning |",
        "|---|---|---|---|",
    ]
    return "\n".join(head + rows) + "\n"


def rendered(*values: str) -> list[Any]:
    """The chart's objects without what only Helm needs."""
    command = ["helm", "template", "streambus", str(CHART), "--no-hooks", "--kube-version=1.34.0"]
    command += [f"--kubeconfig={os.devnull}", *(f"--set={value}" for value in values)]
    objects = [one for one in yaml.safe_load_all(subprocess.check_output(command)) if one]
    for one in objects:
        del one["metadata"]["namespace"]
        for label in ("helm.sh/chart", "app.kubernetes.io/managed-by"):
            del one["metadata"]["labels"][label]
        if one["kind"] == "StatefulSet":
            # Kustomize gives each version of the file a ConfigMap of its own instead.
            one["spec"]["template"]["spec"]["volumes"][0] = {"name": "settings", "configMap": {"name": "streambus"}}
            del one["spec"]["template"]["metadata"]["annotations"]
    return objects


def files() -> Iterator[tuple[Path, str]]:
    """Each file and its text. Later ones are rendered from the earlier ones."""
    yield CHART / "values.yaml", values_file()
    yield CHART / "values.schema.json", values_schema()
    yield CHART / "README.md", values_table()
    yield K8S / "operator/deploy/definitions.yaml", as_yaml(definitions())
    yield CHART / "files/alerts.yml", f"# {NOTICE}\n{ALERTS.read_text()}"
    objects = rendered("monitoring.serviceMonitor=true", "monitoring.alerts=true")
    objects += [one for one in rendered("monitoring.podMonitor=true") if one["kind"] == "PodMonitor"]
    settings = next(one for one in objects if one["kind"] == "ConfigMap")
    yield K8S / "base/streambus.toml", f"# {NOTICE}\n{settings['data']['streambus.toml']}"
    for kind, place in PLACES.items():
        yield K8S / place, as_yaml([one for one in objects if one["kind"] == kind])


def main() -> int:
    if sys.argv[1:] not in ([], ["--check"]):
        print(__doc__, file=sys.stderr)
        return 2
    stale = 0
    for path, text in files():
        if path.exists() and path.read_text() == text:
            continue
        if sys.argv[1:]:
            stale += 1
            print(f"{path} is out of date; run k8s/with-tools k8s/generator/generate.py")
        else:
            path.write_text(text)
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main())
