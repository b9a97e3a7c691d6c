"""Waits for many jobs."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection
from typing import TYPE_CHECKING, Any

from .errors import NotFound
from .transport import route

if TYPE_CHECKING:
    from .client import Client

BATCH = 1000  # jobs in one request
Records = list[dict[str, Any]]


class Ends:
    """Follows the ends of jobs. An actor gets them in the same order in every attempt."""

    def __init__(self, client: Client, wait_any: Callable[[Client, list[str], float], Records]) -> None:
        """``wait_any`` serves where that order is not available."""
        self._client, self._wait_any = client, wait_any
        self._actor = os.environ.get("ENTROPY_JOB_ID") if client.transport.actor else None
        self._position: int | None = None

    def next(self, waiting: Collection[str], wait: float) -> Records:
        """Returns the records of the waiting jobs that have ended, maybe none. No job may be added after the first call."""
        if not self._actor:
            return self._wait_any(self._client, list(waiting), wait)
        query = {"ids": list(waiting)} if self._position is None else {"after": self._position, "wait": f"{wait:.3f}s"}
        try:
            page = self._client.call("POST", route("/v1/jobs/{}/ends", self._actor), query, wait=wait, patience=float("inf"))
        except NotFound:  # no descendant
            self._actor = None
            return self.next(waiting, wait)
        ids = [job for job in page["ids"] if job in waiting]
        ended: Records = []
        for i in range(0, len(ids), BATCH):
            ended += self._client.call("POST", "/v1/wait", {"ids": ids[i:i + BATCH]}, patience=float("inf"))["jobs"]
        self._position = page["next"]
        return ended
