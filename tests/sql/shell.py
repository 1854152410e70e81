"""Types into the shell of `streambus sql` on a terminal."""

import os
import pty
import select

UP, LEFT, CTRL_C, CTRL_D = "\x1b[A", "\x1b[D", "\x03", "\x04"
# The editor switches bracketed paste on whenever it begins to read a line.
READY = "\x1b[?2004h"


def session(backend, steps):
    """Each step is the keys, and what must then appear."""
    environment = {**backend.environment, "TERM": "xterm", "XDG_CONFIG_HOME": str(backend.folder)}
    pid, terminal = pty.fork()
    if pid == 0:
        os.execve(backend.binary, ["streambus", "sql", "--format=json"], environment)
    for keys, *wanted in [("", READY), *steps]:
        os.write(terminal, keys.encode())
        seen = ""
        while not all(part in seen for part in wanted):
            assert select.select([terminal], [], [], 60)[0], f"{keys!r} gave only {seen!r}"
            seen += os.read(terminal, 4096).decode()
    os.write(terminal, CTRL_D.encode())
    assert os.waitpid(pid, 0)[1] == 0


def check(backend, *_):
    backend.run("topic", "create", "t")
    tail = [("\\follow\r", READY), (" SELECT * FROM t;\r", "following"), (CTRL_C, READY)]
    typed = [("nonsense\r", READY), (CTRL_C, READY), ("SELECT\r", READY), ("6 * 7 AS n;\r", '{"n":42}', READY)]
    session(backend, typed + tail)
    session(backend, [(f"{UP}{LEFT}ew\r", '{"new":42}', READY)])
    mode = (backend.folder / "streambus/sql-history").stat().st_mode
    return ["others can read the history"] if mode & 0o077 else []
