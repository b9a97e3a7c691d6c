"""Hashing and uploading the content of local files."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import io
import json
import logging
import os
import stat
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from concurrent import futures  # ThreadPoolExecutor cannot be imported once the main thread has ended
from typing import IO, Callable, NamedTuple

from . import compress
from .errors import InvalidRequest, Unavailable
from .transport import Transport, route

log = logging.getLogger("entropy_fabric")

BATCH = 1000  # items of one call
UPLOADERS = 4  # requests at a time
RESUMABLE = 8 << 20  # bytes from which an upload continues where it broke off


class Blob(NamedTuple):
    """Content to upload."""

    sha256: str
    size: int
    local: str  # its file, or the directory that it was made from
    content: Callable[[], bytes] | None = None  # None: that of the file
    may_grow: bool = False  # it is a project's file, whose first bytes are the content


def _changed(local: str) -> InvalidRequest:
    return InvalidRequest(f"the input {local} changed during the upload", "submit again when nothing is writing to it", "invalid")


def _unreadable(local: str, e: OSError) -> InvalidRequest:
    return InvalidRequest(f"the input {local} cannot be read: {e.strerror or e}", "submit again when the file is readable", "invalid")


@functools.lru_cache(maxsize=128)
def _note_growth(local: str, size: int) -> None:
    """The cache keeps each read of the file from repeating the note."""
    log.warning("%s is still being written, and is shipped at the size that it had (%d bytes)", local, size)


def _check_size(blob: Blob, f: IO[bytes]) -> None:
    size = f.seek(0, os.SEEK_END)
    if blob.may_grow and size > blob.size:
        _note_growth(blob.local, blob.size)
    elif size != blob.size:
        raise _changed(blob.local)


def _pieces(local: str, f: IO[bytes], size: int) -> Iterator[bytes]:
    """Yields exactly the next size bytes of a file."""
    while size:
        piece = f.read(min(size, 1 << 16))
        if not piece:
            raise _changed(local)
        size -= len(piece)
        yield piece


def _hash(local: str, size: int) -> str:
    """Returns the hash of a file's first bytes."""
    digest = hashlib.sha256()
    with open(local, "rb", buffering=0) as f:
        for piece in _pieces(local, f, size):
            digest.update(piece)
    return digest.hexdigest()


def _growing_file(local: str) -> Blob:
    """Hashes a file that is being written, at its current size. Two reads must agree, or it is being overwritten."""
    try:
        size = os.stat(local).st_size
        sha256 = _hash(local, size)
        if _hash(local, size) != sha256:
            raise _changed(local)
    except OSError as e:
        raise _unreadable(local, e) from None
    _note_growth(local, size)
    return Blob(sha256, size, local, may_grow=True)


def read_small(files: Iterable[Blob]) -> bytes:
    """Returns the contents of files, joined, if they still have their hashes."""
    parts = []
    for file in files:
        try:
            with open(file.local, "rb") as f:
                parts.append(f.read(file.size))
                _check_size(file, f)
        except OSError as e:
            raise _unreadable(file.local, e) from None
        if hashlib.sha256(parts[-1]).hexdigest() != file.sha256:
            raise _changed(file.local)
    return b"".join(parts)


