"""Fetches what jobs wrote in their project, by the same rules as ``entropy fetch``."""

from __future__ import annotations

import contextlib
import hashlib
import json
import logging
import os
import posixpath
import re
import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from . import batch, download, fetched_packs
from .content import _cache_directory
from .errors import Conflict, EntropyError, InvalidRequest, NotFound
from .values import read_time

if TYPE_CHECKING:
    from .client import Client
    from .job import Job

log = logging.getLogger("entropy_fabric")

# A version identifies what is at a path: a hash for a file or a link, or one of these.
_ABSENT, _DIRECTORY, _UNTOUCHABLE = "", "directory", "other"
_POOL_FILES = ("entropy-result.pickle", "entropy-raised")  # the artifacts in which a pool's call returns its value
_NOT_ON_WINDOWS = re.compile(r'[<>:"\\|?*\0-\x1f]|[. ]$|^(CON|PRN|AUX|NUL|COM[1-9]|LPT[1-9]) *(\.|$)', re.IGNORECASE)
_FOLDER = re.compile(r"(job|slurm)-[^/]*\.files/")


class _Unwritable(EntropyError, OSError):
    """A fetch could not write some files. Callers may catch either kind of error."""


class _Entry(NamedTuple):
    path: str
    version: str
    target: str = ""
    mode: int = 0
    size: int = 0
    blob: str = ""
    offset: int = 0
    modified: int = 0
    replaces: Sequence[str] = ()  # the beginnings of the versions that it was derived from
    writer: str = ""  # the name of the job that wrote it
    ended: int = 0  # when that attempt ended, in Unix milliseconds
    failed: bool = False
    project: str = ""  # the tree that the attempt ran
    attempt: int = -1  # for an artifact, the attempt that left it, or 0 for the job's result
    position: int = -1  # in the list of artifacts
    folder: str = ""  # that of its member of an array, without .files, if the member collides with another
    rivals: frozenset[str] = frozenset()  # the versions that members wrote at this path, if they differ
    extra: bool = False  # whether this is the copy for the folder


class _Fetched(NamedTuple):
    version: str = _ABSENT
    ended: int = 0
    owner: str = ""  # job-NUMBER or slurm-NUMBER
    source: str = ""  # the ID of the job whose changes it was fetched from
    failed: bool = False


def _name(job: Job) -> str:
    member = job.info["spec"].get("array") or {}
    return f"{member['number']}_{member.get('index', 0)}" if member.get("number") else str(job.number or job.id)


def _member(job: Job, e: _Entry) -> str:
    member = job.info["spec"].get("array")
    return f" (member {member.get('index', 0)})" if member and e.writer == _name(job) else ""


def _link_version(target: str) -> str:
    return "l" + hashlib.sha256(os.fsencode(target)).hexdigest()


def _parse(manifest: bytes) -> tuple[list[_Entry], list[str]]:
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
    return entries, blobs


def _inside(path: str) -> bool:
    return not any(part in ("", "..") or part.lower().rstrip(". ") in (".git", "git~1") for part in path.split("/"))


def _refused(e: _Entry) -> bool:
    """Reports whether this is Windows, which cannot have the entry's name or target."""
    names = [name for name in f"{e.path}/{e.target}".split("/") if name not in ("", ".", "..")]
    return os.name == "nt" and any(_NOT_ON_WINDOWS.search(name) for name in names)


def _allowed(e: _Entry) -> bool:
    """Reports whether an entry, and a link's target, are inside the directory and outside .git."""
    climbs_late = e.target.split("/").count("..") != posixpath.normpath(e.target).split("/").count("..")
    return _inside(e.path) and not climbs_late and _inside(posixpath.normpath(posixpath.join(posixpath.dirname(e.path), e.target)))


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
        for number in [a["number"] for a in job.info.get("attempts") or () if a.get("artifacts")][-1:]:
            log.warning("job %s was canceled; to get its artifacts, call its download() with attempt=%d", job.id, number)
    elif job.state == "failed":
        for number in [a["number"] for a in job.refresh().info.get("attempts") or () if a.get("artifacts")][-1:]:
            log.warning("job %s failed; to get its artifacts, call its fetch(), or its download() with attempt=%d", job.id, number)
    elif job.state in ("assigned", "running"):
        for cause in job.explain().causes:
            if cause.code == "disk_space":
                raise Conflict(f"job {job.id}: {cause.text}", "download it again when the job has ended", "conflict")


