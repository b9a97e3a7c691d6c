"""Python functions as jobs."""

from __future__ import annotations

import hashlib
import importlib
import io
import itertools
import pickle
import threading
import time
import types
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Executor, Future, InvalidStateError, ThreadPoolExecutor
from concurrent.futures import wait as wait_for
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

from . import runner
from .array import wait_any
from .attempt import STABLE, WORK_LABEL
from .content import Blob, upload
from .ends import Ends
from .errors import Conflict, InvalidRequest, JobCanceled, JobFailed, NotFound, VersionMismatch, error_of
from .fingerprint import fingerprint
from .job import Job
from .logs import WAIT
from .spec import submission

if TYPE_CHECKING:
    from .client import Client

T = TypeVar("T")
Call = tuple[tuple[Any, ...], dict[str, Any]]

RUNNER = "entropy-runner.py"
LINGER = 0.005, 2.0  # seconds for which new calls are gathered: for each open call, and at most
BATCH_INPUTS, BATCH_BYTES = 200, 16 << 20  # a request is sent when its jobs have so many inputs, or their calls this size
DOWNLOADS = 4  # results that are fetched at a time
_OWN_KEYWORDS = "id", "handler", "payload", "nodes"


class RemoteTraceback(Exception):  # as in concurrent.futures
    """The ``__cause__`` of an exception that a call raised in its job."""


