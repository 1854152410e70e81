"""Mistakes that need a kubelet: rollbacks that a hook refuses, and Pods that cannot start."""

import json
from typing import Any

from control_plane import CHART, resource, wait_for
from pods import Pods
from sites import Site, refused, say

# The nodes wait for their volumes forever, so only the hooks run.
IDLE = {"storage": {"className": "absent"}}


def rollbacks(pods: Pods) -> None:
    site = Site(pods, "rollbacks")
    remedy = f"delete secret -n {site.namespace} -l owner=helm,name=streambus,status=pending-rollback"

    def upgrade(values: dict[str, Any], *flags: str) -> str:
        words = ("upgrade", "--install", "streambus", CHART, site.flag, "--output=json", *flags)
        return str(json.loads(site.plane.helm(*words, values=IDLE | values))["version"])

    def spec() -> dict[str, Any]:
        return site.plane.call("GET", f"/apis/apps/v1/namespaces/{site.namespace}/statefulsets/streambus")["spec"]

    def is_refused(revision: str, reason: str) -> None:
        say(f"a rollback is refused: {reason}")
        before = spec()
        with refused(reason):
            site.plane.helm("rollback", "streambus", revision, site.flag)
        assert spec() == before
        site.plane.kubectl(*remedy.split())

    logins = {"replicas": 5, "auth": {"enabled": True, "adminSecret": "admin"}}
    three, five = upgrade({}), upgrade({"replicas": 5})
    is_refused(three, "would stop node 3 with its partitions; run `kubectl " + remedy)
    secured, expected = upgrade(logins), spec()
    is_refused(five, "would turn logins off")
    with refused("streambus-check-settings"):
        upgrade(logins | {"settings": {"log": {"levle": "a"}}})
    upgrade(logins | {"settings": {"log": {"level": "debug"}}})
    is_refused(str(int(secured) + 1), "log.levle")
    say("a harmless rollback passes")
    site.plane.helm("rollback", "streambus", secured, site.flag)
    assert spec() == expected
    unchecked = upgrade(logins | {"auth": logins["auth"] | {"authorize": False}})
    tiered = upgrade(logins | {"settings": {"tiering": {"url": "file:///tiers"}}})
    is_refused(secured, "would remove tiering.url")
    upgrade(logins | {"settings": {"tiering": {"url": "file:///tiers", "key_file": "/keys"}}})
    is_refused(tiered, "would remove tiering.key_file")
    # Helm keeps only ten revisions.
    secured = upgrade(logins)
    is_refused(unchecked, "would turn ACLs off")
    upgrade(logins | {"autoscaling": {"enabled": True}})
    is_refused(secured, "that the autoscaler has added")
    # An upgrade allows each of these changes once the StatefulSet is gone.
    for change, reason in (
        ({"tls": {"enabled": True, "secretName": "tls"}}, "would change tls.enabled"),
        ({"clusterDomain": "k8s.example"}, "clusterDomain"),
        ({"storage": {"className": "absent", "size": "30Gi"}}, "storage"),
    ):
        site.plane.kubectl("delete", "statefulset/streambus", site.flag)
        upgrade(logins | change, "--no-hooks")
        is_refused(secured, reason)
    site.plane.helm("uninstall", "streambus", site.flag)


def pods_that_cannot_start(pods: Pods) -> None:
    site = Site(pods, "mistakes")
    for spec, message in (
        ({"storage": {"className": "fodlers"}}, "there is no StorageClass fodlers"),
        ({"nodeSelector": {"disk": "fsat"}}, "didn't match Pod's node affinity/selector"),
        ({"image": {"tag": "absent", "pullPolicy": "Never"}}, "streambus:absent"),
        ({"settings": {"log": {"levle": "a"}}}, "log.levle"),
    ):
        say(f"the operator reports: {message}")
        spec |= {"replicas": 1, "deletionPolicy": "Delete"}
        site.plane.apply(resource("Cluster", site.namespace, "streambus", spec))
        site.waits_for(message)
        site.remove()
        wait_for("the end of the claims", lambda: not site.claims())


def restart_during_a_repair(pods: Pods) -> None:
    say("a restart leaves a held Pod alone, although the operator cannot log in")
    site = Site(pods, "repairs", is_secured=True)
    site.plane.kubectl("create", "configmap", "streambus-hold", "--from-literal=streambus-0=repair", site.flag)
    spec = site.values | {"replicas": 1, "deletionPolicy": "Delete"}
    site.plane.apply(resource("Cluster", site.namespace, "streambus", spec))
    site.waits_for("node 0 is held for repair")
    before = site.workers()
    site.plane.kubectl("delete", "secret/admin", site.flag)
    site.plane.kubectl("rollout", "restart", "statefulset/streambus", site.flag)
    # The operator adds a node only if it has no Pod to replace.
    site.change({"replicas": 2})
    wait_for("the second Pod", lambda: 1 in site.workers())
    assert site.workers().get(0) == before[0] and not before[0].stopped_at
    site.remove()
