"""One incident for each runbook. A function has the name of its page."""

import functools
import json
import os
import shutil
import signal
import socket
import threading

from lab import SETTINGS, call, eventually
from runbook import Runbook

ALL = {}


def incident(provoke):
    """Registers a case. It fails unless an alert of its page fired, and each block of the page ran."""
    name = provoke.__name__.replace("_", "-")

    @functools.wraps(provoke)
    def case(lab):
        book = Runbook(lab, name)
        book.set(TOPIC="orders")
        provoke(lab, book)
        assert book.alerts and not book.left, f"these blocks never ran: {book.left}"
    ALL[name] = case
    return case


def serving(lab, count=3, settings=None):
    """A healthy cluster with ten records in `orders`."""
    if not lab.nodes:
        lab.configured(count, settings)
    first = lab.start()[0]
    first.must("streambus topic create orders --partitions=3")
    first.write("orders", 10)
    first.await_healthy()
    return lab.nodes


def records(node, topic="orders"):
    return int(node.must(f"streambus topic consume {topic} --format='%o\\n' 2>/dev/null | wc -l"))


def secured(lab, days=825):
    """A node that is alone, with the files of `security init`. Commands act as its admin."""
    [node] = lab.configured(1)
    node.must(f"streambus security init --dir=secure --hosts=node-0 --days={days}\n"
              "cp -p secure/node-node-0.{pem,key} secure/admin.password /etc/streambus")
    node.configure({
        "listeners.main.advertised_host": "node-0", "listeners.main.sasl": ["SCRAM-SHA-256", "SCRAM-SHA-512"],
        "listeners.main.tls_cert_file": "node-node-0.pem", "listeners.main.tls_key_file": "node-node-0.key",
        "security.authorize": True, "security.admin_user": "admin", "security.admin_password_file": "admin.password",
        "security.reload_interval_ms": 500, "security.allow_clear_text_http": True, "audit.output": "file",
    })
    lab.environment["STREAMBUS_PROFILE"] = str(node.home / "secure/admin.profile")
    return serving(lab)[0]


@incident
def outage(lab, book):
    first, _, last = serving(lab)
    first.must("streambus topic create solo --partitions=3 --replication-factor=1\n"
               "streambus topic alter orders --set min.insync.replicas=3")
    first.write("solo", 30)
    last.kill()
    book.fires("StreamBusOfflinePartitions", "StreamBusUnderMinInSync")
    book.shows(first, "nodes down: 2", r"without a leader: solo \(", "min.insync.replicas")
    book.is_not_recovered(first)
    assert first.run("echo a | streambus topic produce orders --timeout=2")[0] == 1
    book.do(first, "Accept records with fewer replicas")
    first.write("orders", 1)
    book.do(last, "Start the nodes")
    book.is_recovered(first)
    assert (records(last), records(last, "solo")) == (11, 30)


@incident
def lost_quorum(lab, book):
    first, *others = serving(lab)
    for node in others:
        node.kill()
    book.fires("StreamBusNoController")
    book.shows(first, "cut-off: no controller answers", "must run and reach each other: 0, 1, 2")
    book.is_not_recovered(first)
    for node in others:
        book.do(node, "Start the voters")
    book.is_recovered(first)

    for node in others:
        node.kill()
        shutil.rmtree(node.data)
    book.fires("StreamBusNoController")
    book.shows(first, "nothing was changed", heading="Go on without them")
    book.do(first, "Confirm it")
    first.await_ready()
    for node in others:
        node.start()
    book.is_recovered(first)
    assert records(others[0]) == 10


