"""Tests of librdkafka's suite that need ACLs, a login or TLS."""

import shlex

from lib import librdkafka, secured, tools, upstream
from lib.java_tools import Tools
from lib.secured import ADMIN

NAME = "librdkafka-secured"
# These log in as the admin. They come first, because those of 0081 expect no ACLs but their own.
WITH_LOGIN = [("0081", "CreateAcls"), ("0081", "DescribeAcls"), ("0081", "DeleteAcls"), ("0135", None), ("0142", None)]
# These skip themselves on a listener with a login. They expect that all is allowed until they deny it.
ANONYMOUS = ["0109", "0115", "0119"]
CERTIFICATES = "0097"
ALL = 2
# 0119 gives itself 20 s, consumes for 15 s, and starts four JVMs.
PATIENT = "test.timeout.multiplier=5\n"


def settings(files):
    """Of nodes whose listener "node" has neither TLS nor a login. 0142 needs three."""
    kept = {key: value for key, value in files.settings().items() if "LISTENERS__NODE" not in key}
    return {**kept, **secured.SHORT_LOGINS, "STREAMBUS_TOPICS__NUM_PARTITIONS": "4"}


def certificate_settings(files):
    """Of the broker for 0097. Where a certificate is required, the test wants the TLS alert bad_certificate for a
    missing one. We send certificate_required, as TLS 1.3 says."""
    return {**secured.client_settings(files), "STREAMBUS_LISTENERS__NODE__TLS_CLIENT_AUTH": "optional"}


def kafka_path(files):
    """A directory with bin/kafka-acls.sh, which the tests call."""
    script = files.home / "bin" / "kafka-acls.sh"
    script.parent.mkdir()
    script.write_text(f'#!/bin/sh\nexec {shlex.join(Tools(None).command("AclCommand", []))} "$@"\n')
    script.chmod(0o700)
    return str(files.home)


def run_test(address, logs, test, part, client, variables=None):
    """The outcome of one test."""
    outcome = librdkafka.run_test(tools.librdkafka(), address, logs, test, part, "classic", whole=True, client=client,
                                  variables=variables)
    log = logs / f"{outcome.name.replace(' ', '-')}-classic/log"
    return upstream.scored(NAME, outcome.name, outcome.result, log)


def run_certificates(files, broker, logs):
    """0097 loads a certificate in each format, and holds back untrusted ones."""
    certificate, key = files.certificate("librdkafka")
    variables = {"SSL_pub_pem": certificate, "SSL_priv_pem": key, "SSL_all_cas_pem": files.ca_file,
                 "SSL_password": files.password("store"), "SSL_client_auth": "requested"}
    for name, words in {
        "SSL_pub_der": ["x509", "-in", certificate, "-outform", "DER"],
        "SSL_priv_der": ["pkey", "-in", key, "-outform", "DER"],
        "SSL_ca_der": ["x509", "-in", files.ca_file, "-outform", "DER"],
        "SSL_pkcs": ["pkcs12", "-export", "-in", certificate, "-inkey", key, "-certfile", files.ca_file,
                     "-passout", "env:SSL_password"],
    }.items():
        variables[name] = str(files.home / name)
        tools.run(["openssl", *words, "-out", variables[name]], extra=variables)
    client = (f"security.protocol=SSL\nssl.ca.location={files.ca_file}\nssl.certificate.location={certificate}\n"
              f"ssl.key.location={key}\nssl.key.password={variables['SSL_password']}\n")
    yield run_test(broker.bootstrap[secured.LISTENERS["SSL"]], logs, CERTIFICATES, None, client, variables)


def run(files, broker, logs, only):
    """Yields the outcomes of all other tests, or of those in `only`."""
    login = (f"security.protocol=SASL_SSL\nssl.ca.location={files.ca_file}\nsasl.mechanism=SCRAM-SHA-512\n"
             f"sasl.username={ADMIN}\nsasl.password={files.password(ADMIN)}\n")
    yield from (run_test(broker.bootstrap["core"], logs, test, part, login) for test, part in WITH_LOGIN
                if not only or test in only)
    with secured.log_in(broker.bootstrap["core"], files.tls(), ADMIN, files.password(ADMIN)) as admin:
        secured.allow(admin, "ANONYMOUS", "*", secured.LITERAL,
                      [(kind, ALL) for kind in (secured.TOPIC, secured.GROUP, secured.TRANSACTIONAL_ID)])
        secured.allow(admin, "ANONYMOUS", "kafka-cluster", secured.LITERAL, [(secured.CLUSTER, ALL)])
    variables = {"KAFKA_PATH": kafka_path(files)}
    yield from (run_test(broker.bootstrap["node"], logs, test, None, PATIENT, variables) for test in ANONYMOUS
                if not only or test in only)
