"""The software that a pool's calls run with: the script's own where that is possible, and otherwise a check against it."""

from __future__ import annotations

import logging
import os
import site
import sys
import tempfile
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from . import runner
from .errors import EntropyError
from .layout import Layout
from .omissions import some

if TYPE_CHECKING:
    from .client import Client

log = logging.getLogger("entropy_fabric")

PYTHON_VARIABLE = "ENTROPY_LOCAL_PYTHON"  # the version that a setup prefers; see the Go package installed
_UNNEEDED = "pip", "setuptools", "wheel", "entropy-fabric"  # calls run without these

_warned: set[str] = set()  # this process's warnings, so that a script with many pools does not repeat them


def can_share(client: Client) -> bool:
    """Reports whether all workers are on this machine, and run any program as this process's user."""
    try:
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        workers = [worker for worker in client.call("GET", "/v1/workers")["workers"] or () if worker["state"] != "left"]
        if not sys.executable or {worker["boot_id"] for worker in workers} != {boot}:
            return False
        if any("entropy.allowlist" in (worker["labels"] or ()) for worker in workers):
            return False
        with tempfile.TemporaryDirectory(prefix="entropy-") as private:  # only this user and root can enter it
            if not _jobs_can_enter(client, private, boot):
                return False
            os.chmod(private, 0)
            return os.geteuid() == 0 or not _jobs_can_enter(client, private, boot)
    except (OSError, EntropyError):  # workers run only on Linux
        return False


def _jobs_can_enter(client: Client, path: str, boot: str) -> bool:
    info = os.stat(path)
    directory = {"path": path, "inode": str(info.st_ino), "device": str(info.st_dev), "boot_id": boot}
    answers = client.call("POST", "/v1/directories/probe", {"dir": directory})["workers"]
    return bool(answers) and not any(answer.get("problem") for answer in answers)


def own_variables(layout: Layout) -> dict[str, str]:
    """Returns the variables that select the script's software. Calls import the shipped modules from their own copy."""
    names = "PATH", "LD_LIBRARY_PATH", "VIRTUAL_ENV", "CONDA_PREFIX", "PYTHONHOME"
    env = {name: os.environ[name] for name in names if os.environ.get(name)}
    paths = [os.path.abspath(entry) for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]
    if paths := [path for path in paths if path in sys.path and layout.name(path) is None]:
        env["PYTHONPATH"] = os.pathsep.join(paths)
    if site.ENABLE_USER_SITE:  # a job may have another HOME
        env["PYTHONUSERBASE"] = site.getuserbase()
    else:
        env["PYTHONNOUSERSITE"] = "1"
    return env


class Check:
    """Warns once if the software of a pool's interpreters differs from the script's. It is thread-safe."""

    def __init__(self) -> None:
        self._lock, self._done = threading.Lock(), False
        self._own = runner.packages()

    def compare(self, worker: str, packages: Mapping[str, str]) -> None:
        """Compares the packages that an interpreter has reported."""
        wanted = sorted(self._own.keys() - _UNNEEDED, key=lambda name: (name.replace("-", "_") not in sys.modules, name))
        missing = [name for name in wanted if name not in packages]
        other = [f"{name} {packages[name]} instead of {self._own[name]}" for name in wanted
                 if packages.get(name, self._own[name]) != self._own[name]]
        if differences := [f"{verb} {some(names)}" for verb, names in (("has", other), ("lacks", missing)) if names]:
            self.warn(worker, ", and ".join(differences))

    def warn(self, worker: str, difference: str) -> None:
        """Logs a difference, unless the pool has logged one."""
        with self._lock:
            done, self._done = self._done or difference in _warned, True
            _warned.add(difference)
        if not done:
            log.warning("the pool's environment on worker %s differs from the script's: it %s; choose one with setup=, python= or image=",
                        worker, difference)