@incident
def damage(lab, book):
    # A node that is alone can't restore a block, and the repair drops records.
    [node] = serving(lab, 1, {"storage.scrub_bytes_per_second": "256MiB", "storage.scrub_interval_ms": 1000})
    node.write("orders", 6_000, size=1_000)
    node.must("systemctl stop streambus")
    table = max(node.data.glob("lane-0/*.tbl"), key=lambda path: path.stat().st_size)
    with table.open("r+b") as file:
        file.seek(table.stat().st_size // 2)
        file.write(b"rot")
    node.start()
    book.fires("StreamBusDamage")
    book.shows(node, f"storage is degraded: .*{table.name}", '"level":"ERROR"')
    book.is_not_recovered(node)
    book.shows(node, "orders", "--yes", heading="See what is lost")
    book.do(node, "Repair")
    book.is_recovered(node)
    assert 3_000 < records(node) < 6_010


@incident
def failed_disk(lab, book):
    [node] = lab.configured(1)
    second, away = node.data.with_name("second"), node.data.with_name("away")
    node.configure({"data.dirs": [str(node.data), str(second)]})
    serving(lab)
    for heading in ["Bring the disk back", "Replace the disk"]:
        node.must("systemctl stop streambus")
        second.rename(away)
        node.start()
        book.fires("StreamBusDiskFailed")
        book.shows(node, "second +failed", "a disk has failed")
        book.is_not_recovered(node)
        if heading == "Bring the disk back":
            away.rename(second)
        book.do(node, heading)
        book.is_recovered(node)
        assert records(node) == 10 or heading == "Replace the disk"


@incident
def full_disk(lab, book):
    [node] = lab.configured(1, {"storage.min_free_bytes": "24MiB"})
    call("mount", "-t", "tmpfs", "-o", "size=192m", "tmpfs", node.data.parent)
    serving(lab)
    code, output = node.run("seq -f %01000.0f 300000 | streambus topic produce orders --timeout=3")
    assert code != 0 and "KAFKA_STORAGE_ERROR" in output, output
    book.fires("StreamBusDiskFull", "StreamBusDiskLow")
    book.shows(node, "storage is unhealthy: produce is refused", 'streambus_topic_log_bytes{topic="orders"} [1-9]')
    book.is_not_recovered(node)
    book.set(BYTES="5MiB")
    book.do(node, "Keep less of a topic")
    book.is_recovered(node)
    node.write("orders", 1)


@incident
def breach(lab, book):
    node = secured(lab)
    profile = 'bootstrap = "node-0:9092"\nca_file = "secure/ca.pem"\nuser = "shop"\npassword = "{}"\n'
    for name, password in [("stolen", "correct horse"), ("guessed", "battery staple")]:
        (node.home / f"{name}.profile").touch(0o600)
        (node.home / f"{name}.profile").write_text(profile.format(password))
    node.must("echo 'correct horse' | streambus user create shop\n"
              "streambus acl create --user=shop --operation=all --topic=orders\nstreambus topic create payroll")
    thief = "streambus --profile=./stolen.profile"
    node.must(f"{thief} topic alter orders --set retention.ms=1d")
    ends = [node.repeat(command, 0.2) for command in
            [f"{thief} topic consume payroll", "streambus --profile=./guessed.profile topic list"] * 2]
    book.set(SUSPECT="shop")
    book.fires("StreamBusLoginFailures", "StreamBusDenials")
    book.shows(node, "denial User:shop 10.0.0.1 payroll", "login User:shop", '"event":"change".*retention.ms')
    book.is_not_recovered(node)
    for end in ends:
        end()
    node.must(f"{thief} topic consume orders")
    book.do(node, "Deny the user everything")
    assert "may not see" in node.run(f"{thief} topic consume orders")[1]
    book.do(node, "Delete its password")
    assert node.run(f"{thief} topic list")[0] == 1
    book.is_recovered(node)


@incident
def node_down(lab, book):
    first, _, last = serving(lab)
    last.kill()
    book.fires("StreamBusNodeDown", "StreamBusNodeOutOfService")
    book.shows(first, r"2 +voter +down")
    book.shows(last, "inactive", '"level"', heading="On the node itself")
    book.is_not_recovered(last)
    first.write("orders", 10)
    book.do(last, "Start it")
    book.is_recovered(last)
    assert records(last) == 20


@incident
def network_partition(lab, book):
    *others, last = serving(lab)
    # Its packets for the other nodes go to a network card that does not exist. Prometheus still reaches it.
    for node in others:
        last.must(f"ip neighbour replace {node.address} lladdr 02:00:00:00:00:01 nud permanent dev eth0")
    book.set(PEER="node-0:9093", NODE=last.number)
    book.fires("StreamBusNodeCutOff")
    book.shows(last, "cut-off", "can't reach another node", r"(?m)^closed")
    book.is_not_recovered(last)
    others[0].write("orders", 10)
    last.must("ip neighbour flush dev eth0 nud all")
    others[0].await_healthy()
    book.do(others[0], "If the link comes and goes")
    book.do(others[0], "Once it is stable")
    book.is_recovered(last)
    book.shows(last, r"(?m)^open")
    assert records(last) == 20


@incident
def under_replicated(lab, book):
    first, _, last = serving(lab)
    first.must("streambus topic alter orders --set leader.replication.throttled.replicas='*'\n"
               "streambus cluster config set leader.replication.throttled.rate=1000")
    last.must("systemctl stop streambus")
    first.write("orders", 6_000, size=1_000)
    last.start()
    last.await_ready()
    book.fires("StreamBusUnderReplicated")
    book.shows(first, "with replicas out of sync: orders", r"lag_records\S+ [1-9]", "throttled.replicas")
    book.is_not_recovered(first)
    book.do(first, "Remove a forgotten throttle")
    book.is_recovered(first)


@incident
def high_latency(lab, book):
    # Another process seems to take the CPU of a follower: it runs for only a moment in each second.
    first, _, slow = serving(lab, settings={"cluster.session_timeout_ms": 10_000})
    pid, is_calm = slow.pid, threading.Event()

    def starve():
        while not is_calm.wait(0.1):
            os.kill(pid, signal.SIGSTOP)
            is_calm.wait(0.9)
            os.kill(pid, signal.SIGCONT)
    neighbour = threading.Thread(target=starve, daemon=True)
    neighbour.start()
    first.repeat("seq 3 | streambus topic produce orders", 0.2)
    book.set(NODE=slow.number)
    book.fires("StreamBusHighLatency")
    book.shows(first, r'"stage":"queue"},"(0\.[5-9]|[1-9])', '"core":"0"', "controller", "replication")
    eventually("the proof fails", lambda: book.is_not_recovered(first) or True)
    is_calm.set()
    neighbour.join()
    slow.await_healthy()
    book.do(slow, "Take a slow node out")
    book.do(slow, "Bring it back")
    book.is_recovered(first)


@incident
def error_rate(lab, book):
    [node] = serving(lab, 1)
    node.must("streambus topic alter orders --set max.message.bytes=1000")
    # The command line would ask for the limit first.
    node.repeat("seq -f %02000.0f 20 | kcat -P -b 127.0.0.1 -t orders -X batch.num.messages=1", 0.5)
    book.fires("StreamBusErrorRate")
    book.shows(node, "MESSAGE_TOO_LARGE [0-9]")
    book.is_not_recovered(node)
    book.set(BYTES="4MiB")
    book.do(node, "Allow larger records")
    book.is_recovered(node)
    assert records(node) > 10


@incident
def memory_growth(lab, book):
    # The machine seems to have 256 MiB, and the setting allows more.
    lab.pretend("/proc/meminfo", "MemTotal: 262144 kB\n")
    [node] = serving(lab, 1, {"storage.memtables_kept_bytes": "300MiB"})
    node.write("orders", 250_000, size=1_000)
    book.fires("StreamBusHighMemory")
    book.shows(node, r"streambus_memtables_kept_bytes 2\d\d", "streambus_memory_limit_bytes 256", '"requests":')
    book.is_not_recovered(node)
    book.do(node, "Keep the evidence")
    assert "memtables_kept" in (node.home / "stats.json").read_text()
    node.configure({"storage.memtables_kept_bytes": "16MiB"})
    book.do(node, "Restart with a lower limit")
    node.await_ready()
    node.write("orders", 250_000, size=1_000)
    book.is_recovered(node)


@incident
def connections(lab, book):
    [node] = serving(lab, 1, {"limits.connections_max": 100})
    leaked = [socket.create_connection((node.host, 9092)) for _ in range(95)]
    book.fires("StreamBusManyConnections")
    book.shows(node, "network is degraded: 9. connections", r"9\d 10\.0\.0\.254")
    book.is_not_recovered(node)
    node.configure({"limits.connections_per_ip_max": 20})
    book.do(node, "Limit each address")
    node.await_ready()
    leaked += [socket.create_connection((node.host, 9092)) for _ in range(95)]
    book.is_recovered(node)
    assert records(node) == 10


@incident
def consumer_lag(lab, book):
    [node] = serving(lab, 1)
    node.must("streambus topic consume orders --group=billing")
    node.write("orders", 20_000)
    end = node.repeat("seq 100 | streambus topic produce orders", 0.5)
    book.set(GROUP="billing")
    book.fires("StreamBusGroupLagGrowing")
    book.shows(node, "Empty", r"orders +0 ")
    book.is_not_recovered(node)
    book.do(node, "Gain time")
    book.do(node, "Skip the backlog")
    book.is_recovered(node)
    end()


TENANT_LISTENER = {"listeners.shop.tenant": "shop", "listeners.shop.host": "0.0.0.0", "listeners.shop.port": 9192}


def tenant_with_records(node):
    """Creates the tenant of `TENANT_LISTENER`, and fills its quota of stored bytes."""
    node.must("streambus tenant create shop --stored-bytes=10000")
    eventually("the tenant is served", lambda: node.must("streambus topic create sales -b 127.0.0.1:9192") or True)
    node.write("sales", 1, size=10_000, flags="-b 127.0.0.1:9192")


@incident
def tenant_quota(lab, book):
    [node] = serving(lab, 1, TENANT_LISTENER)
    tenant_with_records(node)
    book.set(TENANT="shop", QUOTA="stored-bytes", LIMIT=1_000_000)
    book.fires("StreamBusTenantNearQuota")
    book.shows(node, r"stored_bytes .* 10\d %")
    book.is_not_recovered(node)
    book.do(node, "Raise the quota")
    book.is_recovered(node)


@incident
def mirror_lag(lab, book):
    for node in lab.machines(2):
        node.configure({**SETTINGS, "data.dir": node.data, "listeners.main.advertised_host": node.host,
                        "admin.anonymous": "change"})
    source, mirror = lab.start()
    source.must("streambus topic create orders --partitions=1")
    # With old records and a low limit, the lag is above a minute at once.
    old = [{"value": "x" * 50_000, "timestamp_ms": 1_000_000_000_000}]
    (source.home / "old.json").write_text(json.dumps({"records": old}))
    source.must("for _ in $(seq 20); do curl -sf -o /dev/null -H 'Content-Type: application/json' -d @old.json "
                "http://127.0.0.1:9644/api/v1/topics/orders/records; done")
    mirror.must("streambus mirror create dr --source=node-0:9092 --bandwidth=1KiB")
    book.set(LINK="dr")
    book.fires("StreamBusMirrorLagging")
    book.shows(mirror, "limit +1.0 KiB", r"orders +mirroring +1 +1\d")
    book.do(mirror, "Lift a pause and a limit")
    book.is_recovered(mirror)
    source.must("streambus topic delete orders --yes\nstreambus topic create orders")
    book.fires("StreamBusMirrorStopped")
    book.shows(mirror, "orders +stopped .*created again")
    book.is_not_recovered(mirror)
    book.do(mirror, "Copy a topic anew")
    book.is_recovered(mirror)


@incident
def tiered_storage(lab, book):
    [node] = lab.configured(1)
    store, copy = node.data.with_name("store"), node.data.with_name("copy")
    node.configure({"tiering.url": f"file://{store}", "tiering.upload_age_ms": 100})
    serving(lab)
    for topic, heading, left in [("ticks", "Put a file back", 20), ("quotes", "Give records up", 10)]:
        earlier = set(store.glob("*/data/*/0/*"))
        node.must(f"streambus topic create {topic} -p 1 -c remote.storage.enable=true -c local.retention.ms=1")
        for end in [10, 20]:
            node.write(topic, 10)
            is_remote = f"streambus tier status {topic} --format=json | jq -e '.partitions[0].local_start == {end}'"
            eventually("only the store has the records", functools.partial(node.must, is_remote))
        [lost] = set(store.glob(f"*/data/*/0/{10:020}-*")) - earlier
        name = lost.relative_to(store)
        os.renames(lost, copy / name)
        lost.write_bytes(b"rot" + (copy / name).read_bytes()[3:])
        book.set(TOPIC=topic, STORE=store, COPY=copy, FILE=name, PARTITION=0, OFFSET=10)
        book.is_not_recovered(node)
        book.fires("StreamBusTierUnreadable")
        book.shows(node, f"{topic}-0", lost.name, 'cause="damaged"')
        book.do(node, heading)
        book.is_recovered(node)
        assert records(node, topic) == left


@incident
def certificate(lab, book):
    node = secured(lab, days=5)
    book.fires("StreamBusCertificateExpiring")
    book.shows(node, r"listeners.main.tls_cert_file expires in \d days")
    (node.home / "etc/node-node-0.pem").write_text("half a file")
    book.fires("StreamBusReloadFailed")
    book.shows(node, "fail +security")
    book.is_not_recovered(node)
    book.set(SECURE="secure", HOST="node-0")
    book.do(node, "Renew")
    book.is_recovered(node)
    assert records(node) == 10
