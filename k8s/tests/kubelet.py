"""A stand-in for the kubelet. It runs each Pod's own command, environment, volumes and probes, in a network namespace.

It lacks control groups, so resources limit nothing. Of the runtime's seccomp profile, it has only the ban of io_uring.
"""

import base64
import datetime
import http.client
import itertools
import math
import os
import re
import signal
import ssl
import threading
import time
import traceback

from control_plane import Refused, run, wait_for
from machines import GATEWAY, follow

LOOK_EVERY = 0.1
BACKOFF_SECONDS_MAX = 8


def now():
    return datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


class Kubelet:
    """Runs the Pods of all machines. `images` has an Image for each name."""

    def __init__(self, plane, images, blocks_io_uring):
        self.plane, self.images, self.blocks_io_uring = plane, images, blocks_io_uring
        # Each Pod gets a new address, as in a real cluster.
        self.numbers = itertools.count(2)
        self.workers, self.failures = {}, []
        self.pods = follow(plane, "/api/v1/pods", self.admit)

    def admit(self, pod):
        if pod["spec"].get("nodeName") and pod["metadata"]["uid"] not in self.workers:
            worker = self.workers[pod["metadata"]["uid"]] = PodWorker(self, pod, next(self.numbers))
            worker.start()

    def running(self, namespace, name=""):
        """The workers whose Pods exist and have a name that begins like this."""
        workers = [worker for worker in list(self.workers.values()) if worker.uid in self.pods]
        return [worker for worker in workers if worker.namespace == namespace and worker.name.startswith(name)]


