"""A directory as a content-addressed tree: a manifest, packs of small files, and large files.

The format and the rules are those of the command line, so both upload the same content."""

from __future__ import annotations

import functools
import hashlib
import itertools
import logging
import os
from typing import Any

from . import _checkout, fetched_packs
from .content import Blob, Hashes, _growing_file, read_small
from .errors import InvalidRequest
from .fetched_packs import LARGE_FILE as LARGE_FILE
from .fetched_packs import MAX_PACK as MAX_PACK
from .listing import Entry as Entry
from .listing import Links as Links
from .listing import Listing, _invalid
from .omissions import MAX_ENTRIES as MAX_ENTRIES

log = logging.getLogger("entropy_fabric")

MAX_MANIFEST = 64 << 20
PACK_WEIGHT, FILE_WEIGHT = 512 << 10, 2 << 10
SURPRISING_BYTES, SURPRISING_FILES = 500 << 20, 50_000


class Tree(Listing):
    """A listed project or input directory, in which every ignored file is decided."""

    def __init__(self, directory: str | os.PathLike[str], project: bool, links: Links | None = None) -> None:
        super().__init__(directory, project, links)
        self.omissions.check_decided({e.path for e in self.entries})

    def find(self, name: str) -> int | None:
        """Returns the index of the entry that a job sees under a name. A name below a link stands for that link."""
        if not self.project:
            top, _, name = name.partition("/")
            if top != self.name:
                return None
        return next((i for i, e in enumerate(self.entries) if e.path == name or e.kind == "l" and name.startswith(e.path + "/")), None)

    def seal(self) -> tuple[dict[str, Any], list[Blob]]:
        """Hashes the files. Returns how a job names the tree, and the blobs that it consists of."""
        files = [(e, e.info) for e in self.entries if e.info]
        size = sum(info.st_size for _, info in files)
        if self.project:
            large = size >= SURPRISING_BYTES or len(files) >= SURPRISING_FILES
            log.log(
                logging.WARNING if large else logging.INFO,
                "project %s: %d files, %.1f MiB%s",
                self.local,
                len(files),
                size / (1 << 20),
                "; list what the job does not need in .entropyignore" if large else "",
            )
        with Hashes(self._root) as hashes:
            lines, packs = self._pack(hashes)
            blobs = [_blob(self.local, pack, hashes) for pack in packs]
        text = "".join(["entropy-tree 1\n", *(f"b {b.sha256} {b.size}\n" for b in blobs), *lines]).encode("utf-8", "surrogateescape")
        if len(text) > MAX_MANIFEST:
            raise _invalid(f"the list of files in {self.local} is larger than {MAX_MANIFEST >> 20} MiB", "pack some into an archive")
        manifest = Blob(hashlib.sha256(text).hexdigest(), len(text), self.local, lambda: text)
        named = {"path": self.name, "tree": manifest.sha256, "files": len(files), "size": sum(b.size for b in blobs)}
        if self.project:
            modified = (e.info.st_mtime_ns if e.info else e.modified for e in self.entries if e.kind != "l")
            times = "".join(["entropy-times 1\n", *(f"{min(t, 2**63 - 1)}\n" for t in modified)]).encode()
            blobs.append(Blob(hashlib.sha256(times).hexdigest(), len(times), self.local, lambda: times))
            named["times"] = blobs[-1].sha256
            git = _checkout.describe(self._root)
            if git:
                named["git_describe"] = git
        return named, [manifest, *blobs]

    def _file(self, hashes: Hashes, local: str, info: os.stat_result) -> Blob:
        """Hashes a file. If a project's file has changed since it was listed, it is taken as it is now."""
        try:
            return Blob(hashes.of_file(local, info), info.st_size, local, may_grow=self.project)
        except InvalidRequest:
            if not self.project:
                raise
        return _growing_file(local)

    def _pack(self, hashes: Hashes) -> tuple[list[str], list[list[Blob]]]:
        """Returns the manifest's entries, and the files of each blob."""
        files = {i: self._file(hashes, e.local, e.info) for i, e in enumerate(self.entries) if e.info is not None}
        packs = _divide(files)
        places: dict[int, tuple[int, int]] = {}  # the blob and the offset of each file
        for blob, pack in enumerate(packs):
            offsets = itertools.accumulate((files[i].size for i in pack), initial=0)
            places.update((i, (blob, offset)) for i, offset in zip(pack, offsets))
        lines: list[str] = []
        for i, e in enumerate(self.entries):
            if i in files:
                blob, offset = places.get(i, (-1, 0))
                lines.append(f"f {e.mode:o} {files[i].size} {files[i].sha256} {blob} {offset} {e.path}\n")
            else:
                lines.append(f"d {e.path}\n" if e.kind == "d" else f"l {e.path}\0{e.local}\n")
        return lines, [[files[i] for i in pack] for pack in packs]


def _divide(files: dict[int, Blob]) -> list[list[int]]:
    """Returns the indexes of the files in each blob. A new pack ends where a file's hash says so, so an edit changes one pack only."""
    packs = list(fetched_packs.matching(files))
    packed = {i for pack in packs for i in pack}
    current: list[int] = []
    filled = 0
    for i, file in files.items():
        if file.size >= LARGE_FILE:
            packs.append([i])
        elif file.size and i not in packed:
            if not current or filled + file.size > MAX_PACK:
                current, filled = [], 0
                packs.append(current)
            current.append(i)
            filled += file.size
            if int(file.sha256[:8], 16) % PACK_WEIGHT < file.size + FILE_WEIGHT:
                current = []
    return packs


def _blob(directory: str, files: list[Blob], hashes: Hashes) -> Blob:
    if len(files) == 1:
        return files[0]
    content = functools.partial(read_small, files)
    key = hashlib.sha256("".join(f.sha256 for f in files).encode()).hexdigest()
    return Blob(hashes.of(key, lambda: hashlib.sha256(content()).hexdigest()), sum(f.size for f in files), directory, content)
