"""What each case has: realms, nodes that take their tickets, and three clients."""

import json
import pathlib
import secrets
import shutil
import subprocess

from launcher import COMMAND_S, SMALL_FILES, Node, clean_environment, wait_until
from lib import kafka, tools
from realm import HOME, PACKAGES, SERVICE, Realms

CORES = 8


def install():
    """Returns the class path of Kafka and of our Java program."""
    tools.need("kcat", "javac", "openssl")
    tools.need_packages(*PACKAGES, "libsasl2-modules-gssapi-mit", "faketime")
    if not all(map(shutil.which, ("/usr/sbin/krb5kdc", "/usr/sbin/kadmin.local", "kinit", "faketime"))):
        raise tools.Missing(f"install {', '.join(PACKAGES)}, libsasl2-modules-gssapi-mit and faketime")
    place, source, jars = tools.WORK / "kerberos", pathlib.Path(__file__).with_name("Writer.java"), kafka.classpath()
    if not tools.fresh(place, source):
        tools.run(["javac", "-proc:none", "-cp", jars, "-d", place, source])
        tools.built(place, source)
    return f"{place}:{jars}"


def good(done):
    assert done.returncode == 0, f"{done.args}: {done.stdout[-2_000:]}"
    return done.stdout


def refused(done, *parts):
    assert done.returncode > 0 and all(part in done.stdout for part in parts), f"{parts}: {done.stdout[-2_000:]}"


def logged(node, *parts):
    """Waits for a line with all parts, and returns all such lines."""
    def lines():
        return [line for line in node.output().splitlines() if all(part in line for part in parts)]

    wait_until(f"the log has {parts}", lines, 20)
    return lines()


def audited(node, *parts):
    return [json.loads(line) for line in logged(node, '"event"', *parts)]


def by_name(address):
    return address.replace("127.0.0.1", "localhost")


class WideNode(Node):
    cores = CORES


class Estate(Realms):
    def __init__(self, binary, classpath):
        super().__init__()
        self.binary, self._classpath = binary, classpath

    def run(self, *words, text=""):
        """With the true time, kinit notes in the cache how far the KDC's clock is off."""
        super().run("env", "--unset=LD_PRELOAD", *words, text=text)

    def file(self, text):
        path = self.home / f"{secrets.token_hex(4)}.txt"
        path.write_text(text)
        return path

    def settings(self):
        return {"listeners.core.sasl": "GSSAPI,SCRAM-SHA-256,PLAIN", "listeners.core.advertised_host": "localhost",
                "security.kerberos_keytab_file": self.keytab(SERVICE), "security.reload_interval_ms": 100,
                "security.login_timeout_ms": 60_000, "audit.output": "stderr"}

    def node(self, more=None):
        """Its listener `core` takes tickets, and `node` is open."""
        return WideNode(self.binary, settings=SMALL_FILES | self.settings() | (more or {}))

    def attempt(self, *words, text="", **variables):
        return subprocess.run(list(map(str, words)), input=text, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=COMMAND_S, env=clean_environment(self.home) | variables)

    def operate(self, node, *words, text=""):
        """Runs a command at the open listener."""
        return good(self.attempt(self.binary, *words, "-b", node.bootstrap["node"], text=text))

    def jaas(self, name, realm=HOME):
        return ("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "
                f'keyTab="{self.keytab(name, realm)}" principal="{name}@{realm}";')

    def properties(self, address, name, realm=HOME, more=""):
        return self.file(f"bootstrap.servers={by_name(address)}\nsecurity.protocol=SASL_PLAINTEXT\n"
                         f"sasl.kerberos.service.name=kafka\nsasl.jaas.config={self.jaas(name, realm)}\n{more}")

    def java(self, *words):
        return self.attempt("java", kafka.HEAP, *kafka.QUICK, "-XX:+UseSerialGC",
                            f"-Djava.security.krb5.conf={self.config}", "-cp", self._classpath, *words)

    def kcat(self, node, cache, *words, text=""):
        """Its timers break under faketime. It takes the KDC's time from the cache instead."""
        return self.attempt("kcat", "-b", by_name(node.bootstrap["core"]), "-Xsecurity.protocol=SASL_PLAINTEXT",
                            "-Xsasl.kerberos.kinit.cmd=true", "-Xbroker.address.family=v4", *words, text=text,
                            KRB5CCNAME=cache, LD_PRELOAD="")

    def ours(self, profile, *words, text="", **variables):
        return self.attempt(self.binary, *words, "--profile", profile, text=text, **variables)

    def cached(self, node, cache):
        """Our profile for a cache of tickets."""
        return self.file(f"bootstrap = '{by_name(node.bootstrap['core'])}'\nticket_cache = '{cache}'")

    def all_are_refused(self, node, name, *parts, realm=HOME):
        """Each client fails to log in, and the node logs these parts for each."""
        profile, count = self.properties(node.bootstrap["core"], name, realm), 0
        for client in (lambda: self.ours(profile, "topic", "list"), lambda: self.java("Writer", profile, 1),
                       lambda: self.kcat(node, self.tickets(name, realm), "-L")):
            refused(client(), "Authentication failed")
            before, count = count, len(logged(node, "a login failed", *parts))
            assert count > before, parts
