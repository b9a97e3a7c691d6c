"""A fabric of this machine's loopback interface, for tests."""

import atexit
import contextlib
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading

if not os.environ.get("ENTROPY_TEST_INSTALLED"):  # else it is the installed package that is tested
    sys.path.insert(0, str(pathlib.Path(__file__).parents[1]))

import entropy_fabric

LIBRARY = os.path.dirname(os.path.dirname(entropy_fabric.__file__))
PROGRAM = os.environ.get("ENTROPY_TEST_PROGRAM") or shutil.which("entropy") or ""
PATIENCE = 60 * float(os.environ.get("ENTROPY_TEST_SLOWNESS") or 1)  # seconds that end only what hangs


def free_port():
    """Reserves a loopback port until the process exits, in the same way as FreePort in internal/testing/testenv."""
    for port in random.SystemRandom().sample(range(20000, 26000), 100):
        lock = socket.socket(type=socket.SOCK_DGRAM)
        try:
            lock.bind(("127.0.0.1", port + 6000))
            with socket.socket() as s:
                s.bind(("127.0.0.1", port))
        except OSError:
            lock.close()
            continue
        atexit.register(lock.close)
        return port
    raise RuntimeError("no port from 20000 to 25999 is free")


class Fabric:
    """A control plane with a worker that can be killed and started again."""

    def __init__(self, *flags, slots=4):
        if not PROGRAM:
            raise RuntimeError("there is no entropy to test against: set ENTROPY_TEST_PROGRAM to a built one, or run `go test ./clients/python -run .`")
        self.home = pathlib.Path(tempfile.mkdtemp(prefix="entropy-python-"))
        self.data = self.home / "state" / "entropy"
        self.nats = "127.0.0.1:%d" % free_port()
        self._command = [os.path.abspath(PROGRAM), "up", "--data", str(self.data), "--listen", "127.0.0.1:%d" % free_port(), "--nats-listen", self.nats,
                         "--name", "lab-1", "--slots", str(slots), "--no-discovery", "--no-gossip", "--no-analyzer", "--run-as", "worker",
                         "--container-runtime", "none", *flags]  # a runtime that answers late would release an attempt
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.home), "XDG_STATE_HOME": str(self.home / "state"), "XDG_CONFIG_HOME": str(self.home / "config"),
                            "LANG": "C.UTF-8", "TMPDIR": tempfile.gettempdir()}
        self.start()

    def start(self):
        """Starts it, on the data that it has left."""
        with open(self.home / "log", "ab") as log:
            self._process = subprocess.Popen(self._command, env=self.environment, stdout=subprocess.PIPE, stderr=log, text=True)
        line = self._process.stdout.readline()
        if "Entropy is up at " not in line:
            raise RuntimeError("entropy up said %r and %s" % (line, (self.home / "log").read_text()[-2000:]))
        self.url = line.split(" is up at ", 1)[1].split(": ", 1)[0]

    def kill(self):
        """Ends it as kill -9 does. What its jobs do goes on."""
        self._end(signal.SIGKILL)

    def _end(self, how):
        self._process.send_signal(how)
        self._process.wait()
        self._process.stdout.close()

    def stop(self):
        """Ends it in order, and removes what it has left."""
        self._end(signal.SIGTERM)
        shutil.rmtree(self.home)

    def client(self, **settings):
        """Returns a client with the token of an admin."""
        return entropy_fabric.Client(self.url, token_file=self.data / "admin.token", **settings)

    def cancel_all(self, client):
        """Ends all jobs, because a runner would outlive the cluster."""
        while jobs := [job for job in self._all_jobs(client) if not job.info.get("finished_at")]:
            for job in jobs:
                with contextlib.suppress(entropy_fabric.Conflict):
                    job.cancel()
                job.wait(PATIENCE)

    def _all_jobs(self, client):
        """Lists the named actors first, because they start new runners."""
        return [*(job for kind in client.kinds() for job in client.jobs(labels={"entropy.kind": kind["name"]})), *client.jobs()]

    def entropy(self, *args):
        """Runs the command line, and returns what it prints."""
        return subprocess.run([os.path.abspath(PROGRAM), *args], env=self.environment, check=True, stdout=subprocess.PIPE, text=True).stdout


class Call(threading.Thread):
    """A call on a thread of its own."""

    def __init__(self, function, *args):
        super().__init__(daemon=True)
        self._function, self._args, self._error, self._result = function, args, None, None
        self.start()

    def run(self):
        try:
            self._result = self._function(*self._args)
        except BaseException as e:
            self._error = e

    def result(self):
        """Returns what the call returned, or raises what it raised."""
        self.join(PATIENCE)
        if self.is_alive():
            raise TimeoutError("the call hangs")
        if self._error:
            raise self._error
        return self._result
