"""What a job wrote, as text."""

from __future__ import annotations

import base64
import codecs
import contextlib
import logging
import re
from typing import TYPE_CHECKING, Any, Dict, Iterable, Iterator, Optional, Tuple

from . import reasons
from .errors import EntropyError, OutputCut
from .transport import Transport, route

if TYPE_CHECKING:
    from .job import Job

log = logging.getLogger("entropy_fabric")

WAIT = 30.0  # seconds that one call waits for more
# A line ends with \n, \r\n, or the \r by which a progress bar begins anew; whether a \r at
# the end of a piece is one of these is known when more has come.
_line = re.compile(r"[^\r\n]*(?:\r\n|\n|\r(?=[^\n]))")


def read(transport: Transport, job: str, stream: str, attempt: int, tail: int) -> str:
    """Returns what the job has written so far."""
    return read_bytes(transport, job, stream, attempt, tail).decode("utf-8", "replace")


def read_bytes(transport: Transport, job: str, stream: str, attempt: int, tail: int = 0, known: Iterable[Dict[str, Any]] = ()) -> bytes:
    """Returns what the job has written so far. Without a tail, it raises OutputCut if a part is missing.
    ``known`` has the first chunks, from a page of output."""
    query: Dict[str, Any] = {"stream": stream, "attempt": attempt or None, "offset": -tail if tail else None}
    data, ahead = bytearray(), iter(known)
    while True:
        piece, chunk = _chunk(transport, job, query, 0, next(ahead, None))
        data += piece
        if not tail:
            _check_whole(job, chunk)
        if chunk.get("eof") or not piece:
            return bytes(data)


def outputs(transport: Transport, array: str) -> Iterator[Dict[str, Any]]:
    """Yields the members of an array, each as its record and the first chunks of its standard output."""
    query = {"stream": "stdout"}
    while True:
        page = transport.call("GET", route("/v1/jobs/{}/output", array), query=query)
        yield from page["outputs"]
        if not page.get("next"):
            return
        query["cursor"] = page["next"]


def _check_whole(job: str, chunk: Dict[str, Any]) -> None:
    if chunk.get("cut") or chunk.get("pruned"):
        raise OutputCut("part of the output of job %s is missing" % job, "read its end with logs(tail=BYTES), or all the rest with entropy logs", "conflict")


def warn_incomplete(job: "Job", stream: str, attempt: int) -> None:
    """Logs a warning if some of the output was lost, or waits on the worker."""
    with contextlib.suppress(EntropyError):  # the warning is optional
        started = [a for a in job.refresh().info.get("attempts") or () if a.get("started_at") and attempt in (0, a["number"])]
        for a in started[-1:]:
            for note in (a.get("notes") or ()) if a.get("end") else job.explain().notes:
                if reasons.output_not_stored(note, stream) if a.get("end") else reasons.output_waits(note):
                    log.warning("job %s: %s", job.id, note)


def follow(job: "Job", transport: Transport, stream: str, attempt: int) -> Iterator[str]:
    """Yields lines as they are written, until the job finishes. It follows the given attempt,
    or else each attempt in turn. At the end, it raises OutputCut if a part was missing."""
    query: Dict[str, Any] = {"stream": stream, "attempt": attempt or None}
    flags: Dict[str, Any] = {}
    while True:
        yield from _lines(_pieces(transport, job.id, query, flags))
        if attempt:
            _check_whole(job.id, flags)
            return
        while True:  # until there is a later attempt, or none will come
            started = [a["number"] for a in job.refresh().info.get("attempts") or () if a.get("started_at")]
            named = job.info["spec"].get("named")  # its log continues with the next runner
            if not named and started and started[-1] > int(query.get("attempt") or 0):
                query.update(attempt=started[-1], offset=None)
                break
            if job.ended:
                yield from _lines(_pieces(transport, job.id, query, flags))  # what a late result has brought
                _check_whole(job.id, flags)
                return
            job.poll(1)
            if named:
                break


def _pieces(transport: Transport, job: str, query: Dict[str, Any], flags: Dict[str, Any]) -> Iterator[bytes]:
    """Yields the output of one attempt as it comes, until the attempt has ended. It notes missing parts in flags."""
    while True:
        piece, chunk = _chunk(transport, job, query, WAIT)
        flags.update((name, True) for name in ("cut", "pruned") if chunk.get(name))
        if piece:
            yield piece
        if chunk.get("eof"):
            return


def _chunk(transport: Transport, job: str, query: Dict[str, Any], wait: float, known: Optional[Dict[str, Any]] = None) -> Tuple[bytes, Dict[str, Any]]:
    """Reads one piece, unless its chunk is known. The query then asks for what follows it."""
    chunk = known or transport.call("GET", route("/v1/jobs/{}/logs", job), query={**query, "wait": "%gs" % wait if wait else None},
                                    wait=wait, patience=float("inf") if wait else None)
    if chunk.get("attempt"):  # else none has started yet
        query.update(attempt=chunk["attempt"], offset=chunk["next"], cursor=chunk.get("cursor"))
    return base64.b64decode(chunk.get("data") or ""), chunk


def _lines(pieces: Iterable[bytes]) -> Iterator[str]:
    """Cuts pieces into lines, each with its end. Letters may be cut in two by a piece's end."""
    decoder, rest = codecs.getincrementaldecoder("utf-8")("replace"), ""
    for piece in pieces:
        rest += decoder.decode(piece)
        at = 0
        for match in _line.finditer(rest):
            yield match.group()
            at = match.end()
        rest = rest[at:]
    rest += decoder.decode(b"", True)
    if rest:
        yield rest
