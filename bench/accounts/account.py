"""The account of main.go in Python. The argument is its number of threads, or "define" to define the benchmark's kinds."""

from __future__ import annotations

import sys
import time
from typing import Any

import entropy_fabric as ef


def account(_turn: Any, state: dict[str, int], deposit: dict[str, int]) -> int:
    """Adds a deposit, and returns the balance."""
    if deposit["wait_ms"]:
        time.sleep(deposit["wait_ms"] / 1000)
    state["cents"] += deposit["cents"]
    return state["cents"]


if sys.argv[1] == "define":
    for kind, threads in (("python", "1"), ("threads", "128")):
        ef.Client().define(kind, [sys.executable, "account.py", threads], inputs=["account.py"])
else:
    ef.current().serve(account, {"cents": 0}, threads=int(sys.argv[1]))