def _deliveries(attempt: dict[str, Any], recovered: bool = False) -> list[dict[str, Any]]:
    """Returns an attempt's regular deliveries by rank, or those of files that were recovered after a crash."""
    chosen = (d for d in attempt.get("deliveries") or () if d.get("recovered", False) == recovered)
    return sorted(chosen, key=lambda d: (len(d["assignment_id"]), d["assignment_id"]))


def _saved(attempt: dict[str, Any]) -> bool:
    return any(d.get("changes") and d["assignment_id"] == attempt["assignment_id"] for d in _deliveries(attempt))


def _current(job: Job) -> list[dict[str, Any]]:
    """Returns the attempts whose changes count. Those of a --here job include the changes of earlier attempts."""
    attempts: list[dict[str, Any]] = job.info.get("attempts") or []
    return attempts[max((i for i, a in enumerate(attempts) if _saved(a) and _here(job)), default=0) :]


def _project(job: Job, attempt: dict[str, Any]) -> str:
    """Returns the tree that an attempt ran, which a later edit may have replaced."""
    edits, seen = job.info.get("edits") or [], attempt.get("edits", 0)
    specs = [job.info["spec"]]
    if seen < len(edits):
        specs += [job.info.get("submitted_spec") or {}, *(e["change"].get("set", {}) for e in edits[:seen])]
    return next((str(s["project"]["tree"]) for s in reversed(specs) if s.get("project")), "")


def _here(job: Job) -> str:
    """Returns the directory of a --here job, or else an empty string."""
    return str(job.info["spec"].get("here", {}).get("dir", {}).get("path", ""))


def _ran_in_place(job: Job) -> bool:
    spec, attempts = job.info["spec"], job.info.get("attempts") or ()
    if not _here(job) or spec["here"].get("copy"):
        return False
    ran = any(a.get("usage") and a["usage"].get("setup", 0) != a["usage"].get("wall") for a in attempts)
    return not spec.get("project") or (ran and not any(a.get("deliveries") for a in attempts))


def _some(names: Sequence[str]) -> str:
    return ", ".join(map(repr, names[:5])) + (" and more" if names[5:] else "")


def _warn(text: str, names: Sequence[str]) -> None:
    if names:
        log.warning(text, _some(names))


