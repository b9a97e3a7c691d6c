"""Projects, setups, results as inputs and retries, against a real cluster."""

import json
import os
import pathlib
import subprocess
import tempfile
import unittest
from typing import Any
from unittest import mock

from fabric import PATIENCE, PROGRAM, Fabric

from entropy_fabric import Client, InvalidRequest, JobFailed, trees

lab: Fabric
client: Client


def setUpModule() -> None:
    global lab, client
    lab = Fabric()
    unittest.addModuleCleanup(lab.stop)
    client = lab.client()


class TestProjects(unittest.TestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.outside = pathlib.Path(directory.name).resolve()
        self.project = self.outside / "lab"
        cache = mock.patch.dict(os.environ, XDG_CACHE_HOME=str(self.outside / "cache"))
        cache.start()
        self.addCleanup(cache.stop)

    def write(self, files: "dict[str, str]") -> None:
        for name, text in files.items():
            (self.project / name).parent.mkdir(parents=True, exist_ok=True)
            (self.project / name).write_text(text, encoding="utf-8")

    def test_fetch_replaces_only_unedited_files(self) -> None:
        self.write({".gitignore": "out\n", ".entropyignore": "# stays: /out/\n", "notes": "old", "state": "old"})
        script = "mkdir -p out; echo $0 | tee notes state out/a out/b; ln -sf a out/last; ln -sf ../.git out/git; "
        script += "touch empty; head -c 3000000 /dev/zero >big"
        first = client.submit(["sh", "-c", script, "1"], project=self.project).wait(PATIENCE)
        self.write({"notes": "mine"})
        with self.assertLogs("entropy_fabric", "WARNING"):
            written = {path.relative_to(self.project).as_posix() for path in first.fetch(self.project)}
            self.assertEqual(first.fetch(self.project), [])
        self.assertEqual(written, {f"job-{first.number}.files/notes", "state", "out/a", "out/b", "out/last", "empty", "big"})
        self.assertEqual((self.project / "notes").read_text(), "mine")
        self.write({"out/b": "mine"})
        with self.assertLogs("entropy_fabric", "WARNING"):
            client.submit(["sh", "-c", script, "2"], project=self.project).wait(PATIENCE).fetch(self.project)
        self.assertEqual([(self.project / name).read_text() for name in ("out/last", "out/b")], ["2\n", "mine"])
        for name in "state", "out/a":  # the second job started from them
            self.assertFalse((self.project / f"job-{first.number}.files" / name).exists())
        sweep = client.map(["sh", "-c", "ls | grep job- || echo {} >score-{}"], ["x", "y"], project=self.project).wait(PATIENCE)
        self.assertEqual(sweep.fetch(self.project), [self.project / "score-x", self.project / "score-y"])

    def test_fetch_uses_the_project_that_ran(self) -> None:
        self.write({"code": "1"})
        script = 'echo started; until [ -e "$0" ]; do sleep 0.05; done; cp code out'
        job = client.submit(["sh", "-c", script, str(self.outside / "go")], project=self.project)
        next(job.logs(follow=True))
        self.write({"code": "22"})
        job.edit(project=self.project)
        (self.outside / "go").touch()
        job.wait(PATIENCE).fetch(self.project)
        self.assertLess((self.project / "out").stat().st_mtime_ns, (self.project / "code").stat().st_mtime_ns)

    def test_fetch_without_the_program_writes_nothing(self) -> None:
        self.write({"code": "1"})
        job = client.submit(["touch", "out"], project=self.project).wait(PATIENCE)
        with mock.patch.dict(os.environ, PATH=""), self.assertRaisesRegex(InvalidRequest, "go install"):
            job.fetch(self.project)
        self.assertFalse((self.project / "out").exists())

    def test_a_batch_jobs_files_are_downloaded_without_the_program(self) -> None:
        self.write({"code": "1"})
        command = [os.path.abspath(PROGRAM), "sbatch", "--parsable", "--ship", "-o", "/dev/null", "--wrap", "echo 1 >a; echo 22 >b; : >c"]
        number = subprocess.check_output(command, env=lab.environment, cwd=self.project, text=True).strip()
        job = next(job for job in client.jobs() if job.number == int(number)).wait(PATIENCE)
        with mock.patch.dict(os.environ, PATH=""):
            self.assertEqual({p.name: p.read_text() for p in job.download(self.outside)}, {"a": "1\n", "b": "22\n", "c": ""})
            self.assertEqual((job.read("b"), job.read("c")), (b"22\n", b""))
        self.assertEqual(sorted(job.fetch()), [self.project / name for name in "abc"])

    def test_fetch_reports_a_job_without_changes(self) -> None:
        self.write({"code": "unchanged"})
        job = client.submit(["true"], project=self.project).wait(PATIENCE)
        with self.assertLogs("entropy_fabric", "WARNING") as logs:
            self.assertEqual(job.fetch(self.project), [])
        self.assertIn("no stored changes", logs.output[0])

    def test_fetch_waits_for_a_canceled_job(self) -> None:
        self.write({"code": "trap 'sleep 1; exit' TERM; touch model; echo saved; sleep 1000 & wait"})
        job = client.submit(["sh", "code"], project=self.project)
        next(iter(job.logs(follow=True)))
        with self.assertLogs("entropy_fabric", "WARNING"):
            self.assertEqual(job.cancel().fetch(self.project), [self.project / "model"])

    def test_it_ships_the_same_tree_as_the_command_line(self) -> None:
        self.write(
            {
                ".gitignore": "\ufeff*.log\r\n!keep.log\r\n/build/\r\ndocs/**/*.tmp\r\n[!a]x\r\n",
                ".entropyignore": "# stays: *\n.entropyignore\n",
                "a.log": "",
                "keep.log": "1",
                "build/x": "",
                "src/build/y": "y",
                "docs/a/b/c.tmp": "",
                "ax": "",
                "bx": "",
                "src/.entropyignore": "z*",
                "src/zoo": "",
                ".git/HEAD": "",
                "env/pyvenv.cfg": "",
                "é ü.txt": "x",
                "large": "x" * (9 << 20),
                "../sets/a": "a",
                **{f"many/{i}": str(i) * 999 for i in range(400)},
            }
        )
        (self.project / "inner").symlink_to(self.project / "src")
        (self.project / "data").symlink_to("../sets")
        with self.assertRaisesRegex(InvalidRequest, "data -> ../sets"):
            client.submit(["true"], project=self.project)
        with self.assertLogs("entropy_fabric", "WARNING"):
            job = client.submit(["sh", "-c", "cat data/a inner/build/y; LC_ALL=C ls -A"], project=self.project, links="ship")
        self.assertEqual(
            job.result(PATIENCE).split("\n"),
            ["ay.gitignore", "ax", "data", "docs", "inner", "keep.log", "large", "many", "src", "é ü.txt", ""],
        )
        other = lab.entropy("submit", "--hold", "--project", str(self.project), "--links", "ship", "--", "true").strip()
        self.assertEqual(job.refresh().info["spec"]["project"], json.loads(lab.entropy("job", other, "-o", "json"))["spec"]["project"])

    def test_a_home_directory_keeps_its_hidden_entries(self) -> None:
        self.write({".ssh/key": "", ".entropyignore": "!*/\n!.wanted", ".wanted": "", "code/.env": ""})
        with mock.patch.dict(os.environ, HOME=str(self.project)), self.assertLogs("entropy_fabric", "WARNING") as logs:
            job = client.submit(["find", ".", "-type", "f"], project=self.project)
        self.assertIn(".ssh", logs.output[0])
        self.assertEqual(sorted(job.result(PATIENCE).split()), ["./.wanted", "./code/.env"])

    def test_ignored_caches_need_no_decision(self) -> None:
        self.write({".pytest_cache/.gitignore": "*", ".pytest_cache/README.md": "",
                    ".gitignore": "data\n.mypy_cache", ".mypy_cache/x": "", "data": ""})
        with self.assertRaisesRegex(InvalidRequest, "files that Git ignores: data\n"):
            client.submit(["true"], project=self.project)

    def test_entropyignore_outranks_git(self) -> None:
        self.write(
            {
                ".entropyignore": "*.key\n!data/**\n!wanted/\n.*ignore\n",
                ".gitignore": ".*\n!.git*\n!*/\n",
                "sub/.gitignore": "!a.key\n",
                "sub/a.key": "",
                "data/.gitignore": "*\n",
                "data/set": "",
                ".git/config": "",
                ".venv/pyvenv.cfg": "",
                "wanted/pyvenv.cfg": "",
            }
        )
        job = client.submit(["find", ".", "-type", "f"], project=self.project)
        self.assertEqual(sorted(job.result(PATIENCE).split()), ["./data/set", "./wanted/pyvenv.cfg"])

    def test_an_edit_that_only_open_reveals_is_shipped(self) -> None:
        self.write({"job.sh": "echo old"})
        local, real_stat, real_open = str(self.project / "job.sh"), os.stat, open
        cached = {local: os.stat(local)}  # as on NFS

        def opening(file: str, *args: Any, **keywords: Any) -> Any:
            cached.pop(file, None)
            return real_open(file, *args, **keywords)

        self.write({"job.sh": "echo corrected"})
        with mock.patch("os.stat", lambda path, **kw: cached.get(path) or real_stat(path, **kw)), mock.patch("builtins.open", opening):
            (entry,) = trees.Tree(self.project, True).entries
        self.assertEqual(entry.info and entry.info.st_size, len("echo corrected"))

    def test_a_growing_file_is_shipped_at_the_size_that_it_had(self) -> None:
        seal = trees.Tree.seal

        def append(text):
            with open(self.project / "log", "a") as f:
                f.write(text)

        def seal_while_writing(tree):
            append("early")
            sealed = seal(tree)
            append("late")
            return sealed

        for size in 1, 2 << 20, 9 << 20:  # packed, alone and resumable
            self.write({"log": "x" * size, "other": "file"})
            with mock.patch.object(trees.Tree, "seal", seal_while_writing), self.assertLogs("entropy_fabric", "WARNING") as logs:
                job = client.submit(["tail", "-c", "6", "log"], project=self.project)
            self.assertEqual(job.result(PATIENCE), "xearly")
            self.assertEqual(["log is still being written" in line for line in logs.output], [True])

    def test_a_sweep_is_fixed_retried_and_read(self) -> None:
        self.write(
            {
                "train.sh": "test $1 != 1 && tool $1 > out",
                "install.sh": "mkdir $ENTROPY_ENV_DIR/bin && ln -s /bin/echo $ENTROPY_ENV_DIR/bin/tool",
            }
        )
        sweep = client.map(
            ["sh", "train.sh", "{}"],
            range(3),
            project=self.project,
            setup="sh install.sh",
            artifacts="out",
            name="sweep",
            retry={"max_attempts": 1},
        )
        self.assertEqual(sweep.wait(PATIENCE).states(), {"succeeded": 2, "failed": 1})
        with self.assertRaisesRegex(JobFailed, "1 of 3 members"):
            sweep.download(self.outside / "early")
        self.assertEqual(len(list(self.outside.glob("early/*/out"))), 2)
        self.write({"train.sh": "tool $1 > out"})
        self.assertEqual([job.item for job in sweep.retry(project=self.project, mem="64MiB")], [1])
        self.assertEqual(client.submit(["sh", "-c", "cat sweep/*/out"], input_from=sweep).result(PATIENCE), "0\n1\n2\n")
        self.assertEqual(sweep.with_retries().wait(PATIENCE).states(), {"succeeded": 3})
        self.assertEqual([p.read_text() for p in sweep.download(self.outside / "late")], ["0\n", "1\n", "2\n"])
