"""One distributed worker of Kafka Connect, with exactly-once sources."""

import contextlib
import http.client
import json

from jvm import JavaProgram, login_of
from launcher import COMMAND_S, free_ports, wait_until

# A backup copies topics in the order of their names, so the positions come after the data.
POSITIONS = "worker-offsets"
TEXT, JSON = "org.apache.kafka.connect.storage.StringConverter", "org.apache.kafka.connect.json.JsonConverter"
SETTINGS = {
    "group.id": "connect", "exactly.once.source.support": "enabled", "consumer.isolation.level": "read_committed",
    "key.converter": TEXT, "value.converter": TEXT, "plugin.discovery": "service_load",
    "offset.storage.topic": POSITIONS, "config.storage.topic": "worker-configs",
    "status.storage.topic": "worker-status", "offset.storage.partitions": 2, "status.storage.partitions": 1,
    **{f"{kind}.storage.replication.factor": -1 for kind in ("offset", "config", "status")},
    "offset.flush.interval.ms": 1_000, "scheduled.rebalance.max.delay.ms": 0,
    "session.timeout.ms": 45_000, "task.shutdown.graceful.timeout.ms": 60_000,
    "config.providers": "file",
    "config.providers.file.class": "org.apache.kafka.common.config.provider.FileConfigProvider",
}


class ConnectWorker(JavaProgram):
    def __init__(self, home, logs):
        super().__init__("org.apache.kafka.connect.cli.ConnectDistributed", home, logs / "connect.log")
        self._port = free_ports(1)

    def start(self, user):
        logins = {client + name: value for client in ("", "producer.", "consumer.", "admin.")
                  for name, value in login_of(user).items()}
        self.spawn(SETTINGS | logins | {"listeners": f"http://127.0.0.1:{self._port}"})

    def create(self, name, settings):
        def is_taken():
            self.assert_alive()
            status, text = self._exchange("PUT", f"/connectors/{name}/config", json.dumps(settings))
            assert status != 400, text
            return status in (200, 201)

        wait_until(f"Connect takes {name}", is_taken, COMMAND_S, 0.5)

    def assert_well(self):
        """Nobody restarts a failed task, so waiting for its output would only take time."""
        self.assert_alive()
        status, text = self._exchange("GET", "/connectors?expand=status")
        for name, one in json.loads(text).items() if status == 200 else ():
            for part in (one["status"]["connector"], *one["status"]["tasks"]):
                assert part["state"] != "FAILED", f"{name} has failed: {part['trace']:.600}"

    def _exchange(self, method, path, body=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self._port, COMMAND_S)) as connection:
            try:
                connection.request(method, path, body, {"Content-Type": "application/json"})
                answer = connection.getresponse()
                return answer.status, answer.read().decode()
            except OSError as error:
                return 0, str(error)
