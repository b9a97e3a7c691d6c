"""Downloads artifacts and changes concurrently, and resumes them, like the Go package internal/files/download."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import io
import itertools
import os
import secrets
import sys
import tarfile
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from concurrent import futures
from pathlib import Path
from typing import IO, Any, Callable, NamedTuple, cast

from . import compress
from .errors import EntropyError, NotFound, Unavailable
from .transport import Answer, Transport, route

CONCURRENCY = 16
_MAX_AHEAD = 4 * CONCURRENCY  # requests whose files wait for an earlier one
_MAX_NAMED = 50  # more would make the address too long
_MAX_SKIP = 8 << 20  # bytes that are discarded rather than make another request
_LARGE = 256 << 10  # bytes from which a partial file is kept for a later download
_PIECE = 256 << 10


class Source(NamedTuple):
    """The artifacts of an attempt, or a job's changes."""

    job: str
    attempt: int = 0
    changes: bool = False


class Wanted(NamedTuple):
    """A file to download."""

    name: str
    size: int
    sha256: str
    mode: int
    directory: Path  # for the temporary file
    source: Source
    blob: str  # an artifact's name, or the hash of the changes that contain the file
    offset: int = 0
    position: int = -1  # in the list of artifacts


class _Stream:
    """Reads blobs in order. After an interruption, it requests the rest."""

    def __init__(self, transport: Transport, source: Source, blobs: Sequence[str], first: int = -1) -> None:
        """If first is not negative, the blobs are consecutive artifacts from that position, and are not named."""
        self.transport, self.source, self.blobs, self.first = transport, source, blobs, first
        self.stop = threading.Event()
        self.single = False  # whether to request one blob at a time
        self.answer: Answer | None = None
        self.archive: tarfile.TarFile
        self.members: Iterator[tarfile.TarInfo]
        self.content: IO[bytes]
        self.blob = self.offset = self.left = 0  # the answer's next byte, and how many follow in that blob

    def read(self, blob: int, offset: int, size: int) -> bytes:
        """Returns up to size bytes, and none at the blob's end."""
        piece: bytes = self.transport.repeat(functools.partial(self._read, blob, offset, size))
        return piece

    def _read(self, blob: int, offset: int, size: int) -> bytes:
        if self.stop.is_set():
            raise InterruptedError("the download was stopped")
        try:
            distance = offset - self.offset if blob == self.blob else offset + self.left
            if not (self.answer and 0 <= blob - self.blob <= (0 if self.single else 1) and 0 <= distance <= _MAX_SKIP):
                self._open(blob, offset)
            elif blob != self.blob:
                self._begin(blob, 0)
            while self.offset < offset and self._take(min(offset - self.offset, _PIECE)):
                pass
            return self._take(size)
        except BaseException as e:
            self._abort()
            if isinstance(e, tarfile.TarError):
                raise Unavailable(f"the download from job {self.source.job} was interrupted: {e}", "repeat it", "unavailable") from None
            raise

    def _take(self, size: int) -> bytes:
        piece = self.content.read(size)
        self.offset, self.left = self.offset + len(piece), self.left - len(piece)
        return piece

    def _open(self, blob: int, offset: int) -> None:
        self.close()
        query: dict[str, Any] = {"attempt": self.source.attempt or None, "changes": "true" if self.source.changes else None}
        query["offset"] = offset or None
        if self.first >= 0 and not self.single:
            query["skip"] = self.first + blob
        else:
            query["name"] = self.blobs[blob : blob + 1 if self.single else None]
        headers = {"Accept-Encoding": compress.ENCODING} if self.transport.compresses else None
        try:
            self.answer = self.transport.open("GET", route("/v1/jobs/{}/artifacts.tar", self.source.job), query=query, headers=headers)
        except NotFound:
            if self.single or blob == len(self.blobs) - 1:
                raise
            self.single = True  # the other blobs may exist
            self._open(blob, offset)
        else:
            self.archive = tarfile.open(fileobj=cast(IO[bytes], self.answer), mode="r|", bufsize=64 << 10)  # noqa: SIM115 - it ends with the answer
            self.members = iter(self.archive)
            self._begin(blob, offset)

    def _begin(self, blob: int, offset: int) -> None:
        member = next(self.members, None)
        if member is None or member.name != self.blobs[blob]:
            raise NotFound(f"the control plane no longer has the content of {self.blobs[blob]}", "see its log", "not_found")
        self.content, self.blob, self.offset, self.left = cast(IO[bytes], self.archive.extractfile(member)), blob, offset, member.size

    def close(self) -> None:
        """Ends the request. If little of it is left, it reads that first, so that the connection can be used again."""
        if self.answer and (self.single or self.blob == len(self.blobs) - 1) and self.left <= _PIECE:
            with contextlib.suppress(EntropyError):
                self.answer.read(2 * _PIECE)
        self._abort()

    def _abort(self) -> None:
        if self.answer:
            self.answer.close()
            self.answer = None


