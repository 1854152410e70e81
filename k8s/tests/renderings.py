#!/usr/bin/env python3
"""Applies the manifests, the chart and the operator's objects to a real API server. No Pod runs.

usage: k8s/with-tools k8s/tests/renderings.py OPERATOR [TEST...]
"""

import json
import re
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path

from control_plane import CHART, K8S, ControlPlane, Refused, condition, objects_in, path_of, resource, run, wait_for

LOGINS = {"enabled": True, "adminSecret": "admin"}
SECURED = {
    "tls": {"enabled": True, "secretName": "tls"},
    "auth": {"enabled": True, "adminSecret": "admin", "mechanisms": ["OAUTHBEARER", "PLAIN"]},
}
# Values that the chart and the operator both take. Together they reach each branch of the templates.
SHARED = {
    "plain": {},
    "passwords": {"auth": LOGINS},
    "trusting": {"auth": LOGINS, "settings": {"cluster": {"trust_network": True}},
                 "networkPolicy": {"closeNodePort": False}},
    "balanced": SECURED | {
        "replicas": 5,
        "auth": SECURED["auth"] | {"kerberosSecret": "keys", "delegationTokenSecret": "seed"},
        "service": {"sessionAffinity": "ClientIP", "sessionAffinitySeconds": 600},
        "external": {"enabled": True, "domain": "example.com", "sourceRanges": ["192.0.2.0/24"],
                     "annotations": {"a": "b"}},
        "settings": {"node": {"cores": 2}, "topics": {"retention_ms": 604800000}, "security.super_users": 'User:"<a>"'},
        "zones": {"spread": "required", "asRacks": True, "checkVersion": False},
        "antiAffinity": "required",
        "seccompProfile": "streambus.json",
        "storage": {"size": "2048Gi", "className": "fast"},
        "tolerations": [{"key": "bus", "operator": "Exists"}],
        "nodeSelector": {"disk": "fast"},
        "imagePullSecrets": [{"name": "registry"}],
        "podLabels": {"team": "a", "app.kubernetes.io/name": "other"},
        "podAnnotations": {"a": "b"},
        "env": [{"name": "OTEL_SERVICE_NAME", "value": "bus"}],
        "probes": {"liveness": {"failureThreshold": 9}},
    },
    "ports": {
        "replicas": 2,
        "listeners": {"client": {"port": 19092, "advertise": "node"}, "registry": {"enabled": False}, "ipv6": True},
        "external": {"enabled": True, "type": "NodePort", "allowInsecure": True},
        "zones": {"spread": "none"},
        "antiAffinity": "none",
        "runAsUser": 0,
        "clusterDomain": "k8s.example",
    },
}  # fmt: skip
# Values that both refuse, with a part of the reason.
WRONG = [
    ({"replicas": 0}, "replicas"),
    ({"replica": 3}, "replica"),
    ({"storage": {"size": "20GB"}}, "size"),
    ({"tls": {"enabled": True}}, "needs tls.secretName"),
    ({"tls": {"secretName": "tls"}}, "without tls.enabled"),
    ({"auth": {"enabled": True}}, "needs auth.adminSecret"),
    ({"auth": {"adminSecret": "admin"}}, "without auth.enabled"),
    ({"auth": SECURED["auth"]}, "needs tls.enabled"),
    ({"external": {"enabled": True, "domain": "example.com"}}, "allowInsecure"),
    (SECURED | {"external": {"enabled": True}}, "needs external.domain"),
    (SHARED["ports"] | {"replicas": 11}, "up to 10 nodes"),
    ({"external": SHARED["ports"]["external"] | {"sourceRanges": ["192.0.2.0/24"]}}, "protects nothing with NodePort"),
    ({"listeners": {"client": {"port": 8092}}}, "has another use"),
    ({"listeners": {"client": {"port": 7000}}}, "has another use"),
    ({"listeners": {"client": {"port": 8644}}}, "has another use"),
    ({"external": SHARED["ports"]["external"] | {"port": 10093}}, "has another use"),
    ({"auth": {"kerberosSecret": "keys"}}, "need auth.enabled"),
    ({"auth": {"delegationTokenSecret": "seed"}}, "need auth.enabled"),
    ({"service": {"sessionAffinity": "Cookie"}}, "sessionAffinity"),
]
WRONG_FOR_THE_CHART = [
    ({"fullnameOverride": "a.b"}, "fullnameOverride"),
    ({"settings": {"data": {"dir": "/tmp"}}}, "data.dir, which follows from other values"),
    ({"settings": {"topics": {"a = 1\nb": 1}}}, "no name of a setting"),
    ({"settings": {"topics": {"retention_bytes": 2**63 - 1}}}, "put it in quotes"),
    ({"listeners": {"client": {"port": 9093}}}, "must differ"),
    ({"tracing": {"exporter": "zipkin"}}, "needs tracing.endpoint"),
    ({"monitoring": {"serviceMonitor": True, "podMonitor": True}}, "choose one"),
    ({"autoscaling": {"enabled": True, "maxReplicas": 2}}, "below replicas"),
    ({"autoscaling": {"enabled": True}, "replicas": 1}, "a lone seed"),
    ({"zones": {"asRacks": True}}, "needs Kubernetes 1.35"),
]
PREFERRED = {"weight": 100, "preference": {"matchExpressions": [{"key": "streambus.io/broker", "operator": "Exists"}]}}
# The chart's values for k8s/overlays/production.
OVERLAY = {
    "replicas": 5,
    "resources": {part: {"cpu": "4", "memory": "16Gi"} for part in ("requests", "limits")},
    "storage": {"size": "500Gi"},
    "antiAffinity": "required",
    "zones": {"spread": "required", "asRacks": True},
    "settings": {"cluster": {"voters": 5}, "topics": {"auto_create_topics_enable": False},
                 "tracing": {"environment": "production"}},
    "monitoring": {"serviceMonitor": True, "alerts": True},
    "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [PREFERRED]}},
    "tracing": {"exporter": "otlp-grpc", "endpoint": "http://otel-collector.observability.svc:4317"},
}
# The API server here is older than zones as racks need.
ANY_VERSION = "--set=zones.checkVersion=false"
STRICT = ("--warnings-as-errors", "--validate=strict")


