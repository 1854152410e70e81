"""A namespace with one cluster, and how the proof looks at it."""

import base64
import contextlib
import json
import ssl
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from control_plane import CHART, Refused, condition, path_of, resource, run, wait_for
from pods import Pod, Pods

Json = dict[str, Any]
RELEASED_CLUSTER_VERSION, CLUSTER_VERSION = 5, 6
# All nodes share this machine's CPUs and disk, so they get small files and patient timeouts.
SMALL = {
    # The operator must not depend on a slow probe.
    "probes": {"readiness": {"successThreshold": 1}},
    "resources": {"requests": {"cpu": "500m", "memory": "1Gi"}, "limits": {"memory": "1Gi"}},
    "settings": {
        "cluster": {
            "session_timeout_ms": 9000,
            "election_timeout_ms": 2000,
            "heartbeat_ms": 300,
            "connect_timeout_ms": 3000,
            "silence_timeout_ms": 9000,
        },
        "storage": {"wal_file_bytes": 8 << 20, "memtable_bytes": 8 << 20},
        "groups": {"offsets_topic_num_partitions": 3},
    },
}
PASSWORD = "correct horse"


def say(text: str) -> None:
    print(time.strftime("%T"), text, flush=True)


def merged(base: Json, more: Json) -> Json:
    both = {key: merged(base[key], value) for key, value in more.items() if isinstance(base.get(key), dict)}
    return base | more | both


class Site:
    """A namespace with one cluster, named streambus."""

    def __init__(self, pods: Pods, name: str, is_secured: bool = False) -> None:
        self.pods, self.plane, self.namespace = pods, pods.plane, pods.plane.namespace(name)
        self.host, self.api = f"streambus.{name}.svc.cluster.local", f"/api/v1/namespaces/{name}"
        self.path, self.flag = path_of("Cluster", name, "streambus"), f"--namespace={name}"
        self.values, self.client, self.context = SMALL, {"bootstrap.servers": f"{self.host}:9092"}, None
        if is_secured:
            self.secure()

    def secure(self) -> None:
        """Makes the Secrets. The certificate has the subject and the names of the chart's Certificate."""
        folder = self.plane.folder / self.namespace
        folder.mkdir()
        new = (
            "openssl",
            "req",
            "-x509",
            "-newkey",
            "ec",
            "-pkeyopt",
            "ec_paramgen_curve:P-256",
            "-noenc",
            "-days",
            "90",
        )
        # Python refuses an authority that does not state its key's usage.
        usage = ("-addext", "keyUsage=critical,keyCertSign")
        run(*new, *usage, "-subj", "/CN=test authority", "-keyout", "ca.key", "-out", "ca.crt", cwd=folder)
        names = f"DNS:{self.host},DNS:*.streambus-nodes.{self.namespace}.svc.cluster.local"
        run(
            *new, "-subj", "/OU=StreamBus nodes/CN=streambus", "-keyout", "tls.key", "-out", "tls.crt",
            "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", f"subjectAltName={names}",
            "-addext", "basicConstraints=CA:FALSE", cwd=folder,
        )  # fmt: skip
        self.secret("tls", {name: (folder / name).read_text() for name in ("tls.crt", "tls.key", "ca.crt")})
        self.secret("admin", {"password": f"{PASSWORD}\n"})
        secured = {"tls": {"enabled": True, "secretName": "tls"}, "auth": {"enabled": True, "adminSecret": "admin"}}
        self.values = merged(SMALL, secured | {"settings": {"audit": {"output": "stderr"}}})
        self.client |= {"security.protocol": "SASL_SSL", "ssl.ca.location": str(folder / "ca.crt")}
        self.client |= {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "admin", "sasl.password": PASSWORD}
        self.context = ssl.create_default_context(cafile=folder / "ca.crt")

    def secret(self, name: str, texts: dict[str, str]) -> None:
        metadata = {"name": name, "namespace": self.namespace}
        self.plane.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": texts})

    def ask(self, path: str, login: str = f"admin:{PASSWORD}") -> Any:
        request = urllib.request.Request(f"http{'s' if self.context else ''}://{self.host}:9644{path}")
        if self.context:
            request.add_header("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}")
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.context)
        )
        return json.load(opener.open(request, timeout=30))

    def nodes(self) -> list[Json]:
        return wait_for("the list of nodes", lambda: self.ask("/api/v1/nodes")["items"])

    def workers(self) -> dict[int, Pod]:
        """The nodes' Pods, by their number."""
        found = self.pods.running(self.namespace, "streambus-")
        return {int(worker.name[10:]): worker for worker in found if worker.name[10:].isdigit()}

    def claims(self) -> dict[int, Json]:
        items = self.plane.call("GET", f"{self.api}/persistentvolumeclaims")["items"]
        return {int(claim["metadata"]["name"].rsplit("-", 1)[1]): claim for claim in items}

    def helm(self, values: Json, chart: Path = CHART) -> None:
        self.values = merged(self.values, values)
        self.plane.helm("upgrade", "--install", "streambus", chart, self.flag, values=self.values)
        self.rolled_out()

    def rolled_out(self) -> None:
        self.plane.kubectl("rollout", "status", "statefulset/streambus", self.flag, "--timeout=600s")
        wait_for("our own watch of the Pods", lambda: all(pod.ready_since for pod in self.workers().values()))

    def change(self, spec: Json) -> None:
        self.plane.call("PATCH", self.path, {"spec": spec})

    def waits_for(self, message: str) -> None:
        wait_for(message, lambda: message in condition(self.plane.call("GET", self.path), "Progressing")["message"])

    def settle(self) -> Json:
        """Waits until the operator has nothing left to do, and prints what it says meanwhile."""
        said = set()

        def look() -> Json | bool:
            cluster = self.plane.call("GET", self.path)
            progressing = condition(cluster, "Progressing")
            if progressing["reason"] and progressing["message"] not in said:
                said.add(progressing["message"])
                say(f"    {progressing['reason']}: {progressing['message']}")
            return progressing["reason"] == "Settled" and condition(cluster, "Ready")["status"] == "True" and cluster

        return wait_for("the operator", look, 900)["status"]

    def declare(self, kind: str, name: str, spec: Json, reason: str = "Ready") -> Json:
        self.plane.apply(resource(kind, self.namespace, name, {"cluster": "streambus"} | spec))
        path = path_of(kind, self.namespace, name)
        wait_for(f"{name} to be {reason}", lambda: condition(self.plane.call("GET", path), "Ready")["reason"] == reason)
        return self.plane.call("GET", path)["status"]

    def remove(self) -> None:
        self.plane.call("DELETE", self.path)
        wait_for("the end of the Pods", lambda: not self.workers())


@contextlib.contextmanager
def refused(reason: str) -> Iterator[None]:
    try:
        yield
    except (Refused, OSError) as error:
        assert reason in str(error), error
    else:
        raise AssertionError(f"it was not refused with {reason}")
