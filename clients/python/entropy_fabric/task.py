"""One attempt at an action, as its handler sees it."""

from __future__ import annotations

import inspect
import sys
import threading
import time
from typing import Any, Callable, Dict, Mapping, NamedTuple

from .errors import Failure
from .values import Duration, seconds

KEPT = 16 << 10  # bytes of output that one report carries


class Stopped(Exception):
    """Raised in a handler by ``Task`` when the attempt must stop."""


class Task:
    """The work that a handler must do, with methods to report progress and output."""

    def __init__(self, order: Mapping[str, Any], envelope: Mapping[str, Any]) -> None:
        """Used by the executor."""
        self.order, self.envelope = order, envelope
        self.action_id: str = order["action_id"]  # pass it on as an idempotency key
        self.attempt: int = order.get("attempt", 1)
        self.args: Dict[str, Any] = order.get("args") or {}
        self.dry_run: bool = bool(order.get("dry_run"))
        self._end, self._lock = threading.Event(), threading.Lock()
        self.why = ""  # it is to end: canceled, superseded, timeout or stopped
        self._said: Dict[str, Any] = {}
        self._output, self._written = b"", 0
        self.news = threading.Event()

    def stop(self, why: str) -> None:
        """Asks the handler to stop."""
        if not self._end.is_set():
            self.why = why
            self._end.set()

    @property
    def stopped(self) -> bool:
        """Whether the attempt must stop. A long-running handler should check it regularly."""
        return self._end.is_set()

    def sleep(self, duration: Duration) -> None:
        """Sleeps, and raises Stopped if the attempt must stop."""
        if self._end.wait(seconds(duration)):
            raise Stopped("it was asked to stop")

    def progress(self, percent: float, message: str = "") -> None:
        """Reports progress from 0 to 100. Raises Stopped if the attempt must stop."""
        with self._lock:
            self._said = {"percent": min(max(float(percent), 0.0), 100.0), "message": message}
        self.news.set()
        self.sleep(0)

    def write(self, text: str) -> None:
        """Sends text to users who watch the action, as in ``print(…, file=task)``."""
        with self._lock:
            data = text.encode("utf-8", "replace")
            self._written += len(data)
            self._output = (self._output + data)[-KEPT:]
        self.news.set()

    def flush(self) -> None:
        """Exists so that ``print`` can flush a task."""

    def report(self) -> Dict[str, Any]:
        """Returns the progress and output since the last report."""
        with self._lock:
            self.news.clear()
            said = dict(self._said)
            if self._output:
                said.update(output=self._output.decode("utf-8", "ignore"), written=self._written)
            self._output, self._written = b"", 0
            return said


class Command(NamedTuple):
    """A handler and its metadata."""

    name: str
    handler: Callable[..., Any]
    dry_run: bool

    def run(self, task: Task) -> Any:
        """Calls the handler. Unknown arguments cause a permanent failure."""
        if task.dry_run and not self.dry_run:
            raise Failure("%s does not support dry runs" % self.name, "unsupported", final=True)
        try:
            _signature(self.handler).bind(task, **task.args)
        except TypeError as e:
            raise Failure("%s: %s" % (self.name, e), "invalid", final=True) from None
        return self.handler(task, **task.args)

    def described(self) -> Dict[str, Any]:
        """Returns the command's description for requesters: the first line of the handler's
        docstring, and its parameters as a JSON schema."""
        properties, required, more = {}, [], False
        for p in list(_signature(self.handler).parameters.values())[1:]:
            if p.kind is p.VAR_KEYWORD:
                more = True
                continue
            kind = _kinds.get(p.annotation if isinstance(p.annotation, str) else getattr(p.annotation, "__name__", ""))
            properties[p.name] = {"type": kind} if kind else {}
            if p.default is p.empty:
                required.append(p.name)
        about = (inspect.getdoc(self.handler) or "").strip().split("\n")[0]
        return {"name": self.name, "description": about, "dry_run": self.dry_run,
                "args": {"type": "object", "properties": properties, "required": required, "additionalProperties": more}}


def _signature(handler: Callable[..., Any]) -> inspect.Signature:
    """Tolerates annotations with names that only a type checker imports, which are valid from Python 3.14."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return inspect.signature(handler, annotation_format=Format.FORWARDREF)
    return inspect.signature(handler)


_kinds = {"str": "string", "int": "integer", "float": "number", "bool": "boolean", "list": "array", "dict": "object"}


def since(begin: float) -> int:
    """Returns the milliseconds since a moment of the monotonic clock."""
    return int((time.monotonic() - begin) * 1000)
