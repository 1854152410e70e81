"""A listener with GSSAPI."""

import base64
import http.server
import os
import random
import secrets
import shutil
import threading
import time
from unittest import mock

from bare_login import BareLogin, is_served
from estate import CORES, audited, by_name, good, logged, refused
from launcher import wait_until
from realm import FAR, HOME, SERVICE

ACLS = {"security.authorize": True, "security.super_users": "User:ANONYMOUS"}


def clients(estate):
    """Each client reaches all cores with the fewest rights, also when sessions are short."""
    with estate.node(ACLS | {"security.reauthenticate_ms": 3_000}) as node:
        estate.operate(node, "topic", "create", "t", f"--partitions={CORES}")
        profile, cache = estate.properties(node.bootstrap["core"], "ann/host"), estate.tickets("ann")
        refused(estate.ours(profile, "topic", "produce", "t", text="no"), "may not see")
        estate.operate(node, "acl", "create", "--user=ann", "--operation=read,write", "--topic=t")
        good(estate.java("Writer", profile, 5))
        ports = [event["port"] for event in audited(node, f'"credential":"ann/host@{HOME}"', "User:ann", "producer-1")]
        assert len(ports) > len(set(ports)) >= CORES, f"no connection logged in again: {ports}"
        good(estate.kcat(node, cache, "-P", "-t", "t", text="kcat\n"))
        good(estate.ours(profile, "topic", "produce", "t", text="ours"))
        for done in (estate.kcat(node, cache, "-Cqe", "-t", "t"), estate.ours(profile, "topic", "consume", "t")):
            lines = good(done).splitlines()
            assert [lines.count(one) for one in ("java", "kcat", "ours")] == [5 * CORES, 1, 1], lines
        assert "a login failed" not in node.output() and node.stop() == 0


