"""Messages and signals to a job."""

from __future__ import annotations

import time
import zlib
from signal import Signals
from typing import TYPE_CHECKING, Any

from .errors import InvalidRequest, NotFound, Unavailable
from .ids import new_id
from .logs import WAIT
from .lossless import snapshot
from .transport import REQUEST_TIMEOUT, encode, route

if TYPE_CHECKING:
    from .client import Client


def send(client: Client, job: str, body: Any, key: str | None, delay: float | None = None) -> int:
    """Stores a message, and returns its number."""
    later = {} if delay is None else {"delay": f"{max(delay, 0.001):.3f}s"}
    message = {"body": snapshot("message", body), "key": key or new_id(), **later}
    return int(client.call("POST", route("/v1/jobs/{}/messages", job), message)["number"])


def ask(client: Client, job: str, body: Any, key: str | None, timeout: float) -> Any:
    """Stores a message, and returns its reply."""
    key = key or new_id()
    return await_reply(client, job, send(client, job, body, key), timeout, key)


def await_reply(client: Client, job: str, number: int, timeout: float, key: str | None = None) -> Any:
    """Returns the reply to a message. After a restore, only its key tells it from another with that number."""
    end, path = time.monotonic() + timeout, route("/v1/jobs/{}/messages/{}/reply", job, str(number))
    late = f"job {job} has not replied to message {number} within {timeout:g} s"
    while True:
        left = max(0.0, end - time.monotonic())
        wait = min(left, WAIT)
        try:
            reply = client.call("GET", path, query={"wait": f"{wait:.3f}s"}, wait=wait, patience=left)
        except Unavailable as e:
            raise TimeoutError(f"{late}: {e.message}") from e
        if key and reply.get("key_sum") not in (None, zlib.crc32(key.encode())):
            raise NotFound("the message was lost in a restore of the control plane", "send it again", "not_found")
        if "body" in reply:
            return reply["body"]
        if time.monotonic() >= end:
            raise TimeoutError(late)


def signal(client: Client, job: str, which: str | int) -> None:
    """Sends a signal, with one request."""
    if not isinstance(which, str):
        try:
            which = Signals(which).name  # the number may differ on the worker
        except ValueError:
            raise InvalidRequest(f"{which!r} is not a signal", 'use a name such as "USR1"', "invalid") from None
    client.transport.close()  # on a connection that has been idle, a request may be sent twice
    head = {"Content-Type": "application/json"}
    with client.transport.open("POST", route("/v1/jobs/{}/signal", job), encode({"signal": which}), None, head, REQUEST_TIMEOUT) as answer:
        answer.read()
