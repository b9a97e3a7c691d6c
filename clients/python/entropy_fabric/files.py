"""The files that a job left."""

from __future__ import annotations

import hashlib
import os
from pathlib import Path
from typing import Any, Dict, Iterable, List, NamedTuple

from .download import Source, Wanted
from .download import download as download_files
from .download import read as read_blob
from .errors import EntropyError, OutcomeUnknown
from .transport import Transport


class File(NamedTuple):
    """One artifact of a job."""

    name: str
    size: int
    sha256: str
    mode: int = 0o644


def listed(artifacts: "Iterable[Dict[str, Any]] | None") -> List[File]:
    """Parses an artifact list from the API."""
    return [File(a["name"], a.get("size", 0), a["sha256"], a.get("mode") or 0o644) for a in artifacts or ()]


def stored(transport: Transport, job: str, attempt: int, artifacts: List[File], tree: str = "") -> Dict[str, Wanted]:
    """Says where the artifacts of an attempt are, by name. They include the files of the tree in which a batch job saved its directory."""
    found, blobs, changes = {}, [], Source(job, changes=True)
    for line in read_blob(transport, changes, tree).decode().split("\n") if tree else ():
        if line.startswith("b "):
            blobs.append(line.split()[1])
        elif line.startswith("f "):
            _, mode, size, sha256, blob, offset, name = line.split(" ", 6)
            found[name] = Wanted(name, int(size), sha256, int(mode, 8), Path(), changes, blobs[int(blob)] if int(size) else "", int(offset))
    for i, f in enumerate(artifacts):
        found.pop(f.name, None)
        found[f.name] = Wanted(f.name, f.size, f.sha256, f.mode, Path(), Source(job, attempt), f.name, 0, i)
    return found


def read(transport: Transport, file: Wanted) -> bytes:
    """Returns the verified content of one file."""
    data = read_blob(transport, file.source, file.blob)[file.offset : file.offset + file.size] if file.blob else b""
    if hashlib.sha256(data).hexdigest() != file.sha256:
        raise OutcomeUnknown("%s arrived damaged" % file.name, "repeat it", "unknown")
    return data


def plan(files: Iterable[Wanted], directory: Path) -> Dict[Path, Wanted]:
    """Returns the downloads of files, by destination."""
    places = {_below(directory, f.name): f for f in files}
    return {place: f._replace(directory=place.parent) for place, f in places.items()}


def save(transport: Transport, wanted: Dict[Path, Wanted]) -> List[Path]:
    """Downloads files, and replaces whatever is at their destinations."""
    places = list(wanted)
    problems = download_files(transport, list(wanted.values()), lambda i, temporary: os.replace(temporary, places[i]))
    missing = [p for p in problems if isinstance(p, EntropyError)]
    if len(missing) < len(problems):
        raise next(p for p in problems if isinstance(p, OSError))
    if missing:
        raise EntropyError("; ".join(p.message for p in missing[:5]), missing[0].hint)
    return places


def _below(directory: Path, name: str) -> Path:
    parts = name.split("/")
    if any(part in ("", ".", "..") or os.sep in part or ":" in part and os.name == "nt" for part in parts):
        raise EntropyError("the job has an artifact named %r, which cannot be written here" % name, "read it with job.read(…)")
    return directory.joinpath(*parts)
