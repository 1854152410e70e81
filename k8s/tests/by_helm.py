"""The life of an open cluster under Helm, from the last release until the operator takes it over."""

import argparse
import json
from pathlib import Path

from control_plane import CHART, K8S, resource, run, wait_for
from load import PARTITIONS, Load
from pod_cluster import VERSION, ZONES
from pods import Pod, Pods, assert_stopped_once
from sites import CLUSTER_VERSION, RELEASED_CLUSTER_VERSION, Site, merged, refused, say

FIRST_VALUES = {
    "image": {"tag": "released"},
    "listeners": {"registry": {"enabled": False}},
    "probes": {"readiness": {"successThreshold": 5}},
    "zones": {"asRacks": True, "checkVersion": False},
    "antiAffinity": "required",
    "seccompProfile": "streambus.json",
}


def released_chart(binary: Path, folder: Path) -> Path:
    commit = binary.name.removeprefix("streambus-")
    # The proof runs as root, and the clone may be somebody else's.
    git = ("git", "-c", f"safe.directory={K8S.parent}", "-C", K8S.parent)
    run(*git, "archive", "--prefix=streambus/", f"--output={folder}/released.tgz", f"{commit}:k8s/helm/streambus")
    return folder / "released.tgz"


def assert_rolled(site: Site, before: dict[int, Pod]) -> None:
    site.rolled_out()
    assert_stopped_once(before)
    pauses = [before[node].stopped_at - site.workers()[node + 1].ready_since for node in (0, 1)]
    assert min(pauses) > 0, f"a node has stopped before the previous one was ready: {pauses}"


def upgrades(site: Site) -> None:
    say("a wrong setting fails the upgrade, and changes nothing")
    before = site.workers()
    with refused("streambus-check-settings"):
        wrong = merged(site.values, {"settings": {"log": {"levle": "a"}}})
        site.plane.helm("upgrade", "streambus", CHART, site.flag, values=wrong)
    assert "log.level" in site.plane.kubectl("logs", "streambus-check-settings", site.flag)
    assert site.workers() == before
    say("Helm upgrades, with the values of the last release")
    site.plane.helm("upgrade", "streambus", CHART, site.flag, "--reuse-values", f"--set=image.tag={VERSION}")
    assert_rolled(site, before)
    say("Helm goes back to the last release")
    before = site.workers()
    site.plane.helm("rollback", "streambus", "1", site.flag)
    assert_rolled(site, before)
    say("Helm upgrades again, and changes a setting")
    before = site.workers()
    site.helm({"image": {"tag": VERSION}, "settings": {"topics": {"num_partitions": 2}}})
    assert_rolled(site, before)


def session_affinity(site: Site) -> None:
    def answering() -> int:
        """How many nodes answer 30 new connections. Each has settings of its own."""
        return len({json.dumps(site.ask("/debug/settings")) for _ in range(30)})

    say("session affinity keeps a client at one node")
    before = site.workers()
    wait_for("answers of all nodes", lambda: answering() == 3)
    site.helm({"service": {"sessionAffinity": "ClientIP"}})
    wait_for("answers of one node", lambda: answering() == 1)
    assert site.workers() == before


def by_helm(pods: Pods, options: argparse.Namespace) -> None:
    site = Site(pods, "helm")
    say("Helm installs the last release")
    site.helm(FIRST_VALUES, released_chart(options.released, site.plane.folder))
    inside = ("exec", "streambus-0", site.flag, "--", "streambus")
    layout = (f"--partitions={PARTITIONS}", "--replication-factor=3", "--set", "min.insync.replicas=2")
    site.plane.kubectl(*inside, "topic", "create", "orders", *layout)
    load = Load("orders", site.client)
    load.start()
    upgrades(site)
    session_affinity(site)
    site.plane.helm("test", "streambus", site.flag)
    listed = site.plane.kubectl(*inside, "node", "list", "--format=json")
    assert all(zone in listed for zone in ZONES), listed
    assert site.workers()[0].uses_io_uring(), "our seccomp profile allows io_uring"
    load.stop()
    say(load.verify())
    site.plane.helm("uninstall", "streambus", site.flag)
    wait_for("the end of the Pods", lambda: not site.workers())

    say("the operator takes the volumes over, and finalizes")
    site.plane.apply(resource("Cluster", site.namespace, "streambus", site.values | {"finalizeUpgrades": False}))
    assert site.settle()["clusterVersion"] == RELEASED_CLUSTER_VERSION
    load.start()
    site.change({"finalizeUpgrades": True, "deletionPolicy": "Delete"})
    assert site.settle()["clusterVersion"] == CLUSTER_VERSION
    load.stop()
    say(load.verify())
    say("deletionPolicy: Delete takes the volumes along")
    site.remove()
    wait_for("the end of the claims", lambda: not site.claims())