def read(transport: Transport, source: Source, name: str) -> bytes:
    """Returns a blob that fits in memory. It does not verify the content."""
    text = io.BytesIO()  # its value is returned without a copy
    with contextlib.closing(_Stream(transport, source, [name])) as stream:
        while piece := stream.read(0, text.tell(), _PIECE):
            text.write(piece)
    return text.getvalue()


def _unused(directory: Path) -> Path:
    return directory / f".part-{secrets.token_hex(32)}"


def part_of(f: Wanted) -> Path | None:
    """Returns the name under which a later download finds what has arrived of a large file."""
    return f.directory / f".part-{f.sha256}" if f.size >= _LARGE and f.sha256.isalnum() else None


def _create(f: Wanted, claims: dict[Path, Wanted]) -> tuple[Path, IO[bytes]]:
    """Opens the file's part, unless another download is using it, or else a new file."""
    part, mode = part_of(f), f.mode & 0o777 | 0o600
    if part and claims.setdefault(part, f) is f and not part.is_symlink():  # not every file system has locks
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            file = stack.enter_context(open(part, "r+b", opener=lambda name, flags: os.open(name, flags | os.O_CREAT, mode)))
            if _lock(file) and os.path.samestat(os.fstat(file.fileno()), part.lstat()):
                stack.pop_all()
                return part, file
    path = _unused(f.directory)
    return path, open(path, "x+b", opener=lambda name, flags: os.open(name, flags, mode))


def _lock(file: IO[bytes]) -> bool:
    """Reports false if another download has locked the file. On Windows, that download cannot rename it instead."""
    if sys.platform != "win32":
        import fcntl

        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as e:  # some file systems have no locks
            return not isinstance(e, BlockingIOError)
    return True


def _fill(file: IO[bytes], f: Wanted, stream: _Stream, blob: int) -> bool:
    """Appends what the file lacks, and reports whether all of it is correct."""
    digest = hashlib.sha256()
    while piece := file.read(_PIECE):
        digest.update(piece)
    resumed = size = file.tell()
    while size < f.size and (piece := stream.read(blob, f.offset + size, min(f.size - size, _PIECE))):
        digest.update(piece)
        size += file.write(piece)
    if digest.hexdigest() == f.sha256:
        return True
    file.seek(0)
    file.truncate()
    return resumed > 0 and _fill(file, f, stream, blob)  # the part may be to blame


def _give_up(f: Wanted, path: Path) -> None:
    """Keeps what has arrived of a large file, and removes a small one."""
    part = part_of(f)
    with contextlib.suppress(OSError):
        if not part or not path.stat().st_size or (path != part and os.path.lexists(part)):  # that may be another download's
            path.unlink()
        else:
            os.replace(path, part)


def _write(f: Wanted, stream: _Stream, blob: int, claims: dict[Path, Wanted]) -> Path:
    """Returns the temporary name of a verified file."""
    f.directory.mkdir(parents=True, exist_ok=True)
    complete = _unused(f.directory)
    path, file = _create(f, claims)
    try:
        with file:
            if not _fill(file, f, stream, blob):
                raise NotFound(f"the stored content of {f.name!r} is corrupt", "restore it with entropy backup --repair", "not_found")
            file.flush()
            written = os.fstat(file.fileno())
            if sys.platform != "win32":  # before the lock ends
                path = path.replace(complete)
        path = path.replace(complete)
        if not os.path.samestat(written, path.stat()):
            raise EntropyError(f"another process has replaced the temporary file of {f.name!r}", "repeat the download")
        path.chmod(f.mode & 0o777)
    except BaseException:
        _give_up(f, path)
        raise
    return path


