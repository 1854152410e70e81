"""Percentiles, and the CPU time of processes."""

import os
import pathlib


def percentile(values, percent):
    """The value that `percent` % of the values do not exceed."""
    return sorted(values)[-(-len(values) * percent // 100) - 1]


class Cpu:
    """After its `with`: the CPU seconds `used` by each process."""

    def __init__(self, pids):
        self._pids = pids
        self._before = self._read()
        self.used = None

    def _read(self):
        fields = [pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split() for pid in self._pids]
        return [(int(one[11]) + int(one[12])) / os.sysconf("SC_CLK_TCK") for one in fields]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.used = [now - before for now, before in zip(self._read(), self._before)]
