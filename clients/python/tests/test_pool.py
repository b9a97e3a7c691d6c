"""How a pool stores its calls, and how it waits for them."""

import copy
import functools
import importlib.util
import io
import logging
import operator
import os
import pathlib
import pickle
import queue
import random
import signal
import subprocess
import sys
import threading
import time
import unittest
from typing import Any
from unittest import mock

from fabric import PATIENCE, Call, Fabric

from entropy_fabric import Client, JobPool, NotAllowed, NotFound, runner, watcher
from entropy_fabric.fingerprint import fingerprint
from entropy_fabric.pieces import Pieces

PACKAGE = pathlib.Path(runner.__file__).parent
CLOUDPICKLE = importlib.util.find_spec("cloudpickle")
CLASSES = """
import abc, cloudpickle, dataclasses, enum, pickle, typing
from entropy_fabric.fingerprint import fingerprint
T, RATE = typing.TypeVar("T"), 1
class Color(enum.Enum): RED = 1
class Base(abc.ABC):
    depth = 1
    def fit(self, x: T) -> T: return RATE, Model, x in {"a", "b", "c"}
@dataclasses.dataclass
class Model(Base, typing.Generic[T]):
    color: Color = Color.RED
    mark: object = object()
def local(n):
    class Local: size = n
    return Local
def show(value): print(fingerprint(value, cloudpickle.Pickler))
show(Model)
Base.depth = 2; show(Model)
RATE = 2; show(Model)
a, b = local(1), local(2)
show([a, b, a]); show([a, b, b])
before = fingerprint(Model, cloudpickle.Pickler)
pickle.loads(cloudpickle.dumps(Model()))  # as a result does
assert fingerprint(Model, cloudpickle.Pickler) == before
class Plain: n: int = 1
class Row(typing.NamedTuple): n: int
before = fingerprint([Plain, Row], cloudpickle.Pickler)
typing.get_type_hints(Plain), pickle.loads(cloudpickle.dumps(Row(1)))
assert fingerprint([Plain, Row], cloudpickle.Pickler) == before
"""


def cut(*values: object) -> Pieces:
    pieces = Pieces()
    pickler = pickle.Pickler(pieces, runner.PROTOCOL)
    for value in values:
        pickler.dump(value)
        pieces.cut()
    return pieces


class TestPieces(unittest.TestCase):
    def test_random_values_arrive_whole_and_keep_their_identity(self) -> None:
        rng = random.Random(1)

        def value(depth: int) -> object:
            size = rng.choice([0, 1, 300, 65536 + rng.randrange(-20, 20), 200_000])
            if depth and rng.random() < 0.6:
                return [value(depth - 1) for _ in range(rng.randrange(8))]
            data = rng.randbytes(size)
            return rng.choice([data, bytearray(data), "é" * size, pickle.FRAME + data, pickle.dumps([1, 2, data], 4), list(data), None])

        for _ in range(30):
            values = [value(2) for _ in range(3)]
            pieces = cut(*values, values)
            files = {blob.local: blob.content() for blob in pieces.files.values()}
            load = pickle.Unpickler(io.BufferedReader(runner.Parts("", [files.get(part, part) for part in pieces.parts]))).load
            got = [load() for _ in values]
            self.assertTrue(got == values and all(map(operator.is_, got, load())))

    def test_common_data_is_stored_once(self) -> None:
        rows = [{"id": n, "name": f"row {n}"} for n in range(50_000)]
        for data in (random.Random(1).randbytes(1_000_000), rows, [n / 7 for n in range(150_000)]):
            for shape in (lambda n, d: (n, d), lambda n, d: [(n, d, n)], lambda n, d: [functools.partial(max, n, d)]):
                calls = [cut(*shape(7**n, data)) for n in range(10)]
                stored = sum({blob.sha256: blob.size for call in calls for blob in call.files.values()}.values())
                stored += sum(len(part) for call in calls for part in call.parts)
                self.assertLess(stored, 1.3 * len(pickle.dumps(data)))

    def test_many_arrays_make_few_inputs(self) -> None:
        self.assertLess(len(cut([bytes([n]) * 70_000 for n in range(200)]).files), 20)

    def test_paths_of_the_attempt_do_not_identify_a_call(self) -> None:
        def identity(attempt: str, name: str, before: str = "") -> str:
            path = f"{before}/disk-{attempt}/work/{attempt}/scratch/{name}"
            with mock.patch.dict(os.environ, ENTROPY_ASSIGNMENT_ID=attempt, ENTROPY_ARTIFACT_DIR=f"/disk-{attempt}/work/{attempt}/out"):
                return fingerprint([pathlib.Path(path), {path}], pickle.Pickler)

        self.assertEqual(identity("first", "a"), identity("second", "a"))
        self.assertNotEqual(identity("first", "a"), identity("first", "b"))
        self.assertNotEqual(identity("first", "a", "/bin/cat "), identity("first", "a", "/bin/wc "))

    @unittest.skipUnless(CLOUDPICKLE, "needs cloudpickle")
    def test_a_class_is_identified_by_its_content(self) -> None:
        first, second = (subprocess.check_output([sys.executable, "-c", CLASSES], cwd=PACKAGE.parent,
                                                 env={**os.environ, "PYTHONHASHSEED": seed}).split() for seed in "12")
        self.assertEqual((first, len(set(first))), (second, 5))


