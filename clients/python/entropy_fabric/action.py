"""An action: something that is to be done once, by whoever can (docs/actions/overview.md)."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any, Dict, Mapping, Optional

from .errors import ActionFailed, Unavailable, with_code
from .ids import new_id
from .job import ENDS, FRESH, Explanation, explanation
from .logs import WAIT
from .lossless import MAX_ARGUMENTS, snapshot
from .transport import FIRST_CONTACT, PAUSES, route
from .values import Duration, Moment, moment, seconds

if TYPE_CHECKING:
    from .client import Client


class Action:
    """A requested action. Its properties are at most one second old."""

    def __init__(self, client: "Client", info: Mapping[str, Any]) -> None:
        """Used by the client; call ``Client.request`` or ``Client.action`` instead."""
        self.id: str = info["id"]
        self._client = client
        self._hear(info)

    def _hear(self, info: Mapping[str, Any]) -> "Action":
        self._info, self._heard = dict(info), time.monotonic()
        return self

    def _over(self) -> bool:
        return self._info["state"] in ENDS

    @property
    def info(self) -> Dict[str, Any]:
        """The action's full record, as shown by ``entropy actions show -o json``."""
        if not self._over() and time.monotonic() - self._heard > FRESH:
            self._hear(self._client.call("GET", route("/v1/actions/{}", self.id)))
        return self._info

    @property
    def state(self) -> str:
        """requested, awaiting_approval, accepted, started, retrying, succeeded, failed or canceled."""
        return self.info["state"]

    @property
    def message(self) -> str:
        """A sentence that describes the current status, or ""."""
        return self.info.get("message") or ""

    def explain(self) -> Explanation:
        """Returns what the action is waiting for."""
        return explanation(self._client.call("GET", route("/v1/actions/{}/explain", self.id)))

    def wait(self, timeout: Optional[Duration] = None) -> "Action":
        """Waits until the action finishes, successfully or not, and returns it. Raises TimeoutError."""
        limit = float("inf") if timeout is None else seconds(timeout)
        end = time.monotonic() + limit
        while not self._over():
            left = max(0.0, end - time.monotonic())
            wait = min(left, WAIT)
            try:
                self._hear(self._client.call("GET", route("/v1/actions/{}", self.id), query={"wait": "%.3fs" % wait}, wait=wait, patience=left))
            except Unavailable as e:
                if left > PAUSES[1] + FIRST_CONTACT:
                    raise
                raise TimeoutError("cannot tell whether action %s finished within %g s: %s" % (self.id, limit, e.message)) from e
            if not self._over() and time.monotonic() >= end:
                raise TimeoutError("action %s is %s after %g s" % (self.id, self._info["state"], limit))
        return self

    def result(self, timeout: Optional[Duration] = None) -> Any:
        """Waits until the action finishes and returns the executor's result. Raises ActionFailed if it did not succeed."""
        self.wait(timeout)
        if self._info["state"] == "succeeded":
            return self._info.get("result")
        attempt = (self._info.get("attempts") or [{}])[-1]
        why = attempt.get("error") or self.message or self._info.get("reason") or ""
        code = attempt.get("kind") or self._info.get("reason") or self._info["state"]
        error = ActionFailed("action %s (%s) %s%s" % (self.id, self._info["spec"]["command"], "was canceled" if self._info["state"] == "canceled" else "failed", ": " + why if why else ""),
                             action=self)
        raise with_code(error, {"code": code, "details": self._info.get("result")})

    def cancel(self, reason: str = "") -> "Action":
        """Requests cancellation of the action."""
        return self._change("cancel", reason)

    def approve(self, reason: str = "") -> "Action":
        """Approves an action that is awaiting approval. The requester cannot approve it."""
        return self._change("approve", reason)

    def reject(self, reason: str = "") -> "Action":
        """Rejects an action that is awaiting approval."""
        return self._change("reject", reason)

    def _change(self, verb: str, reason: str) -> "Action":
        return self._hear(self._client.call("POST", route("/v1/actions/{}/{}", self.id, verb), {"operation_id": new_id(), "reason": reason}))

    def __repr__(self) -> str:
        return "<Action %s %s: %s>" % (self.id, self._info["spec"]["command"], self._info["state"])


def envelope(command: str, args: Optional[Mapping[str, Any]], asked: Mapping[str, Any]) -> Dict[str, Any]:
    """Returns the event that requests an action."""
    attrs: Dict[str, Any] = {"command": command, "args": snapshot("args", dict(args or {}), MAX_ARGUMENTS)}
    for key in ("ttl", "timeout", "heartbeat"):
        if asked.get(key) is not None:
            attrs[key + "_sec"] = max(1, round(seconds(asked[key])))
    for key in ("retry", "dry_run", "approval", "on_failure"):
        if asked.get(key):
            attrs[key] = asked[key]
    if asked.get("not_before") is not None:
        attrs["not_before"] = moment(asked["not_before"])
    event: Dict[str, Any] = {"event_type": "action.requested", "ts": moment("0s"), "source": {"system": "python"}, "attrs": attrs}
    for key in ("entity_id", "idempotency_key", "correlation_id"):
        if asked.get(key):
            event[key] = asked[key]
    if not asked.get("idempotency_key"):
        event["id"] = new_id()
    tags = {str(k): str(v) for k, v in (asked.get("tags") or {}).items()}
    if asked.get("priority") is not None:
        tags["priority"] = str(asked["priority"])
    if tags:
        event["tags"] = tags
    return event