def setUpModule():
    global plane
    folder = tempfile.TemporaryDirectory()
    unittest.addModuleCleanup(folder.cleanup)
    plane = ControlPlane(folder.name)
    unittest.addModuleCleanup(plane.stop)
    plane.start()


def chart(namespace, values, *flags):
    """The chart's objects as the API server would store them."""
    text = plane.helm("template", "streambus", CHART, f"--namespace={namespace}", ANY_VERSION, *flags, values=values)
    return plane.apply(*objects_in(text), flags=("--dry-run=server", *STRICT))


def pods(namespace):
    return plane.call("GET", f"/api/v1/namespaces/{namespace}/pods")["items"]


def essence(objects):
    """What must be equal, whoever has made the objects: the specs, and the files of /etc/streambus."""
    objects = [one for one in objects if one["kind"] != "Namespace"]
    found = {(one["kind"], one["metadata"]["name"]): one.get("spec") for one in objects if one["kind"] != "ConfigMap"}
    spec = found["StatefulSet", "streambus"]
    annotations, pod = spec["template"]["metadata"].pop("annotations", {}), spec["template"]["spec"]
    source = next(volume for volume in pod["volumes"] if volume["name"] == "settings")
    pod["volumes"].remove(source)
    if "configMap" in source:
        name = source["configMap"]["name"]
        files = next(one["data"] for one in objects if (one["kind"], one["metadata"]["name"]) == ("ConfigMap", name))
    else:
        items = source["downwardAPI"]["items"]
        files = {item["path"]: annotations[item["fieldRef"]["fieldPath"].split("'")[1]] for item in items}
    found["files"] = {name: tomllib.loads(text) for name, text in files.items()}
    found["annotations"] = {key: value for key, value in annotations.items() if not key.startswith("streambus.io/")}
    # A patch of Kustomize puts its variable first. A variable sees only earlier ones.
    variables = pod["containers"][0]["env"]
    for at, variable in enumerate(variables):
        assert set(re.findall(r"\$\((\w+)\)", variable.get("value", ""))) <= {one["name"] for one in variables[:at]}
    variables.sort(key=lambda variable: variable["name"])
    for key, service in found.items():
        if key[0] == "Service" and service["clusterIP"] != "None":
            del service["clusterIP"], service["clusterIPs"]
        if key[0] == "Service" and service["type"] == "LoadBalancer":
            del service["healthCheckNodePort"], service["ports"][0]["nodePort"]
    return found


