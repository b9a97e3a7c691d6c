"""Named actors: the turns of one loan, and everything against a real control plane."""

import contextlib
import io
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import unittest
from datetime import datetime
from unittest import mock

from fabric import LIBRARY, PATIENCE, Fabric

import entropy_fabric as ef
from entropy_fabric.loan import Behavior, Loan
from entropy_fabric.turn_loop import TurnLoop


def run(function, initial, *messages, stored=None):
    """Returns the commit of a loan with the given messages, or else with one, and what its turns wrote to standard error."""
    lent = {"id": "loan", "job_id": "job", "name": "a", **({} if stored is None else {"state": stored}),
            "messages": [{"number": n, "id": str(n), **message} for n, message in enumerate(messages or [{}], 1)]}
    with mock.patch("entropy_fabric.loan.COMMIT_INTERVAL", PATIENCE), mock.patch.object(TurnLoop, "running", True):
        with contextlib.redirect_stderr(io.StringIO()) as output:
            loan = Loan(Behavior(None, function, initial), "kind", lent)
            loan.run()
    return loan.commit()["commit"], output.getvalue()


def counted(second, **message):
    """Returns the commit of an actor that counts three messages from 10, and calls a function in its second turn."""

    def count(turn, state, _):
        state["n"] += 1
        if turn.id == "2":
            second(turn, state)
        return state

    return run(count, {"n": 0}, {}, message, {}, stored={"n": 10})[0]


def reject(turn, state):
    turn.send("kind", "b", 1)
    raise ef.Rejected("no")


