"""What a Kubernetes cluster has around its kubelets: machines, a network, DNS and storage.

The process must have a network and mounts of its own (`images.isolate`).
"""

import contextlib
import http.client
import json
import shutil
import socket
import struct
import threading
import time

from control_plane import Refused, run

GATEWAY = "10.244.0.1"
ZONES = ("zone-a", "zone-b", "zone-c")


def in_background(work):
    threading.Thread(target=work, daemon=True).start()


def follow(plane, path, changed=lambda one: None):
    """Returns a dictionary that keeps the objects at `path`, by their uid."""
    objects = {}

    def keep(one):
        objects[one["metadata"]["uid"]] = one
        changed(one)

    def work():
        while True:
            with contextlib.suppress(Refused, OSError, http.client.HTTPException):
                listed = plane.call("GET", path)
                for uid in objects.keys() - {one["metadata"]["uid"] for one in listed["items"]}:
                    del objects[uid]
                for one in listed["items"]:
                    keep(one)
                since = listed["metadata"]["resourceVersion"]
                for event in map(
                    json.loads, plane.send("GET", f"{path}?watch=true&resourceVersion={since}", seconds=3600)
                ):
                    if event["type"] == "DELETED":
                        objects.pop(event["object"]["metadata"]["uid"], None)
                    elif event["type"] != "ERROR":
                        keep(event["object"])
            time.sleep(1)

    in_background(work)
    return objects


def make_network(folder):
    """Creates the bridge of the Pods, and lets this process use their DNS."""
    run(
        "ip",
        "-batch",
        "-",
        given=f"link add pods address 02:00:00:00:00:01 up type bridge\naddress add {GATEWAY}/24 dev pods\n",
    )
    (folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n")
    run("mount", "--bind", folder / "resolv.conf", "/etc/resolv.conf")


def add_machines(plane):
    """Two machines in each zone, for the real scheduler."""
    for number, zone in enumerate(ZONES * 2):
        name, size = f"machine-{number}", {"cpu": "64", "memory": "256Gi", "pods": "100"}
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}
        status = {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]}
        plane.call("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})


def serve_names(plane):
    """Answers from the real EndpointSlices, without a cache. A Service has no route, so it names its Pods."""
    slices = follow(plane, "/apis/discovery.k8s.io/v1/endpointslices")
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((GATEWAY, 53))

    def addresses(name):
        for one in list(slices.values()):
            service = one["metadata"]["labels"]["kubernetes.io/service-name"]
            service = f"{service}.{one['metadata']['namespace']}.svc.cluster.local"
            for endpoint in one["endpoints"] or []:
                if endpoint["conditions"]["ready"] and name in (service, f"{endpoint.get('hostname')}.{service}"):
                    yield from endpoint["addresses"]

    def work():
        while True:
            query, client = server.recvfrom(512)
            labels, at = [], 12
            while length := query[at]:
                labels.append(query[at + 1 : at + 1 + length].decode())
                at += 1 + length
            found = list(addresses(".".join(labels)))
            records = found if query[at + 1 : at + 3] == b"\0\1" else []
            no_such_name = 0 if found else 3
            answer = query[:2] + struct.pack("!5H", 0x8580 | no_such_name, 1, len(records), 0, 0) + query[12 : at + 5]
            for address in records:
                answer += struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(address)
            with contextlib.suppress(OSError):
                server.sendto(answer, client)

    in_background(work)


def serve_volumes(plane):
    """A default storage class with a folder for each claim. The real controller binds them."""
    metadata = {"name": "folders", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage_class = {"metadata": metadata, "provisioner": "example.com/folders", "allowVolumeExpansion": True}
    plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)

    def provide(claim):
        metadata, size = claim["metadata"], claim["spec"]["resources"]["requests"]
        folder = plane.folder / "volumes" / metadata["uid"]
        if claim["status"]["phase"] == "Pending" and not folder.exists():
            folder.mkdir(parents=True)
            spec = {
                "capacity": size,
                "accessModes": claim["spec"]["accessModes"],
                "storageClassName": "folders",
                "hostPath": {"path": str(folder)},
                "claimRef": {key: metadata[key] for key in ("name", "namespace", "uid")},
            }
            plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": metadata["uid"]}, "spec": spec})
        elif claim["status"]["phase"] == "Bound" and claim["status"]["capacity"] != size:
            path = f"/api/v1/namespaces/{metadata['namespace']}/persistentvolumeclaims/{metadata['name']}/status"
            plane.call("PATCH", path, {"status": {"capacity": size}})

    follow(plane, "/api/v1/persistentvolumeclaims", provide)
    follow(
        plane,
        "/api/v1/persistentvolumes",
        lambda one: one["status"]["phase"] == "Released" and destroy(plane, one["metadata"]["name"]),
    )


def destroy(plane, volume):
    """Deletes a volume and its files."""
    with contextlib.suppress(Refused):
        plane.call("PATCH", f"/api/v1/persistentvolumes/{volume}", {"metadata": {"finalizers": None}})
        plane.call("DELETE", f"/api/v1/persistentvolumes/{volume}")
    shutil.rmtree(plane.folder / "volumes" / volume, ignore_errors=True)
