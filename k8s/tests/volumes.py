"""A storage driver for tests: a folder for each claim, on all machines, of unlimited size."""

import contextlib
import shutil
from typing import Any

from control_plane import ControlPlane, Refused

ANYWHERE = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}


def serve(plane: ControlPlane) -> None:
    """A default storage class with a folder for each claim. The real controller binds them."""
    metadata = {"name": "folders", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage_class = {"metadata": metadata, "provisioner": "example.com/folders", "allowVolumeExpansion": True}
    plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)

    def provide(claim: dict[str, Any]) -> None:
        if claim["spec"].get("storageClassName") != "folders" or "deletionTimestamp" in claim["metadata"]:
            return
        metadata, size = claim["metadata"], claim["spec"]["resources"]["requests"]
        folder = plane.folder / "volumes" / metadata["uid"]
        if claim["status"]["phase"] == "Pending" and not folder.exists():
            folder.mkdir(parents=True)
            spec = {
                "capacity": size,
                "accessModes": claim["spec"]["accessModes"],
                "storageClassName": "folders",
                # The kubelet applies fsGroup to a local volume, but not to a hostPath.
                "local": {"path": str(folder)},
                "nodeAffinity": {"required": ANYWHERE},
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
            }
            plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": spec})
        elif claim["status"]["phase"] == "Bound" and claim["status"]["capacity"] != size:
            path = f"/api/v1/namespaces/{metadata['namespace']}/persistentvolumeclaims/{metadata['name']}/status"
            plane.call("PATCH", path, {"status": {"capacity": size}})

    plane.follow("/api/v1/persistentvolumeclaims", provide)
    plane.follow(
        "/api/v1/persistentvolumes",
        lambda one: one["status"]["phase"] == "Released" and destroy(plane, one["metadata"]["name"]),
    )


def destroy(plane: ControlPlane, volume: str) -> None:
    """Deletes a volume and its files."""
    with contextlib.suppress(Refused):
        plane.call("PATCH", f"/api/v1/persistentvolumes/{volume}", {"metadata": {"finalizers": None}})
        plane.call("DELETE", f"/api/v1/persistentvolumes/{volume}")
    shutil.rmtree(plane.folder / "volumes" / volume, ignore_errors=True)
