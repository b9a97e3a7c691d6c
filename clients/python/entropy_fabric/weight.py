"""Tells whether many copies of a runner would be a light load on its machine."""

from __future__ import annotations

import os
import time

_PERIOD = 0.1  # seconds of turns over which their CPU time is measured
_CPU, _MEMORY = 0.1, 0.01  # the most that a light runner takes of one CPU, and of the machine's memory


class Weight:
    """Measures this process while it has loans."""

    def __init__(self) -> None:
        self.light = False
        self._read = time.monotonic(), _cpu_time()
        self._busy = self._cpu = 0.0

    def measure(self, busy: bool) -> bool:
        """Counts the time since the last call if the runner is busy. Returns whether ``light`` has changed."""
        (began, used), was = self._read, self.light
        self._read = now, cpu = time.monotonic(), _cpu_time()
        if busy:
            self._busy, self._cpu = self._busy + now - began, self._cpu + cpu - used
        if self._busy >= _PERIOD:
            self.light = self._cpu < _CPU * self._busy and _is_small() and not _has_subprocess()
            self._busy = self._cpu = 0.0
        return self.light != was


def _cpu_time() -> float:
    times = os.times()
    return time.process_time() + times.children_user + times.children_system


def _is_small() -> bool:
    """Reports False except on Linux. ``getrusage`` is of no use, because it includes the peak of the parent."""
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) < _MEMORY * os.sysconf("SC_PHYS_PAGES")
    except OSError:
        return False


def _has_subprocess() -> bool:
    """Reports whether there is a child, whose CPU time is unknown until it ends."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True
