"""Fetches what jobs wrote in their project, by the same rules as ``entropy fetch``."""

from __future__ import annotations

import hashlib
import logging
import os
import posixpath
import tarfile
import time
import uuid
from collections.abc import Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Callable, NamedTuple, cast

from .content import _cache_directory
from .errors import Conflict, EntropyError, InvalidRequest, NotFound, Unavailable
from .transport import route
from .values import read_time

if TYPE_CHECKING:
    from .client import Client
    from .job import Job

log = logging.getLogger("entropy_fabric")

# A version identifies what is at a path: a hash for a file or a link, or one of these.
_ABSENT, _DIRECTORY, _UNTOUCHABLE = "", "directory", "other"


class _Entry(NamedTuple):
    path: str
    version: str
    target: str = ""
    mode: int = 0
    size: int = 0
    blob: str = ""
    offset: int = 0


class _Fetched(NamedTuple):
    version: str = _ABSENT
    ended: int = 0  # when its job ended, in Unix milliseconds
    job: str = ""


def _name(job: Job) -> str:
    member = job.info["spec"].get("array") or {}
    return f"{member['number']}_{member.get('index', 0)}" if member.get("number") else str(job.number or job.id)


def _link_version(target: str) -> str:
    return "l" + hashlib.sha256(os.fsencode(target)).hexdigest()


def _parse(manifest: bytes) -> list[_Entry]:
    blobs: list[str] = []
    entries = []
    for line in manifest.decode(errors="surrogateescape").split("\n")[1:-1]:
        kind, rest = line[0], line[2:]
        if kind == "b":
            blobs.append(rest.split()[0])
        elif kind == "d":
            entries.append(_Entry(rest, _DIRECTORY))
        elif kind == "l":
            path, target = rest.split("\0")
            entries.append(_Entry(path, _link_version(target), target))
        else:
            mode, size, sha256, blob, offset, path = rest.split(" ", 5)
            entries.append(_Entry(path, sha256, "", int(mode, 8), int(size), blobs[int(blob)] if int(size) else "", int(offset)))
    return entries


def _inside(path: str) -> bool:
    if os.name == "nt" and ("\\" in path or ":" in path):
        return False
    return not any(part in ("", "..") or part.lower().rstrip(". ") in (".git", "git~1") for part in path.split("/"))


def _allowed(e: _Entry) -> bool:
    """Reports whether an entry, and a link's target, are inside the directory and outside .git."""
    climbs_late = e.target.split("/").count("..") != posixpath.normpath(e.target).split("/").count("..")
    return _inside(e.path) and not climbs_late and _inside(posixpath.normpath(posixpath.join(posixpath.dirname(e.path), e.target)))


def _milliseconds(text: str) -> int:
    at = read_time(text)
    return round(at.timestamp() * 1000) if at else 0


def await_files(client: Client, job: Job) -> None:
    """Waits for a finished job's files in transit. Raises Conflict if no worker is sending them."""
    polls = 0

    def sending(worker: dict[str, Any]) -> bool:
        heard = _milliseconds(worker["last_heartbeat"]) > _milliseconds(job.info["finished_at"]) + 1000
        return worker["state"] == "alive" and not (polls > 30 and heard and not worker["spooled"])

    while not job.info.get("files_deleted_at"):
        attempts = [a for a in job.info.get("attempts") or () if any(d.get("pending") for d in a.get("deliveries") or ())]
        senders = {member["worker_id"] for a in attempts for member in a.get("members") or [a]}
        if not senders:
            return
        stalled = polls >= 7 and not any(w["id"] in senders and sending(w) for w in client.call("GET", "/v1/workers")["workers"])
        time.sleep(0.008 * 2 ** min(polls, 7))
        polls, version = polls + 1, job.info["version"]
        if job.refresh().info["version"] == version and stalled:
            raise Conflict(f"files of job {job.id} have not arrived", "their worker is not connected, or no longer has them", "conflict")


