"""Named actors, seen from outside."""

from __future__ import annotations

import functools
import logging
import os
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from . import function
from .content import upload
from .errors import InvalidRequest, NotFound, OutcomeUnknown, Rejected, Unavailable, with_code
from .ids import new_id
from .job import Job
from .keywords import Word
from .logs import WAIT
from .lossless import snapshot
from .spec import _words, submission
from .transport import Transport, route
from .turn import address
from .turn_loop import FRESH, TurnLoop
from .values import Duration, seconds

if TYPE_CHECKING:
    from .client import Client

log = logging.getLogger("entropy_fabric")

FIRST_WAIT = 2.0  # seconds; limits the first request of an ask, whose response confirms that the message is stored
_ENVIRONMENT = "project", "setup", "image", "cwd"
_INPUTS = "inputs", "input_trees"


class NamedActor:
    """The address of a named actor; see ``Client.actor``. Its first message creates the actor."""

    def __init__(self, client: Client, kind: str, name: str, tenant: str | None) -> None:
        """Used by ``Client.actor``."""
        self._client, self._to, self._tenant = client, address(kind, name), tenant or ""
        self._label = f"{kind}/{name}"

    def send(self, body: Any, *, key: str | None = None) -> int:
        """Stores a message, and returns its number. Retries do not store it twice. To call this
        again safely after an error, pass a ``key``. In a turn, use ``turn.send`` instead."""
        return int(self._post(self._message(body, key), 0, None)["number"])

    def ask(self, body: Any, timeout: Duration = 60, *, key: str | None = None) -> Any:
        """Sends a message, and returns the reply of its turn. Raises Rejected if the actor rejects it, and
        TurnFailed if the turn raises anything else. After TimeoutError, the message stays in the mailbox. Asking
        again with the same ``key`` returns the first reply or rejection, but runs a failed turn again."""
        message, limit = self._message(body, key), max(seconds(timeout), 0)
        end, wait, logged = time.monotonic() + limit, FIRST_WAIT, False
        receipt = self._post(message, min(limit, wait), limit)
        with suppress(Unavailable):  # raised only when the time is up
            while "reply" not in receipt and "rejected" not in receipt and time.monotonic() < end:
                if not logged and (logged := "obstacle" in receipt):
                    log.warning("still waiting for %s to reply to message %s: %s", self._label, receipt["number"], receipt["obstacle"])
                left, wait = max(end - time.monotonic(), 0), min(2 * wait, WAIT)
                receipt = self._post(message, min(left, wait), left)
        if "rejected" in receipt:
            raise with_code(Rejected(f"{self._label} rejected the message: {receipt['rejected']}"), receipt.get("error"))
        if "reply" not in receipt:
            late = f"{self._label} has not replied to message {receipt['number']}, which stays in its mailbox"
            raise TimeoutError(f"{late}: {receipt['obstacle']}" if "obstacle" in receipt else late)
        return receipt["reply"]

    def state(self) -> Any:
        """Returns the state after the last committed turn, or None before the first. It does not
        wait for the actor's messages. Raises NotFound if the actor has never had a message, has finished or was canceled."""
        info = self._find()
        if info.get("finished_at"):
            raise NotFound(f"{self._label} has finished or was canceled, so it has no state", "", "not_found")
        return self._client.call("GET", route("/v1/jobs/{}/state", info["id"])).get("value")

    def job(self) -> Job:
        """Returns the actor's newest job, for its logs or to cancel it. Raises NotFound before its first message."""
        info = self._find()
        return Job(self._client, info).hear(info)

    def _message(self, body: Any, key: str | None) -> dict[str, Any]:
        if TurnLoop.running:
            raise InvalidRequest("a turn cannot send through a client, because the turn may run again: use turn.send", "", "invalid")
        return {"tenant": self._tenant, "to": self._to, "body": snapshot("message", body), "key": key or new_id()}

    def _post(self, message: dict[str, Any], wait: float, patience: float | None) -> Any:
        try:
            return self._client.call("POST", "/v1/actors/messages", {**message, "wait": f"{wait:.3f}s"}, wait=wait, patience=patience)
        except OutcomeUnknown as e:
            raise OutcomeUnknown(e.message, f"send it again with key={message['key']!r}", e.code) from None

    def _find(self) -> Any:
        return self._client.call("GET", "/v1/actors", query={**self._to, "tenant": self._tenant})

    def __repr__(self) -> str:
        return f"<NamedActor {self._label}>"


def define(transport: Transport, kind: str, command: Iterable[Word] | None, job: Mapping[str, Any], fresh: bool) -> None:
    """Uploads a kind's files and this library, and stores its spec."""
    from .bundle import add_library  # slow to import

    spec = _upload_spec(transport, command, job)
    upload(transport, add_library(spec))
    if fresh:
        spec.setdefault("env", {})[FRESH] = "1"
    transport.call("PUT", route("/v1/kinds/{}", kind), spec)


def child_spec(transport: Transport, command: Iterable[Word] | None, job: Mapping[str, Any]) -> Any:
    """Returns the spec of a turn's child, which has the actor's stored files and environment unless it chooses its own."""
    if command is None or not job.keys().isdisjoint(_ENVIRONMENT):
        return _upload_spec(transport, command, job)
    actor, spec = _own_spec(transport), _upload_spec(transport, None, job)
    spec.update({key: actor[key] for key in _ENVIRONMENT if actor.get(key)}, command=_words(command))
    taken = {file["path"].partition("/")[0] for key in _INPUTS for file in spec.get(key, ())}
    for key in _INPUTS:
        spec[key] = [*spec.get(key, ()), *(file for file in actor.get(key) or () if file["path"].partition("/")[0] not in taken)]
    if path := (actor.get("env") or {}).get("PYTHONPATH"):
        spec.setdefault("env", {}).setdefault("PYTHONPATH", path)
    return spec


def function_spec(transport: Transport, fn: Callable[..., object], args: tuple[Any, ...], job: Mapping[str, Any]) -> Any:
    """Returns the spec of a turn's child that calls a function of the kind's program."""
    actor, call = _own_spec(transport), function.encode_call(fn, args)
    spec = child_spec(transport, actor["command"], {"name": fn.__name__, **job})
    for key in ("env", "secrets", "require"):
        spec[key] = {**(actor.get(key) or {}), **spec.get(key, {})}
    spec["env"][function.CALL], spec["actor"] = call, True  # the program asks for current()
    retry = spec["retry"] = dict(spec.get("retry", {}))
    if not retry.get("no_retry"):
        retry.setdefault("max_attempts", function.ATTEMPTS)
    retry["non_retryable"] = [*retry.get("non_retryable", ()), function.FINAL]
    return spec


@functools.cache
def _own_spec(transport: Transport) -> Any:
    return transport.call("GET", route("/v1/jobs/{}", os.environ["ENTROPY_JOB_ID"]))["spec"]


def _upload_spec(transport: Transport, command: Iterable[Word] | None, job: Mapping[str, Any]) -> Any:
    """Uploads the files of a kind or of a turn's child, and returns its spec."""
    for key in ("id", "idempotency_key", "hold"):
        if job.get(key):
            raise TypeError(f"{key} does not apply to a kind or to the child of a turn")
    body, files = submission(command, job)
    if any(source.get("into") == "." for source in body["spec"].get("after", ())):
        raise InvalidRequest("input_from needs a directory here", 'write input_from={"DIRECTORY": job}', "invalid")
    upload(transport, files)
    return body["spec"]