class Turns(unittest.TestCase):
    def test_a_failed_turn_leaves_nothing(self):
        for want, second in {
            "ZeroDivisionError": lambda t, s: (t.send("kind", "b", 1), 1 / 0),
            "state[...][0] has a key of type int": lambda t, s: s.update(x=[{1: 2}]),
            "is a tuple": lambda t, s: s.update(x=(1, 2)),
            "message[...] is a datetime": lambda t, s: t.send("kind", "b", {"at": datetime.now()}),
            "message has a key of type int": lambda t, s: t.timer("later", 1, {1: 2}),
            "result[0] is a PosixPath": lambda t, s: t.finish((pathlib.Path("a"),)),
            "cannot encode": lambda t, s: s.update(x=float("nan")),
            "at most 65536": lambda t, s: s.update(x="é" * 40_000),
            "name of an actor": lambda t, s: t.send("kind", 7, 1),
            "a turn may have": lambda t, s: [t.send("kind", "b", i) for i in range(1001)],
            "cannot exit": lambda t, s: sys.exit(0),
            "use turn.send": lambda t, s: ef.NamedActor(None, "kind", "b", None).send(1),
        }.items():
            with self.subTest(want):
                commit = counted(second)
                self.assertRegex(commit.pop("error"), "^message 2: .*" + re.escape(want))
                self.assertEqual(commit, {"turns": [{"number": 1, "effects": [], "reply": {"n": 11}}], "state": {"n": 11}})

    def test_a_tuple_in_a_reply_becomes_a_list(self):
        self.assertEqual(run(lambda t, s, m: (1, "a"), {})[0]["turns"][0]["reply"], [1, "a"])

    def test_a_rejected_turn_leaves_nothing(self):
        commit = counted(reject)
        self.assertEqual((commit["turns"][1], commit["state"]), ({"number": 2, "reject": "no"}, {"n": 12}))

    def test_a_state_gains_initial_keys_unless_it_has_unknown_ones(self) -> None:
        for initial, want in ({"n": 0, "new": []}, {"n": 10, "new": []}), ({"renamed": 0, "new": 0}, {"n": 10}), ([], {"n": 10}):
            with self.subTest(initial):
                commit, _ = run(lambda t, s, m: s, initial, stored={"n": 10})
                self.assertEqual((commit["turns"][0]["reply"], commit.get("state", {"n": 10})), (want, want))

    def test_only_a_renamed_key_gets_advice(self) -> None:
        for key, want in ("renamed", "others that the initial state lacks"), ("typo", "KeyError: 'typo'$"):
            self.assertRegex(run(lambda t, s, m: s[m], {"renamed": 0}, {"body": key}, stored={"n": 10})[0]["error"], want)

    def test_a_notice_must_be_read(self):
        self.assertIn("did not read turn.ended", counted(reject, ended={"id": "c", "state": "failed"})["error"])

    def test_a_returned_send_names_its_kind(self):
        returned = {"to": {"kind": "crat", "name": "b"}, "body": 1, "reason": "no"}
        self.assertIn("kind 'crat'", counted(reject, returned=returned)["error"])

    def test_a_function_that_would_lose_its_work_is_refused(self):
        for source, want in {
            "async def f(t, s, m): pass": "must not be async",
            "def f(t, s, m): s = {'n': 1}; return s": "assigns to its parameter s",
            "def f(t, s, m): s, m = dict(s), 1": "assigns to its parameter s",
            "def f(t, s, m): s = s | {}; return (lambda: s)()": "assigns to its parameter s",
            "class C:\n def f(self, t, s, m): s = {}\nf = C().f": "assigns to its parameter s",
            "def f(t, s, m): s |= {'n': 1}": "^$",
            "def f(t, s, m): m = 1; return s": "^$",
            "def f(t, s, m): return [s for s in 'ab']": "^$",
            "def f(*args): x = 1": "^$",
        }.items():
            with self.subTest(source):
                names = {}
                exec(source, names)
                self.assertRegex(run(names["f"], {})[0].get("error", ""), want)

    def test_a_returned_state_warns_once(self):
        for initial, expression, reply, warnings in [
            ({"n": 0}, "{**s, 'n': s['n'] + 1}", {"n": 1}, 1),
            ({}, "{**s, 'n': 1}", {"n": 1}, 1),
            ([0], "s + [1]", [0, 1], 1),
            ([0], "[1, 2]", [1, 2], 0),
            ({"n": 0}, "dict(s)", {"n": 0}, 0),
            ({"n": 0}, "{'ok': 1}", {"ok": 1}, 0),
            ({"n": 0}, "s.update(n=s['n'] + 1) or {'n': 9}", {"n": 9}, 0),
            ({"n": 0}, "t.finish() or {'n': 9}", {"n": 9}, 0),
        ]:
            with self.subTest(expression):
                commit, output = run(eval(f"lambda t, s, m: {expression}"), initial, {}, {})
                self.assertEqual((commit["turns"][0]["reply"], output.count("is not saved")), (reply, warnings))

    def test_errors_quote_no_data(self):
        returned = {"to": {"kind": "k", "name": "b"}, "body": "private", "reason": "no"}
        for commit in counted(reject, returned=returned), counted(lambda t, s: s.update(private=(1,))):
            self.assertNotIn("private", commit["error"])

    def test_an_object_in_a_message_gets_advice(self) -> None:
        self.assertIn("dataclasses.asdict", counted(lambda t, s: t.send("kind", "b", object()))["error"])

    def test_a_send_copies_its_body(self):
        commit = counted(lambda t, s: (t.send("kind", "b", s), s.update(n=0)))
        self.assertEqual(commit["turns"][1]["effects"][0]["body"], {"n": 12})

    def test_finish_ends_the_loan(self):
        commit = counted(lambda t, s: t.finish())
        self.assertEqual((len(commit["turns"]), commit.keys()), (2, {"turns"}))

    def test_the_unit_test_of_the_guide_passes(self) -> None:
        page = (pathlib.Path(__file__).parents[3] / "docs/jobs/actors.md").read_text(encoding="utf-8")
        program, test = re.findall(r"```python\n(.*?)```", page, re.S)[:2]
        with tempfile.TemporaryDirectory() as directory:
            pathlib.Path(directory, "account.py").write_text(program)
            subprocess.check_call([sys.executable, "-Bc", test + "test_payment()"], cwd=directory,
                                  env={**os.environ, "PYTHONPATH": LIBRARY})

    def test_a_runner_imports_little(self):
        program = "import sys; from entropy_fabric import current, Rejected, Turn; print(*sys.modules); from entropy_fabric import *"
        loaded = subprocess.check_output([sys.executable, "-SBc", program], cwd=LIBRARY, text=True).split()
        self.assertEqual({"entropy_fabric.client", "entropy_fabric.job", "concurrent.futures"} & set(loaded), set())


