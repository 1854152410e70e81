"""Certificates, users, tokens and ACLs for the parts that run against a secured broker.

A client's program learns from its environment how to connect. Secrets are in files, never in arguments:

    CLIENT_CA_FILE                     the authority that signed the broker's certificate; turns TLS on
    CLIENT_CERT_FILE, CLIENT_KEY_FILE  the client's certificate, for mutual TLS
    CLIENT_MECHANISM, CLIENT_USER      the login
    CLIENT_SECRET_FILE                 the password, or the token of OAUTHBEARER
    CLIENT_PROPERTIES                  all of that as a file for Java
    CLIENT_BRIEF                       groups have one member, because rebalances take most of the time
"""

import base64
import hashlib
import json
import pathlib
import secrets
import time

from launcher import ADMIN, Certificates

from lib import tools, wire

APIS = wire.apis()
ISSUER, AUDIENCE = "https://issuer.example", "clients"
TOKEN_S = 3_600
# Each mechanism has at least two clients. kcat's librdkafka is older than 2.6.1, so it repeats its SCRAM nonce.
MECHANISMS = {
    "kcat": "SCRAM-SHA-256", "confluent-kafka-python": "SCRAM-SHA-512", "aiokafka": "OAUTHBEARER",
    "kafka-python": "SCRAM-SHA-256", "java": "SCRAM-SHA-512", "franz-go": "OAUTHBEARER", "sarama": "PLAIN",
    "java-4.3": "PLAIN", "sarama-1.43": "PLAIN", "kafkajs": "SCRAM-SHA-512",
}
# Kafka's number of each SCRAM mechanism, and its hash.
SCRAM = {"SCRAM-SHA-256": (1, "sha256"), "SCRAM-SHA-512": (2, "sha512")}
ITERATIONS = 4_096
# The listener of each security protocol.
LISTENERS = {"SASL_SSL": "core", "SSL": "node"}
# Java logs in again after 85 to 95 % of this time.
SHORT_LOGINS = {"STREAMBUS_SECURITY__REAUTHENTICATE_MS": "2000"}
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 2, 3, 4, 5
READ, WRITE, CREATE, DESCRIBE = 3, 4, 5, 8
LITERAL, PREFIXED = 3, 4
ALLOW = 3
# All names that the programs use begin so. Their users have these rights on them, and none on the cluster.
PREFIX = "clients-"
RIGHTS = [(TOPIC, CREATE), (TOPIC, WRITE), (TOPIC, READ), (GROUP, READ), (TRANSACTIONAL_ID, WRITE)]


def base64url(data):
    """Bytes as tokens and keys spell them."""
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Files(Certificates):
    """The certificates of a cluster, and the secrets of its clients. Use it in a `with`."""

    def __init__(self, binary):
        super().__init__(binary)
        self._passwords = {ADMIN: self.admin_password}

    def put(self, name, text):
        """Writes a file and returns its path."""
        (self.home / name).write_text(text)
        return str(self.home / name)

    def password(self, user):
        """The password of a user, drawn at the first call."""
        return self._passwords.setdefault(user, secrets.token_hex(16))

    def certificate(self, name):
        """Writes the certificate of the user CN=name. Returns its file and that of its key."""
        tools.run([self._binary, "security", "certificate", name, "--dir", self.home])
        return [str(self.home / f"client-{name}.{ending}") for ending in ("pem", "key")]

    def signing_keys(self):
        """Makes the key that signs tokens. Returns the JWKS file with its public part."""
        tools.need("openssl")
        tools.run(["openssl", "genrsa", "-out", "issuer.key", "2048"], cwd=self.home)
        modulus = tools.run(["openssl", "rsa", "-in", "issuer.key", "-noout", "-modulus"], cwd=self.home)
        key = {"kty": "RSA", "kid": "1", "use": "sig", "alg": "RS256", "e": base64url((65_537).to_bytes(3, "big")),
               "n": base64url(bytes.fromhex(modulus.split("=")[1]))}
        return self.put("jwks.json", json.dumps({"keys": [key]}))

    def token(self, user):
        """A token that this key has signed."""
        now = int(time.time())
        claims = {"iss": ISSUER, "aud": AUDIENCE, "sub": user, "iat": now, "exp": now + TOKEN_S}
        text = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        tools.run(["openssl", "dgst", "-sha256", "-sign", "issuer.key", "-out", "signature", self.put("claims", text)],
                  cwd=self.home)
        return f"{text}.{base64url((self.home / 'signature').read_bytes())}"

    def java_login(self, name, user, mechanism, password):
        """Writes the settings of a Java client with a password. Returns their file."""
        module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        login = f'org.apache.kafka.common.security.{module} required username="{user}" password="{password}";'
        return self._java(name, "SASL_SSL", f"sasl.mechanism={mechanism}", f"sasl.jaas.config={login}")

    def java_certificate(self, name, pair):
        """Writes the settings of a Java client with a certificate. Returns their file."""
        store = self.put(f"{name}.store", "".join(pathlib.Path(file).read_text() for file in pair))
        return self._java(name, "SSL", "ssl.keystore.type=PEM", f"ssl.keystore.location={store}")

    def _java(self, name, protocol, *lines):
        trust = [f"security.protocol={protocol}", "ssl.truststore.type=PEM", f"ssl.truststore.location={self.ca_file}"]
        return self.put(f"{name}.properties", "\n".join([*trust, *lines, ""]))


