"""Many jobs at once."""

from __future__ import annotations

import time
from concurrent import futures
from typing import TYPE_CHECKING, Any, Dict, Iterable, Iterator, List, Optional, Sequence, TypeVar, Union, overload

from . import logs
from .ends import Ends
from .errors import Conflict, JobFailed
from .job import FRESH, Expected, Job
from .logs import WAIT
from .stopped import StopCheck
from .values import Duration, seconds

if TYPE_CHECKING:
    import os
    from pathlib import Path

    from .client import Client
    from .pool import JobFuture

BATCH = 1000  # jobs of one call


def index_of(member: Job) -> int:
    """Returns the index of a member that was just submitted, or listed by its array."""
    array = member._info.get("spec", {}).get("array")
    return int(array.get("index", 0) if array else member.id.rpartition(".")[2])


class JobArray(Sequence[Job]):
    """Jobs submitted together, in the order of their items. The array has its own ID,
    which ``after`` and the command line accept to refer to all of them. A member that was
    retried means its latest run."""

    def __init__(self, client: "Client", id: str, jobs: Sequence[Job], whole: Optional[Job] = None) -> None:
        """Used by the client; call ``Client.map`` or ``Client.array`` instead."""
        self.id, self._client, self._jobs = id, client, list(jobs)
        self._indexes = [str(index_of(job)) for job in self._jobs]
        self._whole = whole or Job(client, {"id": id})
        self._retries = (self._whole._info.get("array") or {}).get("retries")  # the retries that _jobs includes
        self._heard = time.monotonic()

    def _latest(self, heard: bool = False) -> List[Job]:
        """Returns the latest run of each member. ``heard`` says that the array's record is up to date."""
        if not self._jobs:
            return self._jobs
        retries = (self._whole if heard or self._whole._final() else self._whole.refresh())._info["array"].get("retries")
        if retries != self._retries:
            runs = {str(index_of(run)): run for run in self._client.jobs(array=self.id)}
            for i, (index, old) in enumerate(zip(self._indexes, self._jobs)):
                if runs.get(index, old) != old:
                    self._jobs[i], runs[index].item = runs[index], old.item
        self._retries, self._heard = retries, time.monotonic()
        return self._jobs

    @overload
    def __getitem__(self, i: int) -> Job: ...

    @overload
    def __getitem__(self, i: slice) -> List[Job]: ...

    def __getitem__(self, i: Union[int, slice]) -> Union[Job, List[Job]]:
        return self._recent()[i]

    def __iter__(self) -> Iterator[Job]:
        return iter(list(self._recent()))

    def _recent(self) -> List[Job]:
        """Like ``_latest``, but may be a second old, as a job's properties are."""
        return self._latest() if time.monotonic() - self._heard > FRESH else self._jobs

    def __len__(self) -> int:
        return len(self._jobs)

    def __repr__(self) -> str:
        return "<JobArray %s of %d>" % (self.id, len(self))

    def states(self) -> Dict[str, int]:
        """Returns how many of the jobs are in each state."""
        self._latest()
        return dict(self._whole._info["array"]["states"]) if self._jobs else {}

    def expected(self) -> Optional[Expected]:
        """Returns the usual duration of a member and the expected end of all; None with too little history or after the end."""
        return Job(self._client, {"id": self.id}).expected if self._jobs else None

    def wait(self, timeout: Optional[Duration] = None) -> "JobArray":
        """Waits until all jobs finish, successfully or not. Raises TimeoutError."""
        if self._jobs:
            self._whole.wait(timeout)
            self._latest(heard=True)
        return self

    def result(self, timeout: Optional[Duration] = None) -> List[Any]:
        """Waits for all, and returns the result of each. Raises JobFailed for the first that
        did not succeed."""
        self.wait(timeout)
        outputs, results = logs.outputs(self._client.transport, self.id), []
        for job in self._jobs:  # both are in the order of the indexes
            output = next(outputs, None)
            results.append(job._result_from(output) if output and output["job"]["id"] == job.id else job.result())
        return results

    def download(self, directory: "str | os.PathLike[str]", names: Optional[Iterable[str]] = None) -> List[Path]:
        """Downloads each job's artifacts into a subdirectory named after its index. It then raises
        JobFailed if a member did not succeed, or Conflict if one is unfinished."""
        from pathlib import Path

        from . import files
        from .download import CONCURRENCY

        names = None if names is None else [names] if isinstance(names, str) else list(names)
        jobs = self._latest()
        missing = [index for index, job in zip(self._indexes, jobs) if job.state != "succeeded"]
        wanted: Dict[Path, files.Wanted] = {}
        late: List[Conflict] = []
        with futures.ThreadPoolExecutor(CONCURRENCY) as threads:
            plans = [threads.submit(job._downloads, Path(directory, index), names) for index, job in zip(self._indexes, jobs)]
        for plan in plans:
            try:
                wanted.update(plan.result())
            except Conflict as problem:  # the other members' files are still useful
                late.append(problem)
        paths = files.save(self._client.transport, wanted)
        if late:
            raise late[0]
        if missing:
            error = JobFailed if all(job.state in ("succeeded", "failed", "canceled") for job in jobs) else Conflict
            raise error(f"the results of {len(missing)} of {len(jobs)} members of array {self.id} are missing: {', '.join(missing[:10])}")
        return paths

    def fetch(self, directory: "str | os.PathLike[str] | None" = None) -> List[Path]:
        """Like ``Job.fetch``, for all members. Files arrive where the program wrote them."""
        from .fetch import fetch

        return fetch(self._client.transport, self.id, directory)

    def with_retries(self) -> "JobArray":
        """Returns the array itself, which always includes the retries of its members."""
        self._latest()
        return self

    def cancel(self, reason: str = "") -> "JobArray":
        """Requests cancellation of all unfinished jobs."""
        if self._jobs:
            self._client.change(self.id, "cancel", reason)
        return self

    def edit(self, command: Optional[List[Any]] = None, **changes: Any) -> "JobArray":
        """Changes all unfinished jobs, like ``Job.edit``. It also takes ``max_running`` and ``max_failures``."""
        if self._jobs:
            Job(self._client, {"id": self.id}).edit(command, **changes)
        return self

    def hold(self, reason: str = "") -> "JobArray":
        """Keeps all unfinished jobs from being started until ``release``."""
        if self._jobs:
            self._client.change(self.id, "hold", reason)
        return self

    def release(self, reason: str = "") -> "JobArray":
        """Releases all held jobs."""
        if self._jobs:
            self._client.change(self.id, "release", reason)
        return self

    def retry(self, reason: str = "", **changes: Any) -> "JobArray":
        """Resubmits the jobs that have not succeeded, here or in an earlier retry, and returns them.
        Keywords such as ``mem`` and ``project`` change them."""
        items = {index: job.item for index, job in zip(self._indexes, self._jobs)}
        again = self._client.array(self._client.retry(self.id, reason, **changes))
        for index, job in zip(again._indexes, again._jobs):
            job.item = items.get(index)
        self._heard = float("-inf")
        return again


