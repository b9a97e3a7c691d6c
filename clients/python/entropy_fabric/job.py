"""A job, seen from the program that submitted it."""

from __future__ import annotations

import json
import threading
import time
import warnings
from datetime import datetime
from typing import TYPE_CHECKING, Any, Dict, Iterable, Iterator, List, Literal, Mapping, NamedTuple, Optional, Union, overload

from . import logs, reasons
from .errors import EntropyError, JobCanceled, JobFailed, NotFound, Unavailable, with_code
from .notes import log_notes
from .stopped import warn_if_stopped
from .transit import await_files, check_arrived
from .transport import FIRST_CONTACT, PAUSES, route
from .values import Duration, read_time, seconds

if TYPE_CHECKING:
    import os
    from pathlib import Path

    from .client import Client
    from .files import File, Wanted

ENDS = ("succeeded", "failed", "canceled")
FRESH = 1.0  # seconds for which an answer counts as the present state


class Cause(NamedTuple):
    """One reason why a job or an action cannot proceed."""

    code: str
    text: str
    fix: str = ""  # the command that would change it


class Progress(NamedTuple):
    """The progress that a running job reports in the file named by ENTROPY_PROGRESS."""

    done: int = 0
    total: int = 0  # 0: nobody knows
    note: str = ""


class Expected(NamedTuple):
    """How long a job usually takes, in seconds, and when it should end. Both are 80 % ranges."""

    low: float
    median: float
    high: float
    runs: int  # the successful runs that this is based on
    end_from: Optional[datetime] = None  # None unless it runs and is not overdue
    end_to: Optional[datetime] = None

    @classmethod
    def of(cls, info: Optional[Mapping[str, Any]]) -> Optional[Expected]:
        """Reads the API's object, which may be absent."""
        if not info:
            return None
        return cls(seconds(info["low"]), seconds(info["median"]), seconds(info["high"]), info["runs"], read_time(info.get("end_from")), read_time(info.get("end_to")))


class Explanation(NamedTuple):
    """Why a job is in its current state, and how to change that. ``str`` formats it for display."""

    state: str
    summary: str
    causes: List[Cause]
    notes: List[str]
    never: bool = False  # as the fabric is, nothing could ever run it

    def __str__(self) -> str:
        lines = [self.state + ("; no worker in the cluster can ever run it" if self.never else "")]
        for cause in self.causes:
            lines += ["  " + cause.text] + (["    try: " + cause.fix] if cause.fix else [])
        return "\n".join(lines + ([] if self.causes else ["  " + self.summary]) + ["  note: " + note for note in self.notes])


def explanation(x: Mapping[str, Any]) -> Explanation:
    """Parses an explanation from the API."""
    causes = [Cause(c["code"], c["text"], c.get("fix", "")) for c in x.get("causes") or ()]
    return Explanation(x.get("state", ""), x.get("summary", ""), causes, list(x.get("notes") or ()), bool(x.get("never")))


# The label of an array that has no strings or paths among its items, so that each line is JSON.
ITEMS_LABEL, ITEMS_JSON = "entropy.items", "json"


def _item_of(info: Mapping[str, Any]) -> Any:
    """Returns the item of an array's member, as far as its record tells; otherwise None."""
    spec = info.get("spec") or {}
    if not spec.get("array"):
        return None
    env = spec.get("env") or {}
    if "ENTROPY_PARAMS" in env:
        return {name: env[name] for name in env["ENTROPY_PARAMS"].split() if name in env} or None
    line = env.get("ENTROPY_LINE")
    if line is None:
        return spec["array"].get("index", 0)
    if line == "(hidden)":  # another user submitted it
        return None
    if (spec.get("labels") or {}).get(ITEMS_LABEL) != ITEMS_JSON:
        return line
    try:
        return json.loads({"True": "true", "False": "false", "inf": "Infinity", "-inf": "-Infinity", "nan": "NaN"}.get(line, line))
    except ValueError:
        return line


