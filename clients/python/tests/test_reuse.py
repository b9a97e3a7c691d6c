"""Pools that reuse their interpreters."""

import contextlib
import gc
import importlib
import importlib.util
import io
import os
import pathlib
import signal
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

from fabric import PATIENCE, PROGRAM, Fabric

from entropy_fabric import Client, InvalidRequest, JobPool, NotAllowed, Unavailable, pool, runner

WORK = """
import os, pathlib, sys, time
def remember(value): global VALUE; VALUE = value
def recall(_=None): return os.getpid(), len(VALUE)
def echo(value): return value
def say(text): print(text); print(text.upper(), file=sys.stderr)
def crash_once(): return os.environ["ENTROPY_ATTEMPT"] == "2" or os.kill(os.getpid(), 9)
def block(until):
    print(os.getpid())
    while not os.path.exists(until): time.sleep(0.02)
    return os.getpid(), os.path.exists("reused.py")
def alone(lock):
    os.mkdir(lock); time.sleep(0.002); os.rmdir(lock)
def keep(text):
    path = pathlib.Path(os.environ["ENTROPY_ARTIFACT_DIR"], "out"); path.mkdir(); (path / text).write_text(text)
def fork(code):
    print(code, flush=True)
    if pid := os.fork(): return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return eval(code)
def blocks(_=None): return sys.getallocatedblocks()
"""
ACTOR = """
import sys, entropy_fabric
me = entropy_fabric.current()
for n in range(2):
    me.client.pool(reuse=True, python=sys.executable, max_workers=1, name="limited").submit(pow, me.attempt, n)
sys.exit(me.attempt == 1)
"""
SCRIPT = """
import sys, entropy_fabric
MODEL, SCALE = None, 1
def load(n): global MODEL; MODEL = n
def predict(): global MODEL; MODEL += 1; return MODEL * SCALE
with entropy_fabric.Client().pool(reuse=True, python=sys.executable, initializer=load, initargs=[5]) as pool:
    for SCALE in (1, 1, 10): print(pool.submit(predict).result())
"""


def until(condition: Callable[[], Any]) -> Any:
    end = time.monotonic() + PATIENCE
    while not (value := condition()):
        if time.monotonic() > end:
            raise TimeoutError("the condition never held")
        time.sleep(0.02)
    return value


def ps(field: str, pid: int) -> str:
    return subprocess.run(["ps", "-ww", "-o", field + "=", "-p", str(pid)], capture_output=True, text=True, check=False).stdout.strip()


def gone(pid: int) -> bool:
    return ps("stat", pid)[:1] in ("", "Z")


