"""Waits for the files that follow a job's end."""

from __future__ import annotations

import logging
import time
from typing import TYPE_CHECKING, Any

from .errors import Conflict
from .values import read_time

if TYPE_CHECKING:
    from .client import Client
    from .job import Job

log = logging.getLogger("entropy_fabric")


def _milliseconds(text: str) -> int:
    at = read_time(text)
    return round(at.timestamp() * 1000) if at else 0


def await_files(client: Client, job: Job) -> None:
    """Waits for a finished job's files in transit. Raises Conflict if no worker is sending them."""
    polls, explained = 0, False

    def sending(worker: dict[str, Any]) -> bool:
        heard = _milliseconds(worker["last_heartbeat"]) > _milliseconds(job.info["finished_at"]) + 1000
        unlisted = any(d.get("pending") for a in job.info["attempts"] for d in _deliveries(a, recovered=True))  # not in "spooled"
        return worker["state"] == "alive" and not (polls > (3600 if unlisted else 30) and heard and not worker["spooled"])

    while not job.info.get("files_deleted_at"):
        attempts = [a for a in job.info.get("attempts") or () if any(d.get("pending") for d in a.get("deliveries") or ())]
        senders = {member["worker_id"] for a in attempts for member in a.get("members") or [a]}
        if not senders:
            return
        delayed = next((d for a in reversed(attempts) for d in a["deliveries"] if d.get("pending") and d.get("problem")), None)
        if delayed and (job.info["spec"].get("array") or (delayed.get("recovered") and len(attempts) == 1)):  # other files may have arrived
            raise Conflict(f"job {job.id}: {delayed['problem']}", "then fetch it again", "conflict")
        if delayed and not explained:
            log.warning("job %s: %s", job.id, delayed["problem"])
            explained = True
        stalled = polls >= 7 and not any(w["id"] in senders and sending(w) for w in client.call("GET", "/v1/workers")["workers"])
        time.sleep(0.008 * 2 ** min(polls, 7))
        polls, version = polls + 1, job.info["version"]
        if job.refresh().info["version"] == version and stalled:
            raise Conflict(f"files of job {job.id} have not arrived", "their worker is not connected, or no longer has them", "conflict")


def check_arrived(client: Client, job: Job) -> None:
    """Raises Conflict if a job's artifacts are held up on its worker."""
    if job.state == "canceled":
        for d in (d for a in job.refresh().info.get("attempts") or () for d in _deliveries(a)):
            if d.get("pending") and d.get("problem"):
                raise Conflict(f"job {job.id}: {d['problem']}", "then download it again", "conflict")
        await_files(client, job)
    elif job.state in ("assigned", "running"):
        for cause in job.explain().causes:
            if cause.code == "disk_space":
                raise Conflict(f"job {job.id}: {cause.text}", "download it again when the job has ended", "conflict")


def _deliveries(attempt: dict[str, Any], recovered: bool = False) -> list[dict[str, Any]]:
    """Returns an attempt's regular deliveries by rank, or those of files that were recovered after a crash."""
    chosen = (d for d in attempt.get("deliveries") or () if d.get("recovered", False) == recovered)
    return sorted(chosen, key=lambda d: (len(d["assignment_id"]), d["assignment_id"]))
