"""A script that compares its variables in a pool with those in a ProcessPoolExecutor. with_joblib runs it."""

import dataclasses
import enum
import functools
import multiprocessing
import os
import sys
import threading
import unittest
from concurrent.futures import ProcessPoolExecutor
from random import Random, random

import entropy_fabric

MODEL = HIDDEN = None
SETTINGS, CACHE, MISSING, GENERATOR = {"scale": 1}, [], object(), Random(1)
Color = enum.Enum("Color", "RED")


@dataclasses.dataclass
class Row:
    values: list = dataclasses.field(default_factory=list)
    lock, factor = None, 1

    def scaled(self):
        return SETTINGS["scale"] * self.factor


@functools.lru_cache(50)
def fib(n):
    return n * SETTINGS["scale"] if n < 2 else fib(n - 1) + fib(n - 2)


def load(name):
    global MODEL
    MODEL = name


def start():
    load("a")
    Row.lock, SETTINGS["ready"], globals()["HIDDEN"] = threading.Lock(), True, 1


def call(name, default=MISSING):
    if name:
        load(name)
    CACHE.append(name)
    return MODEL, HIDDEN, CACHE, SETTINGS, Row(), Color.RED, bool(Row.lock), default is MISSING, GENERATOR.random()


def results(executor):
    return [executor.submit(call, name).result() for name in ("", "b", "")]


with ProcessPoolExecutor(1, multiprocessing.get_context("fork"), start) as local:
    expected = results(local)
client = entropy_fabric.Client()
with client.pool(reuse=True, python=sys.executable, max_workers=1, initializer=start) as pool:
    assert (got := results(pool)) == expected, (got, expected)
    assert Row.lock is None
    with client.pool(python=sys.executable) as fresh:
        assert fresh.submit(Row).result() == Row()
        assert fresh.submit(fib, 10).result() == 55
    SETTINGS["scale"], Row.factor, MODEL = 2, 3, "c"
    assert pool.submit(lambda: (Row().scaled(), MODEL, bool(Row.lock), CACHE)).result() == (6, "a", True, [])
    pid = pool.submit(os.getpid).result()
    assert pool.submit(os.getpid).result() == pid
    SETTINGS["scale"] = 4  # only the initializer refers to it
    assert pool.submit(os.getpid).result() != pid
with client.pool(reuse=True, python=sys.executable, max_workers=1) as pool:
    for change, expression in [
        ("K, memo = 1, {}", "memo.setdefault(0, K)"),
        ("K, memo = 2, {}", "memo.setdefault(0, K)"),
        ("rng = Random(0)", "rng.random()"),
        ("rng = Random(0)", "rng.random()"),
        ("", "SETTINGS"),
        ("alias = SETTINGS", "alias is SETTINGS"),
        ("SETTINGS['new'] = 1", "alias"),
        ("", "fib(10), tuple(fib.cache_info())"),
        ("", "fib(12), tuple(fib.cache_info())"),
        ("SETTINGS['scale'] = 5; fib.cache_clear()", "fib(12), tuple(fib.cache_info())"),
        ("abs = str", "abs(-1)"),
        ("del abs", "abs(-1)"),
        ("class Sub(Row): pass", "Sub().scaled(), Color.RED"),
        ("Sub.factor = 7", "Sub().scaled(), Color.RED"),
        ("del Sub.factor", "Sub().scaled(), Color.RED"),
    ]:
        exec(change)
        function = eval(f"lambda: ({expression})")
        assert pool.submit(function).result() == function(), change
with client.pool(reuse=True, python=sys.executable, max_tasks_per_child=1) as pool:
    assert len(set(pool.map(lambda _: random(), range(2)))) == 2
refused = unittest.TestCase().assertRaisesRegex(entropy_fabric.InvalidRequest, "GENERATOR would repeat")
with client.pool(reuse=True, python=sys.executable) as pool, refused:
    for SETTINGS["epoch"] in range(3):
        pool.submit(lambda: (SETTINGS, GENERATOR.random())).result()
