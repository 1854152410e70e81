#!/usr/bin/env python3
"""Runs real brokers in real Pods, by Helm and by the operator, under a load that is verified. It needs root."""

import collections
import json
import re
import signal
import sys
import threading
import time
from pathlib import Path

import mistakes
import pod_cluster
from by_helm import by_helm
from control_plane import K8S, condition, resource, wait_for
from load import PARTITIONS, Load
from manual import by_manual
from pods import Pods, assert_stopped_once
from sites import CLUSTER_VERSION, PASSWORD, RELEASED_CLUSTER_VERSION, Site, refused, say
from volumes import destroy

OPERATOR_PARTS = ("upgrade", "contents", "tenants", "rolls", "scaling", "volumes", "rest")
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}
# The operator compares everything once a minute.
REST_SECONDS = 70


class Saboteur(threading.Thread):
    """Kills the operator with SIGKILL after each step that it takes."""

    def __init__(self, pods):
        super().__init__(daemon=True)
        self.pods, self.steps, self.stopped = pods, [], threading.Event()

    def run(self):
        seen = collections.Counter()
        while not self.stopped.wait(0.05):
            for worker in self.pods.running("streambus-operator"):
                steps = re.findall(r"step: (.*?) cluster=.?(?:operated|standby)/", worker.log())
                if steps[seen[worker.uid] :]:
                    worker.signal(signal.SIGKILL)
                    self.steps += steps[seen[worker.uid] :]
                    seen[worker.uid] = len(steps)


def start_operator(pods):
    pods.plane.kubectl("apply", "--server-side", "--kustomize", K8S / "operator")
    wait_for("two operators", lambda: len(pods.running("streambus-operator")) == 2)


def roll(site, saboteur, change):
    before, first = site.workers(), len(saboteur.steps)
    controller = next(node["node"] for node in site.nodes() if node["role"] == "controller")
    change()
    wait_for("the first restart", lambda: any(worker.stopped_at for worker in before.values()))
    wait_for("the last restart", lambda: not set(before.values()) & set(site.workers().values()), 900)
    site.settle()
    restarts = [int(step.split()[-1]) for step in saboteur.steps[first:] if step.startswith("restart")]
    assert sorted(restarts) == sorted(before) and restarts[-1] == controller, (restarts, controller)
    assert_stopped_once(before)


def upgrade(site: Site, saboteur: Saboteur) -> None:
    say("the operator upgrades from the last release, and finalizes")
    assert site.settle()["clusterVersion"] == RELEASED_CLUSTER_VERSION
    roll(site, saboteur, lambda: site.change({"image": {"tag": pod_cluster.VERSION}}))
    assert site.settle()["clusterVersion"] == CLUSTER_VERSION


def rolls(site, saboteur):
    say("a setting changes")
    roll(site, saboteur, lambda: site.change({"settings": {"topics": {"num_partitions": 4}}}))
    assert site.declare("Topic", "defaults", {})["partitions"] == 4
    say("a wrong setting reaches one node, and is mended")
    before = site.workers()
    site.change({"settings": {"topics": {"num_partitons": 4}}})
    wait_for("a node that fails again and again", lambda: any(one.restarts >= 3 for one in site.workers().values()))
    assert sum(worker in before.values() for worker in site.workers().values()) == 2
    site.change({"settings": {"topics": {"num_partitons": None}}})
    site.settle()
    say("kubectl rollout restart")
    roll(site, saboteur, lambda: site.plane.kubectl("rollout", "restart", "statefulset/streambus", site.flag))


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
    assert site.workers()[1].signal(signal.SIGKILL)
    destroy(site.plane, claim["spec"]["volumeName"])
    replaced(1, claim)
    say("a person marks the volume of a running node")
    claim = site.claims()[0]
    site.plane.kubectl("annotate", "pvc/data-streambus-0", "streambus.io/replace-volume=true", site.flag)
    replaced(0, claim)
    wait_for(
        "30Gi", lambda: [claim["status"]["capacity"]["storage"] for claim in site.claims().values()] == ["30Gi"] * 3
    )


def contents(site):
    say("topics, users and schemas")
    assert site.declare(
        "Topic", "kept", {"partitions": 1, "settings": {"retention.ms": "1d", "cleanup.policy": "compact"}}
    )
    assert site.declare("Topic", "kept", {"partitions": 2, "settings": {"retention.ms": "2d"}})["partitions"] == 2
    assert site.ask("/api/v1/topics/kept")["settings"] == {"retention.ms": "172800000"}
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
    other = Site(site.pods, "standby")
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
    (leader,) = site.pods.running("streambus-operator", site.plane.call("GET", lease)["spec"]["holderIdentity"])
    wait_for("the leader's process", lambda: leader.signal(signal.SIGSTOP))
    wait_for("another leader", lambda: site.plane.call("GET", lease)["spec"]["holderIdentity"] != leader.name)
    restarts = leader.restarts
    assert leader.signal(signal.SIGCONT)
    wait_for("the old leader's exit", lambda: leader.restarts > restarts)
    site.settle()

    def changes():
        lines = [line for worker in site.workers().values() for line in worker.log().splitlines()]
        return [line for line in lines if '"principal":"User:admin"' in line and '"event":"change"' in line]

    say("at rest")
    time.sleep(5)
    first, audited = len(site.plane.operator_requests()), changes()
    time.sleep(REST_SECONDS)
    requests = [request for request in site.plane.operator_requests()[first:] if request[1] != "leases"]
    assert {verb for verb, _, _ in requests} - {"watch"} == {"get", "list"}, requests
    assert audited and changes() == audited, "the nodes' audit logs show no further change"


def by_operator(pods, options):
    """The life of a cluster with TLS, logins and ACLs."""
    site, saboteur = Site(pods, "operated", is_secured=True), Saboteur(pods)
    tag = "released" if "upgrade" in options.only else pod_cluster.VERSION
    site.values |= {"image": {"tag": tag}, "seccompProfile": "epoll.json"}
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
        "upgrade": lambda: upgrade(site, saboteur),
        "contents": lambda: contents(site),
        "tenants": lambda: tenants_and_mirrors(site),
        "rolls": lambda: rolls(site, saboteur),
        "scaling": lambda: scaling(site),
        "volumes": lambda: volumes(site),
        "rest": lambda: failover_and_rest(site),
    }
    for name, part in parts.items():
        if name in options.only:
            part()
    assert "epoll" in site.workers()[0].log() and not site.workers()[0].uses_io_uring()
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
    parts = ("manual", "rollbacks", "mistakes", "helm", *OPERATOR_PARTS)
    parser = pod_cluster.parser_with_binaries(__doc__)
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    options = parser.parse_args()
    if not options.operator or (not options.released and {"helm", "upgrade"} & set(options.only)):
        parser.error("all parts need --operator, and the parts helm and upgrade need --released")
    pods = Pods(pod_cluster.start(options))
    try:
        start_operator(pods)
        if "manual" in options.only:
            by_manual(pods)
        if "rollbacks" in options.only:
            mistakes.rollbacks(pods)
        if "mistakes" in options.only:
            mistakes.pods_that_cannot_start(pods)
            mistakes.restart_during_a_repair(pods)
        if "helm" in options.only:
            by_helm(pods, options)
        if set(OPERATOR_PARTS) & set(options.only):
            by_operator(pods, options)
    except Exception:
        say(pods.report())
        raise
    say("PASS")


if __name__ == "__main__":
    sys.exit(main())
