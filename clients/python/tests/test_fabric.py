"""The client against a real fabric: it speaks TLS, and the token's pin is what proves it."""

import json
import os
import pathlib
import tempfile
import threading
import unittest
from collections import Counter
from datetime import timezone
from http.server import BaseHTTPRequestHandler, HTTPServer

from fabric import PATIENCE, Call, Fabric, free_port
from entropy_fabric import (ActionFailed, Client, Conflict, Executor, Failure, InvalidRequest, JobCanceled, JobFailed, NotAllowed, NotFound, Unavailable,
                            as_completed)

ONCE = {"max_attempts": 1}
UNTIL = "until [ -e \"$0\" ]; do sleep 0.05; done; echo went on"  # a job that ends when a file is there


def setUpModule():
    global lab, client
    lab = Fabric("--tls")
    unittest.addModuleCleanup(lab.stop)
    client = lab.client()


class Case(unittest.TestCase):
    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.here = pathlib.Path(directory.name)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(directory.name)


class TestJobs(Case):
    def test_inputs_results_and_files(self):
        self.here.joinpath("train.py").write_text("import sys\nprint('fold', sys.argv[1])\nopen('výsledek 1.txt', 'w').write(open('data/a').read() * 2)\n")
        self.here.joinpath("data").mkdir()
        self.here.joinpath("data", "a").write_text("ab")
        job = client.submit(["python3", "train.py", 7], inputs=["train.py", "data"], artifacts=["*.txt"], name="trénink", env={"N": 1}, mem="64MiB")
        self.assertEqual(job.result(timeout=PATIENCE), "fold 7\n")
        self.assertEqual((job.state, job.exit_code, job.name, job.worker, job.attempt, job.reason), ("succeeded", 0, "trénink", "lab-1", 1, ""), job.info["attempts"])
        self.assertLessEqual(job.created_at, job.started_at)
        self.assertEqual(job.finished_at.tzinfo, timezone.utc)
        self.assertEqual([(f.name, f.size) for f in job.files()], [("výsledek 1.txt", 4)])
        self.assertEqual(job.read("výsledek 1.txt"), b"abab")
        self.assertEqual(job.download("out"), [pathlib.Path("out", "výsledek 1.txt")])
        self.assertEqual(pathlib.Path("out", "výsledek 1.txt").read_text(), "abab")
        self.assertEqual(os.listdir("out"), ["výsledek 1.txt"])
        with self.assertRaisesRegex(NotFound, "has no artifact 'model'.*\n.*výsledek"):
            job.download("out", "model")
        again = client.job(job.id[:13])
        self.assertEqual((again, again.info["spec"]["env"]), (job, {"N": "1"}))
        self.assertIn(job, list(client.jobs(name="trénink", state="succeeded")))

    def test_failure_says_why(self):
        job = client.submit(["sh", "-c", "echo partly; echo no such fold >&2; exit 3"], retry=ONCE)
        self.assertEqual(job.wait(PATIENCE).state, "failed")
        with self.assertRaisesRegex(JobFailed, r"failed: exit code 3\n  \| no such fold") as caught:
            job.result()
        self.assertEqual((caught.exception.code, caught.exception.job.exit_code, caught.exception.stderr), ("exit", 3, "no such fold\n"))
        self.assertEqual((job.logs(), type(job.exception())), ("partly\n", JobFailed))
        self.assertIn("it failed", str(job.explain()))
        again = job.retry()
        self.assertNotEqual(again, job)
        self.assertEqual(again.wait(PATIENCE).exit_code, 3)

    def test_progress(self):
        job = client.submit(["sh", "-c", 'echo 3/4 color > "$ENTROPY_PROGRESS"; while ! test -e done; do sleep 0.05; done'], cwd=str(self.here))
        while job.progress is None:
            with self.assertRaises(TimeoutError):
                job.wait(0.1)
        self.assertEqual(job.progress, (3, 4, "color"))
        self.here.joinpath("done").touch()
        self.assertEqual((job.wait(PATIENCE).state, job.progress), ("succeeded", None))

    def test_expected(self):
        self.assertIsNone(client.map(["true", "{}"], range(9), name="usual").wait(PATIENCE).expected())
        job = client.submit(["true"], name="usual", hold=True, restart_stuck=True)
        expected = job.expected
        self.assertEqual((expected.runs, expected.end_to, job.info["spec"]["restart_stuck"]), (9, None, True))
        self.assertTrue(0 < expected.low <= expected.median <= expected.high, expected)
        job.cancel()
        with self.assertRaisesRegex(InvalidRequest, "no notification target"):
            client.submit(["true"], notify="ops", notify_on="fail")

    def test_text_stays_text(self):
        text = "žluťoučký 🐎\t'\"\\ $HOME\u2028日本"
        self.assertEqual(client.submit(["printf", "%s", text]).result(PATIENCE), text)
        self.assertEqual(client.submit(["sh", "-c", 'printf %s "$T"'], env={"T": text}).result(PATIENCE), text)
        self.assertEqual(client.submit(["printf", "a\\377b"]).result(PATIENCE), "a\ufffdb")
        with self.assertRaises(InvalidRequest):
            client.submit(["echo", os.fsdecode(b"\xff")])

    def test_ten_thousand_lines(self):
        job = client.submit(["seq", "-f", "line %.0f ž", 10000])
        followed = list(job.logs(follow=True))
        self.assertEqual(followed, ["line %d ž\n" % i for i in range(1, 10001)])
        self.assertEqual(job.logs(), "".join(followed))
        self.assertEqual(job.logs(tail=14), "line 10000 ž\n")

    def test_follow_hold_and_cancel(self):
        job = client.submit(["sh", "-c", "echo ready; sleep 1000"], hold=True)
        self.assertIn("release", str(job.explain()))
        with self.assertRaisesRegex(TimeoutError, "is pending after 0.05 s"):
            job.wait(0.05)
        lines = job.release().logs(follow=True)
        self.assertEqual(next(lines), "ready\n")
        self.assertFalse(job.done())
        job.cancel("enough")
        self.assertEqual(list(lines), [])
        with self.assertRaisesRegex(JobCanceled, "was canceled"):
            job.result(PATIENCE)

    def test_same_id_is_the_same_job(self):
        first, second = (client.submit(["echo", "once"], id="once") for _ in range(2))
        self.assertEqual(first, second)
        with self.assertRaises(Conflict):
            client.submit(["echo", "twice"], id="once")
        with self.assertRaises(NotFound):
            client.job("nobody-knows-it")


