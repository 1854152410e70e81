"""Starts nodes for the suites and the perf scripts: one alone, a cluster, or the hard test bed. Use each in a `with`.

    with Bed(binary) as bed:
        bed.tenant.run("topic", "create", "orders")
        bed.nodes[0].kill()
        bed.tenant.call("GET /topics/orders")

Settings have the manual's names, such as `node.cores`. A name without a dot is a variable of the node's environment.
"""

import base64
import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Self

if sys.version_info < (3, 15):  # noqa: UP036
    sys.exit(f"{sys.executable} is Python {sys.version.split()[0]}: put Python 3.15 or later on the PATH as python3")

Settings = Mapping[str, object]
Place = str | pathlib.Path

ROOT = pathlib.Path(__file__).resolve().parents[2]
# Recovery of what a suite writes takes well under a second; a busy machine is slow to schedule.
READY_S = 60
STOP_S = 30
COMMAND_S = 180
# As in ports.rs: below the kernel's own range, in blocks that a process claims by listening on the first port.
PORT_BLOCKS = range(20_000, 29_000, 100)
BED_CORES = int(os.environ.get("STREAMBUS_TEST_BED_CORES", 1))
# Two listeners, HTTP, other nodes, and one for each core.
NODE_PORTS = 4 + min(max(os.cpu_count() or 1, BED_CORES, 4), 95)
# The nodes share the machine's cores with each other and with the clients.
SHARED_CORES: Settings = {"node.cores": 2, "node.pin": False, "node.spin_us": 0}
# Small files are written sooner.
SMALL_FILES: Settings = {"storage.wal_file_bytes": "16MiB", "storage.memtable_bytes": "16MiB"}
# How the banner names each value of `node.io`.
BACKENDS = {"uring": "io_uring", "glommio": "io_uring, with glommio", "epoll": "epoll"}
ADMIN, TENANT = "admin", "shop"


class Ports:
    """Hands out ports that no other test run gets, so they stay free while a node restarts."""

    def __init__(self) -> None:
        self._claims: list[socket.socket] = []
        self._left, self._lock = range(0), threading.Lock()

    def take(self, count: int) -> int:
        """The first of `count` free ports in a row."""
        with self._lock:
            while True:
                if len(self._left) < count:
                    self._claim()
                ports, self._left = self._left[:count], self._left[count:]
                with contextlib.suppress(OSError):
                    for port in ports:
                        socket.create_server(("127.0.0.1", port)).close()
                    return ports[0]

    def _claim(self) -> None:
        for first in PORT_BLOCKS:
            with contextlib.suppress(OSError):
                self._claims.append(socket.create_server(("127.0.0.1", first)))
                self._left = range(first + 1, first + PORT_BLOCKS.step)
                return
        raise RuntimeError(f"no block of ports from {PORT_BLOCKS.start} to {PORT_BLOCKS.stop} is free")


free_ports = Ports().take


def wait_until(what: str, holds: Callable[[], object], within_s: float = READY_S, every_s: float = 0.1) -> float:
    """Returns the seconds until `holds()` is true."""
    began = time.monotonic()
    while not holds():
        if time.monotonic() - began > within_s:
            raise RuntimeError(f"waited {within_s} s until {what}")
        time.sleep(every_s)
    return time.monotonic() - began


def variables(settings: Settings) -> dict[str, str]:
    """Settings as a node reads them from its environment."""
    return {
        f"STREAMBUS_{name.replace('.', '__').upper()}" if "." in name else name:
        str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in settings.items()
    }


def clean_environment(home: Place) -> dict[str, str]:
    """No setting, profile, server or proxy of the person who runs the test applies."""
    kept = {name: value for name, value in os.environ.items()
            if not name.startswith(("STREAMBUS_", "OTEL_", "AWS_")) and not name.lower().endswith("_proxy")}
    return {**kept, "XDG_CONFIG_HOME": str(home)}