class _Fetch:
    """One fetch into a directory. It never writes through a link."""

    def __init__(self, client: Client, directory: Path, submitted: int) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.client, self.root, self.submitted = client, directory.resolve(), submitted
        self.written: list[str] = []
        self.moved: list[str] = []
        self.missing: list[str] = []
        self.projects: dict[str, dict[str, str]] = {}
        self.record = Path(_cache_directory()).with_name("changes") / hashlib.sha256(os.fsencode(self.root)).hexdigest()
        self.fetched: dict[str, _Fetched] = {}  # by path
        self.added: list[str] = []
        for line in self.record.read_bytes().decode(errors="replace").split("\n") if os.access(self.record, os.R_OK) else ():
            fields = line.split(" ", 3)
            if len(fields) == 4 and fields[1].isdigit():
                self.fetched[fields[3]] = _Fetched(fields[0], int(fields[1]), fields[2])

    def save_record(self) -> None:
        try:
            self.record.parent.mkdir(0o700, parents=True, exist_ok=True)
            with self.record.open("ab") as f:
                f.write("".join(self.added).encode())
        except OSError as e:
            log.warning("cannot record the fetch, so later results may not replace these: %s", e)

    def read(self, job: Job, blob: str, use: Callable[[IO[bytes]], Any]) -> Any:
        def once() -> Any:
            path = route("/v1/jobs/{}/artifacts.tar", job.id)
            with self.client.transport.open("GET", path, query={"changes": "true", "name": blob}) as answer:
                try:
                    with tarfile.open(fileobj=cast(IO[bytes], answer), mode="r|") as archive:
                        return use(cast(IO[bytes], archive.extractfile(archive.next() or blob)))
                except (tarfile.TarError, KeyError) as e:
                    raise Unavailable(f"the download from job {job.id} was interrupted: {e}", "fetch it again", "unavailable") from None

        return self.client.transport.repeat(once)

    def manifest(self, job: Job, tree: str) -> list[_Entry]:
        text = self.read(job, tree, lambda content: content.read())
        if hashlib.sha256(text).hexdigest() != tree:
            raise EntropyError(f"the list of the files of job {job.id} is corrupt", "restore it with entropy backup --repair")
        return _parse(text)

    def version(self, name: str) -> str:
        above = self.version(posixpath.dirname(name)) if "/" in name else _DIRECTORY
        if above != _DIRECTORY:
            return _ABSENT if above == _ABSENT else _UNTOUCHABLE
        local = self.root / name
        if local.is_symlink():
            return _link_version(os.readlink(local))
        if not local.is_file() or not os.access(local, os.R_OK):
            return _DIRECTORY if local.is_dir() else _UNTOUCHABLE if local.exists() else _ABSENT
        digest = hashlib.sha256()
        with local.open("rb") as f:
            for piece in iter(lambda: f.read(1 << 20), b""):
                digest.update(piece)
        return digest.hexdigest()

    def started_from(self, job: Job, name: str, version: str) -> bool:
        return version != _DIRECTORY and version == self.projects[job.info["spec"]["project"]["tree"]].get(name)

    def choose(self, job: Job, e: _Entry) -> tuple[str, str]:
        """Returns the path at which an entry belongs, and the version that is there."""
        local, last = self.version(e.path), self.fetched.get(e.path, _Fetched())
        submitted = _milliseconds(job.info["created_at"]) if job.info["spec"].get("retry_of") else self.submitted
        if local in (_ABSENT, e.version) or (last.ended <= submitted if last.version == local else self.started_from(job, e.path, local)):
            return e.path, local
        return self.choose_aside(_name(job), e.path, e.version)

    def choose_aside(self, job: str, name: str, version: str) -> tuple[str, str]:
        """Returns a path in one of a job's folders that is free or has the given version, and the version that is there."""
        for suffix in ["", *(f".{n}" for n in range(2, 101))]:
            path = f"job-{job}{suffix}.files/{name}"
            local = self.version(path)
            if local in (_ABSENT, version):
                return path, local
        raise EntropyError(f"cannot find a place for {name!r}", "fetch the job into an empty directory")

    def move(self, source: Path, path: str, *, aside: bool) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        os.replace(source, self.root / path)
        ignore = path.partition("/")[0] + "/.gitignore"
        if aside and self.version(ignore) == _ABSENT:
            (self.root / ignore).write_bytes(b"*\n")

    def keep_earlier_result(self, name: str) -> None:
        """Moves a fetched file to the folder of the job that wrote it, because it may be the only copy."""
        path, _ = self.choose_aside(self.fetched[name].job, name, self.fetched[name].version)
        self.move(self.root / name, path, aside=True)
        self.moved.append(path)

    def note(self, job: Job, e: _Entry, path: str) -> None:
        ended, old = _milliseconds(job.info["finished_at"]), self.fetched.get(path, _Fetched())
        if path != e.path:
            log.warning("you or another job changed %r, so it was kept; this job's version is %r", e.path, path)
        elif old.version != e.version or old.ended < ended:
            self.fetched[path] = _Fetched(e.version, ended, _name(job))
            self.added.append(f"{e.version} {ended} {_name(job)} {path}\n")

    def write(self, job: Job, e: _Entry, content: IO[bytes] | None) -> None:
        parent = posixpath.dirname(e.path)
        temporary = self.root / (parent if self.version(parent) == _DIRECTORY else "") / f".part-{uuid.uuid4().hex}"
        try:
            if e.target:
                temporary.symlink_to(e.target)
            else:
                _copy(content, e, temporary)
            path, local = self.choose(job, e)  # again, because the user may have edited the file during the download
            if local not in (_ABSENT, e.version) and not self.started_from(job, path, local):
                self.keep_earlier_result(path)
            self.move(temporary, path, aside=path != e.path)
        finally:
            temporary.unlink(missing_ok=True)
        self.note(job, e, path)
        if local != e.version:
            self.written.append(path)
            if local != _ABSENT:
                log.info("replaced %r", path)

    def unpack(self, job: Job, blob: str, entries: list[_Entry]) -> None:
        def write(content: IO[bytes] | None) -> None:
            for e in entries:
                self.write(job, e, content)

        if blob:
            self.read(job, blob, write)
        else:
            write(None)

    def apply(self, job: Job, entries: list[_Entry]) -> None:
        project = job.info["spec"]["project"]["tree"]
        if project not in self.projects:
            self.projects[project] = {e.path: e.version for e in self.manifest(job, project)}
        needed: dict[str, list[_Entry]] = {}
        for e in entries:
            if not _allowed(e):
                log.warning("skipped %r, which leads into .git or outside the directory", e.path)
            elif e.version != _DIRECTORY:
                path, local = self.choose(job, e)
                if local == e.version:
                    self.note(job, e, path)
                else:
                    needed.setdefault(e.blob, []).append(e)
            elif self.version(e.path) == _ABSENT:
                (self.root / e.path).mkdir(parents=True)
        for blob, wanted in needed.items():
            self.unpack(job, blob, wanted)

    def add(self, job: Job) -> None:
        """Fetches the changes of all of a job's attempts. A later attempt's file wins."""
        if not job.refresh().ended:
            raise Conflict(f"job {job.id} is {job.state}", "fetch it again when it has ended", "conflict")
        if job.info.get("files_deleted_at"):
            raise NotFound(f"the files of job {job.id} were deleted", "submit it again", "not_found")
        try:
            await_files(self.client, job)
        except Conflict as problem:
            self.missing.append(str(problem))
        if job.state != "succeeded":
            log.warning("job %s did not succeed, so its files may be incomplete", job.id)
        writer: dict[str, int] = {}
        for attempt in reversed(job.info.get("attempts") or []):
            number, deliveries = attempt["number"], attempt.get("deliveries") or []
            if attempt.get("started_at") and not attempt.get("usage") and not deliveries:
                log.warning("attempt %d of job %s ended without saving its files", number, job.id)
            for d in sorted(deliveries, key=lambda d: (len(d["assignment_id"]), d["assignment_id"])):  # by rank
                if d.get("problem"):
                    self.missing.append(f"job {job.id}: {d['problem']}")
                if d.get("changes"):
                    self.apply(job, [e for e in self.manifest(job, d["changes"]["tree"]) if writer.setdefault(e.path, number) == number])


