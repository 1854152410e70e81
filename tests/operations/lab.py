"""Nodes on machines of their own, and a Prometheus. Use this only inside the namespaces that `run` creates."""

import json
import os
import pathlib
import re
import subprocess
import time
import urllib.parse
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]
RULES = ROOT / "ops/alerts/streambus.rules.yml"
PROMETHEUS = "http://10.0.0.254:9090"
# More than enough on a busy machine, also for the minute after which a disk counts as sound again.
PATIENCE_S = int(os.environ.get("STREAMBUS_TEST_PATIENCE_S", "180"))
NODES_MAX = 3
# Small files are written sooner. A busy machine must not look like a failed node.
SETTINGS = {
    "node.cores": 1, "node.pin": False, "listeners.main.host": "0.0.0.0", "admin.address": "0.0.0.0:9644",
    "storage.wal_file_bytes": "16MiB", "storage.memtable_bytes": "4MiB", "storage.min_free_bytes": "64MiB",
    "data.metadata_log_bytes": "1MiB", "cluster.session_timeout_ms": 4000, "cluster.election_timeout_ms": 1500,
    "cluster.restart_wait_ms": 1000,
}
# What stands in for the machine's own commands. MACHINE is the folder of the node that they run on.
STAND_INS = {
    "sudo": '[ "$1" = -u ] && shift 2\nexec "$@"',
    "install": '[ "$1" = -o ] && shift 2\nexec /usr/bin/install "$@"',
    "journalctl": 'cat "$MACHINE/log"',
    "systemctl": """
pid=$(cat "$MACHINE/pid" 2>/dev/null)
runs() { [ -n "$pid" ] && kill -0 "$pid" 2>/dev/null; }
if [ "$1" = status ]; then runs && echo active || { echo inactive; exit 3; }; fi
if [ "$1" = stop ] || [ "$1" = restart ]; then runs && kill "$pid"; while runs; do sleep 0.05; done; fi
if [ "$1" = start ] || [ "$1" = restart ] && ! runs; then
  streambus start --config="$MACHINE/etc/streambus.toml" </dev/null >>"$MACHINE/log" 2>&1 &
  echo $! >"$MACHINE/pid"
fi
""",
}


def call(*command, **options):
    """Runs a command that must succeed. Returns its output."""
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def eventually(what, attempt):
    """Repeats `attempt` until it returns something true, and returns that. It may also fail with an assertion."""
    deadline, last = time.monotonic() + PATIENCE_S, ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except (AssertionError, OSError) as error:
            last = error
        time.sleep(0.3)
    raise AssertionError(f"never came true: {what}\n{last}")


def hurried(text):
    """Makes seconds of the minutes in PromQL and in rules."""
    return re.sub(r"(\[|offset |for: )(\d+)m\b", r"\1\2s", text)


