"""Actors, the pool, snoozing, cut output and pickling, against a real cluster."""

import concurrent.futures
import hashlib
import importlib.util
import operator
import os
import pickle
import random
import signal
import sys
import tempfile
import unittest
from unittest import mock

from fabric import PATIENCE, Fabric

import entropy_fabric
from entropy_fabric import Conflict, InvalidRequest, JobFailed, VersionMismatch, runner

PACKAGE = os.path.dirname(entropy_fabric.__file__)
WORK = """
import os, random, time

class Odd(Exception):
    def __init__(self, a, b):
        super().__init__(a)

class Empty(Exception):
    def __len__(self): return 0

def empty(n):
    if n == 2: raise Empty()
    return n
def leave(): os._exit(0)
def noise(n): return random.Random(1).randbytes(n)
def invert(n): return 1 / n
def odd(): raise Odd(1, 2)
def crash(): os._exit(3)
def hang(): time.sleep(1000)
"""


def setUpModule():
    global lab, client, work
    lab = Fabric("--tls", slots=2)
    unittest.addModuleCleanup(lab.stop)
    client = lab.client()
    (lab.home / "work.py").write_text(WORK)
    sys.path.insert(0, str(lab.home))
    import work


def start(program, **keywords):
    return client.submit([sys.executable, "-c", "import entropy_fabric, os, signal\n" + program], inputs=[PACKAGE], **keywords)


class TestPool(unittest.TestCase):
    def pool(self, **keywords):
        pool = client.pool(python=sys.executable, inputs=[lab.home / "work.py"], **keywords)
        self.addCleanup(pool.shutdown, cancel_futures=True)
        return pool

    def test_map_keeps_the_order_and_makes_a_job_for_each_chunk(self):
        pool = self.pool(name="chunks")
        self.assertIsInstance(pool, concurrent.futures.Executor)
        self.assertEqual(list(pool.map(operator.mul, range(25), range(99), chunksize=10)), [n * n for n in range(25)])
        self.assertEqual(list(pool.map(abs, [])), [])
        self.assertEqual(len(list(client.jobs(name="chunks"))), 3)

    def test_a_project_with_a_setup(self):
        project = lab.home / "project"
        (project / "lib").mkdir(parents=True)
        (project / "lib" / "data").write_text("shipped")
        (project / "reader.py").write_text(
            "import os\ndef read(): return open('lib/data').read(), open(os.environ['ENTROPY_ENV_DIR'] + '/made').read()")
        with mock.patch.object(sys, "path", [str(project), *sys.path]):
            import reader
        pool = self.pool(project=project, setup="printf built > $ENTROPY_ENV_DIR/made")
        (project / "lib" / "data").write_text("edited later")
        self.assertEqual(pool.submit(reader.read).result(PATIENCE), ("shipped", "built"))

    def test_a_large_argument_and_a_working_directory(self):
        self.assertEqual(self.pool().submit(len, bytes(20_000_000)).result(PATIENCE), 20_000_000)
        self.assertEqual(self.pool(cwd="/usr").submit(os.getcwd).result(PATIENCE), "/usr")

    def test_a_result_of_100_mb_is_whole(self):
        got = self.pool().submit(work.noise, 100_000_000).result(PATIENCE)
        self.assertEqual(hashlib.sha256(got).digest(), hashlib.sha256(random.Random(1).randbytes(100_000_000)).digest())

    def test_exceptions(self):
        pool = self.pool(retry={"max_attempts": 1})
        results = pool.map(work.invert, [1, 2, 0, 4], chunksize=4)
        self.assertEqual([next(results), next(results)], [1, 0.5])
        with self.assertRaises(ZeroDivisionError) as raised:
            next(results)
        self.assertRegex(str(raised.exception.__cause__), r'work\.py", line \d+, in invert')
        with self.assertRaisesRegex(JobFailed, "work.Odd: 1"):  # it cannot be unpickled
            pool.submit(work.odd).result(PATIENCE)
        with self.assertRaises(JobFailed):
            pool.submit(work.crash).result(PATIENCE)

    def test_a_false_exception_and_an_early_exit_are_errors(self):
        pool = self.pool()
        self.assertRaises(work.Empty, list, pool.map(work.empty, range(8), chunksize=4))
        self.assertRaises(work.Empty, pool.submit(work.empty, 2).result, PATIENCE)
        with self.assertRaisesRegex(JobFailed, "exited without returning"):
            pool.submit(work.leave).result(PATIENCE)

    def test_a_version_mismatch_is_named_and_not_retried(self):
        with mock.patch.object(runner, "VERSION", "cpython 2.7"):
            future = self.pool().submit(abs, 1)
        with self.assertRaisesRegex(VersionMismatch, "cpython 2.7, but .* " + runner.VERSION):
            future.result(PATIENCE)
        self.assertEqual(future.job.info["attempt"], 1)

    def test_cancel_ends_the_job(self):
        future = self.pool().submit(work.hang)
        self.assertTrue(future.cancel())
        self.assertEqual(future.job.wait(PATIENCE).state, "canceled")

    def test_cancel_counts_if_the_pool_sees_the_job_end_first(self):
        future, cancel = self.pool().submit(work.hang), entropy_fabric.Job.cancel

        def slow_cancel(job, reason):
            cancel(job, reason)
            concurrent.futures.wait([future], PATIENCE)

        with mock.patch.object(entropy_fabric.Job, "cancel", slow_cancel):
            self.assertTrue(future.cancel())

    def test_a_lambda_needs_cloudpickle(self):
        with mock.patch.dict(sys.modules, cloudpickle=None), self.assertRaisesRegex(InvalidRequest, "cannot import"):
            self.pool().submit(lambda: 1)


