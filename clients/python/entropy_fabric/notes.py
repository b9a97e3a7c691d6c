"""Warnings about the work that a successful job has lost."""

from __future__ import annotations

import logging
import re
import time
from collections.abc import Mapping
from typing import Any

from . import reasons

log = logging.getLogger("entropy_fabric")

QUIET = 60.0  # seconds for which a note is not repeated for other jobs

_logged: dict[str, float] = {}  # by the first words of a note, when it was last logged


def log_notes(info: Mapping[str, Any]) -> None:
    """Logs the notes of the job with this record, if it has succeeded. A failed job's notes are in its exception."""
    if info.get("state") != "succeeded" or not info.get("attempts"):
        return
    for note in info["attempts"][-1].get("notes") or ():
        kind, now = " ".join(re.findall("[a-z]+", note)[:4]), time.monotonic()
        if reasons.is_routine(note) or (kind in _logged and now - _logged[kind] < QUIET):
            continue
        _logged[kind] = now
        log.warning("job %s: %s (not repeated for other jobs within a minute)", info.get("number") or info["id"], note)
