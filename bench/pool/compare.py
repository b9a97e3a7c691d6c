"""Times separate calls in Entropy's pool and in Dask, alternately, and prints a Markdown table.

usage: compare.py PROCESSES CALLS ROUNDS
"""

from __future__ import annotations

import math
import os
import sys
import time
from collections.abc import Callable
from statistics import median
from typing import Any

import distributed
import work

import entropy_fabric

Function = Callable[[int], Any]
WARMUP_TIMEOUT = 120  # seconds


class Peer:
    """A system that calls a function once for each number below a count, and returns the results."""

    def __init__(self, name: str, processes: int, run: Callable[[Function, int], list[Any]]) -> None:
        self.name, self.processes, self.run = name, processes, run

    def time(self, function: Function, want: list[float]) -> float:
        """Returns the seconds from the first submission to the last result, with all processes warm."""
        deadline = time.monotonic() + WARMUP_TIMEOUT
        while len(set(self.run(work.identify, 4 * self.processes))) != self.processes:
            if time.monotonic() > deadline:
                sys.exit(f"{self.name} does not use {self.processes} processes")
        began = time.perf_counter()
        got = self.run(function, len(want))
        took = time.perf_counter() - began
        if len(got) != len(want) or not all(map(math.isclose, got, want)):
            sys.exit(f"{self.name}: wrong results of {function.__name__}")
        print(f"{len(want):6} {function.__name__:9} {self.name:8} {took:6.2f} s", file=sys.stderr)
        return took


def time_results(peer: Peer, count: int) -> float:
    """Returns the seconds for calls that return 10 MB each."""
    began = time.perf_counter()
    if [int.from_bytes(result[:8], "big") for result in peer.run(work.produce, count)] != list(range(count)):
        sys.exit(f"{peer.name}: wrong results of produce")
    return time.perf_counter() - began


def print_row(name: str, pairs: list[tuple[float, float]], baseline: str) -> None:
    """Prints the medians of Entropy's time, the baseline's time, and their ratio in each pair."""
    ours, theirs = map(median, zip(*pairs))
    ratio = median(b / a for a, b in pairs)
    print(f"| {name} | {ours:.2f} s | {baseline}: {theirs:.2f} s | **{ratio:.2f}** |")


def compare(entropy: Peer, dask: Peer, calls: int, rounds: int) -> None:
    """Prints the table."""
    print("| work | Entropy | baseline | speed-up |\n|---|--:|--:|--:|")
    rows: list[tuple[str, Function, int]] = [
        ("no-op calls", work.noop, calls),
        ("NumPy calls", work.multiply, calls),
        ("small scikit-learn fits", work.fit, calls // 10),
    ]
    for name, function, count in rows:
        want = [function(n) for n in range(count)]
        pairs = rounds * 5 if function is work.fit else rounds  # the fits differ by less than one pair's noise
        times = [{peer: peer.time(function, want) for peer in ((dask, entropy) if n % 2 else (entropy, dask))} for n in range(pairs)]
        print_row(f"{count} {name}", [(took[entropy], took[dask]) for took in times], "Dask")
    print_row("50 calls that return 10 MB", [(time_results(entropy, 50), time_results(dask, 50)) for _ in range(rounds)], "Dask")
    short = [entropy.time(work.noop, list(range(count))) for count in [calls] * 5 + [10 * calls] + [calls] * 5]
    many = short.pop(5)
    print_row(f"{10 * calls} no-op calls", [(many, sum(short))], f"Entropy, 10 × {calls}")


def compare_default(pool: entropy_fabric.JobPool, dask: Peer, calls: int, rounds: int) -> None:
    """Prints the rows of a pool at default settings."""
    runs: dict[str, Callable[[Function, int], list[Any]]] = {
        "submit": lambda f, count: [call.result() for call in [pool.submit(f, n) for n in range(count)]],
        "map": lambda f, count: list(pool.map(f, range(count))),
    }
    want = [work.noop(n) for n in range(calls)]
    for name, run in runs.items():
        peer = Peer("default", dask.processes, run)
        pairs = [(peer.time(work.noop, want), dask.time(work.noop, want)) for _ in range(rounds)]
        print_row(f"{calls} no-op calls, default pool, `{name}`", pairs, "Dask")


def main() -> None:
    processes, calls, rounds = map(int, sys.argv[1:])
    cluster = distributed.LocalCluster(n_workers=processes, threads_per_worker=1, host="127.0.0.1", dashboard_address="127.0.0.1:0")
    lab, project, python = entropy_fabric.Client(), os.path.dirname(__file__), os.path.abspath(sys.executable)
    pool, default = lab.pool(reuse=True, project=project, python=python), lab.pool(project=project, python=python)
    with cluster, distributed.Client(cluster) as client, pool, default:
        entropy = Peer("Entropy", processes, lambda f, count: [call.result() for call in [pool.submit(f, n) for n in range(count)]])
        dask = Peer("Dask", processes, lambda f, count: client.gather([client.submit(f, n, pure=False) for n in range(count)]))
        compare(entropy, dask, calls, rounds)
        compare_default(default, dask, calls // 4, rounds)


if __name__ == "__main__":
    main()
