"""Key stores, as OpenSSL and Java write them."""

from estate import by_name, good, refused
from launcher import Certificates


def pkcs12(estate):
    with Certificates(estate.binary) as files:
        home, password = files.home, estate.file("hush-hush\n")
        for name, flags in (("new", []), ("old", ["-legacy"])):
            good(estate.attempt("openssl", "pkcs12", "-export", *flags, "-in", home / "node-127.0.0.1.pem", "-inkey",
                                home / "node-127.0.0.1.key", "-certfile", files.ca_file, "-passout", f"file:{password}",
                                "-out", home / name))
        for kind in ("PKCS12", "JKS"):
            good(estate.attempt("keytool", "-importkeystore", "-srckeystore", home / "new", "-srcstorepass:file",
                                password, "-destkeystore", home / kind, "-deststorepass:file", password,
                                "-deststoretype", kind))
        good(estate.attempt("keytool", "-importcert", "-noprompt", "-file", files.ca_file, "-keystore", home / "trust",
                            "-storepass:file", password))
        settings = {"cert_file": home / "PKCS12", "key_file": home / "PKCS12", "key_password_file": password,
                    "ca_file": home / "trust", "ca_password_file": password, "client_auth": "required"}
        with estate.node({f"listeners.core.tls_{name}": value for name, value in settings.items()}) as node:
            def profile(store, secret="hush-hush", trust="trust"):
                return estate.properties(node.bootstrap["core"], "ann", more=(
                    f"security.protocol=SASL_SSL\nssl.keystore.location={home / store}\n"
                    f"ssl.keystore.password={secret}\nssl.truststore.location={home / trust}\n"
                    "ssl.truststore.password=hush-hush\n"))

            good(estate.java("Writer", profile("PKCS12"), 1))
            for store in ("new", "old", "PKCS12"):
                assert "java" in good(estate.ours(profile(store), "topic", "consume", "t"))
            refused(estate.ours(profile("new", "wrong"), "topic", "list"), "ssl.keystore.password")
            refused(estate.ours(profile("JKS"), "topic", "list"), "keytool -importkeystore")
            refused(estate.ours(profile("new", trust="new"), "topic", "list"), "is a key store")
            del settings["client_auth"]
            flags = [f"--{name.replace('_', '-')}={value}" for name, value in settings.items()]
            good(estate.attempt(estate.binary, "profile", "create", "own", "--keytab-file", estate.keytab("ann"),
                                *flags))
            good(estate.ours("own", "topic", "list", "-b", by_name(node.bootstrap["core"])))


CASES = [pkcs12]
