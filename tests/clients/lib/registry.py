"""The schema registry with the registry clients of Python, Go and JavaScript.

Each client registers its schemas and serializes a value in each format that it has. The records go through the broker,
and each client deserializes the records of all clients. A client's program takes the registry's URL and `write` or
`read`, and has JSON on its standard input and output."""

import json
import shutil
import subprocess

from lib import tools
from lib.outcome import Outcome

SOURCES = tools.HERE / "registry"
TIMEOUT_S = 240
VALUE = {"item": "café", "count": 3}
SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "Order", "namespace": "shop",
                        "fields": [{"name": "item", "type": "string"}, {"name": "count", "type": "int"}]}),
    "JSON": json.dumps({"title": "Order", "type": "object", "required": ["item"],
                        "properties": {"item": {"type": "string"}, "count": {"type": "integer"}}}),
    "PROTOBUF": 'syntax = "proto3";\npackage shop;\nmessage Order { string item = 1; int32 count = 2; }\n',
}


def python():
    """The command of the Python program."""
    place, wanted = tools.WORK / "registry-python", SOURCES / "requirements.txt"
    if not tools.fresh(place, wanted):
        if shutil.which("python3") == "/usr/bin/python3":
            tools.need_packages("python3-venv")
        tools.run(["python3", "-m", "venv", "--clear", place])
        tools.run([place / "bin/pip", "install", "-q", "--disable-pip-version-check", "--no-deps", "-r", wanted])
        tools.built(place, wanted)
    return [place / "bin/python", SOURCES / "serde.py"]


def javascript():
    """The command of the JavaScript program."""
    tools.need("node", "npm")
    place = tools.WORK / "registry-js"
    sources = [SOURCES / name for name in ("package.json", "package-lock.json", "serde.js")]
    if not tools.fresh(place, *sources):
        place.mkdir(parents=True, exist_ok=True)
        for file in sources:
            shutil.copy(file, place)
        tools.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=place)
        tools.built(place, *sources)
    return ["node", place / "serde.js"]


def go():
    """The command of the Go program."""
    tools.need("go")
    program = tools.WORK / "registry-go"
    tools.run(["go", "build", "-mod=readonly", "-o", program, "."], cwd=SOURCES, extra={"GOTOOLCHAIN": "local"})
    return [program]


# The program of each client, and its formats.
CLIENTS = {
    "confluent-kafka-python": (python, ("AVRO", "JSON", "PROTOBUF")),
    "franz-go": (go, ("AVRO", "JSON")),
    "kafkajs": (javascript, ("AVRO", "JSON", "PROTOBUF")),
}


def ask(command, address, step, question):
    """Runs a step of a program, and returns its answer."""
    try:
        done = subprocess.run([*map(str, command), address, step], input=json.dumps(question), capture_output=True,
                              encoding="utf-8", timeout=TIMEOUT_S, env=tools.quiet_environment(), check=False)
    except subprocess.TimeoutExpired:
        raise tools.Broken(f"{step} took more than {TIMEOUT_S} s") from None
    if done.returncode != 0:
        raise tools.Broken(f"{step}: {' '.join(done.stderr.split())[-400:]}")
    return json.loads(done.stdout)


def failure(name, error):
    """A client whose runtime is missing is skipped."""
    return Outcome(f"registry {name}", "SKIP" if isinstance(error, tools.Missing) else "FAIL", str(error))


def run(broker):
    """Yields an outcome for each client. In a cluster they write at one node and read at another."""
    nodes = getattr(broker, "nodes", [broker])
    first, last = (f"http://{node.admin}/registry" for node in (nodes[0], nodes[-1]))
    commands, records = {}, []
    for name, (program, formats) in CLIENTS.items():
        jobs = [{"topic": f"{name}-{kind}", "format": kind, "schema": SCHEMAS[kind], "value": VALUE}
                for kind in formats]
        try:
            command = program()
            written = ask(command, first, "write", jobs)
        except (tools.Missing, tools.Broken) as error:
            yield failure(name, error)
            continue
        commands[name] = command
        records += [{**job, "hex": data} for job, data in zip(jobs, written, strict=True)]
    for name, command in commands.items():
        try:
            sent = [record for record in records if record["format"] in CLIENTS[name][1]]
            values = ask(command, last, "read", ask(python(), broker.bootstrap["node"], "relay", sent))
        except (tools.Missing, tools.Broken) as error:
            yield failure(name, error)
            continue
        if values == [VALUE] * len(sent):
            yield Outcome(f"registry {name}", "PASS", f"read {len(sent)} records of {len(commands)} clients")
        else:
            yield Outcome(f"registry {name}", "FAIL", f"read {values}")
