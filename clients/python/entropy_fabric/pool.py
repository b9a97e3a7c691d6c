"""Python functions as jobs."""

from __future__ import annotations

import base64
import functools
import itertools
import json
import logging
import os
import pickle
import sys
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Executor, Future, InvalidStateError, ThreadPoolExecutor
from concurrent.futures import wait as wait_for
from contextlib import AbstractContextManager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from . import reasons, runner
from .batcher import Batcher
from .calls import Call, Options, Template
from .content import BATCH, Blob, upload
from .download import CONCURRENCY, Wanted
from .environment import Check
from .errors import Conflict, EntropyError, JobCanceled, JobFailed, NotFound, Unavailable, VersionMismatch, error_of
from .files import save
from .ids import new_id
from .job import Job
from .script import load_result
from .transport import route
from .watcher import Watch, watcher_of

if TYPE_CHECKING:
    from .client import Client

T = TypeVar("T")

log = logging.getLogger("entropy_fabric")

CHECKS = 2.0, 30.0  # seconds before the pool first checks whether its calls can ever run, and between checks
BATCH_INPUTS, BATCH_BYTES = 400, 16 << 20  # a request is sent when its jobs have so many inputs, or their calls this size
BATCH_INLINE = 512 << 10  # or when their variables, which hold inline calls, have this size
UPLOAD_MEMORY = 2.0  # seconds for which a pool with reuse=True assumes that its uploads are still stored
RUNNING_TIMEOUT = 1.0  # seconds that JobFuture.running waits for an answer
DOWNLOADS = 4  # results that are fetched at a time
ACTOR_SLOTS = 16  # the assumed slots in an actor, whose attempts must all divide their work alike
_CANCELED = "its future was canceled"
_OWN_KEYWORDS = "id", "handler", "payload", "nodes"


class RemoteTraceback(Exception):  # as in concurrent.futures
    """The ``__cause__`` of an exception that a call raised in its job."""


class JobFuture(Future[T]):
    """The future of a call. Canceling it cancels its job, even one that is running."""

    def __init__(self, job: Job, chunk: bool) -> None:
        """Used by the pool. The result of a chunk is its values, and the error after them."""
        super().__init__()
        self._job, self.chunk = job, chunk
        self._sent: threading.Event | None = None  # None unless its submission is in a batch that has no answer yet
        self._calling, self._has_callbacks = threading.RLock(), False
        self._canceling = threading.Lock()
        self._told = self._running = False
        self.cancel_requested = False

    @property
    def job(self) -> Job:
        """The call's job. It waits until the control plane has answered the submission."""
        if sent := self._sent:
            sent.wait()
        return self._job

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        """Like that of ``Future``. The callback may wait for other futures."""
        with self._calling:
            self._has_callbacks = True
        super().add_done_callback(fn)

    def result(self, timeout: float | None = None) -> T:
        """Returns the call's value or raises its exception, even one that is false, which ``Future`` ignores."""
        error = self.exception(timeout)
        if error is not None:
            raise error
        return super().result()

    def running(self) -> bool:
        """Asks the control plane whether the call has started, and has no result yet. During an outage, it repeats the last answer."""
        if not self.done() and not self._sent:
            transport, path = self.job._client.transport, route("/v1/jobs/{}", self.job.id)
            with suppress(EntropyError, ValueError), transport.open("GET", path, timeout=RUNNING_TIMEOUT) as answer:
                self._running = json.loads(answer.read())["state"] in ("running", "succeeded")  # the result is being fetched
        return self._running and not self.done()

    def cancel(self) -> bool:
        """Cancels the call's job, and reports whether the future is canceled."""
        if not self.done():
            self.cancel_requested = True
            with suppress(Conflict, NotFound):  # it has just ended, or was refused
                self.job.cancel(_CANCELED)
        return self.set_canceled()

    def set_canceled(self) -> bool:
        """Used by the pool. Marks the future as canceled, unless it has a result."""
        if not super().cancel():
            return False
        with self._canceling:
            if not self._told:
                self._told = True
                self.set_running_or_notify_cancel()  # wakes wait and as_completed
        return True


