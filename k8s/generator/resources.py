"""The definitions of the operator's resources."""

from typing import Any

from values import FLAG, OBJECT, TEXT, VALUES, WORD, Schema, Value, list_of, one_of, whole

GROUP = "streambus.io"
ANY: Schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
INTEGER: Schema = {"type": "integer"}
# A Pod's name and its revision label must fit 63 bytes, and a Service's name has no dots.
NAME_RULE = "self.metadata.name.matches('^[a-z]([-a-z0-9]{0,38}[a-z0-9])?$')"
OPERATIONS = (
    "all read write create delete alter describe cluster_action describe_configs alter_configs idempotent_write"
)


def rules(*pairs: tuple[str, str]) -> Schema:
    return {"x-kubernetes-validations": [{"rule": rule, "message": message} for rule, message in pairs]}


def record(fields: dict[str, Schema], *required: str) -> Schema:
    return {"type": "object", "properties": fields} | ({"required": list(required)} if required else {})


def field(schema: Schema, text: str, default: Any = None) -> Schema:
    return schema | {"description": text} | ({} if default is None else {"default": default})


def fixed(name: str) -> tuple[str, str]:
    """The rule that a field, which may be absent, never changes."""
    rule = f"has(self.{name}) == has(oldSelf.{name}) && (!has(self.{name}) || self.{name} == oldSelf.{name})"
    return rule, f"{name} cannot change; create another resource"


def policy(what: str, default: str = "Keep") -> Schema:
    return field(one_of("Keep", "Delete"), f"Whether deleting this resource also deletes {what}.", default)


def cluster_field(value: Value) -> Schema:
    """The API server drops the contents of an object without properties, unless the schema keeps them."""
    schema = ANY if value.schema == OBJECT else list_of(ANY) if value.schema == list_of(OBJECT) else value.schema
    return field(schema, value.text, value.default)


def cluster_spec() -> Schema:
    spec = record({})
    for value in (value for value in VALUES if value.shared):
        *parents, name = value.path.split(".")
        parent = spec
        for part in parents:
            parent = parent["properties"].setdefault(part, record({}) | {"default": {}})
        parent["properties"][name] = cluster_field(value)
    spec["properties"] |= {
        "paused": field(FLAG, "Whether the operator leaves the cluster as it is.", False),
        "finalizeUpgrades": field(FLAG, "Whether the cluster version is raised once all nodes know a newer one.", True),
        "deletionPolicy": policy("the volumes"),
    }
    return spec | rules(
        ("!self.tls.enabled || self.tls.secretName != ''", "tls.enabled needs tls.secretName"),
        ("self.tls.enabled || self.tls.secretName == ''", "tls.secretName protects nothing without tls.enabled"),
        ("self.auth.enabled || self.auth.adminSecret == ''", "auth.adminSecret protects nothing without auth.enabled"),
        ("!self.auth.enabled || self.auth.adminSecret != ''", "auth.enabled needs auth.adminSecret"),
        ("self.auth.enabled || (self.auth.kerberosSecret == '' && self.auth.delegationTokenSecret == '')",
         "auth.kerberosSecret and auth.delegationTokenSecret need auth.enabled"),
        ("!self.auth.enabled || self.tls.enabled || !('PLAIN' in self.auth.mechanisms)",
         "PLAIN sends passwords, so it needs tls.enabled"),
        ("!self.external.enabled || self.external.allowInsecure || (self.tls.enabled && self.auth.enabled)",
         "external.enabled needs tls.enabled and auth.enabled, or external.allowInsecure"),
        ("!self.external.enabled || self.external.domain != ''"
         " || (self.external.type == 'NodePort' && !self.tls.enabled)",
         "external.enabled needs external.domain, except for NodePort without TLS"),
        ("!self.external.enabled || self.external.type != 'NodePort' || self.replicas <= 10",
         "NodePort serves up to 10 nodes; use LoadBalancer"),
        ("!self.external.enabled || self.external.type != 'NodePort' || size(self.external.sourceRanges) == 0",
         "external.sourceRanges protects nothing with NodePort; use LoadBalancer, or remove it and use a firewall"),
        ("self.listeners.client.advertise != 'core'"
         " || [9093, 9644, self.external.enabled ? self.external.port : 0,"
         " self.listeners.registry.enabled ? 8081 : 0].all(port,"
         " port < self.listeners.client.port + 1000 || port > self.listeners.client.port + 1255)",
         "cores listen at listeners.client.port plus 1,000 to 1,255, where 8081, 9093, 9644 or external.port"
         " has another use; change listeners.client.port or external.port"),
        ("self.tls.enabled == oldSelf.tls.enabled && self.auth.enabled == oldSelf.auth.enabled",
         "tls.enabled and auth.enabled cannot change while nodes run; create the resource again on its volumes"),
        ("self.storage.className == oldSelf.storage.className", "storage.className cannot change"),
        ("self.clusterDomain == oldSelf.clusterDomain", "clusterDomain cannot change"),
    )  # fmt: skip


