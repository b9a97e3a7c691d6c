"""Submit Entropy jobs and actions from Python, using only the standard library.

    from entropy_fabric import Client

    client = Client()
    job = client.submit(["python3", "train.py", "--fold", "1"], inputs=["train.py"], artifacts=["model.bin"], mem="8GiB")
    print(job.result())
    job.download("results")
"""

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .action import Action
    from .actor import Actor, Message, current, snooze
    from .array import JobArray, as_completed
    from .client import Client
    from .errors import (ActionFailed, Conflict, EntropyError, Failure, InvalidRequest, JobCanceled, JobFailed, NotAllowed,
                         NotFound, OutcomeUnknown, OutputCut, Rejected, TurnFailed, Unavailable, VersionMismatch)
    from .executor import Executor, Stopped, Task
    from .files import File
    from .job import Expected, Explanation, Job, Progress
    from .named import NamedActor
    from .pool import JobPool
    from .turn import Turn

__version__ = "0.7.0"

__all__ = ["Action", "ActionFailed", "Client", "Conflict", "EntropyError", "Executor", "Explanation", "Failure", "File", "InvalidRequest", "Job",
           "JobArray", "JobCanceled", "JobFailed", "NotAllowed", "NotFound", "OutcomeUnknown", "Progress", "Stopped", "Task", "Unavailable", "as_completed",
           "Actor", "Expected", "JobPool", "Message", "OutputCut", "VersionMismatch", "current", "snooze", "NamedActor", "Rejected", "Turn",
           "TurnFailed"]

# Modules are imported on first use, because a fresh kind starts Python for each actor. The other names are in errors.py.
_MODULES = {"Action": "action", "Actor": "actor", "Message": "actor", "current": "actor", "snooze": "actor", "JobArray": "array",
            "as_completed": "array", "Client": "client", "Executor": "executor", "Stopped": "executor",
            "Task": "executor", "File": "files", "Expected": "job", "Explanation": "job", "Job": "job", "Progress": "job",
            "NamedActor": "named", "JobPool": "pool", "Turn": "turn"}

if not TYPE_CHECKING:  # type checkers would accept any name

    def __getattr__(name):
        if name in __all__:
            globals()[name] = getattr(importlib.import_module("." + _MODULES.get(name, "errors"), __name__), name)
            return globals()[name]
        try:
            return importlib.import_module("." + name, __name__)
        except ModuleNotFoundError as e:
            if e.name != f"{__name__}.{name}":
                raise
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__():
        return sorted({*globals(), *__all__})
