"""What perf/cluster measures with: the CPU time of processes, and a producer that times each of its records."""

import collections
import os
import pathlib
import subprocess
import threading
import time

from comparison import tools
from comparison.rows import Void
from lib import tools as client_tools
from lib.cluster import wait_until

Answer = collections.namedtuple("Answer", "partition began ended failed")


def percentile(values, percent):
    """The value that `percent` % of the values do not exceed."""
    return sorted(values)[-(-len(values) * percent // 100) - 1]


class Cpu:
    """After its `with`: the `seconds` that it took, the CPU seconds `used` by each process, and how `busy` the whole
    machine was, in percent."""

    def __init__(self, pids=()):
        self._pids = pids
        self._before = self._read()
        self.seconds = self.used = self.busy = None

    def _read(self):
        ticks = [int(word) for word in pathlib.Path("/proc/stat").read_text().split()[1:9]]
        fields = [pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in self._pids]
        used = [(int(one[11]) + int(one[12])) / os.sysconf("SC_CLK_TCK") for one in fields]
        return time.monotonic(), sum(ticks), ticks[3] + ticks[4], *used

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.seconds, ticks, idle, *self.used = (now - before for now, before in zip(self._read(), self._before))
        self.busy = 100 * (1 - idle / max(1, ticks))


class Probe:
    """Runs `probe.py` on a topic during its `with`. Then a consumer must find as many records as were acknowledged."""

    def __init__(self, topic):
        self._topic, self.answers = topic, []
        # For each partition: when its latest acknowledged record was produced.
        self._latest = dict.fromkeys(range(topic.row.partitions), 0)
        command = [client_tools.python(), tools.HERE / "probe.py", topic.broker.bootstrap, topic.name,
                   topic.row.partitions, topic.row.record_bytes]
        self._process = subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE, text=True)
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def _read(self):
        for line in self._process.stdout:
            answer = Answer(*map(float, line.split()))
            self.answers.append(answer)
            if not answer.failed:
                self._latest[answer.partition] = answer.began

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        (self._process.kill if failure else self._process.terminate)()
        code = self._process.wait()
        self._reader.join()
        if failure:
            return
        if code != 0:
            raise Void(f"the producer ended with {code}")
        self._topic.holds(len(self.answers) - self.errors(), self._topic.row.record_bytes)

    def errors(self):
        """How many records failed. What the client has retried with success is no error."""
        return sum(1 for answer in self.answers if answer.failed)

    def proceeds(self):
        """Waits until each partition acknowledges a record that is produced from now on."""
        now = time.monotonic()
        wait_until("each partition acknowledges a record", lambda: min(self._latest.values()) > now, every_s=0.02)

    def since(self, began):
        """The acknowledged records that were produced from `began` until now. Waits for their answers."""
        now = time.monotonic()
        self.proceeds()
        return [answer for answer in self.answers if began <= answer.began <= now and not answer.failed]


def latencies_ms(answers):
    """From produce to acknowledgement."""
    return [1e3 * (answer.ended - answer.began) for answer in answers]
