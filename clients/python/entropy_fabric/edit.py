"""Edits of unfinished jobs and arrays."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from .content import upload
from .errors import Conflict
from .ids import new_id
from .keywords import Word
from .spec import setup_of, submission
from .transport import route
from .values import word

if TYPE_CHECKING:
    from .client import Client

_RESOURCES = {"cpus": "cpu", "gpus": "gpu", "mem": "mem"}
_MAPS = ("env", "secrets", "require", "resources")


def _split(changes: Mapping[str, Any]) -> tuple[dict[str, Any], list[str]]:
    """Separates the keywords that set a value from the paths that are cleared."""
    values: dict[str, Any] = {}
    clear: list[str] = []
    for key, value in changes.items():
        if key in _MAPS and value is not None:
            values[key] = {k: v for k, v in value.items() if v is not None}
            clear += [f"{key}.{k}" for k, v in value.items() if not v]
        elif value:
            values[key] = value
        else:
            clear.append("resources." + _RESOURCES[key] if key in _RESOURCES else key)
    if "inputs" in changes:
        clear += ["inputs", "input_trees"]
    return values, clear


def edit(client: Client, job_id: str, command: Iterable[Word] | None, changes: dict[str, Any]) -> dict[str, Any]:
    """Edits a job or an array, and returns its new state."""
    if isinstance(command, (str, bytes)):
        raise TypeError("the command must be a list of arguments, not a string")
    for key in changes.keys() & {"id", "idempotency_key", "hold"}:
        raise TypeError(f"an edit cannot change {key!r}")
    request: dict[str, Any] = {key: changes.pop(key) or 0 for key in ("max_running", "max_failures") if key in changes}
    values, clear = _split(changes)
    setup = values.pop("setup", None)  # its files, like the command's, may be in the job already
    body, blobs = submission(None, values)
    if setup:
        body["spec"]["setup"] = setup_of(setup)
    if command is not None:
        body["spec"]["command"] = [word(w) for w in command]
    upload(client.transport, blobs)
    request.update(change={"set": body["spec"], "clear": clear}, operation={"operation_id": new_id()})
    result = client.call("POST", route("/v1/jobs/{}/edit", job_id), request, wait=15)
    if result.get("problems"):
        raise Conflict("the edit applies to later attempts, but " + "; ".join(result["problems"]), "", "conflict")
    return dict(result["job"])
