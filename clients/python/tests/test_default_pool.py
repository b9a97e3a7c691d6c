"""A pool at default settings reuses its interpreters, and otherwise behaves like one that does not."""

import importlib
import os
import pathlib
import signal
import sys
import tempfile
import unittest

from fabric import PATIENCE, Fabric

import entropy_fabric as ef

WORK = """
import asyncio, atexit, logging.handlers, os, pathlib, subprocess, sys, threading
def buffered(name): return logging.handlers.MemoryHandler(9, target=logging.FileHandler(name, delay=True))
def use(directory, module, call): sys.path.insert(0, directory); eval(call, vars(__import__(module))); return os.getpid()
AFTER_EXIT = "while grep -qs '^State:.[^Z]' /proc/%d/status; do :; done; printf f >s"
def after_exit(): threading.main_thread().join(); pathlib.Path("t").write_text("e")
async def leave_thread():
    asyncio.get_running_loop().run_in_executor(None, lambda: pathlib.Path("t").write_text(str(sum(range(10**7)))))
def change(code): exec(code)
def look(): return sorted(name for name in os.listdir() if not name.startswith(("entropy", "__"))), open("given.txt").read()
async def loop(n): await asyncio.to_thread(int); return n, id(asyncio.get_running_loop())
def keep_open(name): global FILE; FILE = open(os.path.expandvars(name), "a")
def write(text): FILE.write(text)
async def leave_task():
    async def later(): await asyncio.sleep(0); await asyncio.sleep(0); await asyncio.sleep(0); open("late", "w").close()
    global TASK; TASK = asyncio.ensure_future(later())
    return os.getpid()
def flaky(until):
    if int(os.environ["ENTROPY_ATTEMPT"]) < until: raise ConnectionResetError("attempt " + os.environ["ENTROPY_ATTEMPT"])
    return until
"""


