"""The accounts of account_linux_test.go in Python.

usage: bank.py serve            runs the accounts
       bank.py define KIND      defines a kind of accounts
       bank.py teller           makes the asks on its standard input
       bank.py who KIND LABEL   asks ten actors about their interpreters

The file "release" beside this one stands for the code that a deploy changes, so a process reads it only at its start.
"""

import json
import os
import pathlib
import random
import signal
import sys
import time

import entropy_fabric as ef

HOME = pathlib.Path(__file__).parent
OVERDRAFT = 300
RELEASE = (HOME / "release").read_text().strip()
LABELS, NAMES = set(), set()  # of the questions that this process has answered, and of their actors


def account(turn, a, m):
    reply = None
    if turn.name.startswith("visitor-"):
        return linger()
    if "Label" in m:
        return describe(turn, m["Label"])
    if to := m["To"]:
        a["Cents"] -= m["Cents"]
        a["Out"][to] = a["Out"].get(to, 0) + 1
        turn.send("account", to, {"ID": a["Out"][to], "From": turn.name, "To": "", "Cents": m["Cents"]})
        reply = [m["ID"], random.randrange(10**9), a["Cents"]]
        a["Receipts"].append(reply)
        if m["ID"] % 25 == 0:
            crash_once(turn)
    elif sender := m["From"]:
        a["Cents"] += m["Cents"]
        a["In"][sender] = a["In"].get(sender, 0) + 1
        a["OutOfOrder"] += a["In"][sender] != m["ID"]
    else:
        reply = a
    assert RELEASE != "bad", "bad release"
    if (HOME / "outage").exists():
        raise ConnectionError("database is down")
    if a["Cents"] < -OVERDRAFT:
        raise ef.Rejected("insufficient funds")
    return reply


def linger():
    """Occupies this runner while there is a crowd."""
    while (HOME / "crowd").exists():
        time.sleep(0.1)


def crash_once(turn):
    """Kills this process, which the death of its worker does not."""
    mark = HOME / f"crashed-{turn.id.encode().hex()}"
    if not mark.exists():
        mark.touch()
        os.kill(os.getpid(), signal.SIGKILL)


def describe(turn, label):
    LABELS.add(label)
    NAMES.add(turn.name)
    cgroup = pathlib.Path("/proc/self/cgroup").read_text().rpartition("::")[2].strip()
    process = f"pid={os.getpid()} uid={os.getuid()} user={os.environ.get('USER')} cgroup={cgroup}"
    return f"labels={','.join(sorted(LABELS))} actors={len(NAMES)} release={RELEASE} {process}"


def define(kind):
    ef.Client().define(kind, ["python3", "-B", str(HOME / "bank.py"), "serve"])


def teller():
    client = ef.Client()
    for name, m in map(json.loads, sys.stdin):
        try:
            answer = ask(client.actor("account", name), m)
        except ef.EntropyError as e:
            answer = {"Error": str(e)}
        print(json.dumps(answer), flush=True)


def ask(actor, m):
    while True:
        try:
            return {"Reply": actor.ask(m, "1h", key=m.get("Key"))}
        except ef.TurnFailed:
            time.sleep(0.1)
        except ef.Rejected as e:
            return {"Rejected": e.message}


def who(kind, label):
    client = ef.Client()
    for i in range(10):
        print(client.actor(kind, f"Zoë/{i}@example.org").ask({"Label": label}, "1h"))


verb, *args = sys.argv[1:]
if verb == "serve":
    ef.current().serve(account, {"Cents": 0, "Receipts": [], "Out": {}, "In": {}, "OutOfOrder": 0})
else:
    {"define": define, "teller": teller, "who": who}[verb](*args)
