#!/usr/bin/env python3
"""Runs real brokers in Pods, by Helm and by the operator, under a load that is verified. It needs root."""

import argparse
import base64
import collections
import contextlib
import json
import re
import shutil
import signal
import ssl
import sys
import tempfile
import threading
import time
import urllib.request
from pathlib import Path

import machines
from control_plane import CHART, K8S, ControlPlane, Refused, condition, path_of, resource, run, wait_for
from images import Image, isolate
from kubelet import Kubelet
from load import PARTITIONS, Load

# All nodes share this machine's CPUs and disk, so they get small files and patient timeouts.
SMALL = {
    # The operator must not depend on a slow probe.
    "probes": {"readiness": {"successThreshold": 1}},
    "resources": {"requests": {"cpu": "1", "memory": "1Gi"}},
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
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
# The operator compares everything once a minute.
REST_SECONDS = 70


def say(text):
    print(time.strftime("%T"), text, flush=True)


def merged(base, more):
    both = {key: merged(base[key], value) for key, value in more.items() if isinstance(base.get(key), dict)}
    return base | more | both


class Site:
    """A namespace with one cluster, named streambus."""

    def __init__(self, kubelet, name, is_secured=False):
        self.kubelet, self.plane, self.namespace = kubelet, kubelet.plane, kubelet.plane.namespace(name)
        self.host, self.api = f"streambus.{name}.svc.cluster.local", f"/api/v1/namespaces/{name}"
        self.path, self.flag = path_of("Cluster", name, "streambus"), f"--namespace={name}"
        self.values, self.client, self.context = SMALL, {"bootstrap.servers": f"{self.host}:9092"}, None
        if is_secured:
            self.secure()

    def secure(self):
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
        run(*new, "-subj", "/CN=test authority", "-keyout", "ca.key", "-out", "ca.crt", cwd=folder)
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

    def secret(self, name, texts):
        metadata = {"name": name, "namespace": self.namespace}
        self.plane.apply({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": texts})

    def ask(self, path, login=f"admin:{PASSWORD}"):
        request = urllib.request.Request(f"http{'s' if self.context else ''}://{self.host}:9644{path}")
        if self.context:
            request.add_header("Authorization", f"Basic {base64.b64encode(login.encode()).decode()}")
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.context)
        )
        return json.load(opener.open(request, timeout=30))

    def nodes(self):
        return wait_for("the list of nodes", lambda: self.ask("/api/v1/nodes")["items"])

    def workers(self):
        """The nodes' Pods, by their number."""
        found = self.kubelet.running(self.namespace, "streambus-")
        return {int(worker.name[10:]): worker for worker in found if worker.name[10:].isdigit()}

    def claims(self):
        items = self.plane.call("GET", f"{self.api}/persistentvolumeclaims")["items"]
        return {int(claim["metadata"]["name"].rsplit("-", 1)[1]): claim for claim in items}

    def helm(self, values):
        self.values = merged(self.values, values)
        self.plane.helm("upgrade", "--install", "streambus", CHART, self.flag, values=self.values)
        self.plane.kubectl("rollout", "status", "statefulset/streambus", self.flag, "--timeout=600s")

    def change(self, spec):
        self.plane.call("PATCH", self.path, {"spec": spec})

    def waits_for(self, message):
        wait_for(message, lambda: message in condition(self.plane.call("GET", self.path), "Progressing")["message"])

    def settle(self):
        """Waits until the operator has nothing left to do, and prints what it says meanwhile."""
        said = set()

        def look():
            assert not self.kubelet.failures, self.kubelet.failures
            cluster = self.plane.call("GET", self.path)
            progressing = condition(cluster, "Progressing")
            if progressing["reason"] and progressing["message"] not in said:
                said.add(progressing["message"])
                say(f"    {progressing['reason']}: {progressing['message']}")
            return progressing["reason"] == "Settled" and condition(cluster, "Ready")["status"] == "True" and cluster

        return wait_for("the operator", look, 900)["status"]

    def declare(self, kind, name, spec, reason="Ready"):
        self.plane.apply(resource(kind, self.namespace, name, {"cluster": "streambus"} | spec))
        path = path_of(kind, self.namespace, name)
        wait_for(f"{name} to be {reason}", lambda: condition(self.plane.call("GET", path), "Ready")["reason"] == reason)
        return self.plane.call("GET", path)["status"]

    def remove(self):
        self.plane.call("DELETE", self.path)
        wait_for("the end of the Pods", lambda: not self.workers())


class Saboteur(threading.Thread):
    """Kills the operator with SIGKILL after each step that it takes."""

    def __init__(self, kubelet):
        super().__init__(daemon=True)
        self.kubelet, self.steps, self.stopped = kubelet, [], threading.Event()

    def run(self):
        seen = collections.Counter()
        while not self.stopped.wait(0.05):
            for worker in self.kubelet.running("streambus-operator"):
                steps = re.findall(r"step: (.*?) cluster=", worker.log.read_text())
                if steps[seen[worker.uid] :]:
                    worker.container.signal(signal.SIGKILL)
                    self.steps += steps[seen[worker.uid] :]
                    seen[worker.uid] = len(steps)


@contextlib.contextmanager
def refused(reason):
    try:
        yield
    except (Refused, OSError) as error:
        assert reason in str(error), error
    else:
        raise AssertionError(f"it was not refused with {reason}")


def start_operator(kubelet):
    kubelet.plane.kubectl("apply", "--server-side", "--kustomize", K8S / "operator")
    wait_for("two operators", lambda: len(kubelet.running("streambus-operator")) == 2)


def by_helm(kubelet, options):
    """Installs, upgrades and uninstalls an open cluster. Then the operator takes its volumes over."""
    site = Site(kubelet, "helm")
    say(f"Helm installs {'the last release' if options.released else 'this build'}")
    site.helm(
        {
            "image": {"tag": "released"},
            "listeners": {"registry": {"enabled": False}},
            "probes": {"readiness": {"successThreshold": 5}},
            "zones": {"asRacks": True, "checkVersion": False},
            "antiAffinity": "required",
        }
    )
    bootstrap = ("--bootstrap", f"{site.host}:9092")
    layout = (f"--partitions={PARTITIONS}", "--replication-factor=3", "--set", "min.insync.replicas=2")
    run(options.broker, "topic", "create", "orders", *layout, *bootstrap)
    load = Load("orders", site.client)
    load.start()
    say("a wrong setting fails the upgrade, and changes nothing")
    before = site.workers()
    with refused("streambus-check-settings"):
        site.plane.helm(
            "upgrade", "streambus", CHART, site.flag, values=merged(site.values, {"settings": {"log": {"levle": "a"}}})
        )
    assert "log.level" in kubelet.running(site.namespace, "streambus-check")[0].log.read_text()
    assert site.workers() == before
    for what, values in (
        ("upgrades", {"image": {"tag": "0.4.0"}}),
        ("changes a setting", {"settings": {"topics": {"num_partitions": 2}}}),
    ):
        say(f"Helm {what}")
        site.helm(values)
        assert all(worker.exit_codes == [0] for worker in before.values()), "each node has stopped once, in order"
        pauses = [before[node].stopped_at - site.workers()[node + 1].ready_since for node in (0, 1)]
        assert min(pauses) > 0, f"a node has stopped before the previous one was ready: {pauses}"
        before = site.workers()
    site.plane.helm("test", "streambus", site.flag)
    listed = run(options.broker, "node", "list", "--format=json", *bootstrap)
    assert all(zone in listed for zone in machines.ZONES), listed
    assert not kubelet.blocks_io_uring or "epoll" in before[0].log.read_text()
    load.stop()
    say(load.verify())
    site.plane.helm("uninstall", "streambus", site.flag)
    wait_for("the end of the Pods", lambda: not site.workers())
    if options.operator:
        say("the operator takes the volumes over, and finalizes")
        start_operator(kubelet)
        site.plane.apply(resource("Cluster", site.namespace, "streambus", site.values | {"finalizeUpgrades": False}))
        assert site.settle()["clusterVersion"] == (1 if options.released else 3)
        load.start()
        site.change({"finalizeUpgrades": True, "deletionPolicy": "Delete"})
        assert site.settle()["clusterVersion"] == 3
        load.stop()
        say(load.verify())
        say("deletionPolicy: Delete takes the volumes along")
        site.remove()
        wait_for("the end of the claims", lambda: not site.claims())


def roll(site, saboteur, spec):
    before, first = site.workers(), len(saboteur.steps)
    controller = next(node["node"] for node in site.nodes() if node["role"] == "controller")
    site.change(spec)
    site.settle()
    restarts = [int(step.split()[-1]) for step in saboteur.steps[first:] if step.startswith("restart")]
    assert sorted(restarts) == sorted(before) and restarts[-1] == controller, (restarts, controller)
    assert all(worker.exit_codes == [0] for worker in before.values()), "each node has stopped once, in order"


def settings_and_upgrade(site, saboteur):
    say("a setting changes")
    roll(site, saboteur, {"settings": {"topics": {"num_partitions": 4}}})
    assert site.declare("Topic", "defaults", {})["partitions"] == 4
    say("a wrong setting reaches one node, and is mended")
    before = site.workers()
    site.change({"settings": {"topics": {"num_partitons": 4}}})
    wait_for("a node that fails again and again", lambda: any(one.restarts >= 3 for one in site.workers().values()))
    assert sum(worker in before.values() for worker in site.workers().values()) == 2
    site.change({"settings": {"topics": {"num_partitons": None}}})
    site.settle()
    say("the image changes")
    roll(site, saboteur, {"image": {"tag": "next"}})


def scaling(site):
    say("3 to 5 nodes")
    first = site.workers()
    site.change({"replicas": 5})
    site.settle()
    counts = [node["replicas"] for node in site.nodes()]
    assert len(counts) == 5 and max(counts) - min(counts) <= 1, counts
    say("5 to 3 nodes")
    site.plane.kubectl("scale", "sbcluster/streambus", "--replicas=3", site.flag)
    site.settle()
    assert [node["node"] for node in site.nodes()] == sorted(site.claims()) == [0, 1, 2]
    say("2 nodes are too few for three replicas, so the third stays")
    site.change({"replicas": 2})
    site.waits_for("decommission: 409")
    site.change({"replicas": 3})
    site.settle()
    assert [node["state"] for node in site.nodes()] == ["running"] * 3
    assert site.workers() == first, "scaling restarts no other node"


def volumes(site):
    def replaced(node, claim):
        wait_for("a new claim", lambda: site.claims().get(node, claim)["metadata"]["uid"] != claim["metadata"]["uid"])
        site.settle()
        wait_for("all replicas in sync", lambda: site.ask("/api/v1/cluster/health")["healthy"])

    say("the volumes grow")
    site.change({"storage": {"size": "30Gi"}})
    wait_for("30Gi", lambda: condition(site.plane.call("GET", site.path), "VolumesSized")["status"] == "True")
    # Its partitions wait until the controller notices its death. That shows in the longest wait of a record.
    say("a volume is lost, and its node dies")
    claim = site.claims()[1]
    site.workers()[1].container.signal(signal.SIGKILL)
    machines.destroy(site.plane, claim["spec"]["volumeName"])
    replaced(1, claim)
    say("a person marks the volume of a running node")
    claim = site.claims()[0]
    site.plane.kubectl("annotate", "pvc/data-streambus-0", "streambus.io/replace-volume=true", site.flag)
    replaced(0, claim)
    wait_for(
        "30Gi", lambda: [claim["status"]["capacity"]["storage"] for claim in site.claims().values()] == ["30Gi"] * 3
    )


def contents(site, has_registry):
    say("topics, users and schemas")
    assert site.declare(
        "Topic", "kept", {"partitions": 1, "settings": {"retention.ms": "1d", "cleanup.policy": "compact"}}
    )
    assert site.declare("Topic", "kept", {"partitions": 2, "settings": {"retention.ms": "2d"}})["partitions"] == 2
    assert site.ask("/api/v1/topics/kept")["settings"] == {"retention.ms": "172800000", "min.insync.replicas": "2"}
    site.declare("Topic", "kept", {"partitions": 1}, "Refused")
    site.declare("Topic", "twin", {"name": "kept", "deletionPolicy": "Delete"}, "Duplicate")
    site.declare("Topic", "gone", {"replicationFactor": 2})
    assert site.declare("Topic", "gone", {"replicationFactor": 3, "deletionPolicy": "Delete"})["replicationFactor"] == 3
    site.secret("guest", {"password": "first"})
    rule = {"resourceType": "topic", "resourceName": "kept", "operations": ["read", "write"]}
    site.declare("User", "guest", {"passwordSecret": {"name": "guest"}, "acls": [rule]})
    assert site.ask("/api/v1/whoami", "guest:first")["anonymous"] is False
    site.secret("guest", {"password": "second\r\n"})
    site.declare("User", "guest", {"passwordSecret": {"name": "guest"}, "acls": [rule | {"operations": ["read"]}]})
    wait_for("the new password", lambda: site.ask("/api/v1/whoami", "guest:second"))
    assert [acl["operation"] for acl in site.ask("/api/v1/acls?principal=User:guest")["items"]] == ["read"]
    for name in ("sbtopic/twin", "sbtopic/kept", "sbtopic/gone", "sbuser/guest"):
        site.plane.kubectl("delete", name, site.flag, "--timeout=300s")
    assert (
        site.ask("/api/v1/topics/kept")["partitions"] == 2
        and not site.ask("/api/v1/acls?principal=User:guest")["items"]
    )
    for path in ("/api/v1/topics/gone", "/api/v1/users/guest"):
        with refused("404"):
            site.ask(path)
    if not has_registry:
        return say("SKIP schemas")
    wider = ORDER | {"fields": [*ORDER["fields"], {"name": "note", "type": "string"}]}
    assert (
        site.declare("Schema", "orders-value", {"schema": json.dumps(ORDER), "compatibility": "FULL"})["version"] == 1
    )
    site.declare("Schema", "orders-value", {"schema": json.dumps(wider), "compatibility": "FULL"}, "Refused")
    assert (
        site.declare("Schema", "orders-value", {"schema": json.dumps(wider), "compatibility": "FORWARD"})["version"]
        == 2
    )
    site.declare("Schema", "gone", {"subject": "a/b c", "type": "JSON", "schema": "{}", "deletionPolicy": "Delete"})
    site.plane.kubectl("delete", "sbschema/gone", site.flag, "--timeout=300s")
    assert site.ask("/registry/subjects") == ["orders-value"]


def tenants_and_mirrors(site):
    say("a tenant")
    site.declare("Tenant", "team", {"admins": ["ann"], "quotas": {"topics": 2, "groups": 1}})
    site.declare("User", "ann", {"name": "team/ann", "passwordSecret": {"name": "shop"}})
    assert site.ask("/api/v1/topics", "team/ann:battery staple")["total"] == 0
    site.declare("Tenant", "team", {"suspended": True, "quotas": {"topics": 3}, "deletionPolicy": "Delete"})
    found = site.ask("/api/v1/tenants/team")
    assert (found["status"], found["quotas"]["topics"], found["quotas"]["groups"]) == ("suspended", 3, -1), found
    for name in ("sbuser/ann", "sbtenant/team"):
        site.plane.kubectl("delete", name, site.flag, "--timeout=300s")
    wait_for("the end of the tenant", lambda: not site.ask("/api/v1/tenants")["items"])
    say("a mirror")
    other = Site(site.kubelet, "standby")
    other.plane.apply(resource("Cluster", other.namespace, "streambus", other.values | {"replicas": 1}))
    other.settle()
    other.secret("source", {"ca.crt": Path(site.client["ssl.ca.location"]).read_text(), "password": PASSWORD})
    link = {"source": site.client["bootstrap.servers"], "topics": "orders", "schemas": False}
    link |= {"tls": {"enabled": True, "caSecret": {"name": "source"}}}
    link |= {"sasl": {"user": "admin", "passwordSecret": {"name": "source"}}}
    other.declare("Mirror", "standby", link)
    wait_for("mirrored records", lambda: int(other.ask("/api/v1/topics/orders")["records"] or 0) > 0)
    other.declare("Mirror", "standby", link | {"paused": True})
    wait_for("the pause", lambda: other.ask("/api/v1/mirrors/standby")["state"] == "paused")
    other.plane.kubectl("delete", "sbmirror/standby", other.flag)
    other.remove()


def failover_and_rest(site):
    say("the leading operator hangs, and the other takes over")
    lease = "/apis/coordination.k8s.io/v1/namespaces/streambus-operator/leases/streambus-operator"
    (leader,) = site.kubelet.running("streambus-operator", site.plane.call("GET", lease)["spec"]["holderIdentity"])
    restarts = leader.restarts
    leader.container.signal(signal.SIGSTOP)
    wait_for("another leader", lambda: site.plane.call("GET", lease)["spec"]["holderIdentity"] != leader.name)
    leader.container.signal(signal.SIGCONT)
    wait_for("the old leader's exit", lambda: leader.restarts > restarts)
    site.settle()

    def changes():
        lines = [line for worker in site.workers().values() for line in worker.log.read_text().splitlines()]
        return [line for line in lines if '"principal":"User:admin"' in line and '"event":"change"' in line]

    say("at rest")
    time.sleep(5)
    first, audited = len(site.plane.operator_requests()), changes()
    time.sleep(REST_SECONDS)
    requests = [request for request in site.plane.operator_requests()[first:] if request[1] != "leases"]
    assert {verb for verb, _, _ in requests} - {"watch"} == {"get", "list"}, requests
    assert audited and changes() == audited, "the nodes' audit logs show no further change"


def by_operator(kubelet, options):
    """The life of a cluster with TLS, logins and ACLs."""
    site, saboteur = Site(kubelet, "operated", is_secured=True), Saboteur(kubelet)
    start_operator(kubelet)
    saboteur.start()
    say("the operator creates a cluster")
    site.plane.apply(resource("Cluster", site.namespace, "streambus", site.values))
    site.settle()
    site.declare(
        "Topic", "orders", {"partitions": PARTITIONS, "replicationFactor": 3, "settings": {"retention.ms": "1d"}}
    )
    site.secret("shop", {"password": "battery staple"})
    acls = [
        {"resourceType": "topic", "resourceName": "*", "operations": ["describe"]},
        {"resourceType": "topic", "resourceName": "orders", "operations": ["read", "write"]},
        {"resourceType": "group", "resourceName": "ver", "patternType": "prefixed", "operations": ["read"]},
    ]
    site.declare("User", "shop", {"passwordSecret": {"name": "shop"}, "acls": acls})
    load = Load("orders", site.client | {"sasl.username": "shop", "sasl.password": "battery staple"})
    load.start()
    parts = {
        "contents": lambda: contents(site, not options.no_schemas),
        "tenants": lambda: tenants_and_mirrors(site),
        "rolls": lambda: settings_and_upgrade(site, saboteur),
        "scaling": lambda: scaling(site),
        "volumes": lambda: volumes(site),
        "rest": lambda: failover_and_rest(site),
    }
    for name, part in parts.items():
        if name in options.only:
            part()
    load.stop()
    say(load.verify())
    saboteur.stopped.set()
    say(f"the operator was killed after each of {len(saboteur.steps)} steps")
    assert not [request for request in site.plane.operator_requests() if request[2] == 403 and request[0] != "watch"]
    # An operator that is killed after a step loses the step's event. Nobody kills it after this one.
    saboteur.join()
    site.change({"paused": True})
    events = f"{site.api}/events?fieldSelector=involvedObject.kind=StreamBusCluster,reason=Paused"
    wait_for("an event", lambda: site.plane.call("GET", events)["items"])
    site.change({"paused": False})
    site.remove()
    assert len(site.claims()) == 3


def main():
    parts = ("helm", "contents", "tenants", "rolls", "scaling", "volumes", "rest")
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--broker", required=True, type=Path, help="the broker's binary")
    parser.add_argument("--operator", type=Path, help="the operator's binary; without it, only Helm runs")
    parser.add_argument("--released", type=Path, help="the binary of 0.1.0, which Helm then upgrades from")
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    parser.add_argument("--allow-io-uring", action="store_true", help="needed for 0.1.0")
    parser.add_argument("--no-schemas", action="store_true", help="for a broker without the registry")
    options = parser.parse_args()
    isolate()
    folder = Path(tempfile.mkdtemp(prefix="streambus-proof-"))
    say(f"if this fails, the logs stay in {folder}")
    broker = Image("broker", options.broker, folder / "broker")
    released = Image("broker", options.released, folder / "released") if options.released else broker
    images = {"streambus:0.4.0": broker, "streambus:next": broker, "streambus:released": released}
    if options.operator:
        images["streambus-operator:0.4.0"] = Image("operator", options.operator, folder / "operator")
    machines.make_network(folder)
    plane = ControlPlane(folder, machines.GATEWAY)
    plane.start(with_scheduler=True)
    machines.add_machines(plane)
    machines.serve_names(plane)
    machines.serve_volumes(plane)
    kubelet = Kubelet(plane, images, not options.allow_io_uring)
    if "helm" in options.only:
        by_helm(kubelet, options)
    if options.operator and set(options.only) != {"helm"}:
        by_operator(kubelet, options)
    assert not kubelet.failures, kubelet.failures
    plane.stop()
    shutil.rmtree(folder, ignore_errors=True)
    say("PASS")


if __name__ == "__main__":
    sys.exit(main())
