"""One turn of a named actor, and the effects that it records."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from .errors import InvalidRequest, JobFailed, Rejected, with_code
from .ids import new_id
from .lossless import encode, snapshot
from .values import Duration, seconds

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from .keywords import JobKeywords, Word
    from .transport import Transport

MAX_NAME = 256  # bytes in the name of an actor or a timer
MAX_EFFECTS = 1000
MAX_EFFECT_BYTES = 1 << 20


class Ended(NamedTuple):
    """The end of a job or an action that a turn started. One that was refused counts as failed."""

    id: str
    state: str
    message: str  # why it failed or was refused
    result: Any  # what its function, Go handler or executor returned
    error: JobFailed | None = None  # unless it has succeeded; it has the code and details of the child's own error


class Returned(NamedTuple):
    """A message that could not be delivered, or that its recipient rejected."""

    kind: str
    name: str
    body: Any
    reason: str
    error: Rejected | None = None  # it has the code and details of the recipient's own error


class Turn:
    """A named actor's handling of one message; see ``Actor.serve``. Its methods only record
    effects, which take place once the function has returned."""

    def __init__(self, transport: Transport, name: str, message: dict[str, Any]) -> None:
        """Used by ``Actor.serve``."""
        self.name = name  # of the actor, without its kind
        self.id: str = message["id"]  # unique to the message, and the same if its turn runs again
        self._transport, self._message = transport, message
        self._result: dict[str, Any] = {"number": message["number"], "effects": []}
        self._unseen = {"ended", "returned"} & message.keys()
        self._bytes = 0
        self._over = False

    @property
    def ended(self) -> Ended | None:
        """The child whose end caused this turn. Such a turn gets the message None, and must read this."""
        self._unseen.discard("ended")
        end = self._message.get("ended")
        if not end:
            return None
        message = end.get("message", "")
        error = None if end["state"] == "succeeded" else with_code(JobFailed(message, code=end["state"]), end.get("error"))
        return Ended(end["id"], end["state"], message, end.get("result"), error)

    @property
    def returned(self) -> Returned | None:
        """The failed send that caused this turn. Such a turn gets the message None, and must read this."""
        self._unseen.discard("returned")
        send = self._message.get("returned")
        if not send:
            return None
        error = with_code(Rejected(send["reason"]), send.get("error"))
        return Returned(send["to"]["kind"], send["to"]["name"], send["body"], send["reason"], error)

    def send(self, kind: str, name: str, body: Any) -> None:
        """Sends a message to a named actor. Messages to one recipient arrive in order, and their replies are discarded."""
        self._record({"to": address(kind, name), "body": snapshot("message", body)})

    def timer(self, name: str, delay: Duration, body: Any) -> None:
        """Sends a message to this actor after a delay. It replaces the timer of the same name, even
        if that is already due. The body None cancels the timer."""
        message = {} if body is None else {"body": snapshot("message", body), "delay": f"{max(seconds(delay), 0):.3f}s"}
        self._record({"timer": _check_name("a timer", name), **message})

    def start(self, command: Iterable[Word] | Callable[..., object] | None = None, *args: Any, **job: Unpack[JobKeywords]) -> str:
        """Starts a child job as ``Client.submit`` does, and returns its ID. A later turn gets its end or refusal in ``ended``.
        A command gets the actor's files and environment, unless you pass ``project``, ``setup``, ``image`` or ``cwd``.

        In place of a command, pass a function of the kind's program, and its arguments. The child runs the program again, with
        the kind's variables and secrets, and calls the function when it reaches ``serve``."""
        from .named import child_spec, function_spec  # slow to import, and most actors start no jobs

        if args and not callable(command):
            raise TypeError("only a function takes arguments; put those of a command into its list")
        spec = function_spec(self._transport, command, args, job) if callable(command) else child_spec(self._transport, command, job)
        child = new_id()
        self._record({"start": child, "spec": json.loads(encode("job", spec, MAX_EFFECT_BYTES))})
        return child

    def request(self, command: str, args: Mapping[str, Any] | None = None, *, entity_id: str = "", approval: bool = False,
                ttl: Duration | None = None, timeout: Duration | None = None, retry: Mapping[str, Any] | None = None) -> str:
        """Requests an action as ``Client.request`` does, with the rights of the kind's owner, and returns its ID.
        A later turn gets its end or refusal in ``ended``."""
        from .action import envelope  # slow to import

        child, asked = new_id(), {"approval": approval, "ttl": ttl, "timeout": timeout, "retry": snapshot("retry", retry)}
        self._record({"start": child, "action": {"entity_id": entity_id, "attrs": envelope(command, args, asked)["attrs"]}})
        return child

    def cancel(self, child: str) -> None:
        """Cancels a child job or an action, unless it has ended."""
        self._record({"cancel": _check_id("job ID", child)})

    def finish(self, result: Any = None) -> None:
        """Deletes the actor's state and timers after this turn, and sets its job's result. The turn's
        reply and sends are still delivered. Any further message starts from a new state."""
        self._check_running()
        self._result["finish"] = snapshot("result", result)

    def _record(self, effect: dict[str, Any]) -> None:
        self._check_running()
        size = self._bytes + len(encode("effect", effect, MAX_EFFECT_BYTES))
        if size > MAX_EFFECT_BYTES or len(self._result["effects"]) == MAX_EFFECTS:
            limit = f"{MAX_EFFECTS} sends, timers and children, with {MAX_EFFECT_BYTES} bytes in all"
            raise InvalidRequest(f"a turn may have at most {limit}", "", "too_large")
        self._bytes = size
        self._result["effects"].append(effect)

    def _check_running(self) -> None:
        if self._over:
            raise RuntimeError("a turn was used after its function returned")

    def _close(self) -> None:
        """Ends the turn. Raises if the function may have mistaken a notice for a message."""
        self._over = True
        if "returned" in self._unseen:
            kind = self._message["returned"]["to"]["kind"]
            raise RuntimeError(f"a send to the kind {kind!r} was rejected or undeliverable, and the function did not read turn.returned")
        if self._unseen:
            raise RuntimeError("a child job or an action ended, and the function did not read turn.ended")


def address(kind: str, name: str) -> dict[str, str]:
    """Checks an actor's address, and returns it in the API's form."""
    return {"kind": _check_id("kind", kind), "name": _check_name("an actor", name)}


def _check_id(what: str, value: object) -> str:
    if not isinstance(value, str) or not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}", value):
        raise InvalidRequest(f"{value!r:.80} is not a valid {what}", "use up to 64 letters, digits, '.', '_' and '-'", "invalid")
    return value


def _check_name(of: str, name: object) -> str:
    if not isinstance(name, str) or not 0 < len(name.encode()) <= MAX_NAME:
        raise InvalidRequest(f"the name of {of} must be a string of 1 to {MAX_NAME} bytes, not {name!r:.40}", "", "invalid")
    return name