class TestActors(unittest.TestCase):
    def test_a_killed_parent_gets_the_same_children(self):
        parent = start("""
me = entropy_fabric.current()
children = [me.client.submit(["echo", "same"]) for _ in range(2)] + list(me.client.map(["echo", "{}"], ["a", "b"]))
me.client.job(me.id).send([child.id for child in children])
if me.attempt == 1:
    os.kill(os.getpid(), signal.SIGKILL)
first, second = me.receive(while_children=True)
assert first.body == second.body and first.sender.id == me.id
print(*(child.result().strip() for child in children))
""", actor=True, retry={"backoff": "1ms"})
        self.assertEqual(parent.result(PATIENCE), "same same a b\n")
        self.assertEqual([child.parent.id for child in parent.children()], [parent.id] * 4)

    def test_a_long_integer_does_not_block_the_mailbox(self):
        job = start("print(next(entropy_fabric.current().receive()).body == 10 ** 5000)", actor=True)
        body = b'{"body": 1%s}' % (b"0" * 5000)
        client.transport.open("POST", f"/v1/jobs/{job.id}/messages", body, None, {"Content-Type": "application/json"}, PATIENCE).close()
        self.assertEqual(job.result(PATIENCE), "True\n")

    def test_nested_loops_share_the_messages(self):
        job = start("""
me = entropy_fabric.current()
for n in range(6):
    me.job.send(n)
for request in me.receive(idle=0):
    print(request.body, next(me.receive()).body)
    me.save(0)
""", actor=True)
        self.assertEqual(job.result(PATIENCE), "0 1\n2 3\n4 5\n")

    def test_a_pool_keeps_its_children_when_an_attempt_ends(self):
        parent = start("""
import sys, time
me = entropy_fabric.current()
if me.attempt == 4:
    print(*(job.info["state"] == "canceled" or job.info.get("cancel_requested", False) for job in me.client.jobs(parent=me.id)))
    sys.exit()
with me.client.pool(python=sys.executable) as pool:
    for _ in pool.map(time.sleep, [0, 1000]):
        if me.attempt == 1: raise OSError("flaky")
        if me.attempt == 2: raise KeyboardInterrupt
        entropy_fabric.snooze(0)
""", actor=True, retry={"backoff": "1ms"})
        self.addCleanup(lambda: [child.cancel() for child in parent.children() if child.state != "succeeded"])
        self.assertEqual(parent.result(PATIENCE), "False False\n")

    def test_children_that_vary_between_attempts_are_the_same(self):
        (lab.home / "varying.py").write_text("""
import entropy_fabric, importlib.util, sys
class Point: x = 3
def square(p): return p.x * p.x
me = entropy_fabric.current()
me.client.submit(["true"], not_before="1ms")
me.client.submit(["echo", me.attempt], idempotency_key="job")
me.client.map(["echo", "{}"], [me.attempt], idempotency_key="array")
with me.client.pool(python=sys.executable) as pool:
    assert pool.submit(len, {*"abcdefgh", frozenset("ijklmn")}).result() == 9
    assert pool.submit(*((square, Point()) if importlib.util.find_spec("cloudpickle") else (abs, 9))).result() == 9
with me.client.pool(python=sys.executable, idempotency_key=me.attempt) as pool:
    pool.submit(abs, 1)
if me.attempt == 1:
    entropy_fabric.snooze(0)
""")
        parent = client.submit([sys.executable, "varying.py"], inputs=[PACKAGE, lab.home / "varying.py"],
                               actor=True, retry={"max_attempts": 1})
        parent.result(PATIENCE)
        self.assertEqual([child.info["spec"].get("name") or child.info["spec"]["command"][0] for child in parent.children()],
                         ["true", "echo", "echo", "len", "square" if importlib.util.find_spec("cloudpickle") else "abs", "abs", "abs"])

    def test_an_older_checkpoint_gives_the_right_total(self):
        job = start("""
import json
me, directory = entropy_fabric.current(), os.environ["ENTROPY_CHECKPOINT_DIR"]
seen, total = json.load(open(directory + "/restored/state")) if os.path.exists(directory + "/restored/state") else (0, 0)
for message in me.receive(after=seen):
    total += message.body
    if message.number == 1:
        with open(directory + "/state", "w") as f:
            json.dump([1, total], f)
        os.rename(directory + "/state", directory + "/ready/state")
        while not me.client.job(me.id).info["checkpoints"]:
            pass
        me.done(1)
    if message.number == 3 and me.attempt == 1:
        os.kill(os.getpid(), signal.SIGKILL)
    message.reply([me.attempt, total])
""", actor=True, checkpoint={}, retry={"backoff": "1ms"})
        self.addCleanup(job.cancel)
        self.assertEqual([job.send(1), job.send(20, key="k"), job.send(20, key="k")], [1, 2, 2])
        self.assertEqual(job.ask(300, PATIENCE), [2, 321])

    def test_a_cache_does_not_double_a_pool(self):
        job = start("""
import math, sys
me = entropy_fabric.current()
os.makedirs("src/__pycache__")
open("src/a.py", "w").close()
for i in range(300 * (me.attempt - 1)):
    open(f"src/__pycache__/{i}.pyc", "w").close()
with me.client.pool(python=sys.executable, inputs=["src"], run_timeout=3600 * me.attempt) as pool:
    calls = [pool.submit(math.sqrt, n) for n in range(4)]
    print([(f.job.id, f.result(0)) for f in entropy_fabric.as_completed(calls[::(-1) ** me.attempt])])
sys.exit(me.attempt == 1)
""", actor=True)
        self.assertEqual(job.result(PATIENCE), job.logs(attempt=1))
        self.assertEqual(len(list(client.jobs(parent=job.id))), 4)

    def test_signal(self):
        job = start("signal.signal(signal.SIGUSR1, lambda *_: os._exit(0)); print('ready', flush=True)\nwhile True: signal.pause()")
        self.assertEqual(next(iter(job.logs(follow=True))), "ready\n")
        job.signal(signal.SIGUSR1)
        self.assertEqual(job.wait(PATIENCE).state, "succeeded")
        self.assertRaises(Conflict, job.signal, "HUP")
        self.assertRaises(InvalidRequest, job.send, 1)

    def test_a_snooze_spends_no_attempt(self):
        job = start("with open(os.environ['RUNS'], 'a') as f: runs = f.tell() + f.write('x')\nif runs < 3: entropy_fabric.snooze(0)",
                    env={"RUNS": str(lab.home / "snoozes")}, retry={"max_attempts": 1})
        job.result(PATIENCE)
        ends = [a["end"] for a in job.info["attempts"] if a["end"] != "released"]  # a stalled worker can miss an assignment
        self.assertEqual(ends, ["snoozed", "snoozed", "succeeded"])
        self.assertRaises(JobFailed, client.submit(["sh", "-c", "exit 75"], retry={"max_attempts": 1}).result, PATIENCE)


class TestJobs(unittest.TestCase):
    def test_long_output(self):
        job = client.submit(["head", "-c", "40000000", "/dev/zero"])
        self.assertEqual(len(job.output(PATIENCE)), 40_000_000)
        self.assertEqual(client.submit(["printf", r"\377"]).output(PATIENCE), b"\xff")

    def test_members_keep_their_items(self):
        for items in (["a b", "{}", "1"], [{"lr": 0.1}, [1], 2]):
            array = client.map(["true", "{}"], items)
            self.assertEqual([member.item for member in client.array(array.id)], items)

    def test_a_pickled_job_has_no_token(self):
        job = client.submit(["echo", "hello"])
        pickled = pickle.dumps(job)
        self.assertNotIn((lab.data / "admin.token").read_bytes().strip(), pickled)
        with tempfile.TemporaryDirectory() as home, mock.patch.dict(os.environ, HOME=home):
            self.assertEqual(pickle.loads(pickled).result(PATIENCE), "hello\n")


if __name__ == "__main__":
    unittest.main()