class TestMany(Case):
    def test_map(self):
        items = [{"lr": lr, "seed": seed} for lr in (0.1, 0.2) for seed in range(4)]
        program = "import json, sys; c = json.loads(sys.argv[1]); open('loss', 'w').write(str(c['lr'] * c['seed']))"
        sweep = client.map(["python3", "-c", program, "{}"], items, artifacts="loss", name="sweep")
        ended = list(as_completed(sweep, PATIENCE))
        self.assertEqual((len(ended), set(ended)), (8, set(sweep)))
        self.assertEqual([json.loads(job.read("loss")) for job in sweep], [c["lr"] * c["seed"] for c in items])
        self.assertEqual([job.item for job in sweep], items)
        self.assertEqual(sweep.states(), {"succeeded": 8})
        self.assertEqual(list(client.array(sweep.id)), list(sweep))
        self.assertEqual(sweep.download("out")[7], pathlib.Path("out", "7", "loss"))
        self.assertEqual(list(as_completed(sweep)), list(sweep), "those that have ended come at once")
        self.assertEqual(client.map(["x", "{}"], []).result(), [])

    def test_sweep(self):
        command = ["sh", "-c", "printf %s {lr}/$seed > out"]
        grid = client.sweep(command, {"lr": ["0.10", 0.5], "seed": range(2), "model": "small"}, artifacts="out").wait(PATIENCE)
        self.assertEqual([job.read("out") for job in grid], [b"0.10/0", b"0.10/1", b"0.5/0", b"0.5/1"])
        self.assertEqual(grid[2].item, {"lr": 0.5, "seed": 0, "model": "small"})
        self.assertEqual(client.array(grid.id)[2].item, {"lr": "0.5", "seed": "0", "model": "small"})
        rows = client.sweep(command, [{"lr": 1, "seed": "007"}, {"seed": 8, "lr": 2}], artifacts="out").wait(PATIENCE)
        self.assertEqual([job.read("out") for job in rows], [b"1/007", b"2/8"])
        for params in ({"a": range(10**12), "b": range(10**12)}, [{"a": 1}, {"b": 1}], {}, "runs.csv"):
            with self.assertRaises(InvalidRequest):
                client.sweep(command, params)

    def test_as_they_complete(self):
        first, last = (self.here / name for name in ("first", "last"))
        jobs = {client.submit(["sh", "-c", UNTIL, str(place)]): place for place in (last, first)}
        ended = as_completed(jobs, PATIENCE)
        first.touch()
        self.assertEqual(jobs[next(ended)], first)
        last.touch()
        self.assertEqual([jobs[job] for job in ended], [last])

    def test_failures_of_a_map(self):
        sweep = client.map(["sh", "-c", "echo $0; exit $0", "{}"], [0, 4, 0], retry=ONCE)
        with self.assertRaisesRegex(JobFailed, "exit code 4"):
            sweep.result(PATIENCE)
        again = sweep.retry()
        self.assertEqual([job.item for job in again], [4])
        self.assertEqual(again.wait(PATIENCE).states(), {"failed": 1})
        self.assertEqual((sweep[1], sweep[1].item), (again[0], 4))
        self.assertRaises(JobFailed, sweep.with_retries().result)
        whole = client.job(sweep.id).wait()
        last = again[0].retry()
        self.assertEqual(whole.wait(PATIENCE).info["array"]["retries"]["jobs"], [last.id])
        self.assertEqual([sweep.wait(PATIENCE)[1], client.array(sweep.id)[1], client.job(sweep.id + ".1")], [last] * 3)
        self.assertEqual([job.id for job in client.jobs(array=sweep.id, state="failed", original=True)], [sweep.id + ".1"])
        with self.assertRaises(TimeoutError):
            list(as_completed([client.submit(["true"], hold=True)], 0.05))


