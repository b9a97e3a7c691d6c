"""Recognizes the messages and notes of Entropy that have no field for their reason. See the Go package reasons."""

from __future__ import annotations

import re

_PACKAGES = r"its packages \(\w+, part "
_ABOUT_WORKER = "its start was delayed|HOME exceeded|it ran without a lock|it could have outlived its supervisor"


def lists_packages(note: str) -> bool:
    """Reports whether a note is part of a worker's list of packages, which is data for the CLI."""
    return bool(re.search(_PACKAGES, note))


def is_routine(note: str) -> bool:
    """Reports whether a note describes the worker rather than the result."""
    return bool(re.search(f"{_ABOUT_WORKER}|(?<!warning: )the job's copy is not at |{_PACKAGES}", note))


def output_not_stored(note: str, stream: str) -> bool:
    """Reports whether an attempt's note says that some of a stream, "stdout" or "stderr", was lost."""
    return f"standard {'error' if stream == 'stderr' else 'output'} was not stored completely" in note


def output_waits(note: str) -> bool:
    """Reports whether an explanation's note says that output waits on the worker."""
    return "its latest output" in note


def queue_full(hint: str) -> bool:
    """Reports whether this is the hint for a tenant that has reached its limit of queued jobs."""
    return "--max-queued" in hint


def other_python(stderr: str) -> str:
    """Returns the worker's version of Python if a pool's runner has refused it, or else an empty string."""
    return stderr.strip().rpartition(" is ")[2] if "the pool runs" in stderr else ""
