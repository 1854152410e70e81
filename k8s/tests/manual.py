"""Runs the manual's blocks of commands as a reader pastes them: unchanged, and without a pause."""

import re
import shutil
import tarfile

from control_plane import K8S, run, wait_for
from pods import Pods
from sites import say


def block(page: str, words: str) -> str:
    """The page's first block with these words."""
    blocks = re.findall(r"^```\w+\n(.*?)^```", (K8S.parent / "ops/manual" / page).read_text(), re.DOTALL | re.MULTILINE)
    return next(one for one in blocks if words in one)


def by_manual(pods: Pods) -> None:
    plane, folder = pods.plane, pods.plane.folder / "reader"
    shutil.copytree(K8S / "helm", folder / "k8s/helm")

    def paste(page: str, words: str) -> str:
        say(f"{page}: {words}")
        return run("bash", "-ec", block(page, words), cwd=folder)

    def clear() -> None:
        plane.kubectl("delete", "pods,pvc", "--all")
        wait_for("the end of the Pods", lambda: not pods.running("default"))

    assert "orders" in paste("kubernetes.md", "helm install")
    paste("kubernetes.md", "debug bundle")
    with tarfile.open(folder / "bundle.tar.gz") as bundle:
        assert b'"orders"' in bundle.extractfile("streambus-bundle/topics.json").read()
    others = pods.running("default", "streambus-0") + pods.running("default", "streambus-2")
    paste("kubernetes.md", "storage repair")
    paste("kubernetes.md", "delete configmap")
    assert [(pod.restarts, pod.stopped_at) for pod in others] == [(0, None)] * 2, "a hold restarts no other Pod"
    plane.helm("uninstall", "streambus", "--wait")
    clear()

    assert "Succeeded" in paste("helm.md", "helm install")
    plane.helm("uninstall", "streambus", "--wait")
    clear()

    plane.kubectl("apply", "--filename=-", given=block("operator.md", "kind: StreamBusCluster"))
    assert "3 of 3 nodes are ready" in paste("operator.md", "condition=Ready")
    paste("operator.md", "Progressing=false")
    plane.kubectl("delete", "sbcluster/bus", "--cascade=foreground")
    clear()