class Node:
    """A machine with one node. Its commands run in its own network namespace."""

    def __init__(self, lab, number):
        self.lab, self.number, self.host = lab, number, f"node-{number}"
        self.address, self.home = f"10.0.0.{number + 1}", lab.home / self.host
        self.data = self.home / "lib/data"
        self.settings = {}
        (self.home / "etc").mkdir(parents=True)
        (self.home / "lib").mkdir()
        call("ip", "netns", "add", self.host)
        call("ip", "link", "add", self.host, "up", "master", "switch", "type", "veth", "peer", "eth0", "netns",
             self.host)
        self.must(f"ip link set lo up && ip link set eth0 up && ip address add {self.address}/24 dev eth0")

    def configure(self, settings):
        """Adds to the settings file. The node reads it at its next start."""
        self.settings |= settings
        lines = [f"{name} = {json.dumps(value, default=str)}\n" for name, value in self.settings.items()]
        (self.home / "etc/streambus.toml").write_text("".join(lines))

    def spawn(self, script, variables=None, **options):
        """Starts a script of bash on this machine."""
        script = script.replace("/etc/streambus", f"{self.home}/etc").replace("/var/lib/streambus", f"{self.home}/lib")
        environment = {**self.lab.environment, "MACHINE": str(self.home), **(variables or {})}
        command = ["nsenter", f"--net=/run/netns/{self.host}", "bash", "-o", "pipefail", "-c", script]
        return subprocess.Popen(command, cwd=self.home, env=environment, text=True, **options)

    def run(self, script, variables=None):
        """Runs a script. Returns its exit code and all its output."""
        process = self.spawn(script, variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output, _ = process.communicate(timeout=PATIENCE_S)
        return process.returncode, output

    def must(self, script, variables=None):
        """Runs a script whose commands must all succeed. Returns its output."""
        code, output = self.run(f"set -e\n{script}", variables)
        assert code == 0, f"on {self.host}, exit code {code}:\n{script}\n{output}"
        return output

    def repeat(self, script, pause_s=0.1):
        """Runs a script again and again, whether or not it succeeds. Returns a function that ends this."""
        process = self.spawn(f"while :; do {script}; sleep {pause_s}; done", stdout=subprocess.DEVNULL,
                             stderr=subprocess.DEVNULL, start_new_session=True)

        def end():
            os.killpg(process.pid, 9)
            process.wait()
        return end

    @property
    def pid(self):
        return int((self.home / "pid").read_text())

    def start(self, variables=None):
        self.must("systemctl start streambus", variables)

    def kill(self):
        self.must(f"kill -KILL {self.pid}; systemctl stop streambus")

    def await_ready(self):
        eventually(f"{self.host} is ready", lambda: self.must("curl -sf http://127.0.0.1:9644/health/ready"))

    def await_healthy(self):
        eventually("the cluster is healthy", lambda: self.must("streambus cluster health"))

    def write(self, topic, records, size=100, flags=""):
        """Writes records of this size."""
        self.must(f"seq -f %0{size}.0f {records} | streambus topic produce {topic} {flags}")


class Lab:
    """A switch with machines, and the operator's own machine, which this process is."""

    def __init__(self, home, broker):
        self.home, self.nodes = home, []
        (home / "bin").mkdir()
        (home / "bin/streambus").symlink_to(broker)
        for name, script in STAND_INS.items():
            (home / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
            (home / "bin" / name).chmod(0o755)
        self.environment = {"PATH": f"{home}/bin:{os.environ['PATH']}", "HOME": str(home), "PROMETHEUS": PROMETHEUS}
        call("mount", "-t", "tmpfs", "tmpfs", "/run")
        hosts = "".join(f"10.0.0.{number + 1} node-{number}\n" for number in range(NODES_MAX))
        self.pretend("/etc/hosts", f"127.0.0.1 localhost collector\n{hosts}")
        for words in ["link set lo up", "link add switch up type bridge", "address add 10.0.0.254/24 dev switch"]:
            call("ip", *words.split())

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        for log in sorted(self.home.glob("node-*/log")) if failure else []:
            print(f"--- the end of {log.parent.name}'s log", *log.read_text().splitlines()[-12:], sep="\n", flush=True)

    def pretend(self, path, text):
        """Gives a file another content, in this case's mount namespace only."""
        own = self.home / pathlib.Path(path).name
        own.write_text(text)
        call("mount", "--bind", own, path)

    def machines(self, count):
        self.nodes = [Node(self, number) for number in range(count)]
        return self.nodes

    def configured(self, count=3, settings=None):
        """Machines with the settings of a cluster, or of a node that is alone. No node runs yet."""
        seeds = [f"{node.host}:9093" for node in self.machines(count)]
        for node in self.nodes:
            cluster = {"cluster.address": seeds[node.number], "cluster.seeds": seeds} if count > 1 else {}
            node.configure({**SETTINGS, "node.id": node.number, "data.dir": node.data, **cluster, **(settings or {})})
        return self.nodes

    def start(self):
        """Starts all nodes, and a Prometheus with hurried alerts. Returns the nodes once it has seen them ready."""
        for node in self.nodes:
            node.start()
        targets = json.dumps([f"{node.host}:9644" for node in self.nodes])
        self.prometheus("global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [streambus.rules.yml]\n"
                        f"scrape_configs: [{{job_name: streambus, static_configs: [{{targets: {targets}}}]}}]\n")
        return self.nodes

    def prometheus(self, settings):
        """Starts a Prometheus, and waits until it has seen all nodes ready."""
        home = self.home / "prometheus"
        home.mkdir()
        (home / "prometheus.yml").write_text(settings)
        (home / RULES.name).write_text(hurried(RULES.read_text()))
        with (home / "log").open("w") as log:
            subprocess.Popen(["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
                              "--web.listen-address=10.0.0.254:9090"], cwd=home, stdout=log, stderr=log)
        eventually("all nodes are ready", lambda: len(self.query("streambus_ready == 1")) == len(self.nodes))

    def ask(self, path, **parameters):
        """The data of an answer of Prometheus."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"{PROMETHEUS}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30) as answer:
            return json.load(answer)["data"]

    def query(self, query):
        return self.ask("query", query=query)["result"]

    def firing(self):
        """The names of the alerts that fire."""
        return {alert["labels"]["alertname"] for alert in self.ask("alerts")["alerts"] if alert["state"] == "firing"}