class Job:
    """A submitted job. Its properties are at most one second old.

    Jobs with the same ID are equal, so a job can be used as a dict key, like a future.
    """

    def __init__(self, client: "Client", info: Mapping[str, Any], item: Any = None) -> None:
        """Used by the client; call ``Client.submit``, ``Client.map`` or ``Client.job`` instead."""
        self.id: str = info["id"]
        self.item = _item_of(info) if item is None else item  # of ``Client.map``: what this job is about
        self._client, self._info = client, dict(info)
        self._heard = time.monotonic() if "state" in info else float("-inf")
        self._hearing = threading.Lock()
        self._whole = False  # a listing leaves the attempts out

    # What it is and how it stands.

    def _over(self) -> bool:
        """Whether it is known to have ended."""
        return self._info.get("state") in ENDS

    def _final(self) -> bool:
        """Whether its state can no longer change. A retry revives an array that did not succeed."""
        return self._info["state"] == "succeeded" if self._info.get("array") else self._over()

    def _says(self, key: str) -> Any:
        if not self._final() and time.monotonic() - self._heard > FRESH:
            self.refresh()
        return self._info.get(key)

    @property
    def info(self) -> Dict[str, Any]:
        """The job's full record, as shown by ``entropy job -o json``."""
        self._says("state")
        if not self._whole:
            self.refresh()
        return self._info

    def refresh(self) -> "Job":
        """Fetches the job's current state, and returns the job."""
        return self.hear(self._client.call("GET", route("/v1/jobs/{}", self.id)))

    def hear(self, info: Mapping[str, Any]) -> "Job":
        """Updates the job from an API response."""
        with self._hearing:
            if self._over() and info.get("state") not in ENDS and info.get("version", 0) < self._info.get("version", 0):
                return self  # the late answer to another thread
            self._info, self._heard, self._whole = dict(info), time.monotonic(), True
        return self

    @property
    def state(self) -> str:
        """scheduled, pending, assigned, running, lost, retrying, succeeded, failed or canceled."""
        return self._says("state")

    @property
    def ended(self) -> bool:
        """Whether it has succeeded, failed or was canceled."""
        return self.state in ENDS

    def done(self) -> bool:
        """Returns ``ended``, for compatibility with futures."""
        return self.ended

    @property
    def number(self) -> Optional[int]:
        """The short number that the command line shows; None if the job is older than job numbers."""
        return self._says("number")

    @property
    def name(self) -> str:
        """The job's name, or ""."""
        return self._says("name") or ""

    @property
    def exit_code(self) -> Optional[int]:
        """The exit code of its process; None if it has not exited or was killed by a signal."""
        return self._says("exit_code")

    @property
    def reason(self) -> str:
        """The failure reason: exit, timeout, artifact, … (docs/jobs/troubleshooting.md), or ""."""
        return self._says("reason") or ""

    @property
    def message(self) -> str:
        """A sentence that describes the last failure or loss, or ""."""
        return self._says("message") or ""

    @property
    def progress(self) -> Optional[Progress]:
        """The last reported progress; None if there is none or the job has finished."""
        says = self._says("progress")
        return None if says is None else Progress(says.get("done", 0), says.get("total", 0), says.get("note", ""))

    @property
    def expected(self) -> Optional[Expected]:
        """The usual duration and the expected end; None with too little history or if the job has finished."""
        return Expected.of(self._says("expected"))

    @property
    def worker(self) -> str:
        """The current or last worker; "" if the job has not been assigned yet."""
        attempts = self.info.get("attempts") or [{}]
        return self.info.get("worker_id") or attempts[-1].get("worker_id") or ""

    @property
    def attempt(self) -> int:
        """The number of times it was assigned to a worker."""
        return self._says("attempt") or 0

    @property
    def created_at(self) -> Optional[datetime]:
        """When it was submitted."""
        return read_time(self._says("created_at"))

    @property
    def started_at(self) -> Optional[datetime]:
        """When its first attempt started, or None."""
        return read_time(self._says("started_at"))

    @property
    def finished_at(self) -> Optional[datetime]:
        """When it ended, or None."""
        return read_time(self._says("finished_at"))

    @property
    def parent(self) -> Optional["Job"]:
        """The job that submitted this one, or None."""
        parent = self._says("parent")
        return Job(self._client, {"id": parent}) if parent else None

    def children(self) -> List["Job"]:
        """Returns the jobs that this one has submitted, the oldest first."""
        return list(self._client.jobs(parent=self.id))[::-1]

    def explain(self) -> Explanation:
        """Explains why the job is in its current state, and how to change that."""
        return explanation(self._client.call("GET", route("/v1/jobs/{}/explain", self.id)))

    # Its end.

    def poll(self, limit: float, patience: float = float("inf")) -> bool:
        """Waits up to the given number of seconds, and reports whether the job has finished."""
        limit = max(0.0, min(limit, logs.WAIT))
        self.hear(self._client.call("GET", route("/v1/jobs/{}/wait", self.id), query={"timeout": "%.3fs" % limit}, wait=limit, patience=patience))
        return self._over()

    def wait(self, timeout: Optional[Duration] = None) -> "Job":
        """Waits until the job finishes, successfully or not, and returns it. Raises TimeoutError
        if the timeout expires first. It keeps waiting while the control plane is unreachable."""
        limit = float("inf") if timeout is None else seconds(timeout)
        end = time.monotonic() + limit
        over = self._final()
        while not over:
            left = max(0.0, end - time.monotonic())
            try:
                over = self.poll(left, left)
            except Unavailable as e:
                if left > PAUSES[1] + FIRST_CONTACT:
                    raise
                raise TimeoutError("cannot tell whether job %s finished within %g s: %s" % (self.id, limit, e.message)) from e
            warn_if_stopped(self._client, self._info)
            if not over and time.monotonic() >= end:
                raise TimeoutError("job %s is %s after %g s" % (self.id, self._info["state"], limit))
        log_notes(self._info)
        return self

    def result(self, timeout: Optional[Duration] = None) -> Any:
        """Waits until the job finishes, and returns its standard output, or the return value of
        a Go handler. Raises JobFailed if it did not succeed, and OutputCut if part of the output is missing."""
        self.wait(timeout)
        if self._info["state"] != "succeeded":
            raise self._failure()
        return self._value(self.info)

    def _result_from(self, output: Mapping[str, Any]) -> Any:
        """Is like ``result``, but takes what it can from the job's entry in a page of output."""
        info = output["job"]
        if info["state"] != "succeeded":
            return self.result()
        with self._hearing:
            if not self._over():
                self._info, self._heard, self._whole = dict(info), time.monotonic(), False
        log_notes(info)
        return self._value(info, output.get("stdout") or ())

    def _value(self, info: Mapping[str, Any], known: Iterable[Dict[str, Any]] = ()) -> Any:
        if info.get("handler"):
            return info.get("result")
        return logs.read_bytes(self._client.transport, self.id, "stdout", 0, known=known).decode("utf-8", "replace")

    def output(self, timeout: Optional[Duration] = None) -> bytes:
        """Waits until the job finishes, and returns its standard output, byte for byte. Raises
        JobFailed if it did not succeed, and OutputCut if part of the output is missing."""
        self.wait(timeout)
        if self._info["state"] != "succeeded":
            raise self._failure()
        return logs.read_bytes(self._client.transport, self.id, "stdout", 0)

    def exception(self, timeout: Optional[Duration] = None) -> Optional[JobFailed]:
        """Waits until the job finishes, and returns the exception that ``result`` would raise, or None."""
        self.wait(timeout)
        return None if self._info["state"] == "succeeded" else self._failure()

    def _failure(self) -> JobFailed:
        info, who = self.info, "job %s%s" % (self.id, " (%s)" % self.name if self.name else "")
        if self.state == "canceled":
            return JobCanceled("%s was canceled%s" % (who, ": " + self.message if self.message else ""), code="canceled", job=self)
        why = self.message or self.reason
        if self.reason == "exit" and not info.get("handler"):
            why = info.get("signal") or "exit code %s" % self.exit_code
        lines = ["%s failed: %s" % (who, why)]
        lines += [note for attempt in (info.get("attempts") or [])[-1:] for note in attempt.get("notes") or () if not reasons.lists_packages(note)]
        try:
            wrote = logs.read(self._client.transport, self.id, "stderr", 0, 4096)
        except EntropyError:
            wrote = ""
        lines += ["  | " + line for line in wrote.splitlines()[-12:]]
        return with_code(JobFailed("\n".join(lines), code=self.reason or "failed", job=self, stderr=wrote), info.get("result"))

    # What it wrote and left.

    @overload
    def logs(self, stream: str = "stdout", *, follow: Literal[False] = False, attempt: int = 0, tail: int = 0) -> str: ...

    @overload
    def logs(self, stream: str = "stdout", *, follow: Literal[True], attempt: int = 0) -> Iterator[str]: ...

    def logs(self, stream: str = "stdout", *, follow: bool = False, attempt: int = 0, tail: int = 0) -> Union[str, Iterator[str]]:
        """Returns the job's output so far, or its last ``tail`` bytes. With ``follow`` it yields
        lines as they are written, until the job finishes. ``stream`` is stdout or stderr;
        ``attempt`` defaults to the latest. Without ``tail``, it raises OutputCut if a part is missing."""
        if follow:
            return logs.follow(self, self._client.transport, stream, attempt)
        text = logs.read(self._client.transport, self.id, stream, attempt, tail)
        logs.warn_incomplete(self, stream, attempt)
        return text

    def files(self, attempt: int = 0) -> List[File]:
        """Returns the job's artifacts, or those of a failed attempt. It waits for those of a canceled job."""
        from .files import File

        return [File(f.name, f.size, f.sha256, f.mode) for f in self._stored(attempt).values()]

    def _stored(self, attempt: int = 0) -> Dict[str, Wanted]:
        from . import files

        shipped = self.info["spec"].get("batch") and self.info["spec"].get("project")
        if shipped:
            self.refresh()
        if (attempt and self.state == "canceled") or shipped:
            await_files(self._client, self)
        answer = self._client.call("GET", route("/v1/jobs/{}/artifacts", self.id), query={"attempt": attempt or None})
        number = attempt or (self.info.get("attempt") if self.state == "succeeded" else 0)
        trees = [d["changes"]["tree"] for a in self.info.get("attempts") or () if shipped and a["number"] == number
                 for d in a.get("deliveries") or () if d["assignment_id"] == a["assignment_id"] and d.get("changes") and not d.get("recovered")]
        return files.stored(self._client.transport, self.id, attempt, files.listed(answer["artifacts"]), *trees)

    def read(self, name: str) -> bytes:
        """Returns the content of one artifact."""
        return self._read(name, 0)

    def _read(self, name: str, attempt: int) -> bytes:
        from . import files

        known = [a for a in self._info.get("artifacts") or () if a["name"] == name]
        found = files.stored(self._client.transport, self.id, 0, files.listed(known)) or self._stored(attempt)
        if name not in found:
            raise NotFound("job %s has no artifact %r" % (self.id, name), "list its artifacts with files()", "not_found")
        return files.read(self._client.transport, found[name])

    def download(self, directory: "str | os.PathLike[str]", names: Optional[Iterable[str]] = None, attempt: int = 0) -> List[Path]:
        """Downloads the named artifacts, or all of them, into a directory and returns their
        paths. Each file is verified against its SHA-256. Raises Conflict if they wait on a worker,
        and JobFailed if the job did not succeed and no attempt is given."""
        from pathlib import Path

        from . import files

        wanted = self._downloads(Path(directory), names, attempt)
        if not attempt and self.state in ("failed", "canceled"):
            raise JobFailed(f"job {self.id} did not succeed", "for the files that it left, call fetch(), or download() with attempt=", job=self)
        return files.save(self._client.transport, wanted)

    def _downloads(self, directory: Path, names: Union[str, Iterable[str], None], attempt: int = 0) -> Dict[Path, Wanted]:
        from . import files

        if not attempt:
            check_arrived(self._client, self)
        found = self._stored(attempt)
        wanted = list(found) if names is None else [names] if isinstance(names, str) else list(names)
        for name in wanted:
            if name not in found:
                raise NotFound("job %s has no artifact %r" % (self.id, name), "its artifacts: %s" % (", ".join(sorted(found)[:10]) or "none"), "not_found")
        return files.plan([found[name] for name in wanted], directory)

    def fetch(self, directory: "str | os.PathLike[str] | None" = None) -> List[Path]:
        """Writes what the finished job wrote in its directory, and its other artifacts, into a directory, and returns
        the paths. It runs ``entropy fetch``, which must be in ``PATH``, and logs its warnings.
        For a job that you submitted on this host with ``--here`` or ``sbatch``, the default is its own directory."""
        from .fetch import fetch

        return fetch(self._client.transport, self.id, directory)

    # What can be done to it.

    def cancel(self, reason: str = "") -> "Job":
        """Requests cancellation of the job. Use ``wait`` to wait until it has stopped."""
        return self._change("cancel", reason)

    def hold(self, reason: str = "") -> "Job":
        """Keeps the job from being started until ``release``."""
        return self._change("hold", reason)

    def release(self, reason: str = "") -> "Job":
        """Releases a held job."""
        return self._change("release", reason)

    def edit(self, command: Optional[List[Any]] = None, **changes: Any) -> "Job":
        """Changes this unfinished job, with the keywords of ``submit``; None removes a setting. A running
        attempt gets only a new ``run_timeout``. Raises Conflict if its worker does not accept that."""
        from .edit import edit

        return self.hear(edit(self._client, self.id, command, changes))

    def send(self, body: Any, *, key: Optional[str] = None, delay: Optional[Duration] = None) -> int:
        """Stores a message, as JSON, in the mailbox of an actor, and returns its number. With a
        ``key``, the actor gets the message once, however often it is sent. With a ``delay`` it
        gets it later, and the number is 0."""
        from . import mail

        return mail.send(self._client, self.id, body, key, None if delay is None else seconds(delay))

    def ask(self, body: Any, timeout: Duration, *, key: Optional[str] = None) -> Any:
        """Sends a message, and returns the actor's reply. Raises TimeoutError, or Conflict if the
        actor ends without a reply. The message stays in the mailbox either way."""
        from . import mail

        limit = seconds(timeout)
        return mail.ask(self._client, self.id, body, key, limit)

    def signal(self, signal: Union[str, int]) -> None:
        """Sends a signal, such as "USR1" or ``signal.SIGHUP``, to the first process of a running
        command. It is sent at most once, so the request is not retried."""
        from . import mail

        mail.signal(self._client, self.id, signal)

    def _change(self, verb: str, reason: str) -> "Job":
        return self.hear(self._client.change(self.id, verb, reason))

    def retry(self, reason: str = "", **changes: Any) -> "Job":
        """Submits a copy of this finished job, and returns the new job. Keywords such as ``mem``
        and ``project`` change it."""
        return Job(self._client, {"id": self._client.retry(self.id, reason, **changes)}, self.item)

    def __reduce__(self) -> Any:
        """Pickles the job's ID, its item and the server's address, but no token."""
        return Job, (self._client, {"id": self.id}, self.item)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Job) and other.id == self.id

    def __hash__(self) -> int:
        return hash(self.id)

    def __repr__(self) -> str:
        name, state = self._info.get("name"), self._info.get("state") or "submitted"
        return "<Job %s%s: %s>" % (self.id, " " + name if name else "", state)
