"""What can go wrong, as exceptions.

Each has what the fabric says of it: ``code`` for programs, ``message`` for people,
and ``hint``, the next thing to do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Dict, Mapping, Optional, Type, TypeVar

if TYPE_CHECKING:
    from .action import Action
    from .job import Job
    from .values import Duration

E = TypeVar("E", bound="EntropyError")


class EntropyError(Exception):
    """Base class for errors: the control plane rejected a request or could not be reached."""

    details: Any = None  # of a program's own error; see Rejected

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
    """A program's own answer. Raise it to reject a turn's message, or to fail a child function or an action without a retry.
    The caller gets its ``code`` and ``details``, in any language.

    A subclass has the code of its attribute ``code``, or else of its name. A caller that defines it too can catch it."""

    code = "conflict"

    def __init__(self, message: str = "", hint: str = "", code: Optional[str] = None, details: Any = None) -> None:
        super().__init__(message, hint, code or self.code)
        self.details = details

    def __init_subclass__(cls) -> None:
        if not issubclass(cls, (JobFailed, ActionFailed)):  # see with_code
            cls.code = vars(cls).get("code", cls.__name__)
            _rejections[cls.code] = cls


class Failure(EntropyError):
    """Raised by a handler to fail the attempt. ``kind`` is a word that failures are counted by;
    ``final`` prevents further attempts, as Rejected does; ``retry_after`` delays an action's next attempt."""

    def __init__(self, message: str, kind: str = "error", final: bool = False, retry_after: "Optional[Duration]" = None) -> None:
        super().__init__(message, code=kind)
        self.args = message, kind, final, retry_after
        self.final, self.retry_after = final, retry_after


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


_rejections: Dict[str, Type[Rejected]] = {}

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


def is_final(error: BaseException) -> bool:
    """Reports whether an exception is a program's answer, and not a fault that a retry may fix."""
    return isinstance(error, Rejected) or isinstance(error, Failure) and error.final


def with_code(error: E, coded: Optional[Mapping[str, Any]]) -> E:
    """Gives an exception the code and details of a program's own error. It then also belongs to the subclass of Rejected
    that has this code. The subclass's constructor is not called, because it may take any arguments."""
    if not isinstance(coded, Mapping) or not coded.get("code"):
        return error
    error.code, error.details = coded["code"], coded.get("details")
    if own := _rejections.get(error.code):
        error.__class__ = own if issubclass(own, type(error)) else type(own.__name__, (type(error), own), {})
    return error


def warn(message: str, *args: object) -> None:
    """Logs a warning. Modules that every client imports use it, because importing logging takes longer than they do."""
    import logging

    logging.getLogger("entropy_fabric").warning(message, *args, stacklevel=2)