def content_spec(name_field: str, name: Schema, fields: dict[str, Schema], *required: str) -> Schema:
    common = {
        "cluster": field(WORD | {"maxLength": 40}, "The StreamBusCluster, in the same namespace."),
        name_field: field(name, "The name in the cluster, if it is not that of this resource."),
    }
    return record(common | fields, "cluster", *required) | rules(fixed("cluster"), fixed(name_field))


def topic_spec() -> Schema:
    fields = {
        "partitions": field(whole(1, 1_000_000), "The number of partitions. It can only grow."),
        "replicationFactor": field(whole(1, 200), "The number of replicas of each partition."),
        "settings": field(ANY, "The topic's settings, by Kafka's names.", {}),
        "deletionPolicy": policy("the topic and its records"),
    }
    return content_spec("name", TEXT | {"pattern": "^[-a-zA-Z0-9._]+$", "maxLength": 249}, fields)


def user_spec() -> Schema:
    acl = {
        "resourceType": one_of("topic", "group", "cluster", "transactional_id", "subject"),
        "resourceName": field(WORD, "The name, a prefix, or `*`. The cluster needs none."),
        "patternType": one_of("literal", "prefixed") | {"default": "literal"},
        "operations": list_of(one_of(*OPERATIONS.split())) | {"minItems": 1},
        "host": WORD | {"default": "*"},
        "permission": one_of("allow", "deny") | {"default": "allow"},
    }
    named = rules(("self.resourceType == 'cluster' || has(self.resourceName)", "resourceName is missing"))
    acls = list_of(record(acl, "resourceType", "operations") | named) | {"maxItems": 1000}
    secret = record({"name": WORD, "key": WORD | {"default": "password"}}, "name")
    fields = {
        "passwordSecret": field(secret, "The Secret with the password. A user with a certificate or token needs none."),
        "acls": field(acls, "All ACLs of the user. Others are deleted.", []),
        "deletionPolicy": policy("the password and the ACLs", "Delete"),
    }
    return content_spec("name", WORD | {"maxLength": 1000}, fields)


def schema_spec() -> Schema:
    reference = record({"name": WORD, "subject": WORD, "version": whole(1, 2**31 - 1)}, "name", "subject", "version")
    levels = [f"{level}{end}" for level in ("BACKWARD", "FORWARD", "FULL") for end in ("", "_TRANSITIVE")]
    fields = {
        "type": field(one_of("AVRO", "PROTOBUF", "JSON"), "The schema's format.", "AVRO"),
        "schema": field(WORD, "The schema. A change registers a new version."),
        "references": field(list_of(reference), "The schemas that it imports.", []),
        "compatibility": field(one_of("NONE", *levels), "The subject's compatibility level."),
        "deletionPolicy": policy("the subject, softly"),
    }
    return content_spec("subject", WORD | {"maxLength": 1000}, fields, "schema")


def tenant_spec() -> Schema:
    names = "bytesPerSecond recordsPerSecond requestsPerSecond storedBytes connections topics partitions producers"
    quotas = {name: INTEGER | {"minimum": -1} for name in f"{names} consumers groups retentionMs".split()}
    fields = {
        "displayName": field(WORD, "The name that people see, if it is not the id."),
        "suspended": field(FLAG, "Whether its clients are refused. Its data stays.", False),
        "admins": field(list_of(WORD), "Its users who may do everything within it.", []),
        "metadata": field({"type": "object", "additionalProperties": TEXT}, "Your own notes.", {}),
        "quotas": field(record(quotas), "Its limits in the whole cluster. One that is left out is unlimited.", {}),
        "deletionPolicy": policy("the tenant with all its topics, groups and users"),
    }
    return content_spec("id", TEXT | {"pattern": "^[-a-zA-Z0-9_]+$", "maxLength": 63}, fields)