class _Listing:
    """Reads the changes of the jobs in one fetch."""

    def __init__(self, client: Client, own_directory: bool) -> None:
        self.client = client
        self.own_directory = own_directory  # whether the files go to the directory of a --here job
        self.own: list[tuple[Job, _Entry]] = []
        self.inherited: dict[tuple[str, str, int], tuple[Job, _Entry]] = {}
        self.shared: set[tuple[str, str, int]] = set()  # the keys of the entries that several jobs inherited
        self.missing: list[str] = []
        self.unwritable = False  # a file is missing because it cannot be written
        self.conflicts: dict[str, None] = {}
        self.added: set[str] = set()
        self.commands: dict[str, dict[tuple[str, str], str]] = {}
        self.loaded: dict[str, bytes] = {}  # by hash

    def text(self, job: Job, blob: str) -> bytes:
        text = self.loaded.get(blob) or download.read(self.client.transport, download.Source(job.id, changes=True), blob)
        if hashlib.sha256(text).hexdigest() != blob:
            raise EntropyError(f"the stored changes of job {job.id} are corrupt", "restore them with entropy backup --repair")
        self.loaded[blob] = text
        return text

    def load(self, job: Job) -> None:
        """Reads a job and its lists of changes."""
        if job.refresh().ended and not job.info.get("files_deleted_at"):
            with contextlib.suppress(NotFound):  # add_job reports it
                for d in (d for attempt in _current(job) for d in _deliveries(attempt) if d.get("changes")):
                    self.text(job, _parse(self.text(job, d["changes"]["tree"]))[1][-1])

    def add(self, whole: Job, jobs: Sequence[Job], folders: Sequence[str] = ()) -> None:
        """Lists the changes of jobs. If a folder is given for each, it lists their other artifacts there."""
        array = whole.info.get("array")
        if array and sum(array["states"].values()) < array["count"]:
            self.missing.append(f"members of array {whole.id} were pruned")
        for i, job in enumerate(jobs):
            if i % download.CONCURRENCY == 0:
                self.loaded.clear()
                with ThreadPoolExecutor(download.CONCURRENCY, "entropy-list") as threads:
                    loads = [threads.submit(self.load, later) for later in jobs[i : i + download.CONCURRENCY]]
            first = len(self.own)
            try:
                loads[i % download.CONCURRENCY].result()
                self.add_job(job)
            except (Conflict, NotFound) as problem:
                self.missing.append(str(problem))
            if folders and job.ended and not job.info.get("files_deleted_at"):
                self.add_artifacts(job, folders[i], first)

    def add_artifacts(self, job: Job, folder: str, first: int) -> None:
        """Lists a job's artifacts, except those among its changes, which begin at first, or that it wrote in the user's directory."""
        attempt, files = 0, job.info.get("artifacts") or []
        if job.state != "succeeded":
            attempt, files = next(
                ((a["number"], a["artifacts"]) for a in reversed(job.info.get("attempts") or ()) if a.get("artifacts")), (0, [])
            )
        if not files:
            return
        listed = {(e.path, e.version) for _, e in [*self.own[first:], *self.inherited.values()]}
        for position, f in enumerate(files):
            name = f["name"]
            on_node = re.sub(r"^member-\d+/", "", name) if job.info["spec"].get("nodes") else name
            if name in _POOL_FILES or (on_node, f["sha256"]) in listed:
                continue
            if not (self.own_directory and _ran_in_place(job) and os.path.lexists(Path(_here(job), name))):
                e = _Entry(posixpath.join(folder, name), f["sha256"], "", f.get("mode") or 0o644, f.get("size", 0), name, writer=_name(job))
                ended = _milliseconds(job.info.get("finished_at") or job.info["created_at"])
                self.own.append((job, e._replace(ended=ended, failed=job.state != "succeeded", attempt=attempt, position=position)))

    def add_job(self, job: Job) -> None:
        """Lists the changes of a job's attempts. A later attempt's file wins."""
        if _here(job) and not job.info["spec"].get("project"):
            return
        if not job.ended:
            self.add_lost(job)
            raise Conflict(f"job {job.id} is {job.state}", "fetch it again when it has ended", "conflict")
        if _ran_in_place(job):
            return
        if job.info.get("files_deleted_at"):
            raise NotFound(f"the files of job {job.id} were deleted", "submit it again", "not_found")
        try:
            await_files(self.client, job)
        except Conflict as problem:
            self.missing.append(str(problem))
        writer: dict[str, int] = {}
        for attempt in reversed(_current(job)):
            if job.info["spec"].get("project") and attempt.get("started_at") and not attempt.get("usage") and not attempt.get("deliveries"):
                log.warning("attempt %d of job %s ended without saving its files", attempt["number"], job.id)
                if attempt is job.info["attempts"][-1] and (attempt.get("end") == "lost" or not attempt.get("answer")):
                    self.missing.append(f"job {job.id} was lost; its files can be fetched once its worker is back")
            for d in _deliveries(attempt):
                if d.get("problem") and not d.get("pending"):
                    self.missing.append(f"job {job.id}: {d['problem']}")
                if d.get("changes"):
                    self.add_tree(job, attempt, d["changes"]["tree"], writer)
        self.add_lost(job)
        if _here(job) and not any(map(_saved, _current(job))):
            self.add_predecessors(job)

    def add_lost(self, job: Job) -> None:
        """Lists the recovered files of a job. They may be half written, so they go to a folder of their own."""
        for attempt, d in ((a, d) for a in job.info.get("attempts") or () for d in _deliveries(a, recovered=True)):
            if d.get("problem") and not d.get("pending"):
                self.missing.append(f"job {job.id}: {d['problem']}")
            folder = f"job-{_name(job)}.attempt-{attempt['number']}.files/"
            if attempt.get("members"):
                folder += f"node-{d['assignment_id'].partition('-m')[2] or 0}/"
            if d.get("changes"):
                first = len(self.own)
                self.add_tree(job, attempt, d["changes"]["tree"], {})
                self.own[first:] = [(job, e._replace(path=folder + e.path)) for _, e in self.own[first:] if e.mode]
                log.warning("files from before a crash or a power cut may be half written, so they are in %s", folder)

    def add_tree(self, job: Job, attempt: dict[str, Any], tree: str, writer: dict[str, int]) -> None:
        """Lists a tree, whose last blob has its deletions and the history of its entries."""
        entries, blobs = _parse(self.text(job, tree))
        state, present = json.loads(self.text(job, blobs[-1])), {e.path: e for e in entries}
        self.conflicts.update(dict.fromkeys(state.get("conflicts", ())))
        project = _project(job, attempt)
        for x in state["entries"] or ():
            if writer.setdefault(x["path"], attempt["number"]) != attempt["number"]:
                continue
            name = x.get("writer", _name(job)).split(" ")[0]
            e = present.get(x["path"], _Entry(x["path"], _ABSENT))._replace(
                project=project,
                modified=x.get("modified", 0),
                replaces=x.get("replaces", ()),
                writer=name if re.fullmatch(r"[\w.-]+", name) else _name(job),  # it becomes part of a path
                ended=_milliseconds(x.get("at") or attempt["ended_at"]),
                failed=job.state != "succeeded" if name == _name(job) else x.get("failed", False),
            )
            if "writer" in x:
                if self.inherited.setdefault((e.path, x["writer"], e.ended), (job, e))[0] is not job:
                    self.shared.add((e.path, e.writer, e.ended))
            else:
                self.own.append((job, e))

    def add_predecessors(self, job: Job) -> None:
        """Lists the changes that a --here job would have started with, if it saved none itself."""
        spec = job.info["spec"]
        for name in [spec.get("retry_of"), *(d["job"] for d in spec.get("after") or ())]:
            if name and name not in self.added:
                self.added.add(name)
                up = type(job)(self.client, {"id": name}).refresh()
                if _here(up) == _here(job) and up.info.get("principal") == job.info.get("principal"):
                    self.add(up, list(self.client.array(up.id).with_retries()) if up.info.get("array") else [up])

    def changes(self) -> list[tuple[Job, _Entry]]:
        """Returns the changes in order of precedence. It omits an inherited one that another member has replaced."""
        replaced: dict[tuple[str, str], int] = {}
        for _, e in [*self.own, *self.inherited.values()]:
            for version in e.replaces:
                replaced[e.path, version] = max(e.ended, replaced.get((e.path, version), 0))
        own = sorted(self.own, key=lambda c: -c[1].ended if _here(c[0]) else 0)  # the last saved version wins
        return own + [(job, e) for job, e in self.inherited.values() if replaced.get((e.path, e.version[:16] or "x"), 0) <= e.ended]

    def with_copies(self, changes: list[tuple[Job, _Entry]]) -> list[tuple[Job, _Entry]]:
        """Adds copies, for their folders, of all the changes of the members of an array that wrote different versions of a path."""

        def of_one_member(job: Job, e: _Entry) -> bool:
            own = job.info["spec"].get("array") and e.project and (e.path, e.writer, e.ended) not in self.shared
            return bool(own) and e.version != _ABSENT and not _FOLDER.match(e.path) and _allowed(e)

        writes: dict[str, dict[str, str]] = {}  # the versions, by path and member
        for job, e in changes:
            if of_one_member(job, e):
                writes.setdefault(e.path, {})[_name(job)] = e.version
        rivals = {path: frozenset(versions.values()) for path, versions in writes.items() if len(set(versions.values())) > 1}
        colliding = {member for path in rivals for member in writes[path]}
        if rivals:
            mixed = sorted({posixpath.dirname(path) + "/" if "/" in path else "the top directory" for path in rivals})
            text = "several members wrote the same paths, so their files are mixed in %s; each member's complete changes are in %s"
            log.warning(text, _some(mixed), _some([f"job-{member}.files/" for member in sorted(colliding)]))
        marked = [
            (job, e._replace(folder="job-" + _name(job), rivals=rivals.get(e.path, frozenset())))
            if _name(job) in colliding and of_one_member(job, e)
            else (job, e)
            for job, e in changes
        ]
        return marked + [(job, e._replace(extra=True)) for job, e in marked if e.folder]

    def shipped(self, changes: list[tuple[Job, _Entry]]) -> list[_Entry]:
        """Lists the projects that produced some changes. After an edit or a retry there may be several."""
        projects = {e.project: job for job, e in changes if e.project}
        return [e for tree, job in projects.items() for e in _parse(self.text(job, tree))[0]]

    def recovery(self, name: str, result: _Fetched) -> str:
        """Returns the command that fetches an earlier result again, if that is certain to work."""
        if result.source not in self.commands:
            commands = self.commands[result.source] = {}
            with contextlib.suppress(EntropyError):  # the caller then keeps a local copy
                job = self.client.job(result.source, by_id=True)
                for d in (d for attempt in _current(job) for d in _deliveries(attempt) if d.get("changes")):
                    command = f"entropy fetch {job.number or job.id} -O DIR"
                    commands.update({(e.path, e.version): command for e in _parse(self.text(job, d["changes"]["tree"]))[0]})
        return self.commands[result.source].get((name, result.version), "")


