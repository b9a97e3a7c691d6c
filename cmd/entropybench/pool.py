"""Times 1,000 small calls in a JobPool, a ProcessPoolExecutor and Dask, with one process for each CPU."""

from __future__ import annotations

import importlib
import math
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ProcessPoolExecutor

import entropy_fabric

ITEMS = list(range(1000))
CHUNK = 100


def measure(name: str, run: Callable[[], Iterable[float]], times: int = 5) -> None:
    """Prints the median time of a run, whose results it checks."""
    took = []
    for _ in range(times):
        began = time.perf_counter()
        results = list(run())
        took.append(time.perf_counter() - began)
        if results != roots(ITEMS):
            sys.exit(f"{name}: wrong results")
    print(f"{'1,000 Python calls: ' + name:<52} {statistics.median(took) * 1000:9.0f} ms", flush=True)


def roots(numbers: list[int]) -> list[float]:
    """Is one chunk for Dask, which has no chunksize."""
    return [math.sqrt(n) for n in numbers]


def measure_dask() -> None:
    """Measures a local Dask cluster, if Dask is installed."""
    try:
        distributed = importlib.import_module("distributed")
    except ImportError:
        print("Dask is not installed; name a Python that has it with -python")
        return
    chunks = [ITEMS[i:i + CHUNK] for i in range(0, len(ITEMS), CHUNK)]
    with distributed.LocalCluster(n_workers=os.cpu_count(), threads_per_worker=1, host="127.0.0.1", dashboard_address=None) as cluster:
        with distributed.Client(cluster) as dask:
            measure("Dask", lambda: dask.gather(dask.map(math.sqrt, ITEMS, pure=False)))
            measure(f"Dask, chunks of {CHUNK}", lambda: (x for chunk in dask.gather(dask.map(roots, chunks, pure=False)) for x in chunk))


def main() -> None:
    """Measures all three. None of the times includes the start of its pool or cluster."""
    with ProcessPoolExecutor() as processes:
        measure(f"processes, chunks of {CHUNK}", lambda: processes.map(math.sqrt, ITEMS, chunksize=CHUNK))
        measure("processes", lambda: processes.map(math.sqrt, ITEMS))
    measure_dask()
    with entropy_fabric.Client().pool(python=sys.executable) as jobs:
        measure(f"JobPool, chunks of {CHUNK}", lambda: jobs.map(math.sqrt, ITEMS, chunksize=CHUNK))
        measure("JobPool", lambda: jobs.map(math.sqrt, ITEMS), times=1)


if __name__ == "__main__":
    main()
