"""The files that a job left."""

from __future__ import annotations

import hashlib
import os
import tarfile
import tempfile
from pathlib import Path
from typing import IO, Any, Dict, Iterable, List, NamedTuple, cast

from .errors import EntropyError, OutcomeUnknown, Unavailable
from .transport import Transport, route


class File(NamedTuple):
    """One artifact of a job."""

    name: str
    size: int
    sha256: str
    mode: int = 0o644


def listed(artifacts: "Iterable[Dict[str, Any]] | None") -> List[File]:
    """Parses an artifact list from the API."""
    return [File(a["name"], a.get("size", 0), a["sha256"], a.get("mode") or 0o644) for a in artifacts or ()]


def read(transport: Transport, job: str, name: str) -> bytes:
    """Returns the content of one file."""
    path = route("/v1/jobs/{}/artifacts/", job) + "/".join(route("{}", part) for part in name.split("/"))

    def once() -> bytes:
        with transport.open("GET", path) as answer:
            data, tag = answer.read(), (answer.response.getheader("Etag") or "").strip('"')
        if hashlib.sha256(data).hexdigest() != tag:
            raise OutcomeUnknown("%s arrived damaged" % name, "repeat it", "unknown")
        return data

    return transport.repeat(once)


def download(transport: Transport, job: str, files: List[File], directory: Path, attempt: int) -> List[Path]:
    """Downloads files into a directory. Each file appears atomically, after its checksum is verified."""
    places = {f.name: _below(directory, f.name) for f in files}
    open_files = {f.name: f for f in files}

    def once() -> None:
        query: Dict[str, Any] = {"attempt": attempt or None}
        if len(open_files) <= 50:  # else the address would be too long
            query["name"] = list(open_files)
        with transport.open("GET", route("/v1/jobs/{}/artifacts.tar", job), query=query) as answer:
            try:
                with tarfile.open(fileobj=cast(IO[bytes], answer), mode="r|") as archive:
                    for member in archive:
                        content = archive.extractfile(member)
                        if member.name in open_files and content is not None:
                            _save(content, open_files[member.name], places[member.name])
                            del open_files[member.name]
            except tarfile.TarError as e:
                raise Unavailable("the download of the artifacts of job %s was interrupted: %s" % (job, e), "repeat it", "unavailable") from None

    if files:
        transport.repeat(once)
    if open_files:
        raise EntropyError("the control plane no longer has the content of %s" % ", ".join(open_files), "see its log")
    return list(places.values())


def _below(directory: Path, name: str) -> Path:
    parts = name.split("/")
    if any(part in ("", ".", "..") or os.sep in part or ":" in part and os.name == "nt" for part in parts):
        raise EntropyError("the job has an artifact named %r, which cannot be written here" % name, "read it with job.read(…)")
    return directory.joinpath(*parts)


def _save(content: IO[bytes], file: File, place: Path) -> None:
    place.parent.mkdir(parents=True, exist_ok=True)
    handle, temporary = tempfile.mkstemp(prefix=".entropy-", dir=place.parent)
    try:
        digest = hashlib.sha256()
        with os.fdopen(handle, "wb") as f:
            for piece in iter(lambda: content.read(1 << 20), b""):
                digest.update(piece)
                f.write(piece)
        if digest.hexdigest() != file.sha256:
            raise Unavailable("%s arrived damaged" % file.name, "repeat it", "unavailable")
        os.chmod(temporary, file.mode & 0o777)
        os.replace(temporary, place)
    except BaseException:
        os.unlink(temporary)
        raise