Awaited = TypeVar("Awaited", bound="Job | JobFuture[Any]")


def as_completed(jobs: Iterable[Awaited], timeout: Optional[Duration] = None) -> Iterator[Awaited]:
    """Yields each job as it finishes, successfully or not, starting with those that have already
    finished. Raises TimeoutError if the timeout expires first. It waits for any number of jobs
    with one request at a time. Every attempt of an actor gets the same order.
    It also takes a pool's futures."""
    items: dict[str, Awaited] = {}
    waiting: dict[str, Job] = {}
    for item in jobs:
        job: Job = item if isinstance(item, Job) else item.job
        items[job.id], waiting[job.id] = item, job
    for job in _as_completed(waiting, timeout):
        item = items[job.id]
        job.wait()  # it has ended, so this only logs its notes
        if isinstance(item, futures.Future):
            futures.wait([item])  # its result is being fetched
        yield item


def _as_completed(waiting: dict[str, Job], timeout: Duration | None) -> Iterator[Job]:
    if not waiting:
        return
    client, total = next(iter(waiting.values()))._client, len(waiting)
    end = time.monotonic() + (float("inf") if timeout is None else seconds(timeout))
    if client.transport.actor:  # its token cannot read all events
        yield from _as_completed_in_actor(client, waiting, end)
        return
    position, suspects, check_stopped = "", list(waiting), StopCheck(client)
    while True:
        if not position:  # from here on, events tell of each end
            position, suspects = client.call("GET", "/v1/events", query={"latest": "true"}, patience=float("inf"))["next"], list(waiting)
        for job in _ended(client, waiting, suspects):
            yield job
        left = end - time.monotonic()
        if not waiting:
            return
        if left <= 0:
            raise TimeoutError("%d of %d jobs have not finished" % (len(waiting), total))
        check_stopped(waiting)
        wait = min(left, WAIT)
        try:
            page = client.call("GET", "/v1/events", query={"after": position, "type": "job.", "limit": BATCH, "wait": "%.3fs" % wait}, wait=wait, patience=float("inf"))
        except Conflict:  # the control plane was restored, or another was promoted
            position = ""
            continue
        position = page["next"]
        suspects = [id for id in dict.fromkeys(e["entity_id"][4:] for e in page["events"] if e["event_type"] in _ends) if id in waiting]


_ends = "job.succeeded", "job.failed", "job.canceled"


def _ended(client: "Client", waiting: Dict[str, Job], suspects: List[str]) -> Iterator[Job]:
    """Takes those of the suspects out that have ended, and yields them."""
    for i in range(0, len(suspects), BATCH):
        answer = client.call("POST", "/v1/wait", {"ids": suspects[i:i + BATCH]}, patience=float("inf"))
        for info in answer["jobs"]:
            yield waiting.pop(info["id"]).hear(info)


def _as_completed_in_actor(client: "Client", waiting: Dict[str, Job], end: float) -> Iterator[Job]:
    total, ends, check_stopped = len(waiting), Ends(client, wait_any), StopCheck(client)
    while waiting:
        check_stopped(waiting)
        left = end - time.monotonic()
        for info in ends.next(waiting, max(0.0, min(left, WAIT))):
            yield waiting.pop(info["id"]).hear(info)
        if waiting and left <= 0:
            raise TimeoutError("%d of %d jobs have not finished" % (len(waiting), total))


def wait_any(client: "Client", ids: List[str], wait: float) -> List[Dict[str, Any]]:
    """Returns the records of the jobs that have ended, after waiting for the first. Of more jobs
    than one request takes, it waits briefly for the oldest, and only checks the others."""
    ended: List[Dict[str, Any]] = []
    for i in reversed(range(0, len(ids), BATCH)):
        limit = 0.0 if i or ended else wait if len(ids) <= BATCH else min(wait, 1.0)
        body = {"ids": ids[i:i + BATCH], "any": True, "timeout": "%.3fs" % limit}
        ended += client.call("POST", "/v1/wait", body, wait=limit, patience=float("inf"))["jobs"]
    return ended