class Certificates:
    """A private directory with what `streambus security init` writes."""

    def __init__(self, binary: Place) -> None:
        self._binary = binary
        self._directory = tempfile.TemporaryDirectory(prefix="streambus-secured-")
        self.home = pathlib.Path(self._directory.name)
        self.ca_file = str(self.home / "ca.pem")
        subprocess.run([binary, "security", "init", "--dir", self.home, "--hosts", "127.0.0.1"],
                       env=clean_environment(self.home), capture_output=True, check=True)
        self.admin_password = (self.home / "admin.password").read_text().strip()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._directory.cleanup()

    def tls(self) -> ssl.SSLContext:
        """What a connection needs to trust the nodes."""
        return ssl.create_default_context(cafile=self.ca_file)

    def identity(self, section: str) -> dict[str, object]:
        """The settings that give a port its certificate."""
        return {f"{section}.tls_cert_file": self.home / "node-127.0.0.1.pem",
                f"{section}.tls_key_file": self.home / "node-127.0.0.1.key"}

    def settings(self) -> dict[str, str]:
        """Of a node that denies by default, with SASL_SSL on both listeners and mutual TLS between nodes."""
        settings = self.identity("cluster") | {
            "security.authorize": True, "security.admin_user": ADMIN,
            "security.admin_password_file": self.home / "admin.password", "security.login_timeout_ms": READY_S * 1_000,
            "cluster.tls_ca_file": self.ca_file, "cluster.tls_node_subjects": "CN=[^,]*,OU=StreamBus nodes",
        }
        for listener in ("listeners.core", "listeners.node"):
            settings |= self.identity(listener) | {f"{listener}.sasl": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"}
        return variables(settings)


class Node:
    """One process with a directory of its own. `bootstrap["core"]` and `bootstrap["node"]` are its listeners.

    Without `logs`, its log goes with that directory, and a failure prints the log's end.
    """

    # A suite sets one of BACKENDS here to run all its nodes on it.
    backend: str | None = None
    # And a number here to give all its nodes that many cores, which share the machine's.
    cores: int | None = None

    def __init__(self, binary: Place, logs: Place | None = None, name: str = "node", settings: Settings | None = None,
                 host: str = "127.0.0.1", prefix: Sequence[str] = (), directory: Place | None = None) -> None:
        first = free_ports(max(NODE_PORTS, 4 + (self.cores or 0)))
        self.binary, self._prefix = pathlib.Path(binary).resolve(), prefix
        self.address, self.admin = f"{host}:{first}", f"{host}:{first + 1}"
        self.bootstrap = {"core": f"{host}:{first + 3}", "node": f"{host}:{first + 2}"}
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="streambus-node-", dir=directory)).resolve()
        self.log = pathlib.Path(logs or self.home) / f"broker-{name}.log"
        self.log.write_bytes(b"")
        self._process: subprocess.Popen[bytes] | None = None
        self._environment, self._flags, self._log_start = clean_environment(self.home), list[str](), 0
        self.configure({
            "data.dir": self.home / "data", "admin.address": self.admin, "storage.min_free_bytes": 64 << 20,
            "listeners.node.host": host, "listeners.node.port": first + 2, "listeners.node.advertise": "node",
            "listeners.core.host": host, "listeners.core.port": first + 3, "listeners.core.core_port_first": first + 4,
        })
        if self.backend:
            self.configure({"node.io": self.backend})
        self.configure(settings or {})
        if self.cores:
            self.configure({**SHARED_CORES, "node.cores": self.cores})

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self.start()
            on_failure.pop_all()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        try:
            if failure and self.log.parent == self.home:
                lines = self.log.read_text(errors="replace").splitlines()
                print(f"--- {self.log.name}", *lines[-15:], sep="\n", file=sys.stderr)
            self.stop()
        finally:
            shutil.rmtree(self.home, ignore_errors=True)

    def configure(self, settings: Settings) -> None:
        """Adds settings for the next start."""
        self._environment |= variables(settings)

    def seed(self, seeds: Sequence[Node]) -> None:
        """From its next start, the node founds or joins a cluster with these nodes."""
        self.configure({"cluster.address": self.address, "cluster.seeds": ",".join(seed.address for seed in seeds)})

    @property
    def number(self) -> int:
        """Its node id, which is its broker id at the listener "node"."""
        return int(self._environment.get("STREAMBUS_NODE__ID", 0))

    @property
    def pid(self) -> int:
        """The id of its process."""
        assert self._process, "the node does not run"
        return self._process.pid

    @property
    def url(self) -> str:
        """Of its admin server."""
        return f"{'https' if 'STREAMBUS_ADMIN__TLS_CERT_FILE' in self._environment else 'http'}://{self.admin}"

    @property
    def anonymous(self) -> User:
        """A user without a login."""
        return User([self])

    def spawn(self) -> None:
        """Starts it, and does not wait."""
        with self.log.open("ab") as log:
            self._log_start = log.tell()
            # It stays in this process group, so that `timeout` ends it with the suite.
            self._process = subprocess.Popen([*self._prefix, self.binary, "start", *self._flags], cwd=self.home,
                                             env=self._environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def start(self) -> None:
        """Starts it, and waits until it says that it is ready."""
        self.spawn()
        deadline = time.monotonic() + READY_S
        while self.exchange("GET /health/ready", timeout_s=2)[0] != 200:
            if self.died():
                raise RuntimeError(f"the broker ended: {self.last_words()}")
            if time.monotonic() > deadline:
                raise RuntimeError(f"the broker is not ready after {READY_S} s: {self.last_words()}")
            time.sleep(0.05)
        if self.backend:
            self.await_banner()
            if f"  io        {BACKENDS[self.backend]}\n" not in self.output():
                raise RuntimeError(f"the broker does not run on {self.backend}: {self.output()}")

    def exchange(self, line: str, body: object = None, headers: Mapping[str, str] | None = None,
                 timeout_s: float = COMMAND_S) -> tuple[int, str]:
        """The status and the text for a line such as `GET /metrics`. Without an answer: 0 and the reason."""
        method, path = line.split(" ")
        handlers: list[urllib.request.BaseHandler] = [urllib.request.ProxyHandler({})]
        if self.url.startswith("https"):
            tls = ssl.create_default_context(cafile=self._environment["STREAMBUS_CLUSTER__TLS_CA_FILE"])
            handlers.append(urllib.request.HTTPSHandler(context=tls))
        request = urllib.request.Request(self.url + path, None if body is None else json.dumps(body).encode(),
                                         {"Content-Type": "application/json", **(headers or {})}, method=method)
        try:
            with urllib.request.build_opener(*handlers).open(request, timeout=timeout_s) as answer:
                return answer.status, answer.read().decode(errors="replace")
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read().decode(errors="replace")
        except OSError as error:
            return 0, str(error)

    def output(self) -> str:
        """What it has printed and logged since its last start."""
        return self.log.read_bytes()[self._log_start:].decode(errors="replace")

    def await_banner(self, within_s: float = READY_S) -> None:
        """Waits for the lines that it prints once it serves."""
        wait_until("the broker is ready", lambda: self.died() or "\n  kafka " in self.output(), within_s, 0.005)
        if self.died():
            raise RuntimeError(f"the broker ended: {self.last_words()}")

    def last_words(self) -> str:
        """The end of its log, on one line."""
        return " ".join(self.log.read_text(errors="replace").split())[-500:]

    def last_term(self) -> int:
        """The last term in which it became the controller, or 0."""
        lines = self.log.read_text(errors="replace").splitlines()
        return max((int(json.loads(line)["term"]) for line in lines if "is the controller now" in line), default=0)

    def alive(self) -> bool:
        """Whether the process is still there."""
        return self._process is not None and self._process.poll() is None

    def died(self) -> bool:
        """Whether the process has ended though nobody stopped or killed it."""
        return self._process is not None and not self.alive()

    def kill(self) -> None:
        """As a crash: no warning, no drain."""
        process, self._process = self._process, None
        assert process, "the node does not run"
        process.kill()
        process.wait()

    def stop(self, within_s: float = STOP_S) -> int | None:
        """As an operator does. Returns the exit code. A node that does not stop in time is killed, and is an error."""
        if self._process is None:
            return None
        self._process.terminate()
        try:
            return self._process.wait(within_s)
        except subprocess.TimeoutExpired:
            raise RuntimeError(f"the broker did not stop within {within_s} s: {self.last_words()}") from None
        finally:
            self.kill()


class MeasuredNode(Node):
    """A node for the perf scripts. It has the product's defaults, and so one listener, at `bootstrap["core"]`.

    Its settings are words for `--set`, and those of the environment apply too. Its data goes below `directory`.
    """

    def __init__(self, binary: Place, *settings: str, directory: Place | None = None, prefix: Sequence[str] = (),
                 ready_s: float = 90) -> None:
        super().__init__(binary, prefix=prefix, directory=directory)
        del self.bootstrap["node"]
        port = int(self.bootstrap["core"].split(":")[1])
        own = [f"data.dir={self.home / 'data'}", f"admin.address={self.admin}", f"listeners.main.port={port}",
               f"listeners.main.core_port_first={port + 1}"]
        self._flags = [word for setting in (*own, *settings) for word in ("--set", setting)]
        self._environment, self._ready_s = dict(os.environ), ready_s

    def __exit__(self, failure: object, *_: object) -> None:
        # The data is deleted next, so a clean stop would only take time.
        if self.alive():
            self.kill()
        super().__exit__(failure)

    def start(self) -> None:
        """Sends no request, which would count in the node's memory and instructions."""
        self.spawn()
        self.await_banner(self._ready_s)


class User:
    """Somebody who uses nodes by commands and by HTTP. All users of a bed have the admin's password."""

    def __init__(self, nodes: Sequence[Node], login: str = "", files: Certificates | None = None) -> None:
        self._nodes, self.login, self._files = nodes, login, files

    def on(self, node: Node) -> User:
        """The same user, who asks only this node. Otherwise HTTP goes to the first node that runs."""
        return User([node], self.login, self._files)

    def _node(self) -> Node:
        return next((node for node in self._nodes if node.alive()), self._nodes[0])

    @property
    def bootstrap(self) -> str:
        """The addresses for Kafka clients."""
        return ",".join(node.bootstrap["core"] for node in self._nodes)

    def librdkafka(self) -> dict[str, str]:
        """The settings of a client that is built on librdkafka."""
        settings = {"bootstrap.servers": self.bootstrap}
        if self._files:
            settings |= {"security.protocol": "SASL_SSL", "ssl.ca.location": self._files.ca_file,
                         "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": self.login,
                         "sasl.password": self._files.admin_password}
        return settings

    def profile(self) -> pathlib.Path:
        """The file of a profile with the addresses and the login. A link takes it as `--source-profile`."""
        node = self._node()
        keys = {"bootstrap": self.bootstrap, "registry": f"{node.url}/registry"}
        if self._files:
            keys |= {"ca_file": self._files.ca_file, "user": self.login,
                     "password_file": str(self._files.home / "admin.password")}
        # A command of another thread must not read half a file.
        with tempfile.NamedTemporaryFile("w", dir=node.home, delete=False) as file:
            file.writelines(f"{key} = {json.dumps(value)}\n" for key, value in keys.items())
        name = f"{urllib.parse.quote(self.login, safe='')}-{len(self._nodes)}.profile"
        return pathlib.Path(file.name).replace(node.home / name)

    def environment(self) -> dict[str, str]:
        """In this environment, the program acts as the user."""
        return {**clean_environment(self._node().home), "STREAMBUS_PROFILE": str(self.profile())}

    def spawn(self, *words: object, **options: Any) -> subprocess.Popen[Any]:
        """Starts a command. The caller ends it."""
        return subprocess.Popen([self._node().binary, *map(str, words)], env=self.environment(), **options)

    def attempt(self, *words: object, text: str = "", **more: str) -> subprocess.CompletedProcess[str]:
        """Runs a command with this input, and with `more` in its environment."""
        return subprocess.run([self._node().binary, *map(str, words)], env=self.environment() | more, input=text,
                              capture_output=True, text=True, timeout=COMMAND_S, check=False)

    def run(self, *words: object, text: str = "", **more: str) -> str:
        """The output of a command that must succeed."""
        done = self.attempt(*words, text=text, **more)
        if done.returncode != 0:
            raise RuntimeError(f"streambus {' '.join(map(str, words))}: {(done.stderr or done.stdout).strip()}")
        return done.stdout

    def exchange(self, line: str, body: object = None) -> tuple[int, str]:
        """As `Node.exchange`, with the login."""
        headers = {}
        if self._files:
            proof = f"{self.login}:{self._files.admin_password}"
            headers["Authorization"] = f"Basic {base64.b64encode(proof.encode()).decode()}"
        return self._node().exchange(line, body, headers)

    def call(self, line: str, body: object = None) -> Any:
        """The answer of a route of the REST API, such as `GET /topics`. It must succeed."""
        status, text = self.exchange(line.replace(" ", " /api/v1"), body)
        if not 200 <= status < 300:
            raise RuntimeError(f"{line}: {status} {text}")
        return json.loads(text)


class Cluster:
    """Founds a cluster of `count` nodes. A suite can use it like one `Node`."""

    def __init__(self, binary: Place, logs: Place | None = None, name: str = "node", settings: Settings | None = None,
                 count: int = 3, base: Settings = SHARED_CORES) -> None:
        self._binary, self._logs, self._name = binary, logs, name
        self._settings = variables({"topics.default_replication_factor": min(3, count), **base, **(settings or {})})
        self._count, self._added, self._kills = count, 0, 0
        self._exits = contextlib.ExitStack()
        self.nodes: list[Node] = []
        self.operator = User(self.nodes)

    def __enter__(self) -> Self:
        with contextlib.ExitStack() as on_failure:
            on_failure.push(self)
            self._found()
            on_failure.pop_all()
        return self

    def __exit__(self, *failure: Any) -> None:
        # A node that stops waits for a controller, and the last nodes have none.
        for node in self.running():
            node.kill()
        self._exits.__exit__(*failure)

    def _found(self) -> None:
        for _ in range(self._count):
            self.add()
        for node in self.nodes if self._count > 1 else ():
            node.seed(self.nodes)
        self.start()

    def place(self, _number: int) -> tuple[str, list[str], Settings]:
        """Where a new node runs: its host, the words before its command, and further settings."""
        return "127.0.0.1", [], {}

    def add(self) -> Node:
        """Makes a node that does not run yet."""
        number, self._added = self._added, self._added + 1
        host, prefix, own = self.place(number)
        settings = {**self._settings, **own, "node.id": number}
        node = Node(self._binary, self._logs, f"{self._name}-{number}", settings, host, prefix)
        self.nodes.append(self._exits.push(node))
        return node

    @property
    def bootstrap(self) -> dict[str, str]:
        """The listeners of the first node that runs."""
        return self.running()[0].bootstrap

    def running(self) -> list[Node]:
        """The nodes that have a process."""
        return [node for node in self.nodes if node.alive()]

    def controller(self) -> Node:
        """The node that was elected last."""
        return max(self.nodes, key=Node.last_term)

    def start(self) -> None:
        """Starts the nodes that do not run, all at once: none is ready without a majority."""
        if not self.alive():
            raise RuntimeError(self.last_words())
        with concurrent.futures.ThreadPoolExecutor(len(self.nodes)) as pool:
            list(pool.map(Node.start, [node for node in self.nodes if not node.alive()]))

    def kill(self) -> None:
        """Kills one node, each time the next one."""
        self.nodes[self._kills % len(self.nodes)].kill()
        self._kills += 1

    def alive(self) -> bool:
        """Whether no node has ended by itself."""
        return not any(node.died() for node in self.nodes)

    def last_words(self) -> str:
        """The end of the log of each node that has ended by itself."""
        return "; ".join(f"node {node.number} ended: {node.last_words()}" for node in self.nodes if node.died())

    def await_health(self) -> None:
        """Waits until each running node sees the others, and all replicas in sync."""
        def is_well(node: Node) -> bool:
            with contextlib.suppress(RuntimeError):
                asker = self.operator.on(node)
                sees_all = len(asker.call("GET /nodes")["items"]) >= len(self.running())
                return sees_all and bool(asker.call("GET /cluster/health")["healthy"])
            return False

        wait_until("the cluster is healthy", lambda: all(map(is_well, self.running())), COMMAND_S)


def standard_tier() -> list[str]:
    """The flags of the tier Standard. They come from the manual, so that its advice is what is tested."""
    table = (ROOT / "ops/manual/quotas.md").read_text().split("| Flag | Trial | Standard |")[1].split("\n\n")[0]
    rows = [row.split("|") for row in table.splitlines()[2:]]
    return [f"{flag.strip(' `')}={row[3].strip()}" for row in rows for flag in row[1].split(",")]


class Bed(Cluster):
    """The hard test bed, as in bed.rs: three nodes, TLS on every port, logins, ACLs, and a tenant with quotas.

    `operator` is the cluster's first admin, and `tenant` the tenant's. An empty bed has no tenant, as a restore needs.
    """

    def __init__(self, binary: Place, logs: Place | None = None, name: str = "node", settings: Settings | None = None,
                 *, is_empty: bool = False) -> None:
        self.files, self._is_empty = Certificates(binary), is_empty
        base = {**SHARED_CORES, **SMALL_FILES, **self.files.settings(), **self.files.identity("admin"),
                "node.cores": BED_CORES,
                "audit.output": "file", "cluster.session_timeout_ms": 5_000,
                "groups.offsets_topic_num_partitions": 6, "transactions.state_log_num_partitions": 6}
        super().__init__(binary, logs, name, settings, base=base)
        self._exits.push(self.files)
        self.operator, self.tenant = self.user(ADMIN), self.user(f"{TENANT}/boss")

    def _found(self) -> None:
        super()._found()
        self.await_health()
        if not self._is_empty:
            self.add_tenant(TENANT)

    def user(self, login: str) -> User:
        """A user who exists, by a login such as `alice` or `shop/till`."""
        return User(self.nodes, login, self.files)

    def add_user(self, login: str) -> User:
        """Creates a user without any right, and waits until all nodes know the login."""
        path = f"/users/{urllib.parse.quote(login, safe='')}"
        self.operator.call(f"PUT {path}", {"password": self.files.admin_password})
        wait_until(f"all nodes know {login}", lambda: all(
            self.operator.on(node).exchange(f"GET /api/v1{path}")[0] == 200 for node in self.running()))
        return self.user(login)

    def add_tenant(self, name: str, *flags: str) -> User:
        """Creates a tenant of the tier Standard, and returns its admin. Flags of `tenant update` change its quotas."""
        self.operator.run("tenant", "create", name, "--admin=boss", *standard_tier())
        if flags:
            self.operator.run("tenant", "update", name, *flags)
        return self.add_user(f"{name}/boss")