def _requests(files: Sequence[Wanted]) -> Iterator[list[Wanted]]:
    """Divides the files into runs that one request provides, and keeps their order."""
    for _, group in itertools.groupby(files, lambda f: f.source):
        run = list(group)
        if len(run) > _MAX_NAMED and all(f.position == run[0].position + i >= 0 for i, f in enumerate(run)):
            yield run
            continue
        request: list[Wanted] = []
        blobs = size = 0
        for f in run:
            if request and f.blob != request[-1].blob:
                blobs += 1
                if blobs == _MAX_NAMED or size >= 4 * _MAX_SKIP or f.size > _MAX_SKIP:
                    yield request
                    request, blobs, size = [], 0, 0
            request.append(f)
            size += f.size
        yield request


class _Request:
    """One request, and the files that have arrived from it."""

    def __init__(self, transport: Transport, files: list[Wanted], stop: threading.Event) -> None:
        self.files = files
        self.arrived: deque[tuple[Wanted, Path | NotFound | OSError]] = deque()
        blobs = list(dict.fromkeys(f.blob for f in files if f.size))
        unnamed = len(blobs) > _MAX_NAMED
        self.stream = _Stream(
            transport, files[0].source, [f.blob for f in files] if unnamed else blobs, files[0].position if unnamed else -1
        )
        self.stream.stop = stop

    def receive(self, claims: dict[Path, Wanted]) -> None:
        numbers = {name: i for i, name in enumerate(self.stream.blobs)}
        with contextlib.closing(self.stream):
            for f in self.files:
                try:
                    if not f.size and f.blob in numbers:  # step over it in the archive
                        self.stream.read(numbers[f.blob], 0, 0)
                    self.arrived.append((f, _write(f, self.stream, numbers.get(f.blob, 0), claims)))
                except NotFound as problem:
                    self.arrived.append((f, problem))
                except InterruptedError:
                    raise
                except OSError as problem:
                    self.arrived.append((f, unwritable(f.name, problem)))


def unwritable(name: str, problem: OSError) -> OSError:
    """Returns an error that names a file that cannot be written, instead of its temporary file."""
    return OSError(problem.errno, problem.strerror or str(problem), name)


def download(transport: Transport, files: Sequence[Wanted], place: Callable[[int, Path], None]) -> list[NotFound | OSError]:
    """Calls place with the index and the temporary name of each file, in order. It returns why the others failed."""
    stop, numbers = threading.Event(), itertools.count()
    problems: list[NotFound | OSError] = []
    claims: dict[Path, Wanted] = {}  # the file that uses each part
    running: deque[tuple[_Request, futures.Future[None]]] = deque()

    def place_next() -> None:
        request, future = running[0]
        future.exception()
        while request.arrived:
            outcome, number = request.arrived[0][1], next(numbers)
            if isinstance(outcome, Path):
                try:
                    place(number, outcome)
                except OSError as problem:
                    problems.append(unwritable(files[number].name, problem))
                    _give_up(files[number], outcome)
            else:
                problems.append(outcome)
            request.arrived.popleft()
        future.result()
        running.popleft()

    threads = futures.ThreadPoolExecutor(CONCURRENCY, "entropy-download")
    try:
        for run in _requests(files):
            request = _Request(transport, run, stop)
            running.append((request, threads.submit(request.receive, claims)))
            if len(running) == _MAX_AHEAD:
                place_next()
        while running:
            place_next()
    finally:
        stop.set()
        threads.shutdown(cancel_futures=True)
        for f, outcome in (item for request, _ in running for item in request.arrived):
            if isinstance(outcome, Path):
                _give_up(f, outcome)
    return problems
