"""Encodes the values of users' programs as JSON, and refuses those that JSON would change."""

from __future__ import annotations

import json
from typing import Any

from .errors import EntropyError, InvalidRequest
from .values import plain

STATE = "state"  # names a named actor's state, which must come back exactly as it was
MAX_VALUE = 64 << 10  # bytes of JSON in a state, message or reply
MAX_ARGUMENTS = 256 << 10  # and in a handler's payload or an action's arguments
MAX_DETAILS = 32 << 10  # and in the details of an error
_HINT = ("use dicts, lists, strings and numbers; convert a dataclass with dataclasses.asdict(x), "
         'and a pydantic model with x.model_dump(mode="json")')


def encode(what: str, value: Any, limit: int) -> bytes:
    """Encodes a part of a request as JSON of a limited size."""
    try:
        data = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=plain).encode()
    except (TypeError, ValueError) as e:
        raise InvalidRequest(f"cannot encode the {what} as JSON: {e}", _HINT, "invalid") from None
    if len(data) > limit:
        raise InvalidRequest(f"the {what} has {len(data)} bytes, at most {limit} are allowed", "", "too_large")
    return data


def dump(what: str, value: Any, limit: int = MAX_VALUE) -> bytes:
    """Encodes a user's value. Except in a STATE, a tuple or a NumPy array may become a list."""
    data = encode(what, value, limit)  # so the value has no cycle
    _check_unchanged(value, what, what == STATE)
    return data


def snapshot(what: str, value: Any, limit: int = MAX_VALUE) -> Any:
    """Returns a user's value as its recipient will see it, unaffected by later changes."""
    return json.loads(dump(what, value, limit))


def coded_error(error: EntropyError) -> dict[str, Any]:
    """Returns a program's own error as its caller gets it. Details that cannot be encoded are replaced by the reason."""
    coded = {"code": str(error.code), "message": str(error.message)[:1000].encode(errors="replace").decode()}
    try:
        return coded if error.details is None else {**coded, "details": snapshot("details", error.details, MAX_DETAILS)}
    except InvalidRequest as e:
        return {**coded, "message": f"{coded['message']} ({e.message})"}


def _check_unchanged(value: Any, path: str, exact: bool) -> None:
    """Its errors quote no keys or values, because everyone who may see the job can read them."""
    if value is None or isinstance(value, (str, int, float)):
        return
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise InvalidRequest(f"{path} has a key of type {type(key).__name__}, which JSON would change: use str(key)", "", "invalid")
            _check_unchanged(item, f"{path}[...]", exact)
    elif isinstance(value, list if exact else (list, tuple)):
        for i, item in enumerate(value):
            _check_unchanged(item, f"{path}[{i}]", exact)
    elif hasattr(value, "tolist") and not exact:
        _check_unchanged(value.tolist(), path, exact)
    else:
        raise InvalidRequest(f"{path} is a {type(value).__name__}, which JSON would change: use a list or a string", "", "invalid")