def over_http(estate):
    """A ticket opens the admin port to a super user, and only once."""
    settings = ACLS | {"security.super_users": "User:root", "admin.anonymous": "refuse"}
    with estate.node(settings) as node:
        def bundle(name, admin=node.admin):
            profile = estate.properties(node.bootstrap["core"], name)
            return estate.ours(profile, "debug", "bundle", "--seconds=1", "--admin", by_name(admin),
                               "--output", estate.home / f"{secrets.token_hex(4)}.tar.gz")

        packed = good(bundle("root"))
        assert packed.count("left out") == packed.count("profiling is off"), packed
        audited(node, "HTTP Kerberos", "User:root")
        refused(bundle("ann"), "only admins")
        seen = []

        class Listener(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                seen.append(self.headers["Authorization"])
                self.send_error(401)

            def log_message(self, *_):
                pass

        with http.server.HTTPServer(("127.0.0.1", 0), Listener) as server:
            threading.Thread(target=server.serve_forever).start()
            bundle("root", f"127.0.0.1:{server.server_port}")
            server.shutdown()
        first, second = [header for header in seen if header][:2]
        statuses = [node.exchange("GET /debug/settings", headers={"Authorization": first})[0] for _ in range(2)]
        assert statuses == [200, 401], statuses
        # The ticket of one pass with the signature of another.
        one, other = (base64.b64decode(header.split()[1]) for header in (first, second))
        mixed = base64.b64encode(one[:1 + one[0]] + other[1 + other[0]:]).decode()
        assert node.exchange("GET /debug/settings", headers={"Authorization": f"Kerberos {mixed}"})[0] == 401


def rotated_keys(estate):
    with estate.node() as node:
        keytab, newer = estate.keytab(SERVICE), estate.home / "newer"
        old = estate.cached(node, estate.tickets("ann"))
        good(estate.ours(old, "topic", "list"))
        shutil.copy(keytab, newer)
        estate.rotate(SERVICE, newer)
        estate.all_are_refused(node, "ann", "kvno 3", "put the KDC's current key")
        keytab.write_bytes(newer.read_bytes()[:-9])
        logged(node, "is cut or damaged", "old content stays")
        good(estate.ours(old, "topic", "list"))
        newer.replace(keytab)
        logged(node, "a changed file is in use")
        good(estate.java("Writer", estate.properties(node.bootstrap["core"], "ann"), 1))
        good(estate.kcat(node, estate.tickets("ann"), "-L"))
        good(estate.ours(old, "topic", "list"))
        estate.run("kadmin.local", "ktremove", "-k", keytab, SERVICE, "old")
        wait_until("the old key fails", lambda: "Authentication failed" in estate.ours(old, "topic", "list").stdout)


def clocks(estate):
    """Clients do not send a ticket that they know to have expired, so their clocks and the KDC's run behind."""
    library = good(estate.attempt("faketime", "-m", "now", "printenv", "LD_PRELOAD")).strip()
    for behind, *parts in (("-10m", "Clock skew", "synchronize the clocks"), ("-2d", "expired", "run kinit")):
        variables = {"LD_PRELOAD": library, "FAKETIME": behind, "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                     "FAKETIME_FORCE_MONOTONIC_FIX": "0"}
        with estate.node() as node, mock.patch.dict(os.environ, variables):
            estate.stop()
            estate.start()
            estate.all_are_refused(node, "ann", *parts)


def foreign_realm(estate):
    with estate.node() as node:
        estate.all_are_refused(node, "ann", f"ann@{FAR}", "add one to security.kerberos_principal_rules", realm=FAR)
    with estate.node({"security.kerberos_principal_rules": f"RULE:[1:far-$1@$0](.*@{FAR})s/@.*//,DEFAULT"}) as node:
        good(estate.java("Writer", estate.properties(node.bootstrap["core"], "ann", FAR), 1))
        good(estate.kcat(node, estate.tickets("ann", FAR), "-L"))
        assert {event["principal"] for event in audited(node, '"login"')} == {"User:far-ann"}


def names(estate):
    """Only the listener selects a tenant, and only a setting selects the first admin."""
    admin = {"security.admin_user": "admin", "security.admin_password_file": estate.file("hush")}
    with estate.node(admin) as node:
        estate.operate(node, "tenant", "create", "shop", "--topics=1")
        shop, first = (estate.properties(node.bootstrap["core"], name) for name in ("shop/boss", "admin"))
        good(estate.ours(shop, "topic", "create", "outside"))
        assert "outside" in estate.operate(node, "topic", "list")
        refused(estate.ours(first, "topic", "list"), "Authentication failed")
        logged(node, "a login failed", "security.super_users")
        for settings, sees in (({"security.super_users": "admin"}, True), ({"listeners.core.tenant": "shop"}, False)):
            node.stop()
            node.configure(settings)
            node.start()
            assert ("outside" in good(estate.ours(first, "topic", "list"))) == sees
        good(estate.ours(shop, "topic", "create", "one"))
        refused(estate.ours(shop, "topic", "create", "two"), "quota")


def quotas(estate):
    with estate.node() as node:
        estate.operate(node, "topic", "create", "t")
        estate.operate(node, "quota", "set", "--user=ann", "--producer-byte-rate=20000")
        cache, began = estate.tickets("ann/host"), time.monotonic()
        good(estate.kcat(node, cache, "-P", "-t", "t", "-Xbatch.num.messages=10", text=f"{'x' * 999}\n" * 140))
        assert time.monotonic() - began > 4, "the bytes of 7 s were not slowed"


def bare_frames(estate):
    """A login without a handshake works once. No damaged one ends the node."""
    os.environ["KRB5CCNAME"], chance = estate.tickets("ann"), random.Random(1)
    without_realm = estate.file(estate.config.read_text().replace("default_realm", "#"))
    with estate.node({"security.failed_login_delay_ms": 0, "KRB5_CONFIG": without_realm}) as node:
        login, address = BareLogin(), node.bootstrap["core"]
        assert [is_served(login.send(address)) for _ in range(CORES)] == [True] + [False] * (CORES - 1)
        logged(node, "a login failed", "recorded login")
        for turn in range(300):
            login, part = BareLogin(), ("ticket", "choice")[turn % 2]
            sound = getattr(login, part)
            kept = chance.randrange(1, len(sound) - 8)
            setattr(login, part, sound[:kept] + chance.randbytes(chance.choice([0, len(sound) - kept, 70_000])))
            assert not is_served(login.send(address)), turn
        assert all(map(is_served, [BareLogin().send(address) for _ in range(200)]))


def check(estate):
    words = [estate.binary, "check", "--data-dir", estate.home / "data", "--set=listeners.main.sasl=GSSAPI",
             f"--set=security.kerberos_keytab_file={estate.keytab(SERVICE)}"]
    assert "a host in the keytab" in estate.attempt(*words).stdout
    assert "keytab" not in estate.attempt(*words, "--set=listeners.main.advertised_host=localhost").stdout
    refused(estate.attempt(*words, KRB5_CONFIG=str(estate.file("[libdefaults"))), "KRB5_CONFIG")
    (estate.home / "libgssapi_krb5.so.2").touch()
    refused(estate.attempt(*words, LD_LIBRARY_PATH=str(estate.home)), "libgssapi-krb5-2")


CASES = [clients, over_http, rotated_keys, clocks, foreign_realm, names, quotas, bare_frames, check]
