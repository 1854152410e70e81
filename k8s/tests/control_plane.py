"""A Kubernetes control plane of the test's own: etcd, the API server with RBAC, controllers, and a scheduler."""

import contextlib
import http.client
import json
import os
import secrets
import socket
import ssl
import subprocess
import threading
import time
from pathlib import Path

import yaml

K8S = Path(__file__).resolve().parent.parent
CHART = K8S / "helm/streambus"
OPERATOR_USER = "system:serviceaccount:streambus-operator:streambus-operator"
# Generous, because the machine may be busy. A test waits this long only when it fails.
WAIT_SECONDS_MAX = 300
CONTROLLERS = (
    "statefulset,deployment,replicaset,garbagecollector,serviceaccount,disruption,endpointslice,"
    "persistentvolume-binder,pvc-protection,root-ca-cert-publisher"
)
# Other projects' resources that the chart renders. The API server takes them here without checking their fields.
FOREIGN = {
    "monitoring.coreos.com": ("ServiceMonitor", "PodMonitor", "PrometheusRule"),
    "cert-manager.io": ("Certificate",),
}


class Refused(Exception):
    """A program or the API server said no."""


def wait_for(what, look, seconds=WAIT_SECONDS_MAX):
    """Returns the first true result of `look`."""
    deadline, last = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if last := look():
                return last
        except (Refused, OSError) as error:
            last = error
        time.sleep(0.3)
    raise AssertionError(f"waited {seconds} s for {what}; last: {last}")


def run(*command, given=None, **options):
    """Returns the standard output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=given or "", capture_output=True, text=True, timeout=900, **options)
    if done.returncode:
        raise Refused(f"{' '.join(words)}: {done.stdout[-2000:]}{done.stderr}")
    return done.stdout


def objects_in(text):
    return [one for one in yaml.safe_load_all(text) if one]


def condition(resource, name):
    """The condition, if it is about the resource's current generation."""
    for one in resource.get("status", {}).get("conditions") or []:
        if one["type"] == name and one.get("observedGeneration") in (None, resource["metadata"].get("generation")):
            return one
    return {"status": None, "reason": None, "message": ""}