def mirror_spec() -> Schema:
    tls = {
        "enabled": FLAG | {"default": False},
        "caSecret": field(record({"name": WORD, "key": WORD | {"default": "ca.crt"}}, "name"), "The authority."),
        "certificateSecret": field(WORD, "The Secret with the link's own `tls.crt` and `tls.key`."),
    }
    needs_tls = ("self.enabled || !(has(self.caSecret) || has(self.certificateSecret))", "set tls.enabled")
    sasl = {
        "mechanism": one_of("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN") | {"default": "SCRAM-SHA-256"},
        "user": WORD,
        "passwordSecret": record({"name": WORD, "key": WORD | {"default": "password"}}, "name"),
    }
    fields = {
        "source": field(WORD, "Brokers of the other cluster, as HOST:PORT with commas."),
        "topics": field(WORD, "The pattern of the topics to copy.", ".*"),
        "exclude": field(WORD, "The pattern of topics to leave out."),
        "groups": field(TEXT, "The pattern of the groups whose offsets follow; empty for none.", ".*"),
        "schemas": field(FLAG, "Whether schemas follow.", True),
        "acls": field(FLAG, "Whether ACLs follow.", False),
        "bytesPerSecond": field(INTEGER | {"minimum": 1}, "The limit of its bandwidth."),
        "paused": field(FLAG, "Whether it copies nothing for now.", False),
        "tls": field(record(tls) | rules(needs_tls), "TLS to the source."),
        "sasl": field(record(sasl, "user", "passwordSecret"), "The login at the source."),
        "deletionPolicy": policy("the link; its topics stay"),
    }
    return content_spec("name", WORD | {"maxLength": 63}, fields, "source")


def definition(noun: str, spec: Schema, status: dict[str, Schema], columns: dict[str, str]) -> Schema:
    kind, plural = f"StreamBus{noun.title()}", f"streambus{noun}s"
    condition = {name: TEXT for name in ("type", "status", "reason", "message", "lastTransitionTime")}
    conditions = list_of(record(condition | {"observedGeneration": INTEGER}, "type", "status"))
    status = {"observedGeneration": INTEGER, "conditions": conditions} | status
    root = record({"spec": spec, "status": record(status)}, "spec")
    subresources: Schema = {"status": {}}
    if noun == "cluster":
        root |= rules((NAME_RULE, "the name must be 1 to 40 of a-z, 0-9 and -, and begin with a letter"))
        subresources["scale"] = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    ready = '.status.conditions[?(@.type=="Ready")]'
    shown = [
        {"name": name, "type": "string", "jsonPath": path}
        for name, path in (columns | {"Ready": f"{ready}.status", "Reason": f"{ready}.reason"}).items()
    ]
    version = {
        "name": "v1alpha1",
        "served": True,
        "storage": True,
        "subresources": subresources,
        "additionalPrinterColumns": [
            *shown,
            {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
        ],
        "schema": {"openAPIV3Schema": root},
    }
    names = {"kind": kind, "plural": plural, "shortNames": [f"sb{noun}"], "categories": ["streambus"]}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.{GROUP}"},
        "spec": {"group": GROUP, "scope": "Namespaced", "names": names, "versions": [version]},
    }


def definitions() -> list[Schema]:
    cluster = {"replicas": INTEGER, "readyReplicas": INTEGER, "clusterVersion": INTEGER, "bootstrap": TEXT}
    of_cluster = {"Cluster": ".spec.cluster"}
    return [
        definition("cluster", cluster_spec(), cluster, {"Nodes": ".status.readyReplicas", "Tag": ".spec.image.tag"}),
        definition(
            "topic", topic_spec(), {"partitions": INTEGER, "replicationFactor": INTEGER, "settings": ANY}, of_cluster
        ),
        definition("user", user_spec(), {"passwordVersion": TEXT}, of_cluster),
        definition("schema", schema_spec(), {"id": INTEGER, "version": INTEGER}, of_cluster),
        definition("tenant", tenant_spec(), {"state": TEXT}, of_cluster | {"State": ".status.state"}),
        definition("mirror", mirror_spec(), {"state": TEXT, "applied": TEXT}, of_cluster | {"State": ".status.state"}),
    ]
