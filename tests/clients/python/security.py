"""How a Python program connects. ../lib/secured.py describes the variables; without them it uses no TLS."""

import os
import pathlib
import ssl

CA_FILE, CERT_FILE, KEY_FILE, MECHANISM, USER, SECRET_FILE = (
    os.environ.get(f"CLIENT_{name}") for name in
    ("CA_FILE", "CERT_FILE", "KEY_FILE", "MECHANISM", "USER", "SECRET_FILE"))
SECRET = SECRET_FILE and pathlib.Path(SECRET_FILE).read_text()
PROTOCOL = "SASL_SSL" if MECHANISM else "SSL"


def librdkafka():
    """The settings of confluent-kafka-python and kcat."""
    settings = {"security.protocol": PROTOCOL, "ssl.ca.location": CA_FILE, "ssl.certificate.location": CERT_FILE,
                "ssl.key.location": KEY_FILE, "sasl.mechanism": MECHANISM, "sasl.username": USER,
                "sasl.password": SECRET}
    return {key: value for key, value in settings.items() if value} if CA_FILE else {}


def keywords(token_provider=None):
    """The arguments of aiokafka and kafka-python, which share their names."""
    if not CA_FILE:
        return {}
    context = ssl.create_default_context(cafile=CA_FILE)
    settings = {"security_protocol": PROTOCOL, "ssl_context": context}
    if not MECHANISM:
        context.load_cert_chain(CERT_FILE, KEY_FILE)
        return settings
    if MECHANISM == "OAUTHBEARER":
        return {**settings, "sasl_mechanism": MECHANISM, "sasl_oauth_token_provider": token_provider}
    return {**settings, "sasl_mechanism": MECHANISM, "sasl_plain_username": USER, "sasl_plain_password": SECRET}