class TestOutages(Case):
    """A control plane that is killed costs time, and nothing else."""

    def test_killed_while_waiting(self):
        go = self.here / "go"
        job = client.submit(["sh", "-c", UNTIL, str(go)])
        self.assertEqual(next(iter(client.submit(["echo", "warm"]).logs(follow=True))), "warm\n")
        other = Client(lab.url, token_file=lab.data / "admin.token")
        other.job(job.id)  # a client waits only 5 s for a control plane that has never answered it
        calls = [Call(job.result), Call(lambda: list(as_completed([other.job(job.id)]))), Call(lambda: list(other.job(job.id).logs(follow=True)))]
        lab.kill()
        lab.start()
        go.touch()
        self.assertEqual([c.result() for c in calls], ["went on\n", [job], ["went on\n"]])
        self.assertEqual(job.attempt, 1)

    def test_killed_while_submitting(self):
        some = threading.Event()

        def submit():
            for i in range(60):
                client.submit(["true"], hold=True, labels={"series": "s"}, name="n%d" % i)
                if i == 20:
                    some.set()

        call = Call(submit)
        self.assertTrue(some.wait(PATIENCE))
        lab.kill()
        lab.start()
        call.result()
        names = Counter(job.name for job in client.jobs(labels={"series": "s"}))
        self.assertEqual(names, Counter("n%d" % i for i in range(60)))

    def test_nobody_listens(self):
        with self.assertRaisesRegex(Unavailable, "cannot reach the control plane at .*refused\n.*entropy up"):
            Client("127.0.0.1:%d" % free_port(), token="x", patience=0.2).submit(["true"])


