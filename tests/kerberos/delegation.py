"""Delegation tokens: the way of a Spark job, and our answers beside Kafka's."""

import re
import secrets
import time

from estate import audited, by_name, good, refused
from launcher import Bed, wait_until
from lib import wire
from origin import PASSWORD, USERS, Origin

APIS, TOOL = wire.apis(), "org.apache.kafka.tools.DelegationTokenCommand"
HOUR_MS = 3_600_000
ACL_TOKEN, ACL_USER, DESCRIBE, CREATE_TOKENS, DESCRIBE_TOKENS = 6, 7, 8, 13, 14


def with_key(estate):
    return {"security.delegation_token_key_file": estate.file(secrets.token_hex())}


def workers(estate):
    """A token of a Kerberos user works without the KDC, also at a node that was away when it was created."""
    with Bed(estate.binary, settings=estate.settings() | with_key(estate), is_empty=True) as bed:
        bed.operator.run("topic", "create", "t", "--partitions=3")
        bed.operator.run("acl", "create", "--user=ann", "--producer", "--topic=t")
        first, away = bed.nodes[0].bootstrap["core"], bed.nodes[2]
        tls = f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={bed.files.ca_file}\n"
        driver = estate.properties(first, "ann", more=tls)

        def tool(profile, *words):
            return estate.java(TOOL, "--bootstrap-server", by_name(first), "--command-config", profile, *words)

        away.stop()
        created = good(tool(driver, "--create", "--max-life-time-period", -1))
        name, hmac = re.search(r"(\S{22}) +(\S{86}==)", created).groups()
        away.start()
        bed.await_health()
        worker = estate.properties(away.bootstrap["core"], "ann", more=(
            f"{tls}sasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=org.apache.kafka.common.security.scram."
            f'ScramLoginModule required username="{name}" password="{hmac}" tokenauth="true";'))
        estate.stop()
        good(estate.java("Writer", worker, 1))
        estate.start()
        assert audited(away, '"login"', name)[0]["principal"] == "User:ann"
        assert bed.operator.run("topic", "consume", "t").split() == ["java"] * 3
        assert hmac in good(tool(driver, "--describe", "--owner-principal", "User:ann"))
        good(tool(driver, "--expire", "--expiry-time-period", -1, "--hmac", hmac))
        refused(estate.java("Writer", worker, 1), "Authentication failed")
        assert not any(hmac in node.output() for node in bed.nodes)


def principal(name, kind="User"):
    return {"principal_type": kind, "principal_name": name}


class Conversation:
    """Keeps the answers of a broker, with times as hours from now, and ids and secrets as their lengths."""

    def __init__(self, address):
        self._address, self.answers = address, []

    def _ask(self, user, api, version, values):
        with wire.Connection(self._address) as connection:
            connection.ask(APIS["SaslHandshake"], 1, {"mechanism": "PLAIN"})
            connection.ask(APIS["SaslAuthenticate"], 1, {"auth_bytes": f"\0{user}\0{PASSWORD}".encode()})
            return connection.ask(APIS[api], version, values)

    def _steady(self, value, name=""):
        if isinstance(value, dict):
            return {key: self._steady(one, key) for key, one in value.items()}
        if isinstance(value, list):
            return sorted(map(self._steady, value), key=str)
        if "timestamp" in name and value > 0:
            return f"{round((value - time.time() * 1_000) / HOUR_MS)} h"
        return len(value) if name in ("hmac", "token_id") else value

    def ask(self, user, verb, **values):
        answer = self._ask(user, f"{verb}DelegationToken", 3 if verb in ("Create", "Describe") else 2, values)
        self.answers.append((user, verb, self._steady(values), self._steady(answer)))
        if verb != "Describe":
            # Kafka applies changes in order, after it has answered.
            self.allow("nobody", DESCRIBE, ACL_TOKEN, secrets.token_hex())
        return answer

    def allow(self, user, operation, kind, name):
        acl = {"resource_type": kind, "resource_name": name, "resource_pattern_type": 3, "principal": f"User:{user}",
               "host": "*", "operation": operation, "permission_type": 3}
        assert self._ask("admin", "CreateAcls", 3, {"creations": [acl]})["results"][0]["error_code"] == 0
        wanted = {"resource_type_filter": kind, "resource_name_filter": name, "pattern_type_filter": 3,
                  "principal_filter": f"User:{user}", "host_filter": "*", "operation": operation, "permission_type": 3}
        wait_until("the ACL applies", lambda: self._ask("admin", "DescribeAcls", 3, wanted)["resources"])


def converse(address):
    it, for_ann = Conversation(address), {"owner_principal_type": "User", "owner_principal_name": "ann"}
    token = it.ask("ann", "Create", renewers=[principal("bob")], max_lifetime_ms=-1)
    it.ask("ann", "Create", renewers=[principal("bob", "Group")])
    it.ask("bob", "Create", **for_ann)
    it.allow("bob", CREATE_TOKENS, ACL_USER, "User:ann")
    for lifetime_ms in (2 * HOUR_MS, 2**63 - 1):
        it.ask("bob", "Create", **for_ann, max_lifetime_ms=lifetime_ms)
    for user in USERS:
        for owners in (None, [], [principal("bob")], [principal("eve")]):
            it.ask(user, "Describe", owners=owners)
    for right in ((DESCRIBE, ACL_TOKEN, token["token_id"]), (DESCRIBE_TOKENS, ACL_USER, "User:ann")):
        it.allow("eve", *right)
        assert token["hmac"] in [one["hmac"] for one in it.ask("eve", "Describe", owners=None)["tokens"]]
    for user, hours in (("eve", 1), ("admin", -1), ("bob", 3), ("ann", 999), ("ann", 0), ("ann", 1), ("bob", -1),
                        ("ann", 1)):
        it.ask(user, "Renew", hmac=token["hmac"], renew_period_ms=hours * HOUR_MS)
        it.ask(user, "Expire", hmac=token["hmac"], expiry_time_period_ms=hours * HOUR_MS)
    return it.answers


def as_kafka(estate):
    settings = with_key(estate) | {"security.authorize": True, "security.super_users": "User:ANONYMOUS;User:admin"}
    with Origin(estate) as origin, estate.node(settings) as node:
        for user in USERS:
            estate.operate(node, "user", "create", user, text=PASSWORD)
        pairs = list(zip(converse(origin.bootstrap), converse(node.bootstrap["core"]), strict=True))
    different = [f"Kafka: {theirs}\nours:  {ours}" for theirs, ours in pairs if theirs != ours]
    assert not different, "\n".join(different)
    assert {ours[-1]["error_code"] for _, ours in pairs} == {0, 62, 63, 65, 66, 67}


CASES = [workers, as_kafka]
