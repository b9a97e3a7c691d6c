"""The job that this program runs as, seen from inside."""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Iterator
from typing import Any, NoReturn

from .client import Client
from .errors import InvalidRequest
from .job import Job
from .logs import WAIT
from .transport import route
from .values import Duration, seconds

EXIT_SNOOZE = 75
MAX_SNOOZE = 86400  # seconds


class Message:
    """One message from an actor's mailbox."""

    def __init__(self, to: Actor, info: dict[str, Any]) -> None:
        """Used by ``Actor.receive``."""
        self.number: int = info["number"]  # from 1, in the order in which the messages were stored
        self.body: Any = info["body"]
        self.sender: Job | None = Job(to.client, {"id": info["from"]}) if info.get("from") else None  # None: it came from outside
        self._to = to

    def reply(self, body: Any) -> None:
        """Answers the message. The first reply counts; later ones, as by another attempt, are ignored."""
        self._to.client.call("POST", route("/v1/jobs/{}/messages/{}/reply", self._to.id, str(self.number)), {"body": body})

    def __repr__(self) -> str:
        return f"<Message {self.number}: {self.body!r}>"


class Actor:
    """The running attempt of a job that was submitted with ``actor=True``; see ``current``."""

    def __init__(self) -> None:
        """Used by ``current``."""
        if "ent_job_" not in os.environ.get("ENTROPY_TOKEN", ""):
            raise InvalidRequest("this program does not run as an actor", "submit it with --actor, or actor=True", "invalid")
        self.id: str = os.environ["ENTROPY_JOB_ID"]
        self.attempt: int = int(os.environ["ENTROPY_ATTEMPT"])
        self.client = Client()  # the jobs that it submits are children
        parent = os.environ.get("ENTROPY_PARENT_ID")
        self.parent: Job | None = Job(self.client, {"id": parent}) if parent else None  # the actor that submitted it
        self._received: int | None = None

    def receive(self, after: int | None = None, *, timeout: Duration | None = None, while_children: bool = False) -> Iterator[Message]:
        """Yields the messages in order, and waits for more.

        Reading removes nothing: each attempt starts with the oldest message that is not done, and
        each call continues after the last message that this process got. ``after`` names another
        place, such as the number saved with a checkpoint. With ``while_children`` it stops when
        all children have ended and all messages are read. It raises TimeoutError if the next
        message takes longer than ``timeout``.
        """
        limit = float("inf") if timeout is None else seconds(timeout)
        position, end = self._received if after is None else after, time.monotonic() + limit
        while True:
            wait = max(0.0, min(end - time.monotonic(), WAIT))
            query = {"after": position, "wait": f"{wait:.3f}s", "while_children": "true" if while_children else None}
            page = self.client.call("GET", route("/v1/jobs/{}/messages", self.id), query=query, wait=wait)
            for info in page["messages"]:
                position = self._received = info["number"]
                yield Message(self, info)
            if page["messages"]:
                end = time.monotonic() + limit
            elif while_children and not page["children"]:
                return
            elif time.monotonic() >= end:
                raise TimeoutError(f"no message arrived within {limit:g} s")

    def done(self, through: int) -> None:
        """Gives up the messages through a number for good, which makes room in the mailbox. No
        later attempt gets them, so give up only what the oldest kept checkpoint covers."""
        self.client.call("POST", route("/v1/jobs/{}/messages/done", self.id), {"through": through})

    def __repr__(self) -> str:
        return f"<Actor {self.id}, attempt {self.attempt}>"


@functools.cache
def current() -> Actor:
    """Returns the actor that this program runs as. Raises InvalidRequest in any other program."""
    return Actor()


def snooze(duration: Duration) -> NoReturn:
    """Exits, and has the job run again after a time of at most a day. That spends no attempt.
    The job need not be an actor, but it must exit with this program's exit code."""
    delay, progress = seconds(duration), os.environ.get("ENTROPY_PROGRESS")
    if not progress:
        raise InvalidRequest("snooze works only inside a job", "", "invalid")
    if not 0 <= delay <= MAX_SNOOZE:
        raise InvalidRequest(f"cannot snooze for {delay:g} s", "use a duration between 0 and 24h", "invalid")
    with open(progress, "a", encoding="utf-8") as f:
        f.write(f"\nsnooze {delay:.3f}s\n")
    raise SystemExit(EXIT_SNOOZE)
