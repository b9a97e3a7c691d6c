"""Finds the packs that a fetch has remembered, to ship their files in the same packs. See internal/files/snapshot/fetched_packs.go."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from .content import Blob, _cache_directory

LARGE_FILE = 1 << 20  # bytes from which a file is not packed
MAX_PACK = 4 << 20


def _path() -> Path:
    return Path(_cache_directory(), "fetched-packs")


def _key(local: str, sha256: str) -> str:
    return hashlib.sha256(os.fsencode(sha256 + local)).hexdigest()[:16]


def matching(files: Mapping[int, Blob]) -> Iterator[list[int]]:
    """Yields the remembered packs that can be built from some files, as their indexes. Newer packs come first, and no file is in two."""
    try:
        lines = _path().read_bytes().decode("ascii", "replace").split("\n")
    except OSError:
        return
    unpacked = {_key(f.local, f.sha256): i for i, f in files.items() if 0 < f.size < LARGE_FILE}
    for line in reversed(lines):
        keys = dict.fromkeys(line.split())
        if keys and all(key in unpacked for key in keys) and sum(files[unpacked[key]].size for key in keys) <= MAX_PACK:
            yield [unpacked.pop(key) for key in keys]