class JobFuture(Future[T]):
    """The future of a call. Canceling it cancels its job, even one that is running."""

    def __init__(self, job: Job, chunk: bool) -> None:
        """Used by the pool. The result of a chunk is its values, and the error after them."""
        super().__init__()
        self.job, self.chunk = job, chunk
        self._canceling = threading.Lock()
        self._told = False
        self.cancel_requested = False

    def result(self, timeout: float | None = None) -> T:
        """Returns the call's value or raises its exception, even one that is false, which ``Future`` ignores."""
        error = self.exception(timeout)
        if error is not None:
            raise error
        return super().result()

    def cancel(self) -> bool:
        """Cancels the call's job, and reports whether the future is canceled."""
        if not self.done():
            self.cancel_requested = True
            with suppress(Conflict):  # it has just ended
                self.job.cancel("its future was canceled")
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

    A call travels as an input, and its result or exception as an artifact. An exception is a
    result, so the job succeeds; only a job that crashes or is lost is retried.

    In an actor, the pool cancels jobs only on request: the next attempt needs the same ones.
    """

    def __init__(self, client: Client, python: str, keywords: Mapping[str, Any]) -> None:
        """Used by the client; call ``Client.pool`` instead."""
        for key in _OWN_KEYWORDS:
            if keywords.get(key) is not None:
                raise TypeError(f"a pool does not take the keyword {key!r}")
        if keywords.get("idempotency_key") is not None and not client.transport.actor:
            raise TypeError("a pool takes the keyword 'idempotency_key' only in an actor")
        retry = dict(keywords.get("retry") or {})
        retry["non_retryable"] = [*retry.get("non_retryable", ()), runner.MISMATCH]
        # Every call gets the project and the inputs as they are now.
        self._client, (self._body, self._blobs) = client, submission([python], {**keywords, "retry": retry})
        self._key = self._body.pop("idempotency_key", "")
        spec = self._body["spec"]
        spec["command"].append(RUNNER)
        if spec.get("cwd"):  # the inputs are elsewhere
            spec["command"] = ["sh", "-c", f'exec "$0" "$ENTROPY_INPUT_DIR/{RUNNER}"', python]
        program, blob = _input(RUNNER, Path(runner.__file__).read_bytes())
        spec["inputs"] = [*spec.get("inputs", ()), program]
        self._blobs.append(blob)
        upload(client.transport, self._blobs)
        self._lock = threading.Lock()
        self._open: dict[JobFuture[Any], None] = {}  # the futures that are not done, oldest first
        self._unwatched: list[JobFuture[Any]] = []
        self._closed = False
        self._downloads = threading.Semaphore(DOWNLOADS)

    def submit(self, fn: Callable[..., T], /, *args: Any, **kwargs: Any) -> JobFuture[T]:
        """Submits a call, and returns when the control plane has stored its job."""
        return next(self._start(fn, [[(args, kwargs)]], chunk=False))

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

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Refuses further calls. With ``cancel_futures`` it cancels the jobs that have not ended."""
        with self._lock:
            self._closed, futures = True, list(self._open)
        if cancel_futures:
            _cancel(futures)
        if wait:
            wait_for(futures)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if self._client.transport.actor:
            self.shutdown(wait=kind is None)
        else:
            self.shutdown(cancel_futures=kind is not None and issubclass(kind, KeyboardInterrupt))

    def _abandon(self, futures: Iterable[JobFuture[Any]]) -> None:
        """Cancels the calls whose results nobody will read. An actor's next attempt may read them."""
        if not self._client.transport.actor:
            _cancel(futures)

    def _start(self, fn: Callable[..., Any], jobs: Iterable[list[Call]], chunk: bool) -> Iterator[JobFuture[Any]]:
        """Submits a job for each list of calls, many in one request, and yields their futures."""
        bodies: list[dict[str, Any]] = []
        blobs: list[Blob] = []
        spec = {"name": getattr(fn, "__name__", ""), **self._body["spec"]}
        pickler = _pickler()
        for calls in jobs:
            if self._closed:
                raise RuntimeError("cannot submit calls after shutdown")
            pickled = io.BytesIO()
            pickled.write(runner.VERSION.encode() + b"\n")
            pickler(pickled, runner.PROTOCOL).dump((fn, calls))
            call, blob = _input(runner.CALL, pickled.getvalue())
            bodies.append({**self._body, "spec": {**spec, "inputs": [*spec["inputs"], call]}})
            if self._client.transport.actor:
                inputs = [*spec["inputs"], self._key, fingerprint((fn, calls), pickler)]
                bodies[-1][STABLE] = {**self._body.get(STABLE, {}), "inputs": inputs}
                work = hashlib.sha256(repr(inputs[-2:]).encode()).hexdigest()[:24]
                bodies[-1]["spec"]["labels"] = {**spec.get("labels", {}), WORK_LABEL: work}
            blobs.append(blob)
            if len(blobs) * len(spec["inputs"]) >= BATCH_INPUTS or sum(b.size for b in blobs) >= BATCH_BYTES:
                yield from self._submit(bodies, blobs, chunk)
                bodies, blobs = [], []
        if bodies:
            yield from self._submit(bodies, blobs, chunk)

    def _submit(self, bodies: list[dict[str, Any]], blobs: list[Blob], chunk: bool) -> Iterator[JobFuture[Any]]:
        """Yields the futures of the jobs that were accepted, and then raises the first refusal."""
        results = self._client._submit_all([(None, body) for body in bodies], self._blobs + blobs)
        yield from [self._follow(Job(self._client, {"id": r["id"]}), chunk) for r in results if not r.get("error")]
        for result in results:
            if result.get("error"):
                raise error_of(**{"hint": "", **result["error"]})

    def _follow(self, job: Job, chunk: bool) -> JobFuture[Any]:
        future: JobFuture[Any] = JobFuture(job, chunk)
        with self._lock:
            self._open[future] = None
            self._unwatched.append(future)
            first = len(self._unwatched) == 1
        future.add_done_callback(self._forget)
        if first:
            threading.Thread(target=self._watch, name="entropy-pool", daemon=True).start()
        return future

    def _forget(self, future: Future[Any]) -> None:
        with self._lock:
            self._open.pop(future, None)  # type: ignore[call-overload]

    def _watch(self) -> None:
        """Waits for the calls that no thread watches yet. The more calls are open, the longer it
        gathers new ones first, so that a large map needs few threads and requests."""
        time.sleep(min(LINGER[0] * max(len(self._open) - 1, 0), LINGER[1]))
        with self._lock:
            futures, self._unwatched = self._unwatched, []
        waiting: dict[str, list[JobFuture[Any]]] = {}
        for future in futures:
            waiting.setdefault(future.job.id, []).append(future)
        ends = Ends(self._client, wait_any)
        with ThreadPoolExecutor(DOWNLOADS) as downloads:
            try:
                while waiting:
                    for info in ends.next(waiting, WAIT):
                        for future in waiting[info["id"]]:
                            future.job.hear(info)
                            downloads.submit(self._finish, future)
                        del waiting[info["id"]]
            except Exception as e:  # nothing more can be learned about these jobs
                for future in itertools.chain.from_iterable(waiting.values()):
                    with suppress(InvalidStateError):
                        future.set_exception(e)

    def _finish(self, future: JobFuture[Any]) -> None:
        """Gives a future the outcome of its job, which has ended."""
        if future.done():
            return
        try:
            with self._downloads:
                values, error = _outcome(future.job)
        except Exception as e:  # it belongs to the caller
            values, error = [], e
        with suppress(InvalidStateError):  # it was canceled meanwhile
            if future.cancel_requested and isinstance(error, JobCanceled):  # the job ended before cancel returned
                future.set_canceled()
            elif future.chunk:
                future.set_result((values, error))
            elif error is not None:
                future.set_exception(error)
            else:
                future.set_result(values[0])


