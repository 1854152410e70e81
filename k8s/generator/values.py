"""The values of the Helm chart. The operator's cluster resource takes the shared ones too."""

from dataclasses import dataclass
from typing import Any

Schema = dict[str, Any]


@dataclass(frozen=True)
class Value:
    """One value. `path` has dots between its parts."""

    path: str
    default: Any
    schema: Schema
    text: str
    shared: bool = False
    # `helm upgrade --reuse-values` lacks a value that an earlier chart did not have.
    required: bool = True


def whole(least: int, most: int) -> Schema:
    return {"type": "integer", "minimum": least, "maximum": most}


def one_of(*words: str) -> Schema:
    return {"type": "string", "enum": list(words)}


def matching(pattern: str) -> Schema:
    return {"type": "string", "pattern": pattern}


def list_of(item: Schema) -> Schema:
    return {"type": "array", "items": item}


FLAG: Schema = {"type": "boolean"}
TEXT: Schema = {"type": "string"}
WORD: Schema = {"type": "string", "minLength": 1}
# Kubernetes or the broker checks the contents.
OBJECT: Schema = {"type": "object"}
TEXTS: Schema = {"type": "object", "additionalProperties": TEXT}
HOST = matching(r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?)?$")
PORT = whole(1024, 65535)
# A cluster has at most 200 members.
NODES = whole(1, 200)
MECHANISMS = list_of(one_of("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "OAUTHBEARER")) | {"minItems": 1}


def probe(name: str, period: int, failures: int, effect: str) -> list[Value]:
    return [
        Value(f"probes.{name}.periodSeconds", period, whole(1, 3600), f"The time between two {name} probes.", True),
        Value(f"probes.{name}.timeoutSeconds", 5, whole(1, 3600), "The time that the node has to answer.", True),
        Value(
            f"probes.{name}.failureThreshold", failures, whole(1, 100_000), f"Failures in a row that {effect}.", True
        ),
    ]


# fmt: off
VALUES = [
    Value("replicas", 3, NODES, "The number of nodes.", True),
    Value("image.repository", "streambus", WORD, "The image, with the registry that you pushed it to.", True),
    Value("image.tag", "0.6.0", WORD, "The image's tag.", True),
    Value("image.pullPolicy", "IfNotPresent", one_of("Always", "IfNotPresent", "Never"), "When to pull it.", True),
    Value("imagePullSecrets", [], list_of(OBJECT), "Secrets for the registry, as in a Pod.", True),
    Value("fullnameOverride", "", matching(r"^([a-z]([-a-z0-9]{0,38}[a-z0-9])?)?$"),
          "The name of the StatefulSet and the client Service. Empty takes it from the release."),
    Value("clusterDomain", "cluster.local", HOST | WORD, "The DNS domain of the Kubernetes cluster.", True),
    Value("settings", {}, OBJECT, "Any broker setting, by section, as in `{topics: {retention_ms: 3d}}`.", True),
    Value("checkSettings", True, FLAG, "Whether a Pod checks the settings before Helm changes anything."),
    Value("checkRollback", True, FLAG, "Whether a Pod refuses an unsafe rollback to this revision.", required=False),
    Value("resources", {"requests": {"cpu": "1", "memory": "2Gi"}, "limits": {"memory": "2Gi"}}, OBJECT,
          "Each node's resources. It gets one core for each requested CPU, rounded up.", True),
    Value("storage.size", "20Gi", matching(r"^[1-9][0-9]{0,5}(Gi|Ti|G|T)$"),
          "The size of each node's volume: a whole number with `Gi`, `Ti`, `G` or `T`.", True),
    Value("storage.className", "", HOST, "The storage class. Empty takes the default one.", True),
    Value("listeners.client.port", 9092, whole(1024, 64000), "The port for clients inside Kubernetes.", True),
    Value("listeners.client.advertise", "core", one_of("core", "node"),
          "What these clients see as a broker. Cores keep the ports 1,000 to 1,255 above the client port.", True),
    Value("listeners.registry.enabled", True, FLAG,
          "Whether the schema registry has the port 8081. Without `auth`, every client may register schemas.", True),
    Value("listeners.ipv6", False, FLAG, "Whether nodes listen on IPv6 too. Pods without IPv4 need it.", True),
    Value("service.sessionAffinity", "None", one_of("None", "ClientIP"),
          "Whether the client Service sends all connections of one address to one node.", shared=True, required=False),
    Value("service.sessionAffinitySeconds", 10800, whole(1, 86400),
          "How long it remembers that node after the last new connection.", shared=True, required=False),
    Value("external.enabled", False, FLAG, "Whether each Pod gets a Service for clients outside Kubernetes.", True),
    Value("external.type", "LoadBalancer", one_of("LoadBalancer", "NodePort"), "The type of these Services.", True),
    Value("external.domain", "", HOST,
          "Nodes advertise POD.DOMAIN. With `NodePort`, empty advertises the address of the Pod's machine.", True),
    Value("external.port", 9094, PORT, "The port of the listener and of each balancer.", True),
    Value("external.firstNodePort", 31090, whole(1030, 65520) | {"multipleOf": 10},
          "With `NodePort`, node N has this port plus N. It ends in 0, and serves up to 10 nodes.", True),
    Value("external.annotations", {}, TEXTS, "Annotations of these Services.", True),
    Value("external.sourceRanges", [], list_of(WORD),
          "The networks that balancers admit, as in `192.0.2.0/24`. Empty admits all. Not for `NodePort`.", True),
    Value("external.allowInsecure", False, FLAG, "Whether external access may go without TLS or logins.", True),
    Value("tls.enabled", False, FLAG, "Whether clients, nodes and the admin port use TLS.", True),
    Value("tls.secretName", "", HOST, "A Secret with `tls.crt`, `tls.key` and `ca.crt`.", True),
    Value("tls.nodeSubjects", "CN=[^,]*,OU=StreamBus nodes", WORD,
          "A regular expression for the subjects of certificates that may act as nodes.", True),
    Value("tls.certManager.issuerName", "", HOST, "An issuer of cert-manager, which then writes the Secret."),
    Value("tls.certManager.issuerKind", "Issuer", WORD, "The kind of that issuer."),
    Value("tls.certManager.issuerGroup", "cert-manager.io", WORD, "The API group of that issuer."),
    Value("auth.enabled", False, FLAG, "Whether clients must log in with SASL.", True),
    Value("auth.mechanisms", ["SCRAM-SHA-256", "SCRAM-SHA-512"], MECHANISMS, "The SASL mechanisms.", True),
    Value("auth.authorize", True, FLAG, "Whether requests then need an ACL.", True),
    Value("auth.adminUser", "admin", WORD, "The name of the first admin.", True),
    Value("auth.adminSecret", "", HOST, "A Secret with that admin's `password`.", True),
    Value("auth.kerberosSecret", "", HOST, "A Secret with a `keytab`, and optionally `krb5.conf`. It adds `GSSAPI`.",
          shared=True, required=False),
    Value("auth.delegationTokenSecret", "", HOST, "A Secret with the `key` of delegation tokens. It turns them on.",
          shared=True, required=False),
    Value("tracing.exporter", "off", one_of("off", "otlp-grpc", "otlp-http", "zipkin", "stdout"), "Where spans go."),
    Value("tracing.endpoint", "", TEXT, "The collector's URL."),
    Value("tracing.sampler", "ratio", one_of("always", "never", "ratio", "parent"), "Which requests are traced."),
    Value("tracing.ratio", 0.01, {"type": "number", "minimum": 0, "maximum": 1}, "The share that is traced."),
    Value("profiling.enabled", False, FLAG, "Whether nodes serve profiles to admins, through the profiling Service."),
    *probe("startup", 2, 150, "restart a node whose admin port has not opened"),
    *probe("liveness", 10, 6, "restart a node with a stalled core"),
    *probe("readiness", 2, 3, "take a node out of the client Service"),
    # Many releases of Kubernetes ignore minReadySeconds for Pods that start in parallel, and a drain always does.
    Value("probes.readiness.successThreshold", 10, whole(1, 100_000),
          "Successes in a row that make a node ready. They give it time to catch up before the next one stops.", True),
    Value("terminationGracePeriodSeconds", 60, whole(15, 3600), "The time that a node has to stop.", True),
    Value("antiAffinity", "preferred", one_of("preferred", "required", "none"),
          "Whether nodes get a machine each.", True),
    Value("zones.spread", "preferred", one_of("preferred", "required", "none"),
          "Whether nodes are spread evenly over zones.", True),
    Value("zones.asRacks", False, FLAG, "Whether a node's zone is its rack. It needs Kubernetes 1.35.", True),
    Value("zones.checkVersion", True, FLAG, "Whether `asRacks` is refused on an earlier Kubernetes.", True),
    Value("affinity", {}, OBJECT, "The Pods' affinity. A `podAntiAffinity` in it replaces `antiAffinity`.", True),
    Value("tolerations", [], list_of(OBJECT), "The Pods' tolerations.", True),
    Value("nodeSelector", {}, TEXTS, "The labels of the machines that may run nodes.", True),
    Value("priorityClassName", "", HOST, "The Pods' priority class.", True),
    Value("podAnnotations", {}, TEXTS, "Further annotations of the Pods. A change restarts the nodes.", True),
    Value("podLabels", {}, TEXTS, "Further labels of the Pods.", True),
    Value("env", [], list_of(OBJECT), "Further variables of the broker, as in a container.", True),
    Value("runAsUser", 65532, whole(0, 2**31 - 1), "The user and group. 0 leaves them to the platform.", True),
    Value("seccompProfile", "", TEXT, "The machines' profile for io_uring. Empty takes the runtime's.", True),
    Value("networkPolicy.closeNodePort", True, FLAG,
          "Whether a NetworkPolicy admits only the nodes to port 9093, and everybody to the other ports.",
          shared=True, required=False),
    Value("networkPolicy.enabled", False, FLAG, "Whether a stricter policy replaces it: only the peers below connect."),
    Value("networkPolicy.clients", [{"podSelector": {}}], list_of(OBJECT), "Who may use the client ports."),
    Value("networkPolicy.admins", [{"podSelector": {}}], list_of(OBJECT), "Who may use the admin port."),
    Value("monitoring.serviceMonitor", False, FLAG, "Whether a ServiceMonitor scrapes the nodes."),
    Value("monitoring.podMonitor", False, FLAG, "Whether a PodMonitor scrapes them instead."),
    Value("monitoring.tokenSecret", "", TEXT,
          "A Secret with the `token` that shows a scrape all series under ACLs. Without it, the chart makes one.",
          required=False),
    Value("monitoring.alerts", False, FLAG, "Whether a PrometheusRule holds the alerts."),
    Value("monitoring.interval", "15s", matching(r"^[1-9][0-9]*[sm]$"), "The time between two scrapes."),
    Value("monitoring.labels", {}, TEXTS, "Labels by which your Prometheus selects these objects."),
    Value("autoscaling.enabled", False, FLAG, "Whether nodes are added when CPUs are busy. None is ever removed."),
    Value("autoscaling.maxReplicas", 9, NODES, "The most nodes."),
    Value("autoscaling.cpuPercent", 70, whole(1, 100), "The share of the requested CPUs above which a node is added."),
    Value("decommissioned", [], list_of(whole(1, 199)), "The decommissioned nodes that a lower `replicas` may stop."),
]
# fmt: on
