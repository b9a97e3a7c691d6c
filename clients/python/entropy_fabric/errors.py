"""What can go wrong, as exceptions.

Each has what the fabric says of it: ``code`` for programs, ``message`` for people,
and ``hint``, the next thing to do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Dict, Type

if TYPE_CHECKING:
    from .action import Action
    from .job import Job


class EntropyError(Exception):
    """Base class for errors: the control plane rejected a request or could not be reached."""

    def __init__(self, message: str, hint: str = "", code: str = "internal") -> None:
        super().__init__(message, hint, code)
        self.message, self.hint, self.code = message, hint, code

    def __str__(self) -> str:
        return "%s\n  next: %s" % (self.message, self.hint) if self.hint else self.message


class InvalidRequest(EntropyError, ValueError):
    """The request is invalid; retrying it will not help."""


class NotAllowed(EntropyError):
    """The token is missing or invalid, or its role does not permit the request."""


class NotFound(EntropyError, LookupError):
    """The job, action or file was not found."""


class Conflict(EntropyError):
    """The request conflicts with the current state, for example because the job ID is in use."""


class Rejected(Conflict):
    """A named actor rejected a message. Raise it in a turn to reject that turn's message."""

    def __init__(self, message: str, hint: str = "", code: str = "conflict") -> None:
        super().__init__(message, hint, code)


class Unavailable(EntropyError):
    """The control plane did not respond or is temporarily unavailable. Nothing was changed."""


class OutcomeUnknown(Unavailable):
    """The response was lost: the request may or may not have taken effect."""


class JobFailed(EntropyError):
    """The job did not succeed. ``job`` has the details, and ``stderr`` is the end of its standard error."""

    def __init__(self, message: str, hint: str = "", code: str = "failed", job: "Job | None" = None, stderr: str = "") -> None:
        super().__init__(message, hint, code)
        self.job, self.stderr = job, stderr


class JobCanceled(JobFailed):
    """The job was canceled."""


class TurnFailed(EntropyError):
    """The turn of an ask raised an exception or timed out. It had no effect, and the same key runs it again."""


class OutputCut(EntropyError):
    """Part of a job's output is missing: it exceeded the limit, or was lost or pruned."""


class VersionMismatch(EntropyError):
    """A worker's Python cannot load the calls of a pool, because it is another version."""


class ActionFailed(EntropyError):
    """The action did not succeed. ``action`` has the details."""

    def __init__(self, message: str, hint: str = "", code: str = "failed", action: "Action | None" = None) -> None:
        super().__init__(message, hint, code)
        self.action = action


_classes: Dict[str, Type[EntropyError]] = {
    "invalid": InvalidRequest, "too_large": InvalidRequest,
    "unauthorized": NotAllowed, "forbidden": NotAllowed,
    "not_found": NotFound,
    "conflict": Conflict, "superseded": Conflict, "stale_session": Conflict,
    "unavailable": Unavailable, "overloaded": Unavailable, "disk_full": Unavailable,
    "unknown": OutcomeUnknown, "turn_failed": TurnFailed,
}


def error_of(code: str, message: str, hint: str = "") -> EntropyError:
    """Returns the exception for an API error code."""
    return _classes.get(code, EntropyError)(message, hint, code)
