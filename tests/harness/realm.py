"""Two realms of Kerberos with one KDC on loopback. HOME.TEST trusts the users of FAR.TEST. Use it in a `with`."""

import os
import pathlib
import secrets
import socket
import subprocess
import tempfile
from typing import Self

from launcher import COMMAND_S, free_ports, wait_until

PACKAGES = ("krb5-kdc", "krb5-admin-server", "krb5-user")
HOME, FAR = "HOME.TEST", "FAR.TEST"
SERVICE = "kafka/localhost"
DEFAULTS = f"""[libdefaults]
default_realm = {HOME}
dns_lookup_kdc = false
dns_lookup_realm = false
dns_canonicalize_hostname = false
qualify_shortname = ""
rdns = false
udp_preference_limit = 1
[domain_realm]
localhost = {HOME}
[capaths]
{FAR} = {{
{HOME} = .
}}
[realms]
"""


class Realms:
    """This process and its children use these realms, and no keytab or ticket of the machine."""

    def __init__(self) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="streambus-realm-")
        self.home, self._port = pathlib.Path(self._directory.name), free_ports(1)
        self.config = self.home / "krb5.conf"
        self.kdc: subprocess.Popen[bytes] | None = None
        address = f"127.0.0.1:{self._port}"
        self.config.write_text(DEFAULTS + "".join(
            f"{realm} = {{\nkdc = {address}\nkdc_listen = {address}\nkdc_tcp_listen = {address}\n"
            f"database_name = {self.home / realm}\nkey_stash_file = {self.home / realm}.stash\n}}\n"
            for realm in (HOME, FAR)) + f"[logging]\ndefault = FILE:{self.home}/kdc.log\n")
        os.environ.update(dict.fromkeys(("KRB5_CONFIG", "KRB5_KDC_PROFILE"), str(self.config)))
        os.environ.update(dict.fromkeys(("KRB5CCNAME", "KRB5_KTNAME", "KRB5_CLIENT_KTNAME"), f"{self.home}/none"))
        os.environ["PATH"] += ":/usr/sbin"

    def __enter__(self) -> Self:
        twice = f"{secrets.token_hex()}\n" * 2
        for realm in (HOME, FAR):
            self.run("kdb5_util", "-r", realm, "create", "-s", text=twice)
            self.run("kadmin.local", "-r", realm, "addprinc", f"krbtgt/{HOME}@{FAR}", text=twice)
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._directory.cleanup()

    def run(self, *words: object, text: str = "") -> None:
        """Runs a command of Kerberos that must succeed."""
        done = subprocess.run(list(map(str, words)), input=text, capture_output=True, text=True, timeout=COMMAND_S)
        if done.returncode != 0:
            raise RuntimeError(f"{words}: {done.stderr}")

    def start(self) -> None:
        """Starts the KDC."""
        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self._port)) == 0

        self.kdc = subprocess.Popen(["krb5kdc", "-n", "-r", HOME, "-r", FAR], stderr=subprocess.DEVNULL)
        wait_until("the KDC listens", listens)

    def stop(self) -> None:
        """Kills the KDC."""
        if self.kdc:
            self.kdc.kill()
            self.kdc.wait()

    def keytab(self, name: str, realm: str = HOME, life_s: int = 36_000) -> pathlib.Path:
        """The keytab of a principal. The first call creates both."""
        file = self.home / f"{name.replace('/', '-')}-{realm}.keytab"
        if not file.exists():
            self.run("kadmin.local", "-r", realm, "addprinc", "-randkey", "-maxlife", f"{life_s}s", name)
            self.rotate(name, file, realm)
        return file

    def rotate(self, name: str, file: pathlib.Path, realm: str = HOME) -> None:
        """Gives a principal a new key, and adds that to a keytab."""
        self.run("kadmin.local", "-r", realm, "ktadd", "-k", file, name)

    def tickets(self, name: str, realm: str = HOME) -> str:
        """A new cache with a principal's first ticket."""
        cache = str(self.home / secrets.token_hex(8))
        self.run("kinit", "-c", cache, "-k", "-t", self.keytab(name, realm), f"{name}@{realm}")
        return cache
