"""Submit Entropy jobs and actions from Python, using only the standard library.

    from entropy_fabric import Client

    client = Client()
    job = client.submit(["python3", "train.py", "--fold", "1"], inputs=["train.py"], artifacts=["model.bin"], mem="8GiB")
    print(job.result())
    job.download("results")
"""

from .action import Action
from .actor import Actor, Message, current, snooze
from .array import JobArray, as_completed
from .client import Client
from .errors import (ActionFailed, Conflict, EntropyError, InvalidRequest, JobCanceled, JobFailed, NotAllowed, NotFound,
                     OutcomeUnknown, OutputCut, OutputCutWarning, Unavailable, VersionMismatch)
from .executor import Executor, Failure, Stopped, Task
from .files import File
from .job import Expected, Explanation, Job, Progress
from .pool import JobPool

__version__ = "0.5.0"

__all__ = ["Action", "ActionFailed", "Client", "Conflict", "EntropyError", "Executor", "Explanation", "Failure", "File", "InvalidRequest", "Job",
           "JobArray", "JobCanceled", "JobFailed", "NotAllowed", "NotFound", "OutcomeUnknown", "Progress", "Stopped", "Task", "Unavailable", "as_completed",
           "Actor", "Expected", "JobPool", "Message", "OutputCut", "OutputCutWarning", "VersionMismatch", "current", "snooze"]