class Elsewhere(BaseHTTPRequestHandler):
    """Sends everybody on to another place, and notes who comes."""

    seen = []

    def do_GET(self):
        self.seen.append((self.path, self.headers["Authorization"]))
        self.send_response(307)
        self.send_header("Location", "http://127.0.0.1:%d/taken" % self.server.server_port)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class TestTrust(Case):
    """The token goes to its own control plane, or nowhere."""

    def test_wrong_tokens(self):
        prefix, cluster, pin, secret = (lab.data / "admin.token").read_text().strip().split(".", 3)
        wrong = secret[:-12] + ("a" if secret[-12] != "a" else "b") + secret[-11:]
        with self.assertRaises(NotAllowed) as caught:
            Client(lab.url, token=".".join((prefix, cluster, pin, wrong))).submit(["true"])
        self.assertEqual(caught.exception.code, "unauthorized")
        with self.assertRaisesRegex(NotAllowed, "no secret was sent"):
            Client(lab.url, token=".".join((prefix, cluster, "0" * 64, secret))).submit(["true"])
        with self.assertRaisesRegex(NotAllowed, "does not belong to the control plane of cluster other"):
            Client(lab.url, token=".".join((prefix, "other", pin, secret))).submit(["true"])
        with self.assertRaisesRegex(NotAllowed, "not trusted"):
            Client(lab.url, token=secret).submit(["true"])
        by_file = Client(lab.url, token=secret, ca_file=lab.data / "ca.pem")
        self.assertEqual(by_file.submit(["echo", "trusted"]).result(PATIENCE), "trusted\n")

    def test_redirects_are_not_followed(self):
        server = HTTPServer(("127.0.0.1", 0), Elsewhere)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        with self.assertRaisesRegex(Unavailable, "is not an Entropy control plane: it answered 307"):
            Client("127.0.0.1:%d" % server.server_port, token="x", patience=0).job("abc")
        self.assertEqual(Elsewhere.seen, [("/v1/resolve?ref=abc", "Bearer x")])


class TestActions(Case):
    def executor(self):
        token = self.here / "py-1.token"
        token.write_text(lab.entropy("--server", lab.url, "token", "create", "--role", "executor", "--name", "py-1", "--command", "greet", "--command", "count"))
        executor = Executor("py-1", url="tls://" + lab.nats, token_file=token, ca_file=lab.data / "ca.pem", spool=self.here / "spool")

        @executor.command
        def greet(task, name: str, times: int = 1):
            "greets somebody"
            if name == "Nobody":
                raise Failure("there is nobody", "not_found", final=True)
            return {"greeting": "Hello, %s!" % name * times, "key": task.action_id}

        @executor.command("count")
        def slowly(task, to: int):
            for i in range(to):
                task.progress(100 * i / to, "at %d" % i)
                task.sleep("20ms")

        return executor

    def test_asked_for_and_carried_out(self):
        executor = self.executor()
        serving = Call(executor.run)
        action = client.request("greet", {"name": "Žofie"}, entity_id="person:1", priority="high")
        self.assertEqual(action.result(PATIENCE), {"greeting": "Hello, Žofie!", "key": action.id})
        with self.assertRaisesRegex(ActionFailed, "there is nobody") as caught:
            client.request("greet", {"name": "Nobody"}).result(PATIENCE)
        self.assertEqual(caught.exception.code, "not_found")
        with self.assertRaisesRegex((InvalidRequest, ActionFailed), "nam"):  # refused at once when the fabric knows the arguments
            client.request("greet", {"nam": "Ada"}).result(PATIENCE)
        keyed = [client.request("greet", {"name": "Ada"}, idempotency_key="once") for _ in range(2)]
        self.assertEqual(keyed[0].id, keyed[1].id)
        long = client.request("count", {"to": 100000})
        while not (long.info.get("progress") or {}).get("message"):
            with self.assertRaises(TimeoutError):
                long.wait(0.1)
        long.cancel("enough")
        with self.assertRaisesRegex(ActionFailed, "was canceled"):
            long.result(PATIENCE)
        executor.stop()
        serving.result()
        self.assertEqual(os.listdir(self.here / "spool"), [])

    def test_by_the_fabric_itself(self):
        job = client.submit(["sleep", "1000"])
        client.request("cancel_job", {"job_id": job.id}).result(PATIENCE)
        self.assertEqual(job.wait(PATIENCE).state, "canceled")


if __name__ == "__main__":
    unittest.main()