def _cache_directory() -> str:
    """Returns where the command line keeps its hashes."""
    if sys.platform == "darwin":
        base = os.path.expanduser("~/Library/Caches")
    else:
        base = os.environ.get("LocalAppData" if os.name == "nt" else "XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    return os.path.join(base, "entropy", "hashes")


def _stat(local: str) -> os.stat_result:
    """Is like os.stat, but opens a regular file first. NFS refreshes a file's attributes only
    then, so it could otherwise miss an edit from another host."""
    info = os.stat(local)
    if not stat.S_ISREG(info.st_mode):
        return info
    with open(local, "rb", buffering=0):
        return os.stat(local)  # on Windows, fstat gives other values


def _stamp(info: os.stat_result) -> str:
    return f"{info.st_dev:x} {info.st_ino:x} {info.st_size:x} {info.st_mtime_ns:x} {info.st_ctime_ns:x} "


class Hashes:
    """Remembers the hashes below one path between runs. Losing them costs only time. Without a
    path it remembers nothing."""

    def __init__(self, path: str = "") -> None:
        self._file = path and os.path.join(_cache_directory(), hashlib.sha256(os.fsencode(path)).hexdigest()[:32])
        self._began = time.time_ns()
        self._old: dict[str, str] = {}
        self._used: dict[str, str] = {}

    def __enter__(self) -> Hashes:
        with contextlib.suppress(OSError, ValueError), open(self._file, encoding="utf-8") as f:
            self._old = {line[65:-1]: line[:64] for line in f if line[64:65] == " " and line[-1] == "\n"}
        return self

    def __exit__(self, *_: object) -> None:
        if not self._file or self._used.keys() <= self._old.keys():
            return
        with contextlib.suppress(OSError):
            os.makedirs(os.path.dirname(self._file), 0o700, exist_ok=True)
            handle, name = tempfile.mkstemp(prefix="new-", dir=os.path.dirname(self._file))
            with os.fdopen(handle, "w", encoding="utf-8", newline="\n") as f:
                f.writelines(f"{sha256} {key}\n" for key, sha256 in self._used.items())
            os.replace(name, self._file)

    def of(self, key: str, compute: Callable[[], str]) -> str:
        """Returns the hash that is remembered under a key, or computes it."""
        self._used[key] = self._old.get(key) or compute()
        return self._used[key]

    def of_file(self, local: str, info: os.stat_result) -> str:
        """Returns the hash of a file. One that has just changed is not remembered, since it might
        change again within the same tick of the file system's clock."""
        def compute() -> str:
            try:
                sha256 = _hash(local, info.st_size)
                if _stamp(os.stat(local)) != _stamp(info):
                    raise _changed(local)
            except OSError as e:
                raise _unreadable(local, e) from None
            return sha256

        last = max(info.st_mtime_ns, info.st_ctime_ns)
        settled = self._began - last > (50_000_000 if last % 1_000_000_000 else 2_000_000_000)
        return self.of(_stamp(info), compute) if settled else compute()


def upload(transport: Transport, blobs: Iterable[Blob]) -> None:
    """Ships the contents that the control plane does not have yet, each once."""
    contents = {b.sha256: b for b in blobs}
    hashes = sorted(contents)
    for i in range(0, len(hashes), BATCH):
        missing = transport.call("POST", "/v1/blobs/missing", {"sha256": hashes[i:i + BATCH]})["sha256"] or ()
        pool = None
        try:
            started = []
            for sha256 in missing:
                try:
                    pool = pool or futures.ThreadPoolExecutor(UPLOADERS)
                    started.append(pool.submit(_upload_one, transport, contents[sha256]))
                except RuntimeError:  # there are too many threads, or the interpreter is exiting
                    _upload_one(transport, contents[sha256])
            for each in started:
                each.result()
        finally:
            if pool:
                pool.shutdown(wait=False, cancel_futures=True)


def _upload_one(transport: Transport, blob: Blob) -> None:
    reached = [0]
    transport.repeat(lambda: _put(transport, blob, reached), progress=lambda: reached[0])


def _put(transport: Transport, blob: Blob, reached: list[int]) -> None:
    """Uploads a blob once, and records in reached[0] how far it got."""
    generated = blob.content and blob.content()
    try:
        with open(blob.local, "rb") if generated is None else io.BytesIO(generated) as f:
            _check_size(blob, f)
            try:
                if blob.size < RESUMABLE:
                    _send(transport, route("/v1/blobs/{}", blob.sha256), blob, f, 0, None)
                else:
                    _resume(transport, blob, f)
            finally:
                reached[0] = f.tell() if blob.size >= RESUMABLE else 0
    except InvalidRequest as e:
        raise e if e.code == "too_large" else _changed(blob.local) from None
    except OSError as e:
        raise _unreadable(blob.local, e) from None


def _resume(transport: Transport, blob: Blob, f: IO[bytes]) -> None:
    """Uploads what has not arrived yet."""
    def send(offset: int) -> int:
        answer = _send(transport, route("/v1/uploads/{}", blob.sha256), blob, f, offset, {"size": blob.size, "offset": offset})
        return int(json.loads(answer)["size"])

    arrived = send(blob.size)
    if arrived < blob.size and send(arrived) < blob.size:
        raise Unavailable(f"the upload of {blob.local} was interrupted", "repeat it", "unavailable")


def _send(transport: Transport, path: str, blob: Blob, f: IO[bytes], offset: int, query: dict[str, int] | None) -> bytes:
    f.seek(offset)
    size = blob.size - offset
    head, body = {"Content-Type": "application/octet-stream"}, _pieces(blob.local, f, size)
    if transport.compresses and compress.shrinks(f, size):
        head["Content-Encoding"], head["Entropy-Decoded-Length"], body = compress.ENCODING, str(size), compress.encode(body)
    else:
        head["Content-Length"] = str(size)
    with transport.open("PUT", path, body, query, head) as answer:
        return answer.read()