class ControlPlane:
    """Keeps all its files in `folder`. Every program that it runs gets its kubeconfig, and no other."""

    def __init__(self, folder, host="127.0.0.1"):
        self.folder, self.host, self.token = Path(folder), host, secrets.token_hex(16)
        self.kubeconfig, self.authority = self.folder / "kubeconfig", self.folder / "apiserver.crt"
        self.processes, self.port = [], None

    def start(self, with_kubelets=False):
        sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
        self.port, *ports = [one.getsockname()[1] for one in sockets]
        etcd, peer = (f"http://127.0.0.1:{port}" for port in ports)
        (self.folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.write_kubeconfig(self.kubeconfig, self.token, "default")
        rule = {"level": "Metadata", "users": [OPERATOR_USER], "omitStages": ["RequestReceived"]}
        policy = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": [rule]}
        (self.folder / "audit.json").write_text(json.dumps(policy))
        run("openssl", "genrsa", "-out", self.folder / "accounts.key", "2048")
        for one in sockets:
            one.close()
        self.spawn(
            "etcd", "--data-dir=etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peer}",
        )  # fmt: skip
        self.spawn(
            "kube-apiserver", f"--etcd-servers={etcd}", f"--bind-address={self.host}", f"--secure-port={self.port}",
            f"--advertise-address={self.host}", "--cert-dir=.",
            "--service-cluster-ip-range=10.96.0.0/16", "--authorization-mode=RBAC", "--token-auth-file=tokens",
            "--service-account-issuer=test", "--service-account-key-file=accounts.key",
            "--service-account-signing-key-file=accounts.key", "--audit-policy-file=audit.json",
            "--audit-log-path=audit.log", "--enable-admission-plugins=OwnerReferencesPermissionEnforcement",
            "--disable-admission-plugins=TaintNodesByCondition",
            # It copies a machine's zone to its Pods, and is on by default from 1.35.
            "--feature-gates=PodTopologyLabelsAdmission=true",
            *(self.flags_for_kubelets() if with_kubelets else ["--endpoint-reconciler-type=none"]),
        )  # fmt: skip
        wait_for(
            "the API server", lambda: self.call("GET", "/readyz") and self.call("GET", "/api/v1/namespaces/default")
        )
        # The garbage collector learns of new kinds only every 30 s, so they come before it.
        path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
        definitions = objects_in((K8S / "operator/deploy/definitions.yaml").read_text())
        for one in definitions + [foreign(group, kind) for group, kinds in FOREIGN.items() for kind in kinds]:
            self.call("POST", path, one)
        wait_for(
            "the definitions",
            lambda: all(condition(one, "Established")["status"] == "True" for one in self.call("GET", path)["items"]),
        )
        alone = (f"--kubeconfig={self.kubeconfig}", "--secure-port=0", "--leader-elect=false")
        files = ("--root-ca-file=apiserver.crt", f"--flex-volume-plugin-dir={self.folder}/plugins")
        self.spawn("kube-controller-manager", *alone, f"--controllers={CONTROLLERS}", *files)
        if with_kubelets:
            # The scheduler can miss that a claim is bound. By default, it looks again after five minutes.
            self.spawn("kube-scheduler", *alone, "--pod-max-in-unschedulable-pods-duration=10s")

    def flags_for_kubelets(self) -> list[str]:
        """Makes the certificate that the API server shows to kubelets, for `kubectl exec` and `logs`."""
        new = "openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=apiserver -keyout client.key -out client.crt"
        run(*new.split(), cwd=self.folder)
        flags = ("client-certificate=client.crt", "client-key=client.key", "preferred-address-types=InternalIP")
        return [f"--kubelet-{flag}" for flag in flags]

    def spawn(self, *command, name=None, **options):
        with open(self.folder / f"{name or command[0]}.log", "ab") as log:
            process = subprocess.Popen(
                command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **options
            )
        self.processes.append(process)
        return process

    def stop(self):
        for process in reversed(self.processes):
            process.kill()
            process.wait()

    def write_kubeconfig(self, path, token, namespace):
        server = {"server": f"https://{self.host}:{self.port}", "certificate-authority": str(self.authority)}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "own",
            "contexts": [{"name": "own", "context": {"cluster": "own", "user": "own", "namespace": namespace}}],
            "clusters": [{"name": "own", "cluster": server}],
            "users": [{"name": "own", "user": {"token": token}}],
        }
        path.touch(mode=0o600)
        path.write_text(json.dumps(config))

    def send(self, method, path, body=None, seconds=60):
        context = ssl.create_default_context(cafile=self.authority)
        connection = http.client.HTTPSConnection(self.host, self.port, context=context, timeout=seconds)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind, "Connection": "close"}
        connection.request(method, path, body and json.dumps(body), headers)
        answer = connection.getresponse()
        if answer.status >= 300:
            raise Refused(f"{method} {path}: {answer.status} {answer.read().decode()}")
        return answer

    def call(self, method, path, body=None):
        with self.send(method, path, body) as answer:
            return json.load(answer) if "json" in answer.getheader("Content-Type") else answer.read()

    def follow(self, path, changed=lambda one: None):
        """Returns a dictionary that keeps the objects at `path`, by their uid."""
        objects = {}

        def keep(one):
            objects[one["metadata"]["uid"]] = one
            changed(one)

        def work():
            while True:
                with contextlib.suppress(Refused, OSError, http.client.HTTPException):
                    listed = self.call("GET", path)
                    for uid in objects.keys() - {one["metadata"]["uid"] for one in listed["items"]}:
                        del objects[uid]
                    for one in listed["items"]:
                        keep(one)
                    since = listed["metadata"]["resourceVersion"]
                    for event in map(
                        json.loads, self.send("GET", f"{path}?watch=true&resourceVersion={since}", seconds=3600)
                    ):
                        if event["type"] == "DELETED":
                            changed(event["object"])
                            objects.pop(event["object"]["metadata"]["uid"], None)
                        elif event["type"] != "ERROR":
                            keep(event["object"])
                time.sleep(1)

        threading.Thread(target=work, daemon=True).start()
        return objects

    def kubectl(self, *words, given=None):
        return run(
            "kubectl", f"--kubeconfig={self.kubeconfig}", f"--cache-dir={self.folder}/cache", *words, given=given
        )

    def helm(self, *words, values=None):
        home = {f"HELM_{part}_HOME": str(self.folder / "helm") for part in ("CACHE", "CONFIG", "DATA")}
        own = {name: value for name, value in os.environ.items() if not name.startswith("HELM_")} | home
        more = () if values is None else ("--values=-",)
        return run("helm", f"--kubeconfig={self.kubeconfig}", *words, *more, given=json.dumps(values), env=own)

    def apply(self, *objects, flags=()):
        """Returns the objects as the API server has them."""
        listed = yaml.safe_dump_all(objects)
        stored = json.loads(
            self.kubectl("apply", "--server-side", "--filename=-", "--output=json", *flags, given=listed)
        )
        return stored.get("items", [stored])

    def namespace(self, name):
        """Creates a namespace that admits only Pods of the "restricted" standard."""
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        wait_for("the default account", lambda: self.call("GET", f"/api/v1/namespaces/{name}/serviceaccounts/default"))
        return name

    def operator_requests(self):
        """The verb, the resource and the status code of each request that the operator has made."""
        lines = (self.folder / "audit.log").read_text().split("\n")[:-1]
        events = (json.loads(line) for line in lines)
        # Every account may read the version, which is no object.
        events = [one for one in events if one["requestURI"] != "/version"]
        return [(one["verb"], one["objectRef"]["resource"], one["responseStatus"]["code"]) for one in events]


def foreign(group, kind):
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": "v1", "served": True, "storage": True, "schema": schema}
    names = {"kind": kind, "plural": f"{kind.lower()}s"}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{names['plural']}.{group}"},
        "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": [version]},
    }


def resource(kind, namespace, name, spec):
    """One of the operator's resources."""
    metadata = {"name": name, "namespace": namespace}
    return {"apiVersion": "streambus.io/v1alpha1", "kind": f"StreamBus{kind}", "metadata": metadata, "spec": spec}


def path_of(kind, namespace, name):
    return f"/apis/streambus.io/v1alpha1/namespaces/{namespace}/streambus{kind.lower()}s/{name}"