class JobPool(Executor):
    """Runs each call as a job; see ``Client.pool``. It is thread-safe.

    A call travels as an input, and its result or exception as an artifact. With reuse=True, small ones travel in
    the job's record. An exception is a result, so the job succeeds, unless the exception is among ``retry_on``.

    In an actor, the pool cancels jobs only on request: the next attempt needs the same ones.
    """

    def __init__(self, client: Client, python: str | None, keywords: Mapping[str, Any], options: Options | None = None) -> None:
        """Used by the client; call ``Client.pool`` instead."""
        for key in _OWN_KEYWORDS:
            if keywords.get(key) is not None:
                raise TypeError(f"a pool does not take the keyword {key!r}")
        if keywords.get("idempotency_key") is not None and not client.transport.actor:
            raise TypeError("a pool takes the keyword 'idempotency_key' only in an actor")
        self._options = options or Options()
        self._client, self._template = client, Template(client, python, keywords, self._options)
        upload(client.transport, self._template.blobs)
        self._lock = threading.Lock()
        self._open: dict[JobFuture[Any], int] = {}  # the futures that are not done, oldest first, and the process of each
        self._next_check = 0.0
        self._closed = False
        self._writers: list[str] = []  # the jobs that wrote in their working directory
        self._downloads = threading.Semaphore(DOWNLOADS)
        self._batcher, self._check = Batcher(self._send), Check()
        self._uploaded: tuple[float, set[str]] = 0.0, set()  # until when which hashes count as stored

    @property
    def _max_workers(self) -> int:
        """How many calls can run at once. Programs read this attribute of the standard executors, although it is private."""
        if self._options.max_workers or self._client.transport.actor:
            return self._options.max_workers or ACTOR_SLOTS
        # Lost workers count too: they may return during a long search, and surplus calls only wait in the queue.
        return sum(worker["slots"] for worker in self._client.call("GET", "/v1/workers")["workers"] or ()) or 1

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> JobFuture[T]:
        """Submits a call, and returns when the control plane has stored its job. With reuse=True, except in
        an actor, it returns earlier, and a refusal becomes the future's exception."""
        if not self._options.shared or self._client.transport.actor:
            return next(self._start(fn, [[(args, kwargs)]], chunk=False))
        if self._closed:
            raise RuntimeError("cannot submit calls after shutdown")
        body, blobs = self._template.job(fn, [(args, kwargs)])
        future: JobFuture[T] = JobFuture(Job(self._client, {"id": new_id()}), chunk=False)
        future._sent = threading.Event()
        until, stored = self._uploaded
        if time.monotonic() < until:  # each call has its own copy of a shared value, which would fill the batch
            blobs = [blob for blob in blobs if blob.sha256 not in stored]
        self._batcher.add((future, body, blobs), max(_share(body), sum(blob.size for blob in blobs) / BATCH_BYTES))
        self._remember(future)
        return future

    def map(self, fn: Callable[..., T], *iterables: Iterable[Any], timeout: float | None = None, chunksize: int = 1,
            buffersize: int | None = None) -> Iterator[T]:
        """Like the built-in ``map``, with one job for each ``chunksize`` items. It submits all
        jobs at once, or keeps at most ``buffersize`` of them ahead of the results."""
        if chunksize < 1 or buffersize is not None and buffersize < 1:
            raise ValueError("chunksize and buffersize must be at least 1")
        end = None if timeout is None else time.monotonic() + timeout
        calls: Iterator[Call] = ((args, {}) for args in zip(*iterables))
        chunks = iter(lambda: list(itertools.islice(calls, chunksize)), [])
        futures: deque[JobFuture[Any]] = deque()
        try:
            futures.extend(self._start(fn, itertools.islice(chunks, buffersize), chunk=True))
        except BaseException:
            self._abandon(futures)
            raise

        def results() -> Iterator[T]:
            try:
                while futures:
                    values, error = futures[0].result(None if end is None else end - time.monotonic())
                    futures.popleft()
                    yield from values
                    if error is not None:
                        raise error
                    futures.extend(self._start(fn, itertools.islice(chunks, 1), chunk=True))
            finally:
                self._abandon(futures)

        return results()

    def joblib(self) -> AbstractContextManager[Any]:
        """Returns a context in which this thread's joblib loops, and so scikit-learn's ``n_jobs``, run in the pool."""
        from .parallel import configuration  # it needs joblib

        return configuration(self)

    def download(self, directory: str | os.PathLike[str]) -> list[Path]:
        """Downloads the files of the finished calls that wrote in their working directory, and returns the paths. It needs reuse=True.
        If calls wrote different content under one name, each version goes in a subdirectory named after its job's ID."""
        if not self._options.shared:
            raise TypeError("download requires reuse=True; use future.job.fetch() or future.job.download()")

        def plan(job: str) -> dict[Path, Wanted]:
            return self._client.job(job, by_id=True)._downloads(Path(directory), None)

        with ThreadPoolExecutor(CONCURRENCY) as threads:
            plans = list(threads.map(plan, self._writers[:]))
        written = [(path, file) for each in plans for path, file in each.items() if file.name not in (runner.RESULT, runner.RAISED)]
        versions = Counter(name for name, _ in {(file.name, file.sha256) for _, file in written})
        wanted: dict[Path, Wanted] = {}
        for path, file in written:
            place = path if versions[file.name] == 1 else Path(directory, file.source.job, file.name)
            wanted[place] = file._replace(directory=place.parent)
        return sorted(save(self._client.transport, wanted))

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuses further calls. With ``cancel_futures`` it cancels the jobs that have not ended."""
        with self._lock:
            self._closed, futures = True, [future for future, pid in self._open.items() if pid == os.getpid()]
        if cancel_futures:
            self._cancel(futures)
        if wait:
            wait_for(futures)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if self._client.transport.actor:
            self.shutdown(wait=kind is None)
        elif kind is not None and issubclass(kind, KeyboardInterrupt):
            self.shutdown(cancel_futures=True)
        else:
            try:
                self.shutdown()
            except KeyboardInterrupt:
                self.shutdown(cancel_futures=True)
                raise

    def _abandon(self, futures: Iterable[JobFuture[Any]]) -> None:
        """Cancels the calls whose results nobody will read. An actor's next attempt may read them."""
        if not self._client.transport.actor:
            self._cancel(futures)

    def _cancel(self, futures: Iterable[JobFuture[Any]]) -> None:
        """Cancels many calls in each request. The newest come first, so that they do not start in the slots of the others."""
        rest = (future for future in reversed(list(futures)) if not future.done())
        while batch := list(itertools.islice(rest, BATCH)):
            for future in batch:
                future.cancel_requested = True
            ids, operation = [future.job.id for future in batch], {"operation_id": new_id(), "reason": _CANCELED}
            for item in self._client.call("POST", "/v1/bulk", {"verb": "cancel", "ids": ids, "operation": operation})["items"]:
                if item.get("error") and item["error"]["code"] not in ("conflict", "not_found"):  # those have ended
                    raise error_of(**{"hint": "", **item["error"]})
            for future in batch:
                future.set_canceled()

    def _start(self, fn: Callable[..., Any], jobs: Iterable[list[Call]], chunk: bool) -> Iterator[JobFuture[Any]]:
        """Submits a job for each list of calls, many in one request, and yields their futures."""
        bodies: list[dict[str, Any]] = []
        blobs: dict[str, Blob] = {}
        filled = 0.0
        for calls in jobs:
            if self._closed:
                raise RuntimeError("cannot submit calls after shutdown")
            body, content = self._template.job(fn, calls)
            bodies.append(body)
            blobs.update((blob.sha256, blob) for blob in content)
            del content  # it may be large
            filled += _share(body)
            if filled >= 1 or sum(b.size for b in blobs.values()) >= BATCH_BYTES:
                yield from self._submit(bodies, blobs.values(), chunk)
                bodies, blobs, filled = [], {}, 0.0
        if bodies:
            yield from self._submit(bodies, blobs.values(), chunk)

    def _submit(self, bodies: list[dict[str, Any]], blobs: Iterable[Blob], chunk: bool) -> Iterator[JobFuture[Any]]:
        """Yields the futures of the jobs that were accepted, and then raises the first refusal."""
        client = self._client
        self._upload(blobs)
        jobs = [(None if client.transport.actor else new_id(), body) for body in bodies]

        def accepted(results: list[dict[str, Any]]) -> list[JobFuture[Any]]:
            return [JobFuture(Job(client, {"id": result["id"]}), chunk) for result in results if not result.get("error")]

        try:
            results = self._client._submit_all(jobs, [])
            futures = [self._follow(self._remember(future)) for future in accepted(results)]
        except KeyboardInterrupt:
            if not client.transport.actor:  # the request may still take effect; repeating it settles which jobs exist
                with suppress(EntropyError):
                    self._cancel(accepted(client._submit_all(jobs, [])))
            raise
        yield from futures
        for result in results:
            if result.get("error"):
                error = {"hint": "", **result["error"]}
                if chunk and reasons.queue_full(error["hint"]):
                    error["hint"] = "give map a buffersize= below the limit, or " + error["hint"]
                raise error_of(**error)

    def _upload(self, blobs: Iterable[Blob]) -> None:
        """Uploads the content of some calls, and that of the pool, which retention may have removed."""
        until, stored = self._uploaded
        if not self._options.shared or time.monotonic() > until:
            stored, blobs = set(), [*self._template.blobs, *blobs]
            until = time.monotonic() + UPLOAD_MEMORY
        if new := [blob for blob in blobs if blob.sha256 not in stored]:
            upload(self._client.transport, new)
            stored.update(blob.sha256 for blob in new)
            self._uploaded = until, stored

    def _upload_through_outages(self, blobs: list[Blob]) -> Exception | None:
        """Returns why some content cannot be uploaded, or None. A full disk is a refusal, because it may never have room."""
        def once() -> Exception | None:
            try:
                self._upload(blobs)
            except Exception as e:  # it belongs to the callers
                if isinstance(e, Unavailable) and e.code != "disk_full":
                    raise
                return e
            return None

        refusal: Exception | None = self._client.transport.repeat(once, float("inf"))
        return refusal

    def _send(self, batch: list[tuple[JobFuture[Any], dict[str, Any], list[Blob]]]) -> None:
        """Submits the calls that ``submit`` has gathered. Like a wait, it outlasts an outage, since the callers cannot retry."""
        errors: list[Exception | None] = [None] * len(batch)
        if self._upload_through_outages([blob for _, _, blobs in batch for blob in blobs]):  # find the calls that it concerns
            errors = [self._upload_through_outages(blobs) for _, _, blobs in batch]
        ready = [i for i, error in enumerate(errors) if not error]
        try:
            jobs: list[tuple[str | None, dict[str, Any]]] = [(batch[i][0]._job.id, batch[i][1]) for i in ready]
            results = self._client.transport.repeat(lambda: self._client._submit_all(jobs, []), float("inf")) if jobs else []
            for i, result in zip(ready, results):
                errors[i] = error_of(**{"hint": "", **result["error"]}) if result.get("error") else None
        except Exception as e:  # it belongs to the callers
            errors = [error or e for error in errors]
        if refused := [error for error in errors if error]:  # the script may never look at the futures
            log.warning("%d of the pool's calls could not be submitted: %s", len(refused), refused[0])
        for (future, _, _), error in zip(batch, errors):
            if future._sent:
                future._sent.set()
                future._sent = None
            if error:
                self._fetch(future, error)
            else:
                self._follow(future)

    def _remember(self, future: JobFuture[Any]) -> JobFuture[Any]:
        with self._lock:
            if not self._open:
                self._next_check = time.monotonic() + CHECKS[0]
            self._open[future] = os.getpid()
        Future.add_done_callback(future, self._forget)
        return future

    def _follow(self, future: JobFuture[Any]) -> JobFuture[Any]:
        try:
            watcher_of(self._client).add(future.job.id, Watch(functools.partial(self._fetch, future), self._warn_if_stuck))
        except RuntimeError as e:  # there are too many threads, or the interpreter is exiting
            self._fetch(future, RuntimeError(f"job {future.job.id} was submitted, but the pool cannot wait for it: {e}"))
        return future

    def _forget(self, future: Future[Any]) -> None:
        with self._lock:
            self._open.pop(future, None)  # type: ignore[call-overload]

    def _warn_if_stuck(self) -> None:
        """Warns once if no worker can run the open calls, or a deadlock is likely. They keep waiting, since a worker may join."""
        with self._lock:
            if not self._open or time.monotonic() < self._next_check:
                return
            job, self._next_check = next(reversed(self._open))._job, time.monotonic() + CHECKS[1]
        with suppress(EntropyError):
            why = job.explain()
            if why.never or any(cause.code == "deadlock" for cause in why.causes):
                self._next_check = float("inf")
                log.warning("the pool's calls are waiting: job %s is %s", job.id, why)

    def _fetch(self, future: JobFuture[Any], end: dict[str, Any] | Exception) -> None:
        """Finishes a future. That takes a thread of its own if it needs a download, or has callbacks, which may wait for other futures."""
        if future.done():
            return
        self._downloads.acquire()
        with future._calling:
            if not future._has_callbacks and isinstance(end, dict) and end.get("result") and not self._prints(end):
                self._finish(future, end)
                return
        try:
            threading.Thread(target=self._finish, args=(future, end), name="entropy-pool-result", daemon=True).start()
        except RuntimeError:  # there are too many threads, or the interpreter is exiting
            self._finish(future, end)

    def _finish(self, future: JobFuture[Any], end: dict[str, Any] | Exception) -> None:
        """Gives a future the outcome of its job, which has ended."""
        try:
            if isinstance(end, Exception):
                raise end
            if not end.get("result"):  # the future would hold the call and a second copy of its result
                future.job.hear(end)
            job = Job(self._client, end).hear(end)  # unlike future.job, no other thread updates it
            if self._prints(end):
                _print_output(job)
            values, error, written = _outcome(job, self._check)
            if written:
                self._note_files(job, written)
        except BaseException as e:  # it belongs to the caller
            values, error = [], e
        self._downloads.release()
        with suppress(InvalidStateError):  # it was canceled meanwhile
            if future.cancel_requested and isinstance(error, JobCanceled):  # the job ended before cancel returned
                future.set_canceled()
            elif future.chunk:
                future.set_result((values, error))
            elif error is not None:
                future.set_exception(error)
            else:
                future.set_result(values[0])

    def _prints(self, record: dict[str, Any]) -> bool:
        """Reports whether a job may have output to print. The record of an inline result tells."""
        return self._options.print_output and (not record.get("result") or "sampled" in _usage(record))

    def _note_files(self, job: Job, name: str) -> None:
        with self._lock:
            self._writers.append(job.id)
            if len(self._writers) > 1:
                return
        log.warning("a call wrote %r on its worker. Such files are kept with each call's job: get them all with pool.download('.'), "
                    "or this call's with: entropy fetch %s", name, job.id)