def log_in(address, tls, user, password):
    """A connection on which the user has logged in with PLAIN."""
    connection = wire.Connection(address, tls)
    for name, values in (("SaslHandshake", {"mechanism": "PLAIN"}),
                         ("SaslAuthenticate", {"auth_bytes": f"\0{user}\0{password}".encode()})):
        if code := connection.ask(APIS[name], 1, values)["error_code"]:
            connection.socket.close()
            raise PermissionError(f"{address} refused the login of {user} with {code}")
    return connection


def change(admin, name, version, values):
    """Sends a request whose results must all be good."""
    results = admin.ask(APIS[name], version, values)["results"]
    assert results and not any(result["error_code"] for result in results), f"{name} answered {results}"


def create_user(admin, user, password, mechanism="SCRAM-SHA-256"):
    """Stores a password for one mechanism."""
    (number, digest), salt = SCRAM[mechanism], secrets.token_bytes(16)
    change(admin, "AlterUserScramCredentials", 0, {"upsertions": [
        {"name": user, "mechanism": number, "iterations": ITERATIONS, "salt": salt,
         "salted_password": hashlib.pbkdf2_hmac(digest, password.encode(), salt, ITERATIONS)}]})


def allow(admin, user, name, pattern, rights):
    """Creates an ACL for each (type of resource, operation)."""
    change(admin, "CreateAcls", 3, {"creations": [
        {"resource_type": kind, "resource_name": name, "resource_pattern_type": pattern, "principal": f"User:{user}",
         "host": "*", "operation": operation, "permission_type": ALLOW} for kind, operation in rights]})


def client_settings(files):
    """Of a broker with the LISTENERS."""
    settings = {**files.settings(), "STREAMBUS_LISTENERS__CORE__SASL": ",".join(sorted(set(MECHANISMS.values()))),
                "STREAMBUS_LISTENERS__NODE__TLS_CLIENT_AUTH": "required",
                "STREAMBUS_LISTENERS__NODE__TLS_CA_FILE": files.ca_file,
                "STREAMBUS_SECURITY__OAUTH_JWKS_FILE": files.signing_keys(),
                "STREAMBUS_SECURITY__OAUTH_ISSUER": ISSUER, "STREAMBUS_SECURITY__OAUTH_AUDIENCE": AUDIENCE,
                "STREAMBUS_GROUPS__INITIAL_REBALANCE_DELAY_MS": "0"}
    del settings["STREAMBUS_LISTENERS__NODE__SASL"]
    return settings


def with_login(files, admin, client):
    """Makes a user who logs in. Returns the name and the variables of the program."""
    mechanism = MECHANISMS[client]
    variables = {"CLIENT_MECHANISM": mechanism, "CLIENT_USER": client}
    if mechanism == "OAUTHBEARER":
        secret = files.token(client)
    else:
        secret = files.password(client)
        create_user(admin, client, secret, mechanism if mechanism in SCRAM else "SCRAM-SHA-256")
        variables["CLIENT_PROPERTIES"] = files.java_login(client, client, mechanism, secret)
    return client, {**variables, "CLIENT_SECRET_FILE": files.put(f"{client}.secret", secret)}


def with_certificate(files, _admin, client):
    """Makes a user with a certificate. Returns the name and the variables of the program."""
    pair = files.certificate(client)
    return f"CN={client}", {"CLIENT_CERT_FILE": pair[0], "CLIENT_KEY_FILE": pair[1],
                            "CLIENT_PROPERTIES": files.java_certificate(f"{client}-mutual", pair)}


def admit(files, broker, client, protocols):
    """Gives a client a user with the RIGHTS for each protocol. Returns their addresses and their variables."""
    addresses, variables = {}, {}
    with log_in(broker.bootstrap[LISTENERS["SASL_SSL"]], files.tls(), ADMIN, files.password(ADMIN)) as admin:
        for protocol in protocols:
            user, own = (with_login if protocol == "SASL_SSL" else with_certificate)(files, admin, client)
            allow(admin, user, PREFIX, PREFIXED, RIGHTS)
            way = own.get("CLIENT_MECHANISM", "certificate")
            addresses[way] = broker.bootstrap[LISTENERS[protocol]]
            variables[way] = {**own, "CLIENT_CA_FILE": files.ca_file, "CLIENT_BRIEF": "1"}
    return addresses, variables
