"""Files and directories of this machine that a job finds in its working directory."""

from __future__ import annotations

import hashlib
import os
import threading
import time
from typing import Any, Dict, Iterable, List, NamedTuple, Tuple

from .errors import InvalidRequest
from .transport import Transport, route

MAX_INPUTS = 10_000
BATCH = 1000  # items of one call


class InputFile(NamedTuple):
    """One file, or an empty directory."""

    local: str
    path: str  # as the job sees it
    sha256: str = ""  # "" for a directory
    size: int = 0
    mode: int = 0

    def spec(self) -> Dict[str, Any]:
        """Returns the file as a job's specification names it."""
        if not self.sha256:
            return {"path": self.path, "dir": True}
        return {"path": self.path, "sha256": self.sha256, "size": self.size, "mode": self.mode}


def gather(paths: Iterable["str | os.PathLike[str]"]) -> List[InputFile]:
    """Finds and hashes what the paths name. A file keeps its own name; a directory comes
    with all that is below it, under its own name."""
    files: List[InputFile] = []
    for path in paths:
        local = os.path.abspath(os.fspath(path))
        try:
            _walk(local, os.path.basename(local), files)
        except OSError as e:
            raise InvalidRequest("the input %s cannot be read: %s" % (path, e.strerror or e), "specify a readable local file or directory", "invalid") from None
    return files


def _walk(local: str, name: str, files: List[InputFile]) -> None:
    if len(files) >= MAX_INPUTS:
        raise InvalidRequest("there are more than %d input files" % MAX_INPUTS, "pack them into an archive", "invalid")
    if os.path.isfile(local):
        files.append(_hash(local, name))
    elif not os.path.isdir(local):
        os.stat(local)  # says what is wrong with it, if it is not there
        raise InvalidRequest("the input %s is neither a file nor a directory" % local, "pass the path of the link's target instead", "invalid")
    else:
        entries = sorted(os.listdir(local))
        if not entries:
            files.append(InputFile(local, name))
        for entry in entries:
            below = os.path.join(local, entry)
            if os.path.islink(below) and os.path.isdir(below):  # it may lead back here
                raise InvalidRequest("the input %s is a link to a directory" % below, "pass the path of the link's target instead", "invalid")
            _walk(below, name + "/" + entry, files)


# A sweep submits hundreds of jobs with the same inputs: each file is read once for as
# long as its state on disk is the same. One that has just changed is not remembered, since
# it might change again within the same tick of the file system's clock.
_known: Dict[Tuple[int, ...], str] = {}
_lock = threading.Lock()


def _hash(local: str, name: str) -> InputFile:
    with open(local, "rb") as f:
        info = os.fstat(f.fileno())
        state = info.st_dev, info.st_ino, info.st_size, info.st_mtime_ns, info.st_ctime_ns
        with _lock:
            known = _known.get(state)
        if known is None:
            digest = hashlib.sha256()
            for piece in iter(lambda: f.read(1 << 20), b""):
                digest.update(piece)
            known = digest.hexdigest()
            if time.time() - max(info.st_mtime, info.st_ctime) > 2:
                with _lock:
                    if len(_known) >= MAX_INPUTS:
                        _known.clear()
                    _known[state] = known
    return InputFile(local, name, known, info.st_size, info.st_mode & 0o777)


def upload(transport: Transport, files: Iterable[InputFile]) -> None:
    """Ships the contents that the control plane does not have yet, each once."""
    contents = {f.sha256: f for f in files if f.sha256}
    hashes = sorted(contents)
    for i in range(0, len(hashes), BATCH):
        missing = transport.call("POST", "/v1/blobs/missing", {"sha256": hashes[i:i + BATCH]})["sha256"]
        for sha256 in missing or ():
            transport.repeat(lambda f=contents[sha256]: _put(transport, f))


def _put(transport: Transport, file: InputFile) -> None:
    head = {"Content-Type": "application/octet-stream", "Content-Length": str(file.size)}
    try:
        with open(file.local, "rb") as f:
            if os.fstat(f.fileno()).st_size != file.size:
                raise InvalidRequest("its size changed")
            with transport.open("PUT", route("/v1/blobs/{}", file.sha256), f, headers=head) as answer:
                answer.read()
    except InvalidRequest as e:
        if e.code == "too_large":
            raise
        raise InvalidRequest("the input %s changed during the upload" % file.local, "submit again when nothing is writing to it", "invalid") from None
    except OSError as e:
        raise InvalidRequest("the input %s cannot be read: %s" % (file.local, e), "submit again when the file is readable", "invalid") from None
