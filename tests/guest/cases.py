"""What only a server with several sockets, real disks and systemd can show. Each case starts a new node."""

import json
import pathlib

from guest import NUMA_NODES
from lib import batches, wire
from server import FILES, Server

CONTROL_CPU = 0
CORES = 7
# Lines of 1 KiB, for `topic produce`.
RECORDS = "seq -f %01023.0f {count}"
LIMIT_MIB = 512
# Together they are larger than the limit.
LARGE_REQUESTS = 6
LARGE_REQUEST_PARTITIONS = 90


def core_cpu(core: int) -> int:
    return core + 1


def numa_node(cpu: int) -> int:
    return next(node for node, cpus in enumerate(NUMA_NODES) if cpu in cpus)


def worker_cpus(core: int) -> frozenset[int]:
    return NUMA_NODES[numa_node(core_cpu(core))] - {CONTROL_CPU}


def write_files(folder: pathlib.Path) -> None:
    """Writes what the cases read from `FILES`."""
    batch = batches.batch([(None, bytes(1_000_000))])
    partitions = [{"index": index, "records": batch} for index in range(LARGE_REQUEST_PARTITIONS)]
    values = {"acks": -1, "timeout_ms": 600_000, "topic_data": [{"name": "large", "partition_data": partitions}]}
    (folder / "large-request").write_bytes(wire.request(wire.apis()["Produce"], 7, values))


def records_survive_a_restart(server: Server) -> None:
    server.start_new()
    server.run("runuser -u streambus -- streambus check --config /etc/streambus/streambus.toml")
    records = RECORDS.format(count=2_000)
    server.run(f"streambus topic create kept --partitions {CORES}; {records} | streambus topic produce kept")
    server.run("systemctl stop streambus")
    assert server.unit_property("Result") == "success"
    server.start()
    server.run(f"streambus topic consume kept | sort | cmp - <({records})")
    log = server.log()
    assert "io        io_uring" in log and "refuses" not in log, log


def threads_keep_to_their_cpus(server: Server) -> None:
    server.run("install -m 600 -o streambus <(echo a-long-password) /etc/streambus/password")
    server.start_new("""
        cluster.address = "127.0.0.1:9093"
        listeners.main.sasl = ["PLAIN"]
        security.admin_user = "admin"
        security.admin_password_file = "/etc/streambus/password"
    """)
    server.run("""
        streambus profile create admin --mechanism PLAIN --user admin --password-file /etc/streambus/password
        export STREAMBUS_PROFILE=admin
        streambus user create shop --password-file /etc/streambus/password
        streambus profile create shop --mechanism PLAIN --user shop --password-file /etc/streambus/password
        STREAMBUS_PROFILE=shop streambus topic list
        rm -r ~/.config/streambus
    """)
    threads = server.threads()
    shared = frozenset.union(*NUMA_NODES) - {CONTROL_CPU}
    expected = {"off-core": shared, "control": {CONTROL_CPU}}
    for core in range(CORES):
        [thread] = (one for one in threads if one.name == f"core-{core}")
        expected |= {thread.name: {core_cpu(core)}, f"iou-wrk-{thread.id}": worker_cpus(core)}
    for thread in threads:
        if thread.name in expected or not thread.name.startswith("iou-wrk-"):
            assert thread.cpus == expected.get(thread.name, {CONTROL_CPU}), thread
    names = [thread.name for thread in threads]
    assert set(expected) <= set(names), names
    assert names.count("off-core") == 4, names


def assert_memory_is_local(server: Server) -> None:
    """Writes to one core of each NUMA node. Its log memory must grow on that node."""
    server.run(f"streambus topic create local --partitions {CORES}")
    partitions = json.loads(server.run("streambus partition list local --format json"))
    # On node 0, the id of a broker is the number of its core.
    led_by = {one["leader"]: one["partition"] for one in partitions}
    for core in (0, CORES - 1):
        own = numa_node(core_cpu(core))
        before = server.heap_mib()
        server.run(f"{RECORDS.format(count=12 << 10)} | streambus topic produce local --partition {led_by[core]}")
        grown = [now - then for now, then in zip(server.heap_mib(), before, strict=True)]
        print(f"  core {core} is on NUMA node {own}; the nodes have grown by {grown[0]:.1f} and {grown[1]:.1f} MiB")
        # Other threads may take a huge page or two meanwhile.
        assert grown[own] >= 12 and grown[1 - own] <= 5
    # The kernel's NUMA balancing takes a core's pages to any thread with the default policy that reads them.
    assert server.memory_policies() == {"local"}


def memory_is_local_with_io_uring(server: Server) -> None:
    server.start_new('node.io = "uring"')
    assert_memory_is_local(server)


def memory_is_local_with_epoll(server: Server) -> None:
    server.start_new('node.io = "epoll"')
    assert_memory_is_local(server)
    found = {thread.cpus for thread in server.threads() if thread.name == "files"}
    assert found == {worker_cpus(core) for core in range(CORES)}, found


def the_memory_limit_holds(server: Server) -> None:
    server.start_new('listeners.main.advertise = "node"', unit=f"MemoryMax={LIMIT_MIB}M")
    assert f"{LIMIT_MIB} MiB, the limit of the control group" in server.log()
    server.run(f"streambus topic create large --partitions {LARGE_REQUEST_PARTITIONS}")
    # The node may delay a request, or refuse it and close the connection.
    server.run(f"""
        for _ in $(seq {LARGE_REQUESTS}); do
          (exec 3<>/dev/tcp/127.0.0.1/9092; cat {FILES}/large-request >&3; head -c 4 <&3) &
        done
        wait
    """)
    assert server.unit_property("Result") == "success", f"the unit has ended: {server.unit_property('Result')}"
    server.run("""
        grep -x 'oom_kill 0' /sys/fs/cgroup/system.slice/streambus.service/memory.events
        streambus topic create after
        echo alive | streambus topic produce after
        streambus topic consume after | grep -x alive
    """)


CASES = (
    records_survive_a_restart,
    threads_keep_to_their_cpus,
    memory_is_local_with_io_uring,
    memory_is_local_with_epoll,
    the_memory_limit_holds,
)
