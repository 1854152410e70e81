"""Stock share consumers, and Kafka's three share tools. All of it holds for Apache Kafka too, with `--bootstrap`.

A program takes the broker, the name of its topic and group, the acquire mode, and the number of deliveries to wait for.
It prints the partition, offset, delivery count and value of each, and acknowledges as the value says: it rejects
`reject`, releases `retry` once and `poison` always, and renews `slow` before it accepts it."""

import subprocess
import uuid

from lib import batches, tools, wire
from lib.cluster import wait_until
from lib.compare_cases import produce
from lib.compare_shares import configure, positions
from lib.java_tools import CALL_S, Call, Tools, judge
from lib.outcome import Outcome

NAME = "shares"
PARTITIONS, LIMIT = 4, 3
VALUES = ["retry", "reject", "poison", "slow", *["fine"] * 6]
EXPECTED = sorted(f"{partition} {offset} {count + 1} {value}" for partition in range(PARTITIONS)
                  for offset, value in enumerate(VALUES * 2)
                  for count in range({"retry": 2, "poison": LIMIT}.get(value, 1)))
PROGRAMS = {
    "java": lambda: ["java", "-XX:TieredStopAtLevel=1", "-cp", tools.java_classpath(), "Shares"],
    "franz-go": lambda: [tools.go_programs() / "shares"],
    "confluent-kafka-python": lambda: [tools.python(), tools.HERE / "python" / "share_member.py"],
}
GROUPS = "consumer.group.ShareGroupCommand"
CALLS = [
    Call("console consumer", r"Delivery:1\s+poison.*total of 80 messages", "consumer.ConsoleShareConsumer",
         "--topic {t} --group {t} --max-messages 80 --formatter-property print.delivery=true"),
    Call("list", r"{t} +Empty", GROUPS, "--list --state"),
    Call("reset", r"{t} +3 +0\s", GROUPS, "--reset-offsets --group {t} --topic {t} --to-earliest --execute"),
    Call("offsets and lag", r"{t} +3 +0 +20\s", GROUPS, "--describe --group {t}"),
    Call("performance", r", 80, ", "ShareConsumerPerformance",
         "--topic {t} --group {t} --num-records 80 --timeout 50000"),
    Call("state", r"Empty +0\s", GROUPS, "--describe --state --group {t}"),
    Call("delete offsets", r"{t} +Successful", GROUPS, "--delete-offsets --group {t} --topic {t}"),
    Call("delete", "was successful", GROUPS, "--delete --group {t}"),
]
APIS = wire.apis()


def ask(address, api, version, values):
    with wire.Connection(address) as connection:
        return connection.ask(APIS[api], version, values)


def prepare(address):
    """Fills a new topic, and returns its name. Each partition has a plain batch and a compressed one."""
    name = f"shares-{uuid.uuid4().hex[:8]}"
    ask(address, "IncrementalAlterConfigs", 1, configure(name, LIMIT))
    ask(address, "CreateTopics", 7, {"timeout_ms": 10_000, "topics": [
        {"name": name, "num_partitions": PARTITIONS, "replication_factor": -1,
         "configs": [{"name": "retention.ms", "value": "-1"}]}]})
    brokers = [f"{one['host']}:{one['port']}" for one in ask(address, "Metadata", 12, {"topics": []})["brokers"]]

    def write(request):
        wait_until("a leader takes the records", lambda: any(
            not ask(one, "Produce", 9, request)["responses"][0]["partition_responses"][0]["error_code"]
            for one in brokers))
    for partition in range(PARTITIONS):
        for codec in (0, 1):
            write(produce(partition, batches.batch([(None, value.encode()) for value in VALUES], codec=codec), name))
    return name


def consume(command, address, mode):
    """Returns what is wrong, or nothing."""
    name = prepare(address)
    try:
        done = subprocess.run([*command, address, name, mode, str(len(EXPECTED))], capture_output=True, text=True,
                              timeout=CALL_S, check=False, env=tools.quiet_environment())
    except subprocess.TimeoutExpired as error:
        count = len((error.stdout or b"").splitlines())
        return f"{count} of {len(EXPECTED)} deliveries in {CALL_S} s: {error.stderr!r:.300}"
    lines = sorted(done.stdout.splitlines())
    if done.returncode or lines != EXPECTED:
        return f"these differ: {sorted(set(lines) ^ set(EXPECTED))[-5:]} {' '.join(done.stderr.split())[-400:]}"
    found = ask(address, "FindCoordinator", 3, {"key": name})
    answer = ask(f"{found['host']}:{found['port']}", "DescribeShareGroupOffsets", 1, positions(name))
    lags = [one["lag"] for topic in answer["groups"][0]["topics"] for one in topic["partitions"]]
    return "" if lags == [0] * PARTITIONS else f"the lags are {lags}"


def run(bootstrap, logs):
    """`bootstrap` has the address of each listener. The first gets both acquire modes, and the tools."""
    first = next(iter(bootstrap))
    try:
        for client, program in PROGRAMS.items():
            command = program()
            for listener, mode in [*((one, "batch_optimized") for one in bootstrap), (first, "record_limit")]:
                if (client, mode) != ("confluent-kafka-python", "record_limit"):
                    why = consume(command, bootstrap[listener], mode)
                    yield Outcome(f"{NAME} {client} ({mode}, {listener})", "FAIL" if why else "PASS", why)
        with (logs / "share-tools.log").open("w", encoding="utf-8") as log:
            names, java = {"t": prepare(bootstrap[first]), "server": bootstrap[first]}, Tools(log)
            for call in CALLS:
                yield Outcome(f"{NAME} tools: {call.name}", *judge(call, names, java))
    except (tools.Missing, tools.Broken) as error:
        yield Outcome(NAME, "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))
