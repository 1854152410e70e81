"""Runs the scenarios of `faults/`, each in namespaces of its own. However a scenario ends, the kernel removes its
processes, links and mounts."""

import os
import shutil
import subprocess
import tempfile

from faults.scenarios import SCENARIOS
from lib import tools
from lib.outcome import Outcome

NAME = "cluster-faults"
COMMANDS = ("unshare", "nsenter", "ip", "mount", "umount", "mkfs.ext4")
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
# The longest scenario takes about a minute.
SCENARIO_TIMEOUT_S = 400


def obstacle():
    """Why this machine cannot run the scenarios, or None."""
    if os.geteuid() != 0:
        return "namespaces and mounts need root"
    for command in COMMANDS:
        if shutil.which(command) is None:
            return f"{command} is not installed"
    if not os.path.exists("/dev/loop-control"):
        return "there are no loop devices"
    tried = subprocess.run([*UNSHARE, "sh", "-c", "ip link add type veth && ip link add type bridge"],
                           capture_output=True, text=True, check=False)
    return f"no network namespaces: {tried.stderr.strip()}" if tried.returncode else None


def run(binary, logs, only):
    """The scenarios that the words of `--only` name as `cluster-faults:NAME`, or all."""
    if why := obstacle():
        yield Outcome(NAME, "SKIP", why)
        return
    for name in [part.split(":")[1] for part in only if part.startswith(f"{NAME}:")] or SCENARIOS:
        yield Outcome(f"{NAME}:{name}", *run_scenario(binary, logs, name))


def run_scenario(binary, logs, name):
    """The result, and why."""
    if name not in SCENARIOS:
        return "FAIL", f"the scenarios are {', '.join(SCENARIOS)}"
    log = logs / f"faults-{name}.log"
    with tempfile.TemporaryDirectory(prefix="streambus-faults-") as home, open(log, "wb") as errors:
        try:
            done = subprocess.run([*UNSHARE, tools.python(), "-m", "faults", name, binary, logs], cwd=tools.HERE,
                                  env={**tools.quiet_environment(), "TMPDIR": home}, stdin=subprocess.DEVNULL,
                                  stdout=subprocess.PIPE, stderr=errors, text=True, timeout=SCENARIO_TIMEOUT_S,
                                  check=False)
        except tools.Missing as missing:
            return "SKIP", str(missing)
        except subprocess.TimeoutExpired:
            return "FAIL", f"took more than {SCENARIO_TIMEOUT_S} s, see {log}"
    result, _, why = done.stdout.strip().partition(" ")
    return (result, why) if result in ("PASS", "FAIL", "SKIP") else ("FAIL", f"no result, see {log}")
