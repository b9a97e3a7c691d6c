"""The attempt of a job that this program runs in, if any."""

from __future__ import annotations

import json
import os
from typing import Any

from .values import plain

# A submission may have this key, which is not sent. Its value replaces, in the child's name, the
# fields of the spec that differ between attempts; None leaves a field out.
STABLE = "stable"
# This label stands for the inputs of a pool, when the control plane looks for an earlier attempt's child.
WORK_LABEL = "entropy.work"
# The calls of a pool share this label, by which the console lists them as one row.
POOL_LABEL = "entropy.pool"


def name() -> str:
    """Returns JOB/ASSIGNMENT, or "" outside of a job."""
    job, assignment = os.environ.get("ENTROPY_JOB_ID"), os.environ.get("ENTROPY_ASSIGNMENT_ID")
    return f"{job}/{assignment}" if job and assignment else ""


def child_key(submission: Any) -> str:
    """Names a submission by its content, and by how often this attempt has made it. The next
    attempt gets the same keys. The count is in a file, which the attempt's processes share."""
    import hashlib
    import tempfile

    submission = dict(submission)
    submission["spec"] = {k: v for k, v in {**submission["spec"], **submission.pop(STABLE, {})}.items() if v is not None}
    ignored = WORK_LABEL, POOL_LABEL  # earlier releases had neither
    labels = {k: v for k, v in submission["spec"].pop("labels", {}).items() if k not in ignored}
    if labels:
        submission["spec"]["labels"] = labels
    if submission["spec"].get("project"):
        submission["spec"]["project"] = {k: v for k, v in submission["spec"]["project"].items() if k not in ("times", "git_describe")}
    digest = hashlib.sha256(json.dumps(submission, sort_keys=True, default=plain).encode()).hexdigest()[:24]
    directory = os.path.dirname(os.environ.get("ENTROPY_PROGRESS", "")) or tempfile.gettempdir()
    path = os.path.join(directory, f"entropy-{os.environ.get('ENTROPY_ASSIGNMENT_ID', '')}-python-{digest}")
    counter = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    try:
        os.write(counter, b".")  # an append is atomic, and leaves the offset after its own byte
        return f"python-{digest}/{os.lseek(counter, 0, os.SEEK_CUR)}"
    finally:
        os.close(counter)
