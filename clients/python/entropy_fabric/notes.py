"""Warnings about the work that a successful job has lost."""

from __future__ import annotations

import functools
import logging
import re
from collections.abc import Mapping
from typing import Any

log = logging.getLogger("entropy_fabric")

# Notes that describe the worker rather than the result, as in the Go package jobnotes.
ROUTINE = re.compile(
    "its start was delayed|HOME exceeded|it ran without a lock|it could have outlived its supervisor|(?<!warning: )the job's copy is not at "
)
SHOWN = 8  # notes of one job or array


@functools.lru_cache(maxsize=1024)
def _logged(_job: str) -> set[str]:
    """Returns the notes that were logged for a job or an array, without their numbers."""
    return set()


def log_notes(info: Mapping[str, Any]) -> None:
    """Logs the notes of the job with this record, if it has succeeded. A failed job's notes are in its exception."""
    if info.get("state") != "succeeded" or not info.get("attempts"):
        return
    for note in info["attempts"][-1].get("notes") or ():
        logged, key = _logged(info["spec"].get("array", {}).get("of", info["id"])), re.sub(r"\d+", "0", note)
        if key not in logged and len(logged) < SHOWN and not ROUTINE.search(note):
            logged.add(key)
            log.warning("job %s: %s", info.get("number") or info["id"], note)
