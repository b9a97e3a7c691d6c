"""Every example of docs/reference/python.md runs as it stands there, after `entropy up` and without any setting."""

import csv
import os
import pathlib
import re
import subprocess
import sys
import unittest

import entropy_fabric
from fabric import PATIENCE, PROGRAM, Fabric

PAGE = pathlib.Path(__file__).parents[3] / "docs" / "reference" / "python.md"


class TestPage(unittest.TestCase):
    def test_examples(self):
        lab = Fabric()
        self.addCleanup(lab.stop)
        here = lab.home / "here"
        here.mkdir()
        os.symlink(os.path.abspath(PROGRAM), here / "entropy")
        environment = {**lab.environment, "PATH": "%s:%s" % (here, os.environ["PATH"]), "NATS_URL": "nats://" + lab.nats,
                       "PYTHONPATH": str(pathlib.Path(entropy_fabric.__file__).parents[1]), "PYTHONDONTWRITEBYTECODE": "1"}

        def start(*command):
            return subprocess.Popen(command, cwd=here, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

        def run(*command):
            process = start(*command)
            said, _ = process.communicate(timeout=PATIENCE)
            self.assertEqual(process.returncode, 0, said)
            return said

        page = PAGE.read_text(encoding="utf-8")
        install, shell = re.findall(r"```sh\n(.*?)```", page, re.S)
        self.assertIn("pip install ./clients/python", install)  # python_test.go has done that
        *programs, executor = re.findall(r"```python\n(.*?)```", page, re.S)

        said = run(sys.executable, "-c", "\n".join(programs))
        self.assertRegex(said, "^hello\n\ntraining\n")
        self.assertEqual((here / "results" / "model.bin").read_text(), "1")
        with open(here / "sweep.csv", newline="") as f:
            self.assertEqual(sorted(csv.reader(f))[-1], ["0.1", "2", str(0.1 / 3)])

        run("sh", "-ec", shell)
        serving = start(sys.executable, "-c", executor)
        self.assertIn("lj1", run("entropy", "actions", "request", "restart_printer", "--arg", "printer=lj1", "--wait", "-o", "json"))
        serving.terminate()
        said, _ = serving.communicate(timeout=PATIENCE)
        self.assertEqual((serving.returncode, said), (0, ""))


if __name__ == "__main__":
    unittest.main()