class _Fetch:
    """One fetch into a directory. It never writes through a link."""

    def __init__(self, listing: _Listing, directory: Path, submitted: int) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.listing, self.root, self.submitted = listing, directory.resolve(), submitted
        self.written: list[str] = []
        self.moved: list[str] = []
        self.recoverable: dict[str, None] = {}
        self.times: dict[int, int] = {}  # the local modification time for each one in the job
        self.record = Path(_cache_directory()).with_name("changes") / hashlib.sha256(os.fsencode(self.root)).hexdigest()
        self.fetched: dict[str, _Fetched] = {}  # by path
        self.aside: dict[tuple[str, str], _Fetched] = {}  # versions that went to a job's folder, by their own path and version
        self.submissions: dict[str, int] = {}  # when each --here job was submitted, by this host's clock
        self.sent = 0  # that time for the fetched job, if it is known
        self.shipped: set[str] = set()
        self.added: list[str] = []
        for line in self.record.read_bytes().decode(errors="replace").split("\n") if os.access(self.record, os.R_OK) else ():
            fields = line.split(" ", 5)
            if len(fields) == 6 and fields[1].isdigit():
                self.remember(fields[5], _Fetched(fields[0], int(fields[1]), fields[2], fields[3], fields[4] == "true"))
            elif len(fields) == 3 and fields[0] == "submitted" and fields[2].isdigit():
                self.submissions[fields[1]] = int(fields[2])

    def remember(self, path: str, f: _Fetched) -> None:
        if _FOLDER.match(path):
            self.aside[path.partition("/")[2], f.version] = f
        else:
            self.fetched[path] = f

    def add(self, path: str, f: _Fetched) -> None:
        old = self.aside.get((path.partition("/")[2], f.version)) if _FOLDER.match(path) else self.fetched.get(path)
        if not old or old.version != f.version or old.ended < f.ended:
            self.remember(path, f)
            self.added.append(f"{f.version} {f.ended} {f.owner} {f.source} {json.dumps(f.failed)} {path}\n")

    def load_submission(self, whole: Job, changes: list[tuple[Job, _Entry]]) -> None:
        """Finds out when a job was submitted from this directory, and which paths it shipped."""
        spec = whole.info["spec"]
        ids = (whole.id, (spec.get("array") or {}).get("of"), spec.get("retry_of"))
        self.sent = next((self.submissions[name] for name in ids if name in self.submissions), 0)
        if self.sent:
            self.shipped = {e.path for e in self.listing.shipped(changes)}

    def left_over(self, name: str, local: str) -> bool:
        """Reports whether a file was neither shipped nor fetched, and is older than the submission, like a local run's output."""
        if local in (_ABSENT, _DIRECTORY, _UNTOUCHABLE) or name in self.fetched or name in self.shipped or _FOLDER.match(name):
            return False
        return self.sent > 0 and (self.root / name).lstat().st_mtime_ns // 10**6 < self.sent

    def save_record(self) -> None:
        try:
            self.record.parent.mkdir(0o700, parents=True, exist_ok=True)
            with self.record.open("ab") as f:
                f.write("".join(self.added).encode())
        except OSError as e:
            log.warning("cannot record the fetch, so later results may not replace these: %s", e)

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

    def choose(self, job: Job, e: _Entry) -> tuple[str, str]:
        """Returns the path at which an entry belongs, and the version that is there."""
        if e.extra:
            return self.choose_aside(e.folder, e.path, e.version)
        local, last = self.version(e.path), self.fetched.get(e.path, _Fetched())
        if last.version != local and (e.path, local) in self.aside:  # the user has adopted that version
            last = self.aside[e.path, local]
            self.add(e.path, last)
        submitted = _milliseconds(job.info["created_at"]) if job.info["spec"].get("retry_of") else self.submitted
        unedited = local[:16] in e.replaces or self.left_over(e.path, local)
        if last.version == local:
            unedited = last.ended <= e.ended and (last.ended <= submitted or (unedited and bool(_here(job))))
        if local in (_ABSENT, e.version) or unedited:
            return e.path, local
        return self.choose_aside(e.folder or "job-" + e.writer, e.path, e.version)

    def choose_aside(self, owner: str, name: str, version: str) -> tuple[str, str]:
        """Returns a path in one of a job's folders that is free or has the given version, and the version that is there."""
        for suffix in ["", *(f".{n}" for n in range(2, 101))]:
            path = f"{owner}{suffix}.files/{name}"
            local = self.version(path)
            if local in (_ABSENT, version):
                return path, local
        raise EntropyError(f"cannot find a place for {name!r}", "fetch the job into an empty directory")

    def move(self, source: Path, path: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        os.replace(source, self.root / path)
        ignore = path.partition("/")[0] + "/.gitignore"
        if _FOLDER.match(path) and self.version(ignore) == _ABSENT:
            (self.root / ignore).write_bytes(b"*\n")

    def keep_replaced(self, e: _Entry, local: str) -> None:
        """Keeps the version that an entry replaces recoverable, unless it is the user's and a successful job rewrote it."""
        last = self.fetched.get(e.path, _Fetched())
        if last.version != local and not e.failed and local[:16] in e.replaces:
            return
        if last.version == local and last.source and local[:16] in e.replaces and (last.failed or not e.failed):
            command = self.listing.recovery(e.path, last)
            if command:
                self.recoverable[command] = None
                return
        path, _ = self.choose_aside(last.owner if last.version == local else f"job-{e.writer}.before", e.path, local)
        self.move(self.root / e.path, path)
        self.moved.append(path)

    def note(self, job: Job, e: _Entry, path: str) -> None:
        if path != e.path and not e.extra and not (e.rivals and self.version(e.path) in e.rivals):  # a collision has its own warning
            text = "you or another job changed %r, so it was kept; to adopt this job's version, move or copy %r%s over it"
            log.warning(text, e.path, path, _member(job, e))
        self.add(path, _Fetched(e.version, e.ended, "job-" + e.writer, job.id, e.failed))

    def make_executable(self, e: _Entry, path: str) -> None:
        """Applies the executable bit to a file that has the entry's content, but only once, because the user may undo it."""
        if path == e.path and e.mode & 0o100 and os.name != "nt" and self.fetched.get(path, _Fetched()).ended < e.ended:
            mode = (self.root / path).stat().st_mode & 0o777
            if not mode & 0o100:
                with contextlib.suppress(OSError):  # some file systems have no modes
                    (self.root / path).chmod(mode | (mode & 0o444) >> 2)
                    self.written.append(path)

    def wanted(self, job: Job, e: _Entry) -> download.Wanted:
        parent = "" if e.extra else posixpath.dirname(e.path)
        while parent and self.version(parent) != _DIRECTORY:
            parent = posixpath.dirname(parent)
        source = download.Source(job.id, max(e.attempt, 0), e.attempt < 0)
        wanted = download.Wanted(e.path, e.size, e.version, e.mode, self.root / parent, source, e.blob, e.offset, e.position, e.target)
        for above in Path(parent).parents if download.part_of(wanted) else ():  # an earlier download may have left a part there
            part = download.part_of(wanted._replace(directory=self.root / above))
            if part and part.exists() and part.stat().st_dev == wanted.directory.stat().st_dev:
                return wanted._replace(directory=part.parent)
        return wanted

    def place(self, job: Job, e: _Entry, temporary: Path) -> None:
        if not e.target:
            with contextlib.suppress(OSError):  # some file systems do not allow setting times
                os.utime(temporary, ns=(self.times[e.modified],) * 2)
        path, local = self.choose(job, e)  # again, because the user may have edited the file during the download
        if local not in (_ABSENT, e.version):
            self.keep_replaced(e, local)
        self.move(temporary, path)
        self.note(job, e, path)
        if local != e.version:
            self.written.append(path)
            if local != _ABSENT:
                log.info("replaced %r", path)

    def choose_times(self, changes: list[tuple[Job, _Entry]], needed: list[tuple[Job, _Entry]]) -> None:
        """Keeps the files' order in time. They end now, or before the first edit that the job did not see, for the sake of make."""
        limit, edited = time.time_ns(), ""
        known = {(e.path, version[:16]) for _, e in changes for version in (e.version, *e.replaces)}
        for e in self.listing.shipped(needed):
            local = self.version(e.path)
            if e.mode and local not in (e.version, _ABSENT, _UNTOUCHABLE) and (e.path, local[:16]) not in known:
                limit, edited = min((limit, edited), ((self.root / e.path).lstat().st_mtime_ns, e.path))
        if edited:
            log.info("the job ran without your latest edit of %r", edited)
        limit = min(limit, time.time_ns() - 10**7)  # the kernel's clock for files can be a tick behind, and a later edit must be newer
        self.times = {at: limit - 1000 * n for n, at in enumerate(sorted({e.modified for _, e in changes}, reverse=True), 1)}

    def undone(self, job: Job, e: _Entry) -> bool:
        """Reports whether an earlier job's file was fetched into its own directory, and changed or deleted since."""
        fetched = e.writer != _name(job) and self.fetched.get(e.path, _Fetched())[:2] == (e.version, e.ended)
        return fetched and self.root == Path(_here(job)) and self.version(e.path) != e.version

    def make_directory(self, e: _Entry) -> None:
        path = f"{e.folder}.files/{e.path}" if e.extra else e.path
        try:
            if self.version(path) == _ABSENT:
                (self.root / path).mkdir(parents=True)
        except OSError as problem:
            self.listing.missing.append(str(download.unwritable(path, problem)))
            self.listing.unwritable = True

    def apply(self, changes: list[tuple[Job, _Entry]]) -> None:
        needed: dict[tuple[str, str], tuple[Job, list[_Entry]]] = {}
        deleted, undone = [], []
        for job, e in changes:
            if not _allowed(e):
                log.warning("skipped %r, which leads into .git or outside the directory", e.path)
            elif _refused(e):
                if e.version != _ABSENT:
                    self.listing.missing.append(f"Windows does not allow the name {e.path!r}")
            elif e.version == _ABSENT:
                if self.version(e.path) not in (_ABSENT, _DIRECTORY):
                    deleted.append(e.path)
            elif not e.extra and self.undone(job, e):
                undone.append(e.path)
            elif e.version != _DIRECTORY:
                path, local = self.choose(job, e)
                if local == e.version:
                    self.make_executable(e, path)
                    self.note(job, e, path)
                else:
                    needed.setdefault((job.id, e.blob), (job, []))[1].append(e)
            else:
                self.make_directory(e)
        _warn("the job deleted or renamed %s; a fetch deletes nothing", deleted)
        _warn("changed or deleted since an earlier fetch, and not fetched again: %s", undone)
        ordered = [(job, e) for job, entries in needed.values() for e in sorted(entries, key=lambda e: e.offset)]
        if ordered:
            self.choose_times(changes, ordered)
        files = [self.wanted(job, e) for job, e in ordered]
        problems = download.download(self.listing.client.transport, files, lambda i, temporary: self.place(*ordered[i], temporary))
        fetched_packs.remember(self.root, files)
        self.listing.missing += dict.fromkeys(map(str, problems))
        self.listing.unwritable |= any(isinstance(problem, OSError) for problem in problems)


def _own_directory(client: Client, job: Job) -> Path:
    """Returns the default directory of a job. Another user's or host's job must not choose where this process writes."""
    who, machine = client.call("GET", "/v1/session"), Path("/etc/machine-id")
    own = who["role"] == "job" or f"{who['role']}:{who.get('name', '')}" == job.info.get("principal")
    if own and not _here(job) and not job.info["spec"].get("project"):
        return Path()
    if own and os.path.isdir(_here(job)):
        host = f"entropy directory {socket.gethostname()} ".encode() + (machine.read_bytes() if os.access(machine, os.R_OK) else b"")
        if os.path.samefile(".", _here(job)) or hashlib.sha256(host).hexdigest()[:24] == job.info["spec"]["here"]["dir"].get("host"):
            return Path(_here(job))
    raise InvalidRequest(f"job {job.id} has no directory of yours on this host", "pass a directory to fetch()", "invalid")


def fetch(
    client: Client, whole: Job, jobs: Sequence[Job], directory: str | os.PathLike[str] | None, folders: Sequence[str] = ("",)
) -> list[Path]:
    """Fetches the jobs, which are either ``whole`` itself or its members. Each has a folder for its artifacts."""
    info = whole.refresh().info
    if info["spec"].get("batch"):
        return batch.fetch(client.transport, whole.id, _name(whole), directory)
    if any(job.info.get("array") for job in jobs):
        raise InvalidRequest(f"{whole.id} is an array", "call fetch() on its JobArray", "invalid")
    if info.get("cancel_requested"):
        whole.wait()
    listing, written = _Listing(client, directory is None or Path(directory).resolve() == Path(_here(whole))), []
    listing.add(whole, jobs, folders)
    for text in list(listing.conflicts)[:8]:
        log.warning("%s", text)
    changes = listing.changes()
    failed = (e.writer + _member(job, e) for job, e in changes if e.failed and e.writer == _name(job) and (e.mode or e.target))
    _warn("job %s did not succeed, so its files may be incomplete", list(dict.fromkeys(failed)))
    if ended_badly := [_name(job) for job in jobs if job.state in ("failed", "canceled")]:
        _warn(f"{len(ended_badly)} of {len(jobs)} jobs did not succeed, so their results are missing or incomplete: %s", ended_badly)
    if changes:
        target = _own_directory(client, whole) if directory is None else Path(directory)
        run = _Fetch(listing, target, _milliseconds(info["created_at"]))
        try:
            run.load_submission(whole, changes)
            changes = listing.with_copies(changes)
            run.apply([(job, e) for job, e in changes if not e.extra])
            run.apply([(job, e) for job, e in changes if e.extra])
            if not listing.missing and whole.id in run.submissions:
                run.added.append(f"settled {whole.id}\n")
            if not listing.missing and not run.written:
                log.info("job %s has nothing new to fetch", whole.id)
        finally:
            run.save_record()
            _warn("moved earlier versions to %s", run.moved)
            _warn("previous results: %s", list(run.recoverable))
        written = [target / path for path in run.written]
    elif _ran_in_place(whole) or any(_ran_in_place(job) for job in jobs if "spec" in job.info):
        log.warning("job %s ran in %s itself, so there is nothing to fetch", whole.id, _here(whole))
    elif not listing.missing and not info["spec"].get("project"):
        log.warning("job %s has no files to fetch", whole.id)
    elif not listing.missing:
        log.warning("job %s has no stored changes: it made none, discarded them, or ran under a release before 0.5.0", whole.id)
    if listing.missing:
        kind = _Unwritable if listing.unwritable else EntropyError
        raise kind("the fetch is incomplete: " + "; ".join(listing.missing[:20]), "all other files were written")
    return written