class PodWorker(threading.Thread):
    """The life of one Pod, with its one container."""

    def __init__(self, kubelet, pod, number):
        super().__init__(daemon=True)
        self.kubelet, self.plane, self.pod, self.spec = kubelet, kubelet.plane, pod, pod["spec"]
        self.name, self.namespace, self.uid = (pod["metadata"][key] for key in ("name", "namespace", "uid"))
        (self.wanted,) = self.spec["containers"]
        assert "initContainers" not in self.spec
        self.api = f"/api/v1/namespaces/{self.namespace}"
        self.network, self.address = f"pod{number}", f"10.244.0.{number}"
        self.folder = self.plane.folder / "pods" / f"{self.namespace}.{self.name}.{number}"
        self.folder.mkdir(parents=True)
        self.log = self.folder / "log"
        self.log.touch()
        self.container, self.restarts, self.reported, self.exit_codes = None, 0, None, []
        self.ready_since, self.stopped_at = None, None

    def is_deleted(self):
        return "deletionTimestamp" in self.kubelet.pods.get(self.uid, {"metadata": ["deletionTimestamp"]})["metadata"]

    def run(self):
        try:
            self.connect()
            self.keep_running()
            while not self.is_deleted():
                time.sleep(LOOK_EVERY)
            run("ip", "link", "delete", self.network)
            run("ip", "netns", "delete", self.network)
            options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
            self.tell("DELETE", f"{self.api}/pods/{self.name}", options)
        except Exception:
            self.kubelet.failures.append(traceback.format_exc())
            raise

    def tell(self, method, path, body):
        """Tries again, as the kubelet does, until the API server takes it or the Pod is gone."""
        wait_for(f"{method} {path}", lambda: self.uid not in self.kubelet.pods or self.plane.call(method, path, body))

    def connect(self):
        run("ip", "netns", "add", self.network)
        run(
            "ip",
            "link",
            "add",
            self.network,
            "master",
            "pods",
            "up",
            "type",
            "veth",
            "peer",
            "eth0",
            "netns",
            self.network,
        )
        steps = f"link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0\n"
        run("ip", "-netns", self.network, "-batch", "-", given=steps)

    def keep_running(self):
        failures = 0
        while not self.is_deleted():
            try:
                plan = self.plan()
            except (Refused, OSError) as error:
                self.report("Pending", {"waiting": {"reason": "ContainerCreating", "message": str(error)[:200]}})
                time.sleep(1)
                continue
            self.container = self.kubelet.images[self.wanted["image"]].start(
                self.folder, self.log, self.network, **plan
            )
            has_started = self.supervise()
            code = self.container.exit_code()
            self.exit_codes.append(code)
            if self.spec["restartPolicy"] == "Never" or self.is_deleted():
                ended = {"exitCode": code, "message": self.log.read_text()[-2000:] if code else ""}
                return self.report("Failed" if code else "Succeeded", {"terminated": ended})
            self.restarts, failures = self.restarts + 1, 0 if has_started else failures + 1
            self.report("Running", {"waiting": {"reason": "CrashLoopBackOff"}})
            time.sleep(min(2**failures, BACKOFF_SECONDS_MAX))

    def supervise(self):
        """Probes the container until it has ended. Returns whether it passed its startup probe."""
        startup, liveness, readiness = (Probe(self, kind) for kind in ("startup", "liveness", "readiness"))
        has_started, is_ready, kill_at, state = False, False, None, {"running": {"startedAt": now()}}
        while self.container.exit_code() is None:
            verdict = (liveness if has_started else startup).look()
            has_started = has_started or verdict is True
            if has_started and (ready := readiness.look()) is not None:
                is_ready, self.ready_since = ready, (self.ready_since or time.monotonic()) if ready else None
            if kill_at is None and (verdict is False or self.is_deleted()):
                self.stopped_at = time.monotonic()
                kill_at = self.stopped_at + self.spec["terminationGracePeriodSeconds"]
                self.container.signal(signal.SIGTERM)
            if kill_at and time.monotonic() > kill_at:
                self.container.signal(signal.SIGKILL)
            self.report("Running", state, has_started, is_ready)
            time.sleep(LOOK_EVERY)
        return has_started

    def report(self, phase, state, has_started=False, is_ready=False):
        container = {"name": self.wanted["name"], "image": self.wanted["image"], "imageID": "", "state": state}
        container |= {"started": has_started, "ready": is_ready, "restartCount": self.restarts}
        if (phase, container) == self.reported:
            return
        self.reported = (phase, container)
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now()}
        status = {"phase": phase, "conditions": [ready], "containerStatuses": [container]}
        status |= {"podIP": self.address, "podIPs": [{"ip": self.address}], "hostIP": GATEWAY}
        self.tell("PATCH", f"{self.api}/pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": status})

    def plan(self):
        image, security = self.kubelet.images[self.wanted["image"]], self.spec["securityContext"]
        env = {"KUBERNETES_SERVICE_HOST": self.plane.host, "KUBERNETES_SERVICE_PORT": str(self.plane.port)}

        def expanded(text):
            return re.sub(r"\$\((\w+)\)", lambda name: env.get(name[1], name[0]), text)

        for variable in self.wanted.get("env", []):
            source = variable.get("valueFrom")
            env[variable["name"]] = self.downward(source) if source else expanded(variable.get("value", ""))
        arguments = self.wanted.get("args", [] if "command" in self.wanted else image.arguments)
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        host = self.spec.get("hostname", self.name)
        full_name = (
            f"{host}.{self.spec['subdomain']}.{self.namespace}.svc.cluster.local " if "subdomain" in self.spec else ""
        )
        search = f"{self.namespace}.svc.cluster.local svc.cluster.local cluster.local"
        return {
            "command": [expanded(word) for word in self.wanted.get("command", image.entrypoint) + arguments],
            "env": env,
            "hostname": host,
            "user": security.get("runAsUser", image.user),
            "groups": [security.get("runAsGroup", image.group), security.get("fsGroup", image.group)],
            "mounts": [
                (str(self.volume(volumes[mount["name"]])), mount["mountPath"], mount.get("readOnly", False))
                for mount in self.wanted["volumeMounts"]
            ],
            "files": {
                "etc/hosts": f"127.0.0.1 localhost\n{self.address} {full_name}{host}\n",
                "etc/resolv.conf": f"nameserver {GATEWAY}\nsearch {search}\noptions ndots:5\n",
            },
            "blocks_io_uring": self.kubelet.blocks_io_uring and security["seccompProfile"]["type"] == "RuntimeDefault",
        }

    def downward(self, source):
        if "resourceFieldRef" in source:
            assert source["resourceFieldRef"] == {"resource": "requests.cpu", "divisor": "1"}
            cpu = self.wanted["resources"]["requests"]["cpu"]
            return str(math.ceil(int(cpu[:-1]) / 1000) if cpu.endswith("m") else cpu)
        path = source["fieldRef"]["fieldPath"]
        if keyed := re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", path):
            return self.pod["metadata"][keyed[1]].get(keyed[2], "")
        return {"metadata.name": self.name, "metadata.namespace": self.namespace, "status.hostIP": GATEWAY}[path]

    def volume(self, volume):
        """The folder of a volume. As with `fsGroup`, its files belong to root and to that group."""
        group = self.spec["securityContext"].get("fsGroup", 0)
        if claim := volume.get("persistentVolumeClaim"):
            name = self.plane.call("GET", f"{self.api}/persistentvolumeclaims/{claim['claimName']}")["spec"][
                "volumeName"
            ]
            folder = self.plane.call("GET", f"/api/v1/persistentvolumes/{name}")["spec"]["hostPath"]["path"]
            os.chown(folder, 0, group)
            os.chmod(folder, 0o2775)
            return folder
        folder = self.folder / "volumes" / volume["name"]
        folder.mkdir(parents=True, exist_ok=True)
        (settings,) = (value for key, value in volume.items() if key != "name")
        for source in settings.get("sources", [volume]):
            for name, text in self.files(source).items():
                (folder / name).write_text(text)
                os.chown(folder / name, 0, group)
                os.chmod(folder / name, settings["defaultMode"])
        return folder

    def files(self, source):
        if "configMap" in source:
            try:
                return self.plane.call("GET", f"{self.api}/configmaps/{source['configMap']['name']}")["data"]
            except Refused:
                if source["configMap"].get("optional"):
                    return {}
                raise
        if "secret" in source:
            data = self.plane.call("GET", f"{self.api}/secrets/{source['secret']['secretName']}")["data"]
            return {name: base64.b64decode(value).decode() for name, value in data.items()}
        if "downwardAPI" in source:
            return {item["path"]: self.downward(item) for item in source["downwardAPI"]["items"]}
        path = f"{self.api}/serviceaccounts/{self.spec['serviceAccountName']}/token"
        token = self.plane.call("POST", path, {"spec": {"expirationSeconds": 86400}})["status"]["token"]
        return {source["serviceAccountToken"]["path"]: token}


class Probe:
    def __init__(self, worker, kind):
        self.worker, self.spec = worker, worker.wanted.get(f"{kind}Probe")
        self.due, self.result, self.streak = 0, None, 0

    def look(self):
        """True or False after enough successes or failures in a row, and otherwise None."""
        if self.spec is None:
            return True
        if time.monotonic() < self.due:
            return None
        self.due = time.monotonic() + self.spec["periodSeconds"]
        result = self.succeeds()
        self.streak, self.result = self.streak + 1 if result == self.result else 1, result
        return result if self.streak >= self.spec["successThreshold" if result else "failureThreshold"] else None

    def succeeds(self):
        request, seconds = self.spec["httpGet"], self.spec["timeoutSeconds"]
        port = next(one["containerPort"] for one in self.worker.wanted["ports"] if one["name"] == request["port"])
        connection = http.client.HTTPConnection(self.worker.address, port, timeout=seconds)
        if request["scheme"] == "HTTPS":
            # The kubelet checks no certificate.
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(self.worker.address, port, timeout=seconds, context=context)
        try:
            connection.request("GET", request["path"])
            return connection.getresponse().status < 400
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()