def _input(name: str, content: bytes) -> tuple[dict[str, Any], Blob]:
    """Returns how a job names an input, and what is uploaded for it."""
    blob = Blob(hashlib.sha256(content).hexdigest(), len(content), name, lambda: content)
    return {"path": name, "sha256": blob.sha256, "size": blob.size, "mode": 0o644}, blob


def _cancel(futures: Iterable[JobFuture[Any]]) -> None:
    for future in futures:
        future.cancel()


def _outcome(job: Job) -> tuple[list[Any], BaseException | None]:
    """Returns the values that a finished job's calls returned, and the exception that ended them."""
    failure = job.exception()
    if failure and job.exit_code == runner.MISMATCH and "the pool runs" in failure.stderr:
        raise VersionMismatch(f"job {job.id}: {failure.stderr.strip().splitlines()[-1]}",
                              "choose the workers' interpreter with python=, setup= or image=", "invalid")
    if failure:
        raise failure
    try:
        outcome = job.read(runner.RESULT)
    except NotFound as e:
        raise JobFailed(f"job {job.id} has no result: its function exited without returning, or its files were deleted", job=job) from e
    results, failed = pickle.loads(outcome)
    values = [pickle.loads(results.pop()) for _ in range(len(results))][::-1]
    if not failed:
        return values, None
    pickled, text = failed
    try:
        error = pickle.loads(pickled)
    except Exception:  # it could not be pickled there, or its class cannot be rebuilt here
        error = JobFailed(f"the call in job {job.id} raised {text.strip().splitlines()[-1]}", job=job, stderr=text)
    error.__cause__ = RemoteTraceback(f"in job {job.id}:\n{text.rstrip()}")
    return values, error


class _ImportingPickler(pickle.Pickler):
    """The standard pickler, which refuses what a job could not import."""

    def reducer_override(self, obj: Any) -> Any:
        """Refuses functions and classes that have no importable name."""
        if isinstance(obj, (type, types.FunctionType)) and (obj.__module__ == "__main__" or "<" in obj.__qualname__):
            raise InvalidRequest(f"a job cannot import {obj.__module__}.{obj.__qualname__}",
                                 "define it at the top of a module that the job gets through inputs= or project=, "
                                 "or install cloudpickle here and on the workers", "invalid")
        return NotImplemented


def _pickler() -> type[pickle.Pickler]:
    """Returns cloudpickle's pickler if that is installed."""
    try:
        pickler: type[pickle.Pickler] = importlib.import_module("cloudpickle").Pickler
    except ImportError:
        pickler = _ImportingPickler
    return pickler
