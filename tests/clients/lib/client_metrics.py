"""Client metrics (KIP-714) from stock clients. Java and librdkafka each run a quick producer, an idle consumer and a
busy one. Java also runs a producer that lingers, which librdkafka would not report, and a busy share consumer. The
broker must say which are slow, and where."""

import contextlib
import subprocess

from lib import kafka, tools
from lib.cluster import wait_until
from lib.java_tools import Call, Tools, judge
from lib.outcome import Outcome
from lib.shares import ask

NAME = "client-metrics"
SETTINGS = {"STREAMBUS_CLIENTS__METRICS": "true"}
TOOL = "ClientMetricsCommand"
LIMIT_S = 120
CREATE = [
    Call("alter", "Altered client metrics config for all", TOOL,
         "--alter --name all --metrics * --interval 2000 --match client_id=(java|c)-.*"),
    Call("list", "^all", TOOL, "--list"),
    Call("describe", r"interval\.ms=2000.*match=client_id=", TOOL, "--describe --name all"),
    Call("wrong pattern", "Illegal client matching pattern", TOOL, "--alter --name all --match user=x"),
]
DELETE = [Call("delete", "Deleted client metrics config", TOOL, "--delete --name all"),
          Call("gone", "!all", TOOL, "--list")]
# A busy machine may make any request slow, so the wire is no wrong answer for the sound clients.
EXPECTED = {f"{library}-{kind}": parts for library in ("java", "c") for kind, parts in {
    "quick": (None, "wire"), "idle": (None,), "busy": ("loop",)}.items()} | {
    "java-lingers": ("queue",), "java-busy-share": ("loop",)}


def verdicts(user):
    """Waits until each client is judged as expected. Returns the clients by name."""
    found = {}

    def are_right():
        status, _ = user.exchange("GET /api/v1/clients")
        items = user.call("GET /clients")["items"] if status == 200 else []
        found.update({one["client_id"]: one for one in items})
        return all(name in found and found[name]["slow_in"] in parts
                   and any(value is not None for value in found[name]["figures"].values())
                   for name, parts in EXPECTED.items())

    try:
        wait_until("each client is judged rightly", are_right, LIMIT_S, 0.5)
    except RuntimeError as error:
        raise AssertionError(str({name: (one["slow_in"], one["figures"]) for name, one in found.items()})) from error
    return found


def story(broker, logs):
    bootstrap, path = broker.bootstrap["core"], logs / f"{NAME}.log"
    user = getattr(broker, "nodes", [broker])[0].anonymous
    ask(bootstrap, "CreateTopics", 7, {"timeout_ms": 10_000, "topics": [
        {"name": "pushed", "num_partitions": 1, "replication_factor": -1}]})
    with contextlib.ExitStack() as stack:
        calls = Tools(stack.enter_context((logs / f"{NAME}-tools.log").open("w", encoding="utf-8")))
        for call in CREATE:
            yield Outcome(f"{NAME} tool: {call.name}", *judge(call, {"server": bootstrap}, calls))
        log = stack.enter_context(path.open("w", encoding="utf-8"))
        for command in (["java", *kafka.QUICK, "-cp", tools.java_classpath(), "Pushers"],
                        [tools.python(), tools.HERE / "python" / "pushers.py"]):
            process = stack.enter_context(subprocess.Popen([*command, bootstrap], stdout=log, stderr=log))
            stack.callback(process.kill)
        lingers = verdicts(user)["java-lingers"]
        yield Outcome(f"{NAME} the slow clients are named", "PASS")
        own = f"java-lingers {lingers['instance_id']} "
        pushed = lingers["figures"]["queue_ms"]
        wait_until("Java has the same id and figure", lambda: any(
            abs(float(line[len(own):] or 0) - pushed) < pushed / 10
            for line in path.read_text().splitlines() if line.startswith(own)), LIMIT_S)
        described = user.call(f"GET /clients?instance_id={lingers['instance_id']}")["items"][0]
        names = {one["name"] for one in described["metrics"]}
        assert "org.apache.kafka.producer.record.send.total" in names, names
        yield Outcome(f"{NAME} as Java's metrics()", "PASS")
        user.run("client", "subscribe", "all", "--interval", "1s")
        broker.kill()
        broker.start()
        verdicts(user)
        yield Outcome(f"{NAME} after a change and a crash", "PASS")
        for call in DELETE:
            yield Outcome(f"{NAME} tool: {call.name}", *judge(call, {"server": bootstrap}, calls))


def run(broker, logs):
    try:
        kafka.classpath()
        yield from story(broker, logs)
    except (tools.Missing, tools.Broken, AssertionError) as error:
        yield Outcome(NAME, "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))
