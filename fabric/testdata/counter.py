"""A counter for release_actors_test.go. Its arguments are DIR KIND to serve, or "define" KIND SITE."""

import pathlib
import sys
import time

import entropy_fabric as ef


def count(turn, state, message):
    broken = pathlib.Path(sys.argv[1], "broken")
    if message == "hang" and broken.exists():
        broken.with_name(f"hung-{sys.argv[2]}-{turn.name}").touch()
        while broken.exists():
            time.sleep(0.1)
    elif message == "fail" and broken.exists():
        raise ConnectionError("database is down")
    elif message == "finish":
        turn.send(sys.argv[2], "heir", "")
        turn.finish(state["n"])
    state["n"] += 1
    return state["n"]


if sys.argv[1] == "define":
    kind, site = sys.argv[2:]
    command = [sys.executable, "counter.py", str(pathlib.Path.cwd()), kind]
    ef.Client().define(kind, command, inputs=["counter.py"], reuse=kind.startswith("reused"), require={"site": site},
                       retry={"backoff": "1h", "backoff_cap": "1h"})
else:
    ef.current().serve(count, {"n": 0})
