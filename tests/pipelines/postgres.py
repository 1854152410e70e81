"""A PostgreSQL server of the suite's own, on loopback."""

import contextlib
import decimal
import json
import os
import pathlib
import secrets
import shutil
import signal
import stat
import subprocess
import tempfile

from launcher import COMMAND_S, free_ports, wait_until
from lib import tools

SETTINGS = ["listen_addresses=127.0.0.1", "unix_socket_directories=", "wal_level=logical", "fsync=off", "timezone=UTC",
            "shared_buffers=16MB", "dynamic_shared_memory_type=mmap"]


def programs():
    """The folder of its programs. Debian keeps them off the PATH."""
    def find():
        return max(pathlib.Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=shutil.which("initdb"))

    if not find():
        tools.need_packages("postgresql")
    if not find():
        raise tools.Missing("PostgreSQL is not installed")
    return pathlib.Path(find()).resolve().parent


class Postgres:
    def __init__(self):
        self.port, self.password = free_ports(1), secrets.token_hex()
        self._environment = {"PGHOST": "127.0.0.1", "PGPORT": str(self.port), "PGUSER": "postgres",
                             "PGPASSWORD": self.password}

    @contextlib.contextmanager
    def running(self, log):
        with tempfile.TemporaryDirectory() as folder, log.open("wb") as output:
            home = pathlib.Path(folder)
            (home / "password").write_text(self.password)
            options = {"cwd": home, "env": self._environment, "stdout": output, "stderr": output}
            # PostgreSQL refuses to run as root.
            if os.geteuid() == 0:
                options |= {"user": "nobody", "extra_groups": []}
                home.parent.chmod(home.parent.stat().st_mode | stat.S_IXGRP)
                for path in (home, home / "password"):
                    shutil.chown(path, "nobody")
            subprocess.run([programs() / "initdb", "--no-sync", "--encoding=UTF8", "--username=postgres",
                            "--auth=scram-sha-256", "--pwfile=password", "data"], check=True, **options)
            command = [programs() / "postgres", "-D", "data", *(f"--{one}" for one in SETTINGS)]
            with subprocess.Popen(command, **options) as server:
                try:
                    wait_until("PostgreSQL answers",
                               lambda: not subprocess.call([programs() / "pg_isready"], **options))
                    yield self
                finally:
                    server.send_signal(signal.SIGQUIT)

    def session(self):
        """A `psql` that reads statements, and ends at the first error."""
        return subprocess.Popen([programs() / "psql", "-XqAt", "--set=ON_ERROR_STOP=1"], env=self._environment,
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def run(self, text):
        session = self.session()
        output, _ = session.communicate(text, COMMAND_S)
        assert session.returncode == 0, f"PostgreSQL refused {text}"
        return output

    def rows(self, select):
        return json_lines(self.run(f"SELECT row_to_json(found) FROM ({select}) found"))


def json_lines(text):
    """Keeps all digits of each number."""
    return [json.loads(line, parse_float=decimal.Decimal) for line in text.splitlines()]
