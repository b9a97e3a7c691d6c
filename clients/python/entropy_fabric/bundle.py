"""This library as one input file, so that workers need not have it installed."""

from __future__ import annotations

import functools
import hashlib
import importlib.util
import io
import marshal
import os
import pkgutil
import sys
import zipfile
from types import CodeType
from typing import Any

from .content import Blob

NAME = ".entropy_fabric.zip"
# Code from Python 3.14 has slice constants, which need format 5. In older versions, formats after 2 vary between runs.
_MARSHAL_FORMAT = marshal.version if sys.version_info >= (3, 14) else 2


def add_library(spec: dict[str, Any]) -> list[Blob]:
    """Lets a job import this library, and returns the content to upload."""
    if not spec.get("command") or spec.get("cwd") or spec.get("image"):  # cwd moves the inputs; an image has its own PYTHONPATH
        return []
    blob = Blob(hashlib.sha256(_archive()).hexdigest(), len(_archive()), NAME, _archive)
    spec.setdefault("inputs", []).append({"path": NAME, "sha256": blob.sha256, "size": blob.size, "mode": 0o644})
    env = spec.setdefault("env", {})
    env["PYTHONPATH"] = ":".join(filter(None, (env.get("PYTHONPATH"), NAME)))
    return [blob]


@functools.cache
def _archive() -> bytes:
    """Includes bytecode, so that a runner compiles nothing. Other versions of Python use the source."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for module in ["__init__", *sorted(m.name for m in pkgutil.iter_modules([os.path.dirname(__file__)]))]:
            path, source = f"entropy_fabric/{module}.py", pkgutil.get_data(__name__, f"{module}.py") or b""
            header = importlib.util.MAGIC_NUMBER + b"\1\0\0\0" + importlib.util.source_hash(source)  # unchecked, see PEP 552
            code = marshal.dumps(_canonical(compile(source, path, "exec", dont_inherit=True, optimize=0)), _MARSHAL_FORMAT)
            for name, data in (path, source), (path + "c", header + code):
                archive.writestr(zipfile.ZipInfo(name), data, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()


def _canonical(constant: Any) -> Any:
    """Makes code marshal to the same bytes in every process, so that defining a kind again does not change it."""
    if isinstance(constant, CodeType):
        return constant.replace(co_consts=_canonical(constant.co_consts))
    if isinstance(constant, frozenset):  # unordered before Python 3.11; bytecode only searches or iterates such a constant
        constant = tuple(sorted(constant, key=repr))
    if isinstance(constant, tuple):
        return tuple(map(_canonical, constant))
    return sys.intern(constant) if isinstance(constant, str) else constant  # format 5 records whether a string is interned
