"""Our commands, mirrors and backups as clients of Kerberos."""

import base64
import signal
import time

from estate import audited, by_name, good, logged, refused
from launcher import wait_until
from origin import Origin

LIFE_S = 4


def await_record(estate, node, value):
    words = (estate.binary, "topic", "consume", "t", "-b", node.bootstrap["node"])
    wait_until(f"the mirror has {value}", lambda: value in estate.attempt(*words).stdout.splitlines(), 90, 0.5)


def from_kafka(estate):
    with Origin(estate) as origin, estate.node() as node:
        keytab = estate.keytab("admin")
        good(estate.attempt(estate.binary, "profile", "create", "bank", "-b", by_name(origin.bootstrap),
                            "--user=admin", "--keytab-file", keytab))
        good(estate.ours("bank", "topic", "create", "t"))
        good(estate.ours("bank", "topic", "produce", "t", text="first"))
        good(estate.ours("bank", "backup", "create", "--to", estate.home / "backup"))
        estate.operate(node, "mirror", "create", "move", "--source-profile=bank", "--topics=t")
        await_record(estate, node, "first")
        shown = estate.operate(node, "mirror", "describe", "move", "--format=json") + node.output()
        assert "GSSAPI as admin@" in shown and base64.b64encode(keytab.read_bytes()[:60]).decode() not in shown
    with estate.node() as node:
        profile = estate.properties(node.bootstrap["core"], "ann")
        good(estate.ours(profile, "backup", "restore", "--from", estate.home / "backup"))
        assert "first" in good(estate.ours(profile, "topic", "consume", "t"))


def renewal(estate):
    """A link outlives its tickets, and a KDC that is away for longer than they last."""
    estate.keytab("brief", life_s=LIFE_S)
    with estate.node({"security.reauthenticate_ms": 2_000}) as source, estate.node() as target:
        estate.operate(source, "topic", "create", "t")
        cached, profile = estate.cached(source, estate.tickets("brief")), estate.properties(
            source.bootstrap["core"], "brief")
        create = ("mirror", "create", "move", "--topics=t", "--source-profile")
        refused(estate.attempt(estate.binary, *create, cached, "-b", target.bootstrap["node"]), "keytab_file")
        estate.operate(target, *create, profile)
        time.sleep(2 * LIFE_S)
        logins = len(audited(source, "User:brief", "success"))
        wait_until("the link logs in again", lambda: len(audited(source, "User:brief", "success")) > logins)
        refused(estate.ours(cached, "topic", "list"), "expired", "run kinit")
        estate.stop()
        wait_until("the link names the KDC", lambda: "start the KDC" in target.output(), 120)
        estate.operate(source, "topic", "produce", "t", text="late")
        estate.start()
        await_record(estate, target, "late")


def stale_key(estate):
    """A link with an old key does not get its principal locked."""
    keytab = estate.keytab("strict", life_s=LIFE_S)
    estate.run("kadmin.local", "addpol", "-maxfailure", 5, "five")
    estate.run("kadmin.local", "modprinc", "+requires_preauth", "-policy", "five", "strict")
    with estate.node({"security.reauthenticate_ms": 2_000}) as source, estate.node() as target:
        estate.operate(source, "topic", "create", "t")
        profile = estate.properties(source.bootstrap["core"], "strict")
        estate.operate(target, "mirror", "create", "move", "--topics=t", "--source-profile", profile)
        estate.rotate("strict", keytab)
        wait_until("the link names the key", lambda: "current key" in target.output(), 120)
        time.sleep(3 * LIFE_S)
        good(estate.ours(profile, "topic", "produce", "t", text="late"))
        estate.operate(target, "mirror", "update", "move", "--source-profile", profile)
        await_record(estate, target, "late")
        estate.run("kadmin.local", "modprinc", "-allow_tix", "strict")
        locked = estate.ours(profile, "topic", "list")
        refused(locked, "unlock")
        assert "log" not in locked.stdout.split(), f"no node has seen this login: {locked.stdout}"


def kdc_away(estate):
    """A node needs no KDC. A client needs one only for new tickets."""
    cache = estate.tickets("ann")
    with estate.node() as node:
        profile = estate.properties(node.bootstrap["core"], "ann")
        good(estate.kcat(node, cache, "-L"))
        estate.kdc.send_signal(signal.SIGSTOP)
        refused(estate.ours(profile, "topic", "list"), "no KDC has answered", "start the KDC")
        estate.stop()
        refused(estate.ours(profile, "topic", "list"), "Cannot contact any KDC", "start the KDC")
        node.stop()
        node.start()
        good(estate.kcat(node, cache, "-L"))
        good(estate.ours(estate.cached(node, cache), "topic", "list"))


def wrong_profiles(estate):
    with estate.node() as node:
        start, keytab = f"bootstrap = '{by_name(node.bootstrap['core'])}'\nmechanism = 'GSSAPI'\n", estate.keytab("ann")
        good(estate.ours(estate.file(start), "topic", "list", KRB5CCNAME=estate.tickets("ann")))
        estate.rotate("bob", estate.keytab("bob").with_name("newer"))
        estate.keytab("HTTP/localhost")
        estate.rotate("HTTP/localhost", estate.keytab("kafka/localhost"))
        logged(node, "a changed file is in use")
        for more, part in (("", "run kinit"), (f"keytab_file = '{keytab}'\nuser = 'bob'", "has no key"),
                           (f"keytab_file = '{estate.keytab('bob')}'", "current key"),
                           (f"keytab_file = '{keytab}'\nservice_name = 'none'", "the service's name"),
                           (f"keytab_file = '{keytab}'\nservice_name = 'HTTP'", "Authentication failed")):
            refused(estate.ours(estate.file(start + more), "topic", "list"), part)
        logged(node, "a login failed", "HTTP/localhost", "sasl.kerberos.service.name")


CASES = [from_kafka, renewal, stale_key, kdc_away, wrong_profiles]