DIARY = """
import os, entropy_fabric as ef

def diary(turn, seen, m):
    assert not os.environ["BUG"], "a bug"
    if turn.ended:
        m = turn.ended.state
    elif turn.returned:
        m = f"{turn.returned.kind} returned {turn.returned.body}"
    elif m == "effects":
        turn.timer("canceled", 0, "never")
        turn.timer("canceled", 0, None)
        turn.timer("alarm", "10ms", "ring")
        turn.start(["true"])
        turn.cancel(turn.start(["true"], require={"no": "worker"}))
        turn.send("missing", "x", 1)
        turn.send("diary", turn.name, "bad")
    elif m == "bad":
        raise ef.Rejected("it is bad")
    elif m == "finish":
        turn.finish(len(seen))
    if m:
        seen.append(m)
    return sorted(seen) or None

ef.current().serve(diary, [])
"""

SHOP = """
import sys, entropy_fabric as ef

def shop(turn, outputs, m):
    if turn.ended:
        outputs.append(ef.current().client.job(turn.ended.id).result())
    elif m:
        turn.start([sys.executable, "-S", "app/pay.py"])
        turn.start(["ls", "-A"], project=None)
    return sorted(outputs)

ef.current().serve(shop, [])
"""

FUNCTIONS = """
import os, entropy_fabric as ef

class NoFunds(ef.Rejected): pass

def add(a, b): return {"sum": a + b, "unit": os.environ["UNIT"]}
async def later(): return "later"
def flaky(): return 1 / (int(os.environ["ENTROPY_ATTEMPT"]) - 1)
def broken(): return {}["key"]
def refuses(): raise NoFunds("too little", details={"attempt": os.environ["ENTROPY_ATTEMPT"]})
def odd(): return {os.environ["ENTROPY_ATTEMPT"]}

def caller(turn, seen, m):
    if end := turn.ended:
        seen.append([isinstance(end.error, NoFunds), end.error.code, end.error.details, end.message] if end.error else end.result)
    elif turn.returned:
        seen.append([isinstance(turn.returned.error, NoFunds), turn.returned.error.details])
    elif m == "refuse":
        raise NoFunds("too little", details={"missing": 5})
    elif m == "send":
        turn.send("caller", "other", "refuse")
    elif m == "lambda":
        turn.start(lambda: 1)
    elif m:
        turn.start(globals()[m[0]], *m[1:], retry={"max_attempts": 2, "backoff": "1ms"})
    return seen

ef.current().serve(caller, [])
"""


class NoFunds(ef.Rejected):
    def __init__(self, missing, currency):
        super().__init__(f"{missing} {currency} are missing")


