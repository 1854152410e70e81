"""librdkafka gets tokens from a real issuer, and logs in with them.

usage: logins.py BROKER
"""

import contextlib
import os
import pathlib
import secrets
import subprocess
import sys

from confluent_kafka import KafkaError, Producer
from launcher import ADMIN, Certificates, Node, User, free_ports, variables, wait_until

ALGORITHMS = ["RS256", "RS512", "PS256", "ES256", "ES384", "ES512", "EdDSA"]
AUDIENCE = "streambus"
SECRET = secrets.token_hex()
PORT = free_ports(1)
ISSUER = f"http://127.0.0.1:{PORT}"


@contextlib.contextmanager
def issuer():
    command = ["node", pathlib.Path(__file__).with_name("issuer.js"), str(PORT), *ALGORITHMS]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
                          env=os.environ | {"CLIENT_SECRET": SECRET}) as process:
        assert "ready\n" in process.stdout, "the issuer has not started"
        yield


def produce(node, files, client, audience=AUDIENCE):
    """Writes the client's name as a record. Returns the code of the error, or None."""
    outcomes = []

    def note_failed_login(error):
        if error.code() == KafkaError._AUTHENTICATION:
            outcomes.append(error)

    producer = Producer({
        "bootstrap.servers": node.bootstrap["core"], "security.protocol": "SASL_SSL", "ssl.ca.location": files.ca_file,
        "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.method": "oidc", "sasl.oauthbearer.scope": audience,
        "sasl.oauthbearer.client.id": client, "sasl.oauthbearer.client.secret": SECRET,
        "sasl.oauthbearer.token.endpoint.url": f"{ISSUER}/token", "error_cb": note_failed_login, "log_level": 0,
    })
    producer.produce("orders", client, on_delivery=lambda error, _: outcomes.append(error))
    wait_until(f"{client} gets an answer", lambda: producer.poll(0.1) >= 0 and outcomes)
    producer.purge()
    return outcomes[0] and outcomes[0].code()


def main(binary):
    with Certificates(binary) as files, contextlib.ExitStack() as first_issuer:
        first_issuer.enter_context(issuer())
        settings = files.settings() | variables({
            "node.cores": 1, "listeners.core.sasl": "OAUTHBEARER,SCRAM-SHA-256", "security.oauth_issuer": ISSUER,
            "security.oauth_jwks_url": f"{ISSUER}/jwks", "security.oauth_audience": AUDIENCE,
        })
        with Node(binary, settings=settings) as node:
            admin = User([node], ADMIN, files)
            admin.run("topic", "create", "orders", "--partitions=1")
            assert produce(node, files, "RS256") == KafkaError.TOPIC_AUTHORIZATION_FAILED
            for algorithm in ALGORITHMS:
                admin.run("acl", "create", f"--user={algorithm}", "--producer", "--topic=orders")
                assert produce(node, files, algorithm) is None, algorithm
            assert produce(node, files, "RS256", audience="other") == KafkaError._AUTHENTICATION
            assert "another audience" in node.output()
            first_issuer.close()
            with issuer():
                wait_until("the node has the new keys", lambda: produce(node, files, "ES512") is None, every_s=1)
            assert admin.run("topic", "consume", "orders").split() == [*ALGORITHMS, "ES512"]


if __name__ == "__main__":
    main(sys.argv[1])