def _share(body: dict[str, Any]) -> float:
    """Returns how much of a request a submission fills."""
    return max(len(body["spec"]["inputs"]) / BATCH_INPUTS, sum(map(len, body["spec"].get("env", {}).values())) / BATCH_INLINE)


def _usage(record: dict[str, Any]) -> dict[str, Any]:
    return (record.get("attempts") or [{}])[-1].get("usage") or {}


def _print_output(job: Job) -> None:
    try:
        for stream in ("stdout", "stderr") if job.started_at else ():
            getattr(sys, stream).write(job.logs(stream, tail=sys.maxsize))  # all that is there, even with a gap
            getattr(sys, stream).flush()
    except (EntropyError, OSError, ValueError) as e:  # the result is still good
        log.warning("cannot print the output of job %s: %s", job.id, e)


def _read_result(job: Job) -> bytes:
    """Returns a job's result file. Like the wait before it, it outlasts an outage."""
    if job.info.get("result"):
        return base64.b64decode(job.info["result"])
    attempt = job.info["attempt"] if job.state == "failed" else 0
    try:
        return job._read(runner.RESULT, attempt)
    except Unavailable:
        job.poll(0)  # it returns when the control plane is back
        return job._read(runner.RESULT, attempt)


def _outcome(job: Job, check: Check) -> tuple[list[Any], BaseException | None, str | None]:
    """Returns the values of a finished job's calls, the exception that ended them, and a file that they wrote."""
    failure, worker = job.exception(), (job.info.get("attempts") or [{}])[-1].get("worker_id", "")
    if failure and job.exit_code == runner.MISMATCH and (version := reasons.other_python(failure.stderr)):
        check.warn(worker, f"has {version} instead of {runner.VERSION}")
        raise VersionMismatch(f"job {job.id}: {failure.stderr.strip().splitlines()[-1]}",
                              "choose the workers' interpreter with python=, setup= or image=", "invalid")
    if failure and (job.state != "failed" or job.exit_code != runner.RETRY):
        raise failure
    try:
        outcome = _read_result(job)
    except NotFound as e:
        if failure:  # the call has exited with that code itself
            raise failure from None
        raise JobFailed(f"job {job.id} has no result: its function exited without returning, or its files were deleted", job=job) from e
    results, failed, _, written, packages = (*pickle.loads(outcome), None, None, None)[:5]  # the jobs of earlier releases return less
    if packages is not None:
        check.compare(worker, packages)
    values = [load_result(results.pop()) for _ in range(len(results))][::-1]
    if not failed:
        return values, None, written
    pickled, text = failed
    try:
        error = load_result(pickled)
    except Exception:  # it could not be pickled there, or its class cannot be rebuilt here
        error = JobFailed(f"the call in job {job.id} raised {text.strip().splitlines()[-1]}", job=job, stderr=text)
    error.__cause__ = RemoteTraceback(f"in job {job.id}:\n{text.rstrip()}")
    return values, error, written
