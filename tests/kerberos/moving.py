"""A move from a Kafka with TLS, Kerberos, SCRAM, ACLs and quotas, and the readers of Java's formats."""

import os
import pathlib
import secrets
import subprocess
import tomllib

from estate import good
from launcher import ROOT, SMALL_FILES, Certificates, Node
from origin import PASSWORD, Origin

HERE = pathlib.Path(__file__).parent
TOPICS = ("orders", "pay-in", "pay-secret", "uncovered")
ACLS = ("--user=ann --operation=read,write --topic=orders",
        "--user=ann --operation=read --group=readers",
        "--user=bob --operation=all --topic=pay- --prefix",
        "--user=bob --operation=read --topic=pay-secret --deny",
        "--user=* --operation=describe --topic=orders",
        "--user=far-eve --operation=read --topic=*",
        "--user=far-eve --operation=describe --cluster")
SECURED = """listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:SASL_SSL
sasl.enabled.mechanisms=GSSAPI,SCRAM-SHA-512
listener.name.plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
sasl.kerberos.principal.to.local.rules=RULE:[1:$1@$0](.*@FAR.TEST)s/(.*)@.*/far-$1//L,\\
    DEFAULT
auto.create.topics.enable=false
ssl.endpoint.identification.algorithm=
ssl.keystore.location={store}
ssl.keystore.password={password}
ssl.truststore.type=PEM
ssl.truststore.location={authority}
"""


def profiles(estate, address, authority):
    """Two users of Kerberos, one of a foreign realm, and two of SCRAM."""
    tls = ("security.protocol=SASL_SSL\nssl.endpoint.identification.algorithm=\n"
           f"ssl.truststore.type=PEM\nssl.truststore.location={authority}\n")
    scram = ("sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule "
             f'required username="{{}}" password="{PASSWORD}";\n')
    return {user: estate.properties(address, user, realm, f"{tls}client.id={user}\n{login.format(user)}")
            for user, realm, login in (("admin", "HOME.TEST", ""), ("ann", "HOME.TEST", ""), ("Eve", "FAR.TEST", ""),
                                       ("bob", "HOME.TEST", scram), ("dan", "HOME.TEST", scram))}


def create_users(estate, admin):
    for user in ("bob", "dan"):
        good(estate.ours(admin, "user", "create", user, text=f"{PASSWORD}\n"))


def rights(estate, users):
    printed = good(estate.java(HERE / "Rights.java", ",".join(TOPICS), *users.values()))
    return [line for line in printed.splitlines() if line.startswith("> ")]


def imported_node(estate, properties):
    """A node with the imported settings, on ports of its own."""
    printed = subprocess.run([estate.binary, "config", "import", properties], capture_output=True, text=True,
                             check=True).stdout
    assert PASSWORD not in printed
    imported = tomllib.loads(printed)
    listener = imported["listeners"]["plaintext"] | {"tls_key_password_file": estate.file(PASSWORD)}
    key = {"delegation_token_key_file": estate.file(secrets.token_hex(32))}
    tables = {"security": imported["security"] | key, "topics": imported["topics"]}
    tables |= dict.fromkeys(("listeners.core", "listeners.node"), listener)
    return Node(estate.binary, settings=SMALL_FILES | {"security.login_timeout_ms": 60_000} | {
        f"{table}.{key}": value for table, settings in tables.items() for key, value in settings.items()
        if not key.endswith("port")})


def move(estate):
    """Each user may do what it could in Kafka, and nothing more."""
    with Certificates(estate.binary) as files:
        good(estate.attempt(estate.binary, "security", "init", "--dir", files.home, "--hosts", "localhost"))
        store, pair = files.home / "store.p12", files.home / "node-localhost"
        good(estate.attempt("openssl", "pkcs12", "-export", "-in", f"{pair}.pem", "-inkey", f"{pair}.key",
                            "-passout", f"file:{estate.file(PASSWORD)}", "-out", store))
        secured = SECURED.format(store=store, password=PASSWORD, authority=files.ca_file)
        with Origin(estate, secured) as origin, imported_node(estate, origin.properties) as node:
            theirs, ours = (profiles(estate, at, files.ca_file) for at in (origin.bootstrap, node.bootstrap["node"]))
            create_users(estate, theirs["admin"])
            for topic in TOPICS:
                good(estate.ours(theirs["admin"], "topic", "create", topic, "-p", 1))
                good(estate.ours(theirs["admin"], "topic", "produce", topic, text="first"))
            for line in (*(f"acl create {acl}" for acl in ACLS), "group seek readers --topic orders --to 1",
                         "quota set --user=bob --producer-byte-rate=1000000"):
                good(estate.ours(theirs["admin"], *line.split()))
            before = rights(estate, theirs)

            link = ("mirror", "create", "move", "--all-acls", "--source-profile")
            without_acls = ("mirror", "create", "move", "--source-profile")
            limited = good(estate.ours(ours["admin"], *without_acls, theirs["ann"], "--dry-run"))
            assert "the users are not assessed" in limited and "no answer" not in limited, limited
            assessed = good(estate.ours(ours["admin"], *link, theirs["admin"], "--dry-run"))
            for words in ("4 topics", "passwords: bob, dan", "cluster: user bob", "_schemas for User:far-eve"):
                assert words in assessed, f"{words}: {assessed}"
            create_users(estate, ours["admin"])
            good(estate.ours(ours["admin"], *link, theirs["admin"], "--quota-factor=3"))
            good(estate.ours(ours["admin"], "mirror", "promote", "move"))
            assert "3000000" in good(estate.ours(ours["admin"], "quota", "list", "--format=json"))
            after = rights(estate, ours)
    assert before == after, [pair for pair in zip(before, after, strict=True) if pair[0] != pair[1]]
    for line in ("Eve reads uncovered: may first", "bob reads pay-secret: TopicAuthorizationException",
                 "bob writes pay-secret: may pay-secret", "ann sees readers: may 1"):
        assert f"> {line}" in after, f"{line}: {after}"


def formats(estate):
    """Our readers agree with Kafka's classes on generated text. STREAMBUS_SEED chooses other text."""
    printed = good(estate.java(HERE / "Formats.java", os.environ.get("STREAMBUS_SEED", 1), 20_000))
    cases = estate.file("".join(f"{line}\n" for line in printed.split("\n") if line.startswith('["')))
    command = "cargo test --locked -p streambus-security --features java-cases --lib java::"
    done = subprocess.run(command.split(), cwd=ROOT, env=os.environ | {"STREAMBUS_TEST_JAVA_CASES": str(cases)},
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert "1 passed" in done.stdout, done.stdout[-8_000:]


CASES = [move, formats]