class Cluster(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.lab = lab = Fabric()
        cls.addClassCleanup(lab.stop)
        cls.client = lab.client()

    def tearDown(self):
        self.lab.cancel_all(self.client)

    def define(self, kind, bug=""):
        self.client.define(kind, [sys.executable, "-Bc", DIARY], env={"PYTHONPATH": LIBRARY, "BUG": bug}, retry={"max_attempts": 1})

    def test_the_search_of_the_guide_finds_its_trials(self):
        page = (pathlib.Path(__file__).parents[3] / "docs/jobs/actors.md").read_text(encoding="utf-8")
        search = re.findall(r"```python\n(.*?)```", page, re.S)[-1] + "assert me.attempt > 1"
        train = self.lab.home / "train.py"
        train.write_text("import sys; print(sys.argv[1])")
        job = self.client.submit([sys.executable, "-Bc", search], actor=True, inputs=[train], env={"PYTHONPATH": LIBRARY})
        best = float(job.result(PATIENCE))
        losses = [float(trial.result()) for trial in self.client.jobs(parent=job.id)]
        self.assertEqual((len(losses), min(losses)), (8, best))

    def test_effects(self):
        self.define("diary")
        actor, end = self.client.actor("diary", "aa:bb/ü"), time.monotonic() + PATIENCE
        self.assertIsNone(actor.ask(None, PATIENCE))
        self.assertRaisesRegex(ef.Rejected, "it is bad", actor.ask, "bad", PATIENCE)
        actor.send("effects")
        want = ["canceled", "diary returned bad", "effects", "missing returned 1", "ring", "succeeded"]
        while (seen := actor.ask("", PATIENCE)) != want:
            self.assertLess(time.monotonic(), end, seen)

    def test_an_actor_and_its_child_get_the_project_and_the_library(self):
        app, price = self.lab.home / "shop/app", self.lab.home / "price"
        app.mkdir(parents=True)
        price.write_text("40")
        (app / "shop.py").write_text(SHOP)
        (app / "pay.py").write_text("from entropy_fabric import *; print(open('price').read())")
        self.client.define("shop", [sys.executable, "-S", "app/shop.py"], project=app.parent, inputs=[price])
        actor, end = self.client.actor("shop", "a"), time.monotonic() + PATIENCE
        actor.send("pay")
        while len(outputs := actor.ask(None, PATIENCE)) < 2:
            self.assertLess(time.monotonic(), end, outputs)
        self.assertEqual(outputs, ["", "40\n"])

    def test_a_turn_gets_the_value_or_the_error_of_a_function(self):
        self.client.define("caller", [sys.executable, "-Bc", FUNCTIONS], env={"PYTHONPATH": LIBRARY, "UNIT": "m"})
        for message, want in (
            (["add", 1, 2], {"sum": 3, "unit": "m"}),
            (["later"], "later"),
            (["flaky"], 1.0),
            (["broken"], [False, "failed", None, "KeyError: 'key'"]),
            (["refuses"], [True, "NoFunds", {"attempt": "1"}, "too little"]),
            (["odd"], [False, "failed", None, mock.ANY]),
            ("send", [True, {"missing": 5}]),
        ):
            actor, end = self.client.actor("caller", message[0]), time.monotonic() + PATIENCE
            actor.send(message)
            while not (seen := actor.ask(None, PATIENCE)):
                self.assertLess(time.monotonic(), end, message)
            self.assertEqual(seen, [want])
        self.assertRaisesRegex(ef.TurnFailed, "top level", actor.ask, "lambda", PATIENCE)
        with self.assertRaises(NoFunds) as caught:
            actor.ask("refuse", PATIENCE)
        self.assertEqual((caught.exception.code, caught.exception.details), ("NoFunds", {"missing": 5}))

    def test_the_largest_state(self):
        self.define("large")
        actor, text = self.client.actor("large", "a"), "é" * 16_000
        actor.ask([text, *[0] * 16_000], PATIENCE)
        self.assertEqual(actor.ask(None, PATIENCE)[0][0], text)

    def test_the_state_is_readable_until_the_actor_is_removed(self) -> None:
        self.define("read")
        actor = self.client.actor("read", "a")
        self.assertRaises(ef.NotFound, actor.state)
        actor.ask("one", PATIENCE)
        self.assertEqual(actor.state(), ["one"])
        actor.job().cancel()
        self.assertRaises(ef.NotFound, actor.state)
        self.assertEqual((actor.ask("two"), actor.state()), (["two"], ["two"]))

    def test_an_ask_reports_a_failure_while_it_waits(self) -> None:
        self.client.define("broken", [sys.executable, "-c", "import forgotten"], retry={"max_attempts": 1})
        with mock.patch("entropy_fabric.named.log.warning", side_effect=lambda *_: self.define("broken")) as warning:
            self.assertEqual(self.client.actor("broken", "a").ask("one", PATIENCE), ["one"])
        warning.assert_called_once()
        self.assertIn("No module named 'forgotten'", warning.call_args.args[-1])

    def test_the_life_of_a_kind(self):
        self.define("short", bug="yes")
        actor, end, error = self.client.actor("short", "a"), time.monotonic() + PATIENCE, ""
        actor.send("once", key="k")
        while "stays in its mailbox: it is held: message 1: AssertionError: a bug" not in error:
            self.assertLess(time.monotonic(), end, error)
            with self.assertRaises(TimeoutError) as late:
                actor.ask("", "100ms", key="behind")
            error = str(late.exception)
        self.assertRaises(ef.Conflict, self.client.delete_kind, "short")
        self.define("short")
        self.assertEqual(actor.ask("finish", PATIENCE), ["finish", "once"])
        self.assertEqual(actor.job().wait(PATIENCE).state, "succeeded")
        self.assertEqual(actor.ask("once", PATIENCE, key="k"), ["once"])
        self.assertIn("short", [kind["name"] for kind in self.client.kinds()])
        self.client.delete_kind("short")
        self.assertNotIn("short", [kind["name"] for kind in self.client.kinds()])