class Reuse(unittest.TestCase):
    lab: Fabric
    client: Client
    work: Any

    @classmethod
    def setUpClass(cls) -> None:
        cls.lab = Fabric("--limits", "on", "--resource", "cpu=4", "--resource", "gpu=1", slots=2)
        cls.addClassCleanup(cls.lab.stop)
        cls.client, project = cls.lab.client(), cls.lab.home / "project"
        cls.addClassCleanup(cls.client.close)
        project.mkdir()
        (project / "reused.py").write_text(WORK)
        sys.path.insert(0, str(project))
        cls.addClassCleanup(sys.path.remove, str(project))
        cls.work = importlib.import_module("reused")

    def pool(self, client: Any = None, **keywords: Any) -> JobPool:
        usual = {"reuse": True, "python": sys.executable, "project": self.lab.home / "project"}
        made: JobPool = (client or self.client).pool(**{**usual, **keywords})
        self.addCleanup(made.shutdown, cancel_futures=True)
        return made

    def blocked(self, calls: JobPool) -> tuple[Any, int, Callable[[], None]]:
        """Returns a running call, its process, and a function that lets it return."""
        file = self.lab.home / self.id()
        future = calls.submit(self.work.block, str(file))
        return future, int(until(lambda: future.running() and future.job.logs())), file.touch

    def script(self, text: str) -> str:
        environment = {**self.lab.environment, "PYTHONPATH": str(pathlib.Path(runner.__file__).parents[1])}
        return subprocess.check_output([sys.executable, "-Bc", text], env=environment, text=True, timeout=PATIENCE)

    def test_values_of_all_sizes(self) -> None:
        calls, shared = self.pool(), os.urandom(5 << 20)
        for value in (None, shared[:30_000], shared[:40_000], shared, 1, shared, [shared[:70_000], shared], shared[:70_000]):
            self.assertTrue(calls.submit(self.work.echo, value).result(PATIENCE) == value)
        self.assertIsInstance(calls.submit(int, "x").exception(PATIENCE), ValueError)

    def test_each_call_has_its_own_output_and_artifacts(self) -> None:
        calls = self.pool(print_output=True)
        with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()) as err:
            for text in ("a", "b" * 100_000, "c"):
                future = calls.submit(self.work.say, text)
                future.result(PATIENCE)
                self.assertEqual(future.job.logs(), text + "\n")
        self.assertEqual((out.getvalue().split(), err.getvalue()), (["a", "b" * 100_000, "c"], out.getvalue().upper()))
        for text in "de":
            job = calls.submit(self.work.keep, text).job.wait(PATIENCE)
            self.assertEqual((len(job.files()), job.read("out/" + text)), (1, text.encode()))

    def test_a_crash_costs_one_call(self) -> None:
        calls = self.pool(retry={"max_attempts": 2})
        futures = [calls.submit(self.work.crash_once) if i == 30 else calls.submit(bool, 1) for i in range(60)]
        self.assertTrue(all(future.result(PATIENCE) for future in futures))
        self.assertEqual([i for i, future in enumerate(futures) if future.job.info["failures"]], [30])
        self.assertRegex(str(calls.submit(os._exit, 0).exception(PATIENCE)), "exited before the call returned")

    def test_cancel_and_timeout_end_the_interpreter(self) -> None:
        calls = self.pool(retry={"max_attempts": 1}, run_timeout="1h")
        for reason in ("cancel", "timeout"):
            future, pid, _ = self.blocked(calls)
            if reason == "cancel":
                future.cancel()
            else:
                future.job.edit(run_timeout="1s")
            self.assertEqual((future.job.wait(PATIENCE).reason, gone(pid)), (reason, True))
        self.assertIn("its time limit also covered the imports", "".join(future.job.logs("stderr", follow=True)))
        self.assertEqual(calls.submit(abs, -1).result(PATIENCE), 1)

    @unittest.skipUnless(sys.platform == "linux", "it reads /proc")
    def test_limits_are_those_of_a_job(self) -> None:
        show = "id; umask; cd /proc/self; cat limits oom_score_adj; grep -E '^(NoNew|Cap)' status; "
        show += "grep -s . /sys/fs/cgroup$(sed -n s/^0:://p cgroup)/memory.max"
        fresh, reused = (self.pool(reuse=on, mem="200MiB").submit(subprocess.getoutput, show).result(PATIENCE) for on in (False, True))
        self.assertEqual(reused, fresh)
        self.assertIn("NoNewPrivs:\t1", reused)

    def test_variables_name_the_call(self) -> None:
        calls = self.pool()
        for _ in range(2):
            future = calls.submit(subprocess.getoutput, "echo $ENTROPY_JOB_ID $ENTROPY_ASSIGNMENT_ID $ENTROPY_CALL")
            self.assertEqual(future.result(PATIENCE).split(), [future.job.id, future.job.info["assignment_id"]])

    def test_initializer_and_recycling(self) -> None:
        start = {"initializer": self.work.remember, "initargs": [bytes(100_000)]}
        results = list(self.pool(max_workers=1, max_tasks_per_child=3, **start).map(self.work.recall, range(9)))
        self.assertEqual([(results.count(result), result[1]) for result in set(results)], [(3, 100_000)] * 3)
        self.assertEqual(self.pool(reuse=False, **start).submit(self.work.recall).result(PATIENCE)[1], 100_000)
        self.assertIsInstance(self.pool(initializer=int, initargs=["x"]).submit(abs, 1).exception(PATIENCE), ValueError)

    @unittest.skipUnless(importlib.util.find_spec("cloudpickle"), "needs cloudpickle")
    def test_initializer_sets_variables_of_the_script(self) -> None:
        self.assertEqual(self.script(SCRIPT), "6\n7\n60\n")

    def test_a_forked_child_ends_with_its_call(self) -> None:
        codes = ["1/0", "sys.exit(3)", "bytes(99999)", "sys.exit()"]
        for reuse in (True, False):
            calls = self.pool(reuse=reuse, print_output=True)
            with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()):
                self.assertEqual(list(calls.map(self.work.fork, codes, chunksize=4, timeout=PATIENCE)), [1, 3, 0, 0])
            self.assertEqual(out.getvalue().split(), codes)

    def test_a_batch_outlasts_the_patience(self) -> None:
        outage = [Unavailable("no response", "", "unavailable")]
        submit = self.client._submit_all

        def after_outage(*args: Any) -> Any:
            if outage:
                raise outage.pop()
            return submit(*args)

        with mock.patch.object(self.client, "_submit_all", after_outage), mock.patch.object(self.client.transport, "_patience", 0):
            self.assertEqual(self.pool().submit(abs, -1).result(PATIENCE), 1)

    def test_a_future_fails_if_no_thread_can_wait(self) -> None:
        client, start = Client(self.lab.url, token=self.lab.entropy("user", "add", "carol").strip()), threading.Thread.start
        calls = self.pool(client)

        def limited(thread: threading.Thread) -> None:
            if thread.name != "entropy-pool-submit":
                raise RuntimeError("can't start new thread")
            start(thread)

        with mock.patch.object(threading.Thread, "start", limited):
            self.assertRegex(str(calls.submit(abs, 1).exception(PATIENCE)), "was submitted.*can't start new thread")
        self.assertEqual(calls.submit(abs, -1).result(PATIENCE), 1)

    def test_attempts_of_an_actor_share_max_workers(self) -> None:
        source = {"PYTHONPATH": str(pathlib.Path(runner.__file__).parents[1])}
        self.client.submit([sys.executable, "-Bc", ACTOR], actor=True, env=source, retry={"max_attempts": 2}).result(PATIENCE)
        pools = [job.wait(PATIENCE).info["spec"]["pool"]["id"] for job in self.client.jobs(name="limited")]
        self.assertEqual([pools.index(each) for each in pools], [0, 1, 0, 1])

    def test_warns_once_of_written_files_and_edited_modules(self) -> None:
        calls = self.pool()
        with self.assertLogs("entropy_fabric", "WARNING") as logs:
            list(calls.map(os.system, ["mkdir -p out; touch out/model"] * 3))
            os.utime(self.work.__file__, (time.time(),) * 2)
            list(calls.map(self.work.echo, range(3)))
        self.assertRegex("\n".join(logs.output), r"^.*wrote 'out/model'.*\n.*reused.py has changed.*$")

    def test_written_files_are_kept(self) -> None:
        calls, target = self.pool(max_workers=1, initializer=os.system, initargs=["echo m >model"]), self.lab.home / "downloaded"
        commands = ["mkdir -p a/b; echo 0 >a/b/0", "cp a/b/0 a/b/1", "echo 2 >out", "echo 3 >out", "cp model t; rm t",
                    "echo 5 >both; echo 6 >$ENTROPY_ARTIFACT_DIR/both"]
        with self.assertLogs("entropy_fabric", "WARNING"):
            jobs = [future.job for command in commands if (future := calls.submit(os.system, command)).result(PATIENCE) == 0]
        self.assertEqual([len(job.files()) for job in jobs], [1, 1, 1, 1, 0, 2])
        self.assertEqual({str(path.relative_to(target)): int(path.read_text()) for path in calls.download(target)},
                         {"a/b/0": 0, "a/b/1": 0, f"{jobs[2].id}/out": 2, f"{jobs[3].id}/out": 3, "entropy-workdir/both": 5, "both": 6})
        self.lab.entropy("artifacts", "get", *(job.id for job in jobs), "-O", str(target))
        self.assertEqual((target / jobs[5].id / "both").read_text(), "6\n")

    def test_written_files_are_found_with_and_without_notifications(self) -> None:
        (root := self.lab.home / "watched").mkdir()
        with mock.patch("ctypes.CDLL", side_effect=OSError):
            scanning = runner.WorkingFiles(str(root))
        notified = runner.WorkingFiles(str(root))
        for command, names in [("mkdir a .cache; touch a/x .cache/x", ["a/x"]), ("mv a b", ["b/x"]), ("echo >b/x", ["b/x"]),
                               (": >>b/x", []), ("rm -r b; mkdir b", []), ("touch b/y", ["b/y"])]:
            subprocess.run(["sh", "-c", command], cwd=root, check=True)
            self.assertEqual((scanning.written(), notified.written()), (names, names), command)
        if sys.platform == "linux":
            with mock.patch.object(notified, "_scan", side_effect=AssertionError):
                self.assertEqual(notified.written(), [])

    def test_max_workers(self) -> None:
        self.assertEqual([self.pool(max_workers=n)._max_workers for n in (None, 5)], [2, 5])
        self.assertEqual(len(list(self.pool(max_workers=1).map(self.work.alone, [str(self.lab.home / "lock")] * 100))), 100)

    def test_threads_and_secrets(self) -> None:
        subprocess.run([PROGRAM, "secret", "set", "key"], input=b"sesame", env=self.lab.environment, check=True, capture_output=True)
        for cpus in (None, 3):
            got = self.pool(cpus=cpus, project=None, secrets={"KEY": "key"}).map(os.getenv, ["OMP_NUM_THREADS", "KEY"] * 10)
            self.assertEqual(list(got), [str(cpus or 1), "sesame"] * 10)

    def test_pools_and_users_share_no_interpreter(self) -> None:
        tokens = [self.lab.entropy("user", "add", name, "--tenant", "lab").strip() for name in ("alice", "bob")]
        alice, bob = (Client(self.lab.url, token=token) for token in tokens)
        first, second, copied = self.pool(alice), self.pool(alice), self.pool(bob)
        copied._template = first._template
        pids = [calls.submit(os.getpid).result(PATIENCE) for calls in (first, first, copied, second)]
        self.assertEqual([pids.index(pid) for pid in pids], [0, 0, 2, 3])
        self.assertEqual(bob.job(first.submit(abs, 1).job.id).info["spec"]["env"], {"ENTROPY_CALL": "(hidden)"})
        with self.assertLogs("entropy_fabric", "WARNING"):
            self.assertIsInstance(self.pool(bob, tenant="other").submit(abs, 1).exception(PATIENCE), NotAllowed)

    def test_an_idle_interpreter_gives_way(self) -> None:
        pid = self.pool().submit(os.getpid).result(PATIENCE)
        both = 'touch "$0/slot$1"; until [ -e "$0/slot1" -a -e "$0/slot2" ]; do sleep 0.02; done'
        self.client.map(["sh", "-c", both, self.lab.home, "{}"], [1, 2]).result(PATIENCE)
        until(lambda: gone(pid))

    @unittest.skipUnless(sys.platform == "linux", "only Linux limits memory")
    def test_exceeding_the_memory_limit_costs_one_call(self) -> None:
        calls = self.pool(mem="100MiB", max_workers=1, retry={"max_attempts": 1})
        limit = calls.submit(subprocess.getoutput, "cat /sys/fs/cgroup$(sed -n s/^0:://p /proc/self/cgroup)/memory.max")
        if limit.result(PATIENCE) != str(100 << 20):  # without cgroup v2 the worker enforces no limit
            calls.submit(exec, "import resource as r; r.setrlimit(r.RLIMIT_DATA, (100 << 20,) * 2)").result(PATIENCE)
        futures = [calls.submit(eval, f"len(b'x' * {1 << 30 if i == 10 else 1})") for i in range(20)]
        self.assertEqual([i for i, future in enumerate(futures) if future.exception(PATIENCE)], [10])
        self.assertRegex(repr(futures[10].exception()), "MemoryError|out of memory")

    def test_no_idle_interpreter_holds_a_gpu(self) -> None:
        self.assertTrue(gone(self.pool(gpus=1).submit(os.getpid).result(PATIENCE)))

    def test_restart_of_the_agent_and_the_control_plane(self) -> None:
        calls = self.pool(max_workers=1)
        future, pid, release = self.blocked(calls)
        rest = calls.map(self.work.alone, [str(self.lab.home / "lock")] * 30)
        self.lab.kill()
        self.lab.start()
        release()
        self.assertEqual((future.result(PATIENCE), len(list(rest))), ((pid, True), 30))

    @unittest.skipUnless(sys.platform == "linux", "it expects a launcher between the supervisor and its jobs")
    def test_a_killed_supervisor_leaves_nothing(self) -> None:
        calls = self.pool()
        future, pid, release = self.blocked(calls)
        directory, supervisor = calls.submit(os.getcwd).result(PATIENCE), int(ps("ppid", int(ps("ppid", pid))))
        self.assertIn(str(self.lab.data), ps("args", supervisor))
        os.kill(supervisor, signal.SIGKILL)
        until(lambda: gone(pid) and not os.path.exists(directory))
        release()
        self.assertNotEqual(future.result(PATIENCE)[0], pid)

    def test_memory_is_flat(self) -> None:
        calls, count = self.pool(max_workers=1), 50_000 if os.environ.get("ENTROPY_TEST_TIER") == "soak" else 1500

        def blocks() -> tuple[int, int]:
            remote = [future.result(PATIENCE) for future in [calls.submit(self.work.blocks) for _ in range(count)]][-1]
            calls.submit(abs, 1).result(PATIENCE)
            gc.collect()
            return remote, sys.getallocatedblocks()

        for before, after in zip(blocks(), blocks()):
            self.assertLess(after - before, count)

    def test_setting_the_variables_leaks_nothing(self) -> None:
        sizes = self.script("import os, entropy_fabric.runner as r\nput = r.variable_setter()\nfor i in range(100_001):\n"
                            " put('A', str(i) * 50)\n if i % 100_000 == 0: os.system('ps -o rss= -p $PPID')").split()
        self.assertLess(int(sizes[1]) - int(sizes[0]), 4000)  # KiB; setenv would keep 30 MB

    def test_a_script_that_exits_submits_its_calls(self) -> None:
        self.script("import sys, entropy_fabric as e\np = e.Client().pool(reuse=True, python=sys.executable, name='left')\n"
                    "for i in range(50): p.submit(len, bytes(i % 2 * 100_000 + i))")
        self.assertEqual([job.wait(PATIENCE).state for job in self.client.jobs(name="left")], ["succeeded"] * 50)

    def test_submit_does_not_wait_for_an_upload(self) -> None:
        calls, allowed, upload = self.pool(), threading.Event(), pool.upload
        value = bytearray(os.urandom(100_000))
        submitted = bytes(value)
        with mock.patch.object(pool, "upload", lambda *args: (self.assertTrue(allowed.wait(PATIENCE)), upload(*args))):
            future = calls.submit(self.work.echo, value)
            value[50_000:50_004] = b"late"
            allowed.set()
            self.assertEqual(future.result(PATIENCE), submitted)

    def test_a_refused_upload_fails_only_its_call(self) -> None:
        calls, allowed, upload = self.pool(), threading.Event(), pool.upload

        def refuse_large(transport: Any, blobs: Any) -> None:
            self.assertTrue(allowed.wait(PATIENCE))
            if any(blob.size == 200_000 for blob in blobs):
                raise Unavailable("the disk is too small", "", "disk_full")
            upload(transport, blobs)

        with mock.patch.object(pool, "upload", refuse_large), self.assertLogs("entropy_fabric", "WARNING"):
            futures = [calls.submit(len, bytes(size)) for size in (1, 2, 200_000, 100_000)]
            allowed.set()
            self.assertRaisesRegex(Unavailable, "too small", futures.pop(2).result, PATIENCE)
            self.assertEqual([future.result(PATIENCE) for future in futures], [1, 2, 100_000])

    def test_refusals(self) -> None:
        self.assertRaisesRegex(InvalidRequest, "image cannot reuse", self.pool, image="python")
        self.assertRaisesRegex(InvalidRequest, "checkpoint cannot reuse", self.pool, checkpoint=True)
        self.assertRaisesRegex(TypeError, "needs a pool that reuses", self.pool, reuse=False, max_workers=1)
        self.assertRaises(ValueError, self.pool, max_tasks_per_child=0)