class DefaultPool(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.lab = Fabric(slots=1)
        cls.addClassCleanup(cls.lab.stop)
        cls.client, cls.project = cls.lab.client(), cls.lab.home / "project"
        cls.project.mkdir()
        (cls.project / "usual.py").write_text(WORK)
        (cls.project / "given.txt").write_text("given")
        (cls.project / "old.txt").write_text("old")
        sys.path.insert(0, str(cls.project))
        cls.addClassCleanup(sys.path.remove, str(cls.project))
        cls.work = importlib.import_module("usual")

    def pool(self, **keywords):
        made = self.client.pool(python=sys.executable, **{"project": self.project, **keywords})
        self.addCleanup(made.shutdown, cancel_futures=True)
        return made

    def fetched(self, job):
        with tempfile.TemporaryDirectory() as directory:
            job.wait(PATIENCE).fetch(directory)
            files = (path for path in pathlib.Path(directory).rglob("*") if path.is_file())
            return {name: path.read_text() for path in files if not (name := str(path.relative_to(directory))).startswith(".entropy")}

    def test_only_fresh_starts_an_interpreter_for_each_call(self):
        for keywords, processes in ({}, 1), ({"fresh": True}, 3), ({"reuse": False}, 3), ({"artifacts": ["given.txt"]}, 3):
            calls = self.pool(**keywords)
            self.assertEqual(len({calls.submit(os.getpid).result(PATIENCE) for _ in range(3)}), processes, keywords)

    def test_each_call_has_its_own_files(self):
        changes = {
            "open('new.txt', 'w').write('a')": {"new.txt": "a"},
            "os.makedirs('d/e'); open('d/e/f', 'w').write('b'); os.chdir('d')": {"d/e/f": "b"},
            "open('given.txt', 'w').write('other'); 1 / 0": {"given.txt": "other"},
            "os.rename('old.txt', 'moved.txt')": {"moved.txt": "old"},
            "open('half.txt', 'w').write('c'); os._exit(3)": {"half.txt": "c"},
            "open(os.environ['ENTROPY_ARTIFACT_DIR'] + '/kept', 'w').write('d')": {"kept": "d"},
            "os.chdir('/')": {},
            "atexit.register(pathlib.Path('end').write_text, 'g')": {"end": "g"},
            "sys.kept = __import__('weakref').finalize(sys, pathlib.Path('end').write_text, 'i')": {"end": "i"},
            "import multiprocessing.util as u; u.Finalize(None, pathlib.Path('end').write_text, ['j'], exitpriority=1)": {"end": "j"},
            "logging.root.addHandler(buffered('log')); logging.warning('h')": {"log": "h\n"},
            "threading.Thread(target=after_exit).start()": {"t": "e"},
            "subprocess.Popen(AFTER_EXIT % os.getpid(), shell=True)": {"s": "f"},
            "os.system('(%s) &' % (AFTER_EXIT % os.getpid()))": {"s": "f"},
        }
        for keywords in {}, {"fresh": True}, {"project": None, "inputs": list(self.project.glob("*.*"))}:
            calls = self.pool(retry={"max_attempts": 1}, **keywords)
            for code, want in changes.items():
                with self.subTest(code, **keywords):
                    self.assertEqual(self.fetched(calls.submit(self.work.change, code).job), want)
                    self.assertEqual(calls.submit(self.work.look).result(PATIENCE), (["given.txt", "old.txt", "usual.py"], "given"))

    def test_a_file_that_stays_open_is_complete(self):
        for name, want in ("rows", {"rows": "x"}), ("old.txt", {"old.txt": "oldx"}), ("$ENTROPY_ARTIFACT_DIR/log", {"log": "x"}):
            calls = self.pool(initializer=self.work.keep_open, initargs=[name])
            self.assertEqual([self.fetched(calls.submit(self.work.write, "x").job) for _ in range(2)], [want, want])
        with tempfile.NamedTemporaryFile("r") as shared:
            os.chmod(shared.name, 0o666)
            calls = self.pool(initializer=self.work.keep_open, initargs=[shared.name])
            for text in "xy":
                calls.submit(self.work.write, text).result(PATIENCE)
                self.assertEqual(shared.read(), text)

    def test_a_call_does_not_change_the_output_of_the_next(self):
        pyplot = "sys.modules['matplotlib.pyplot'] = type(sys)('pyplot'); sys.modules['matplotlib.pyplot'].get_fignums = lambda: %s"
        calls = self.pool()
        for code, warm in {"logging.warning('x')": True, "logging.basicConfig(level=1)": False,
                           "sys.stdout = open(os.devnull, 'w')": False, pyplot % [1]: False,
                           pyplot % []: True, "sys.file = __import__('tempfile').TemporaryFile()": True}.items():
            before = calls.submit(os.getpid).result(PATIENCE)
            calls.submit(self.work.change, code).result(PATIENCE)
            self.assertEqual(calls.submit(os.getpid).result(PATIENCE) == before, warm, code)

    def test_only_a_known_exit_handler_keeps_the_interpreter(self):
        text = "import atexit, pathlib, tempfile\ndef later(): atexit.register(pathlib.Path('end').write_text, 'x')\n"
        for module, top, call, want in [("tqdm", "atexit.register(int)", "tempfile.TemporaryDirectory().cleanup()", {}),
                                        ("profiler", "", "later()", {"end": "x"}), ("profile", "later()", "0", {"end": "x"})]:
            with self.subTest(module=module, top=top), tempfile.TemporaryDirectory(dir=self.lab.home) as root:
                os.chmod(root, 0o755)
                (path := pathlib.Path(root, "site-packages")).mkdir()
                (path / f"{module}.py").write_text(text + top)
                calls = self.pool()
                first = calls.submit(self.work.use, str(path), module, call)
                self.assertEqual(self.fetched(first.job), want)
                self.assertEqual(first.result(PATIENCE) == calls.submit(os.getpid).result(PATIENCE), not want)

    def test_a_destructor_runs_with_its_call(self):
        text = "class Base:\n    def __del__(self, open=open): self.used and open('end', 'w').close()\nclass Log(Base): used = True\n"
        for directory in "own", "site-packages":
            with self.subTest(directory), tempfile.TemporaryDirectory(dir=self.lab.home) as root:
                os.chmod(root, 0o755)
                (path := pathlib.Path(root, directory)).mkdir()
                (path / "logs.py").write_text(text)
                calls = self.pool()
                codes = "0", "setattr(Log(), 'used', False)", "globals().update(kept=Log())"
                done = [calls.submit(self.work.use, str(path), "logs", code) for code in codes]
                self.assertEqual([self.fetched(call.job) for call in done], [{}, {}, {"end": ""}])
                self.assertEqual(len({call.result(PATIENCE) for call in done}), 1)

    def test_a_daemon_thread_ends_with_its_call(self):
        calls = self.pool()
        for code in ("threading.Thread(target=threading.Event().wait, daemon=True).start()",
                     "t = threading.Timer(3600, int); t.daemon = True; t.start()"):
            before = calls.submit(os.getpid).result(PATIENCE)
            calls.submit(self.work.change, code).result(PATIENCE)
            self.assertNotEqual(calls.submit(os.getpid).result(PATIENCE), before, code)

    def test_a_handler_from_the_start_of_python_runs_with_each_call(self):
        with tempfile.TemporaryDirectory(dir=self.lab.home) as path:
            os.chmod(path, 0o755)
            pathlib.Path(path, "sitecustomize.py").write_text("import atexit; atexit.register(lambda: open('end', 'w').close())")
            calls = self.pool(env={"PYTHONPATH": path})
            self.assertEqual([self.fetched(calls.submit(int).job) for _ in range(2)], [{"end": ""}] * 2)

    def test_an_alarm_ends_with_its_call(self):
        calls = self.pool()
        self.assertEqual([calls.submit(signal.alarm, 3600).result(PATIENCE) for _ in range(2)], [0, 0])

    def test_a_task_ends_with_its_call(self):
        calls = self.pool()
        self.assertEqual(list(self.fetched(calls.submit(self.work.leave_thread).job)), ["t"])
        self.assertNotEqual(calls.submit(self.work.leave_task).result(PATIENCE), calls.submit(os.getpid).result(PATIENCE))

    def test_a_call_is_stored_when_submit_returns(self):
        future = self.pool().submit(abs, -3)
        self.lab.kill()
        self.lab.start()
        self.assertEqual((self.client.job(future.job.id).wait(PATIENCE).state, future.result(PATIENCE)), ("succeeded", 3))

    def test_the_record_has_neither_arguments_nor_result(self):
        future = self.pool().submit(str.upper, "a patient's name")
        self.assertEqual(future.result(PATIENCE), "A PATIENT'S NAME")
        record = future.job.refresh().info
        self.assertEqual((record.get("result"), record["spec"].get("env", {}).get("ENTROPY_CALL")), (None, None))
        self.lab.entropy("files", "rm", future.job.id, "--yes")
        self.assertRaises(ef.EntropyError, self.client.job(future.job.id).read, "entropy-result.pickle")

    def test_async_functions_share_a_loop(self):
        (a, first), (b, second) = self.pool().map(self.work.loop, [1, 2], timeout=PATIENCE)
        self.assertEqual((a, b, first), (1, 2, second))
        self.assertEqual(self.pool(fresh=True).submit(self.work.loop, 3).result(PATIENCE)[0], 3)

    def test_retry_on(self):
        for keywords in {}, {"fresh": True}, {"reuse": True}:
            with self.subTest(**keywords):
                calls = self.pool(retry_on=OSError, retry={"max_attempts": 2, "backoff": "1ms"}, **keywords)
                self.assertEqual(calls.submit(self.work.flaky, 2).result(PATIENCE), 2)
                self.assertRaisesRegex(ConnectionResetError, "attempt 2", calls.submit(self.work.flaky, 3).result, PATIENCE)
                other = calls.submit(int, "x")
                self.assertEqual((type(other.exception(PATIENCE)), other.job.refresh().info["attempt"]), (ValueError, 1))
        self.assertRaisesRegex(TypeError, "exception class", self.pool, retry_on="OSError")
        self.assertRaisesRegex(TypeError, "max_attempts", lambda: self.pool(retry=1).submit(int))
