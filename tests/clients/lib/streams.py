"""Counts the words of a real text with Kafka Streams and `exactly_once_v2`, while application and broker are killed at
random moments."""

import contextlib
import random
import subprocess
import tempfile
import time

from lib import tools
from lib.outcome import Outcome

# What each kill hits, in turn.
VICTIMS = ("application", "broker", "both", "application", "broker")
# The application works within a second or two after it was started.
PAUSE_S = (1.0, 4.0)
STEP_TIMEOUT_S = 150


class Application:
    """The process that counts. Use it in a `with`."""

    def __init__(self, bootstrap, log, *settings):
        self._state = tempfile.TemporaryDirectory(prefix="streambus-word-count-")
        self._command = ["java", "-Xmx256m", "-cp", tools.java_classpath(), "WordCount", bootstrap, self._state.name,
                         *settings]
        self._log, self._process = log, None

    def __enter__(self):
        self.start()
        return self

    def start(self):
        """Starts it; it finds its work by itself."""
        self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL, stdout=self._log, stderr=self._log)

    def stop(self):
        """As an operator: it leaves its group."""
        self._process.terminate()
        self._process.wait(STEP_TIMEOUT_S)

    def kill(self):
        """As a crash."""
        self._process.kill()
        self._process.wait()

    def __exit__(self, *_):
        with contextlib.suppress(ProcessLookupError):
            self.kill()
        self._state.cleanup()


def step(name, bootstrap):
    """A step of the Python program: (whether it is well, its last line)."""
    command = [tools.python(), tools.HERE / "python" / "wordcount.py", name, bootstrap]
    try:
        done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True,
                              timeout=STEP_TIMEOUT_S, check=False, env=tools.quiet_environment())
    except subprocess.TimeoutExpired:
        return False, f"{name} took more than {STEP_TIMEOUT_S} s"
    return done.returncode == 0, " ".join((done.stdout + done.stderr).strip().splitlines()[-1:])


def run(broker, logs):
    """The whole story."""
    bootstrap, seed = broker.bootstrap["core"], random.randrange(1 << 32)
    moments = random.Random(seed)
    good, last = step("produce", bootstrap)
    if not good:
        return Outcome("streams", "FAIL", last)
    with open(logs / "streams.log", "w", encoding="utf-8") as log, Application(bootstrap, log) as application:
        for victim in VICTIMS:
            time.sleep(moments.uniform(*PAUSE_S))
            if victim != "application":
                broker.kill()
            if victim != "broker":
                application.kill()
                application.start()
            if victim != "application":
                broker.start()
        good, last = step("check", bootstrap)
    return Outcome("streams", "PASS" if good else "FAIL", f"{last}, {len(VICTIMS)} kills at moments of seed {seed}")