def _copy(content: IO[bytes] | None, e: _Entry, to: Path) -> None:
    digest = hashlib.sha256()
    with open(to, "xb", opener=lambda name, flags: os.open(name, flags, e.mode & 0o777)) as f:
        if content is not None:
            content.read(max(0, e.offset - content.tell()))
            for left in range(e.size, 0, -(1 << 20)):
                piece = content.read(min(left, 1 << 20))
                digest.update(piece)
                f.write(piece)
    if digest.hexdigest() != e.version:
        raise EntropyError(f"the stored content of {e.path!r} is corrupt", "restore it with entropy backup --repair")


def fetch(client: Client, whole: Job, jobs: Sequence[Job], directory: Path) -> list[Path]:
    """Fetches the jobs, which are either ``whole`` itself or its members."""
    info = whole.refresh().info
    if not info["spec"].get("project") or info["spec"].get("batch"):
        raise InvalidRequest(f"job {whole.id} was not submitted with a project", "use download() for its artifacts", "invalid")
    if any(job.info.get("array") for job in jobs):
        raise InvalidRequest(f"{whole.id} is an array", "call fetch() on its JobArray", "invalid")
    if info.get("cancel_requested"):
        whole.wait()
    run = _Fetch(client, directory, _milliseconds(info["created_at"]))
    try:
        for job in jobs:
            try:
                run.add(job)
            except (Conflict, NotFound) as problem:
                run.missing.append(str(problem))
    finally:
        run.save_record()
        if run.moved:
            log.warning("moved earlier results to %s%s", ", ".join(map(repr, run.moved[:5])), " and more" if run.moved[5:] else "")
    if run.missing:
        raise EntropyError("the fetch is incomplete: " + "; ".join(run.missing[:5]), "all other files were written")
    if not run.projects:
        log.warning("job %s has no stored changes: it made none, discarded them, or ran under a release before 0.5.0", whole.id)
    return [directory / path for path in run.written]