class TestPool(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.lab = Fabric("--resource", "seat=1", slots=2)
        cls.addClassCleanup(cls.lab.stop)

    def pool(self, **keywords: Any) -> JobPool:
        pool = self.lab.client().pool(python=sys.executable, **keywords)
        self.addCleanup(pool.shutdown, cancel_futures=True)
        return pool

    def test_each_call_has_its_own_copy_as_it_was_submitted(self) -> None:
        pool, data = self.pool(), bytearray(200_000)
        futures = [pool.submit(bytearray.pop, data)]
        data[-1] = 7
        futures += [pool.submit(bytearray.pop, data), pool.submit(bytearray.pop, data), pool.submit(operator.is_, data, data)]
        self.assertEqual([future.result(PATIENCE) for future in futures], [0, 7, 7, True])

    def test_a_large_argument_is_shared_after_one_that_grows(self) -> None:
        pool, rows = self.pool(), [{"id": n} for n in range(20_000)]
        futures = [pool.submit(dict, names=list("abc"[:n]), rows=rows) for n in range(3)]
        self.assertTrue(list(futures[2].result(PATIENCE).items()) == [("names", ["a", "b"]), ("rows", rows)])
        files = [file for future in futures for file in future.job.info["spec"]["inputs"]]
        self.assertEqual(len({file["sha256"] for file in files if file["size"] > 65536}), 1)

    def test_pools_share_their_waits_and_a_missing_job_fails_alone(self) -> None:
        held = [self.pool(hold=True).submit(abs, -n) for n in range(20)]
        self.assertLess(sum(thread.name.startswith("entropy-pool") for thread in threading.enumerate()), 10)
        ends = queue.Queue()
        watcher.watcher_of(self.lab.client()).add("deleted", watcher.Watch(ends.put, lambda: None))
        self.assertIsInstance(ends.get(timeout=PATIENCE), NotFound)
        held[3].job.release()
        self.assertEqual(held[3].result(PATIENCE), 3)

    def test_a_call_has_the_key_that_release_0_3_0_gave_it(self) -> None:
        client, home = self.lab.client(), str(self.lab.home)
        client.transport.actor = True
        attempt = dict.fromkeys(["ENTROPY_JOB_ID", "ENTROPY_PROGRESS", "ENTROPY_ARTIFACT_DIR", "ENTROPY_INPUT_DIR"], home + "/attempt")
        actor = {"id": "actor", "spec": {"project": {"tree": "abc"}, "setup": {"command": "true"}}}
        with mock.patch.dict(os.environ, attempt), mock.patch.object(client, "call", return_value={**actor, "results": []}) as call:
            client.pool().map(abs, [-1])
        job = call.call_args.args[2]["jobs"][0]
        self.assertEqual((job["idempotency_key"], job["spec"]["project"]), ("python-51900e8cce31194fd5b53043/1", {"tree": "abc"}))

    def test_the_calls_of_a_chunk_share_an_argument(self) -> None:
        self.assertEqual(list(self.pool().map(list.pop, [[1, 2]] * 4, chunksize=2)), [2, 1, 2, 1])

    def test_a_pools_project_identifies_its_calls(self) -> None:
        actor = self.lab.client().submit([sys.executable, "-c", """
import entropy_fabric, os, pathlib, sys
me = entropy_fabric.current()
os.makedirs("p/__pycache__")
pathlib.Path("p/__pycache__/a").write_text(str(me.attempt))
for text in "ab" if me.attempt == 1 else "cb":
    pathlib.Path("p/w").write_text(text)
    print(me.client.pool(python=sys.executable, project="p").submit(pathlib.Path("w").read_text).result())
sys.exit(me.attempt == 1)
"""], inputs=[PACKAGE], actor=True, retry={"backoff": "1ms"})
        self.assertEqual((actor.result(PATIENCE).split(), len(list(actor.children()))), (["c", "b"], 3))

    def test_a_path_of_the_submitter_gets_one_warning(self) -> None:
        here = os.path.dirname(os.path.abspath(__file__))
        cases = [([here + "/é*.txt"], 1), ({pathlib.Path(here, "a")}, 1), ([f"--in={here}/a"], 1), ([here + "2", "/mnt" + here, "a"], 0)]
        if CLOUDPICKLE:
            cases += [(lambda: 1, 0), (lambda: __file__, 1)]
        for value, warnings in cases:
            pool = self.pool(inputs=here, hold=True)
            with self.subTest(value), mock.patch("entropy_fabric.pathcheck.log") as log:
                pool.map(repr, [value, value])
                self.assertEqual(log.warning.call_count, warnings)

    def test_undecided_paths_are_refused(self) -> None:
        project = self.lab.home / "ignoring"
        (project / "data").mkdir(parents=True)
        (project / "data" / "rows").write_text("1")
        (project / ".gitignore").write_text("data")
        with self.assertRaisesRegex(ValueError, "\n!/data/\n"):
            self.pool(project=project)

    def test_a_deadlock_gets_a_warning(self) -> None:
        actor = self.lab.client().submit([sys.executable, "-c", """
import entropy_fabric, logging, queue
warnings = queue.Queue()
logging.getLogger("entropy_fabric").addFilter(warnings.put)
future = entropy_fabric.current().client.pool(resources={"seat": 1}).submit(abs, 1)
print(warnings.get().getMessage(), future.cancel())
"""], inputs=[PACKAGE], actor=True, resources={"seat": 1})
        self.assertIn("likely deadlock", actor.result(PATIENCE))

    def test_a_map_beyond_the_quota_names_buffersize(self) -> None:
        self.lab.entropy("tenant", "set", "small", "--max-queued", "2")
        self.assertRaisesRegex(NotAllowed, "buffersize", self.pool(tenant="small", hold=True).map, abs, range(4))
        self.assertEqual(list(self.pool(tenant="small").map(abs, range(4), buffersize=1)), [0, 1, 2, 3])

    def test_a_job_can_be_copied_and_pickled(self) -> None:
        job = self.pool(hold=True).submit(abs, 1).job
        for other in copy.copy(job), copy.deepcopy(job), pickle.loads(pickle.dumps(job)):
            self.assertEqual((other, other.state), (job, job.state))

    def test_running_does_not_wait_for_a_frozen_control_plane(self) -> None:
        future = self.pool(hold=True).submit(abs, 1)
        self.lab._process.send_signal(signal.SIGSTOP)
        self.addCleanup(self.lab._process.send_signal, signal.SIGCONT)
        with mock.patch("entropy_fabric.transport.REQUEST_TIMEOUT", 10 * PATIENCE):
            self.assertFalse(Call(future.running).result())

    @mock.patch("entropy_fabric.pool.RUNNING_TIMEOUT", PATIENCE)
    def test_running(self) -> None:
        future = self.pool(hold=True).submit(time.sleep, 1000)
        self.assertFalse(future.running())
        future.job.release()
        while future.job.info["state"] != "running":
            self.assertFalse(future.job.poll(0.05))
        self.assertEqual([future.running(), future.cancel(), future.running()], [True, True, False])

    def test_a_call_that_can_never_run_gets_a_warning(self) -> None:
        self.pool().submit(abs, 1).result(PATIENCE)  # the worker has joined
        warnings = queue.Queue()
        with mock.patch.object(logging.getLogger("entropy_fabric"), "warning", lambda text, *args: warnings.put(text % args)):
            future = self.pool(gpus=64).submit(abs, 1)
            self.assertRegex(warnings.get(timeout=PATIENCE), "(?si)can ever run it.*gpu")
        self.assertFalse(future.done())

    def test_an_interrupt_at_the_end_of_the_block_cancels(self) -> None:
        with mock.patch("entropy_fabric.pool.wait_for", side_effect=[KeyboardInterrupt, None]), self.assertRaises(KeyboardInterrupt):
            with self.pool() as pool:
                futures = [pool.submit(time.sleep, 1000) for _ in range(3)]
        self.assertEqual({(future.cancelled(), future.job.wait(PATIENCE).state) for future in futures}, {(True, "canceled")})

    def test_an_interrupted_submission_leaves_no_job(self) -> None:
        def interrupted(*args: Any) -> None:
            patch.stop()
            Client._submit_all(*args)
            raise KeyboardInterrupt

        patch = mock.patch.object(Client, "_submit_all", interrupted)
        patch.start()
        self.assertRaises(KeyboardInterrupt, self.pool(hold=True, name="interrupted").map, abs, range(3))
        self.assertEqual([job.state for job in self.lab.client().jobs(name="interrupted")], ["canceled"] * 3)

    def test_a_callback_can_wait_for_another_call(self) -> None:
        pool, results = self.pool(), queue.Queue()
        first = self.pool(hold=True).submit(abs, -1)
        first.add_done_callback(lambda _: results.put(pool.submit(abs, -2).result()))
        first.job.release()
        self.assertEqual(results.get(timeout=PATIENCE), 2)


if __name__ == "__main__":
    unittest.main()