class Manifests(unittest.TestCase):
    maxDiff = None

    def test_kustomize_gives_the_objects_of_the_chart_and_their_pods_are_admitted(self):
        for folder, values, count in (("base", {}, 3), ("overlays/production", OVERLAY, 5)):
            namespace = plane.namespace("streambus" if values else folder)
            expected = essence(chart(namespace, values, "--no-hooks"))
            built = objects_in(run("kustomize", "build", K8S / folder))
            self.assertEqual(essence(plane.apply(*built, flags=(f"--namespace={namespace}", *STRICT))), expected)
            wait_for(f"the Pods of {folder}", lambda namespace=namespace, count=count: len(pods(namespace)) == count)

    def test_the_versions_are_those_of_the_broker(self):
        version = tomllib.loads((K8S.parent / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.assertEqual(objects_in((CHART / "Chart.yaml").read_text())[0]["appVersion"], version)
        self.assertIn(f"image: streambus:{version}\n", (K8S / "base/statefulset.yaml").read_text())
        self.assertIn(f"streambus-operator:{version}\n", (K8S / "operator/deploy/deployment.yaml").read_text())


class Chart(unittest.TestCase):
    def test_the_examples_install_and_their_pods_are_admitted(self):
        for name, count in (("development", 1), ("staging", 3), ("production", 5)):
            namespace, values = plane.namespace(name), f"--values={CHART}/examples/{name}.yaml"
            plane.helm("lint", "--strict", CHART, ANY_VERSION, values)
            self.assertEqual([one["kind"] for one in chart(namespace, {}, values)].count("Pod"), 3)
            plane.helm("install", "streambus", CHART, f"--namespace={namespace}", "--no-hooks", ANY_VERSION, values)
            wait_for(f"the Pods of {name}", lambda namespace=namespace, count=count: len(pods(namespace)) == count)

    def test_wrong_values_are_refused_with_the_reason(self):
        for values, reason in WRONG + WRONG_FOR_THE_CHART:
            with self.subTest(values), self.assertRaisesRegex(Refused, f"(?s)Error: .*{re.escape(reason)}"):
                plane.helm("template", "streambus", CHART, "--kube-version=1.34.0", values=values)

    def test_the_settings_of_kerberos_and_tokens_name_mounted_secrets(self):
        auth = {"enabled": True, "adminSecret": "admin", "kerberosSecret": "keys", "delegationTokenSecret": "seed"}
        found = essence(chart("default", {"auth": auth}, "--no-hooks"))
        settings, pod = found["files"]["streambus.toml"], found["StatefulSet", "streambus"]["template"]["spec"]
        self.assertEqual(settings["listeners"]["main"]["sasl"], ["SCRAM-SHA-256", "SCRAM-SHA-512", "GSSAPI"])
        secrets = {one["name"]: one["secret"]["secretName"] for one in pod["volumes"] if "secret" in one}
        mounts = {Path(one["mountPath"]): secrets.get(one["name"]) for one in pod["containers"][0]["volumeMounts"]}
        paths = [settings["security"][name] for name in ("kerberos_keytab_file", "delegation_token_key_file")]
        paths += [one["value"] for one in pod["containers"][0]["env"] if one["name"] == "KRB5_CONFIG"]
        self.assertEqual([mounts[Path(path).parent] for path in paths], ["keys", "seed", "keys"])

    def test_under_acls_a_monitor_sends_the_token_that_the_nodes_read(self):
        secured = {"auth": {"enabled": True, "adminSecret": "admin"}, "tls": {"enabled": True, "secretName": "tls"}}
        for monitoring, secret in (({"serviceMonitor": True}, "streambus-scrape"),
                                   ({"podMonitor": True, "tokenSecret": "own"}, "own")):
            objects = chart("default", secured | {"monitoring": monitoring}, "--no-hooks")
            monitor = next(one["spec"] for one in objects if one["kind"].endswith("Monitor"))
            [endpoint] = monitor.get("endpoints") or monitor["podMetricsEndpoints"]
            self.assertEqual(endpoint["authorization"]["credentials"], {"name": secret, "key": "token"})
            has_token = [one["metadata"]["name"] for one in objects if "token" in one.get("data", {})]
            self.assertEqual(has_token, [] if secret == "own" else [secret])
            found = essence(objects)
            pod = found["StatefulSet", "streambus"]["template"]["spec"]
            secrets = {one["name"]: one["secret"]["secretName"] for one in pod["volumes"] if "secret" in one}
            mounts = pod["containers"][0]["volumeMounts"]
            files = {f"{one['mountPath']}/token": secrets.get(one["name"]) for one in mounts}
            [defaults] = [one["value"] for one in pod["containers"][0]["env"] if one["name"] == "POD_DEFAULTS"]
            self.assertEqual(files[defaults.removeprefix("metrics.token_file=")], secret)
        namespace = plane.namespace("scrapes")
        tokens = set()
        for _ in range(2):
            plane.helm("upgrade", "--install", "streambus", CHART, f"--namespace={namespace}", "--no-hooks",
                       values=secured | {"monitoring": {"podMonitor": True}})
            tokens.add(plane.call("GET", f"/api/v1/namespaces/{namespace}/secrets/streambus-scrape")["data"]["token"])
        self.assertEqual(len(tokens), 1)

    def test_a_parent_chart_may_enable_it_and_hooks_have_the_labels_of_pods(self):
        objects = chart("default", {"enabled": True, "podLabels": {"team": "a"}})
        self.assertEqual([one["metadata"]["labels"]["team"] for one in objects if one["kind"] == "Pod"], ["a"] * 3)

    def test_an_upgrade_keeps_logins_and_the_settings_of_old_pods(self):
        namespace = plane.namespace("logins")
        upgrade = ("upgrade", "--install", "streambus", CHART, f"--namespace={namespace}", "--no-hooks")
        auth = {"auth": {"enabled": True, "adminSecret": "admin"}}
        plane.helm(*upgrade, values=auth)
        wait_for("the Pods", lambda: len(pods(namespace)) == 3)
        plane.helm(*upgrade, values=auth | {"settings": {"log": {"level": "debug"}}})
        self.assertNotIn("log.level", pods(namespace)[0]["metadata"]["annotations"]["streambus.io/settings"])
        self.assertNotIn("log.level", str(plane.call("GET", f"/api/v1/namespaces/{namespace}/configmaps/streambus")))
        with self.assertRaisesRegex(Refused, "turn logins off"):
            plane.helm(*upgrade, values={"replicas": 3})

    def test_an_upgrade_rolls_for_a_setting_and_never_drops_a_node_by_accident(self):
        namespace = plane.namespace("upgrades")
        path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/streambus"

        def upgrade(**values):
            plane.helm(
                "upgrade", "--install", "streambus", CHART, f"--namespace={namespace}", "--no-hooks", values=values
            )
            return plane.call("GET", path)["spec"]

        first = upgrade()["template"]
        self.assertNotEqual(upgrade(settings={"log": {"level": "debug"}})["template"], first)
        self.assertEqual(upgrade(replicas=5)["template"], first)
        self.assertEqual(upgrade(autoscaling={"enabled": True})["replicas"], 5)
        for values, reason in (
            ({"decommissioned": [4]}, "would stop node 3"),
            ({"replicas": 5, "storage": {"size": "20G"}}, "storage cannot change"),
            ({"replicas": 5, "tls": SECURED["tls"]}, "tls.enabled cannot change"),
            ({"replicas": 5, "clusterDomain": "k8s.example"}, "clusterDomain cannot change.*set it to cluster.local"),
            ({"replicas": 5, "fullnameOverride": "other"}, "replace the cluster streambus by an empty one"),
        ):
            with self.assertRaisesRegex(Refused, reason):
                upgrade(**values)
        self.assertEqual(upgrade(decommissioned=[3, 4])["replicas"], 3)

    def test_the_command_line_in_a_pod_finds_another_client_port(self):
        objects = chart("default", {"listeners": {"client": {"port": 19092}}}, "--no-hooks")
        pod = next(one for one in objects if one["kind"] == "StatefulSet")["spec"]["template"]["spec"]
        self.assertIn({"name": "STREAMBUS_BOOTSTRAP", "value": "127.0.0.1:19092"}, pod["containers"][0]["env"])

    def test_by_default_only_the_port_of_nodes_is_closed(self):
        def policies(values):
            return [one["spec"] for one in chart("default", values) if one["kind"] == "NetworkPolicy"]

        # `--reuse-values` has no closeNodePort.
        for values in ({}, {"networkPolicy": {"closeNodePort": None}}):
            [policy] = policies(values)
            of_nodes, of_all = policy["ingress"]
            self.assertEqual(of_nodes, {"from": [{"podSelector": policy["podSelector"]}]})
            self.assertNotIn("from", of_all)
            ranges = [range(one["port"], one["endPort"] + 1) for one in of_all["ports"] if one["protocol"] == "TCP"]
            self.assertEqual(set(range(1, 65536)).difference(*ranges), {9093})
        self.assertEqual(policies({"networkPolicy": {"closeNodePort": False}}), [])
        [strict] = policies({"networkPolicy": {"enabled": True}})
        self.assertTrue(all("from" in rule for rule in strict["ingress"]))

    def test_logins_without_tls_give_the_nodes_a_secret(self):
        def defaults(values):
            pod = essence(chart("default", values, "--no-hooks"))["StatefulSet", "streambus"]["template"]["spec"]
            return [one["value"].split() for one in pod["containers"][0]["env"] if one["name"] == "POD_DEFAULTS"]

        http = "security.allow_clear_text_http=true"
        self.assertEqual(defaults(SHARED["passwords"]), [[http, "cluster.secret_file=/run/streambus/admin/password"]])
        self.assertEqual(defaults(SHARED["trusting"]), [[http]])
        self.assertEqual(defaults(SECURED) + defaults({}), [])

    def test_commands_in_a_pod_without_tls_use_its_own_registry(self):
        def profile(values):
            [nodes] = [one for one in chart("default", values, "--no-hooks") if one["kind"] == "StatefulSet"]
            return nodes["spec"]["template"]["metadata"]["annotations"]["streambus.io/profile"]

        self.assertIn('registry = "http://127.0.0.1:9644/registry"\n', profile(SHARED["passwords"]))
        self.assertNotIn("registry", profile(SECURED))

    def test_an_empty_list_of_peers_admits_nobody(self):
        values = {"networkPolicy": {"enabled": True, "clients": [], "admins": []}}
        policy = next(one for one in chart("default", values) if one["kind"] == "NetworkPolicy")
        self.assertEqual([len(rule["from"]) for rule in policy["spec"]["ingress"]], [1, 1])


class Operator(unittest.TestCase):
    """The operator has only the rights of its own account."""

    maxDiff = None

    @classmethod
    def setUpClass(cls):
        plane.kubectl("apply", "--server-side", "--kustomize", K8S / "operator", *STRICT)
        wait_for("the operator's Pods", lambda: len(pods("streambus-operator")) == 2)
        token = plane.kubectl("create", "token", "streambus-operator", "--namespace=streambus-operator").strip()
        plane.write_kubeconfig(plane.folder / "operator.kubeconfig", token, "streambus-operator")
        cls.replicas = {name: cls.start(name) for name in ("first", "second")}

    @classmethod
    def start(cls, name):
        variables = {"KUBECONFIG": str(plane.folder / "operator.kubeconfig")}
        return plane.spawn(OPERATOR, f"--identity={name}", name=name, env=variables)

    def setUp(self):
        # On a very busy machine, a leader may lose its lease and exit. Kubernetes would start it again too.
        for name, process in self.replicas.items():
            if process.poll() is not None:
                self.replicas[name] = self.start(name)

    def tearDown(self):
        self.assertEqual([request for request in plane.operator_requests() if request[2] == 403], [])

    def says(self, path, name, message):
        wait_for(message, lambda: message in condition(plane.call("GET", path), name)["message"])

    def test_zones_become_racks_on_an_old_kubernetes_only_on_request(self):
        namespace = plane.namespace("racks")
        path = f"/apis/streambus.io/v1alpha1/namespaces/{namespace}/streambusclusters/streambus"

        def ask(checks, **more):
            zones = {"asRacks": True, "checkVersion": checks}
            plane.apply(resource("Cluster", namespace, "streambus", {"zones": zones, **more}))

        ask(True)
        self.says(path, "Progressing", "needs Kubernetes 1.35")
        self.assertEqual(pods(namespace), [])
        ask(False)
        wait_for("the Pods", lambda: len(pods(namespace)) == 3)
        ask(True, paused=True)
        self.says(path, "Progressing", "spec.paused is set")

    def test_it_makes_the_objects_of_the_chart(self):
        for name, values in SHARED.items():
            namespace = plane.namespace(name)
            expected = essence(chart(namespace, values, "--no-hooks"))
            plane.apply(resource("Cluster", namespace, "streambus", values), flags=STRICT)
            wait_for(
                "Pods", lambda namespace=namespace, values=values: len(pods(namespace)) == values.get("replicas", 3)
            )
            kinds = ("statefulset,service,serviceaccount,pdb,netpol", "--selector=app.kubernetes.io/name=streambus")
            made = essence(
                json.loads(plane.kubectl("get", *kinds, f"--namespace={namespace}", "--output=json"))["items"]
            )
            # The operator restarts the Pods itself, and needs to change an open cluster over HTTP.
            expected["StatefulSet", "streambus"]["updateStrategy"] = {"type": "OnDelete"}
            if "auth" not in values:
                expected["files"]["streambus.toml"]["admin"]["anonymous"] = "change"
                expected["files"]["streambus.toml"].get("registry", {}).pop("anonymous", None)
            self.assertEqual(made, expected)

    def test_it_removes_the_policy_on_request_and_keeps_the_service_of_that_name(self):
        namespace = plane.namespace("policies")

        def names(kind):
            return plane.kubectl("get", kind, f"--namespace={namespace}", "--output=name")

        plane.apply(resource("Cluster", namespace, "streambus", {}))
        wait_for("the policy", lambda: "streambus-nodes" in names("netpol"))
        plane.apply(resource("Cluster", namespace, "streambus", {"networkPolicy": {"closeNodePort": False}}))
        wait_for("the end of the policy", lambda: not names("netpol"))
        self.assertIn("streambus-nodes", names("service"))

    def test_wrong_resources_are_refused_with_the_reason(self):
        unnamed = {"resourceType": "topic", "operations": ["read"]}
        wrong = [(resource("Cluster", "default", "a", values), reason) for values, reason in WRONG] + [
            (resource("Cluster", "default", "a.b", {}), "the name must be"),
            (resource("Topic", "default", "a", {}), "cluster: Required"),
            (resource("User", "default", "a", {"cluster": "a", "acls": [unnamed]}), "resourceName is missing"),
        ]  # fmt: skip
        for one, reason in wrong:
            with self.subTest(one), self.assertRaisesRegex(Refused, re.escape(reason)):
                plane.call("POST", path_of(one["kind"][9:], "default", "")[:-1] + "?fieldValidation=Strict", one)

    def test_the_examples_are_accepted(self):
        plane.kubectl("apply", "--dry-run=server", "--filename", K8S / "operator/examples", *STRICT)

    def test_it_leaves_the_objects_of_others_alone_and_restores_its_own(self):
        namespace = plane.namespace("owners")
        path, service = path_of("Cluster", namespace, "bus"), f"/api/v1/namespaces/{namespace}/services"
        plane.call("POST", service, {"metadata": {"name": "bus"}, "spec": {"ports": [{"port": 80}]}})
        plane.apply(resource("Cluster", namespace, "bus", {"settings": {"node": {"id": 1}}}))
        self.says(path, "Progressing", "node.id, which follows from other fields")
        plane.call("PATCH", path, {"spec": {"settings": {"node": None}}})
        self.says(path, "Progressing", "the Service bus does not belong to this resource")
        plane.call("DELETE", f"{service}/bus")
        wait_for("the Pods", lambda: len(pods(namespace)) == 3)

        set_path = f"/apis/apps/v1/namespaces/{namespace}/statefulsets/bus"
        spec = plane.call("GET", set_path)["spec"]
        plane.call(
            "PATCH", set_path, {"spec": {"replicas": 1, "template": {"spec": {"terminationGracePeriodSeconds": 1}}}}
        )
        wait_for("the StatefulSet as it was", lambda: plane.call("GET", set_path)["spec"] == spec)
        with self.assertRaisesRegex(Refused, "cannot change while nodes run"):
            plane.call("PATCH", path, {"spec": SECURED})

        plane.call("DELETE", path)
        wait_for("the end of the Pods", lambda: not pods(namespace))
        self.assertEqual(len(plane.call("GET", f"/api/v1/namespaces/{namespace}/persistentvolumeclaims")["items"]), 3)

    def test_a_rollout_restart_replaces_a_pod(self):
        namespace = plane.namespace("restarts")
        plane.apply(resource("Cluster", namespace, "bus", {"replicas": 1}))
        wait_for("the Pod", lambda: pods(namespace))
        plane.kubectl("rollout", "restart", "statefulset/bus", f"--namespace={namespace}")
        mark = "kubectl.kubernetes.io/restartedAt"
        wait_for("a new Pod", lambda: any(mark in pod["metadata"]["annotations"] for pod in pods(namespace)))

    def test_a_mistyped_storage_class_is_reported(self):
        path = path_of("Cluster", plane.namespace("classes"), "bus")
        plane.apply(resource("Cluster", "classes", "bus", {"replicas": 1, "storage": {"className": "fsat"}}))
        self.says(path, "Progressing", "there is no StorageClass fsat")
        self.assertEqual(condition(plane.call("GET", path), "VolumesSized")["status"], "False")
        events = "/api/v1/namespaces/classes/events?fieldSelector=involvedObject.kind=StreamBusCluster,type=Warning"
        wait_for("a warning", lambda: "fsat" in str(plane.call("GET", events)))
        storage_class = {"metadata": {"name": "fsat"}, "provisioner": "example.com/none"}
        plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", storage_class)
        self.says(path, "Progressing", "the claim data-bus-0 has no volume yet")

    def test_a_pod_that_kubernetes_refuses_is_reported(self):
        plane.apply(resource("Cluster", plane.namespace("priorities"), "bus", {"priorityClassName": "hihg"}))
        self.says(path_of("Cluster", "priorities", "bus"), "Progressing", "kubectl describe statefulset bus")

    def test_session_affinity_goes_on_and_off(self):
        path = f"/api/v1/namespaces/{plane.namespace('affinity')}/services/bus"
        for word in ("ClientIP", "None"):
            plane.apply(resource("Cluster", "affinity", "bus", {"replicas": 1, "service": {"sessionAffinity": word}}))
            wait_for(word, lambda word=word: plane.call("GET", path)["spec"]["sessionAffinity"] == word)

    def test_a_user_without_a_cluster_says_so_and_can_be_deleted(self):
        plane.apply(resource("User", "default", "shop", {"cluster": "absent"}))
        self.says(path_of("User", "default", "shop"), "Ready", "there is no StreamBusCluster absent")
        plane.kubectl("delete", "sbuser", "shop", "--timeout=300s")

    def test_one_replica_leads_and_hands_over_when_it_stops(self):
        lease = "/apis/coordination.k8s.io/v1/namespaces/streambus-operator/leases/streambus-operator"
        leader = wait_for("a leader", lambda: plane.call("GET", lease)["spec"]["holderIdentity"])
        (other,) = set(self.replicas) - {leader}
        self.replicas[leader].terminate()
        self.replicas[leader].wait()
        wait_for("the other replica", lambda: plane.call("GET", lease)["spec"]["holderIdentity"] == other)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    OPERATOR = Path(sys.argv.pop(1)).resolve()
    unittest.main(verbosity=2)
