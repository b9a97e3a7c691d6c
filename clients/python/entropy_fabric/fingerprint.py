"""Names a pool's call by its content, so that each attempt of an actor finds the same job."""

from __future__ import annotations

import hashlib
import io
import os
import pickle
import types
from pathlib import PurePath
from typing import Any, TypeVar

from .content import Blob
from .runner import PROTOCOL

# The control plane leaves the same names out of a child's inputs.
_CACHES = {b"__pycache__", b".pytest_cache", b".mypy_cache", b".ruff_cache", b".ipynb_checkpoints", b".DS_Store"}


def project_fingerprint(manifest: Blob) -> str:
    """Returns a hash of the names and content of a tree's files, without caches."""
    assert manifest.content
    hashed = hashlib.sha256()
    for line in manifest.content().split(b"\n"):
        if line.startswith(b"f "):
            _, _, _, content, _, _, path = line.split(b" ", 6)
        elif line.startswith((b"d ", b"l ")):
            path, _, content = line[2:].partition(b"\0")
        else:
            continue
        if _CACHES.isdisjoint(path.split(b"/")):
            hashed.update(b"%c %s\0%s\n" % (line[0], path, content))
    return hashed.hexdigest()


def fingerprint(value: Any, pickler: type[pickle.Pickler]) -> str:
    """Returns a hash of a value's pickle, without what differs from one attempt to the next: the
    order of sets, the attempt's directory, and the random IDs that cloudpickle gives to classes."""
    return _Hasher(pickler).hash(value)


def _attempt_directories() -> tuple[str, ...]:
    """Returns each spelling of the attempt's directory, with a final slash."""
    name = f"/{os.environ.get('ENTROPY_ASSIGNMENT_ID')}/"
    above, found, _ = os.environ.get("ENTROPY_ARTIFACT_DIR", "").partition(name)
    return (above + name, os.path.realpath(above + name) + "/") if found else ()


class _Hasher:
    """Hashes one value, and then the definitions of the classes that travel with it."""

    def __init__(self, pickler: type[pickle.Pickler]) -> None:
        self._pickler = type("CanonicalPickler", (pickler,), {"persistent_id": self._stable})
        self._reduce: Any = getattr(pickler(io.BytesIO(), PROTOCOL), "reducer_override", lambda _: NotImplemented)
        self._directories = _attempt_directories()
        self._entered: list[int] = []  # the sets that are being hashed; a member may refer to its set
        self._names: dict[int, str | None] = {}  # by class; None for one that a job imports
        self._classes: list[tuple[type, Any]] = []  # the others, with their definitions
        self._in_class = False

    def hash(self, value: Any) -> str:
        whole = self._digest(value)
        self._in_class = True
        classes = sorted(self._digest(entry) for entry in self._classes)  # the list grows meanwhile
        return self._digest([whole, classes]) if classes else whole

    def _digest(self, obj: Any) -> str:
        hashed = hashlib.sha256()
        self._pickler(types.SimpleNamespace(write=hashed.update), PROTOCOL).dump(obj)
        return hashed.hexdigest()

    def _below_attempt(self, path: str) -> str:
        return next(path[len(directory) :] for directory in self._directories if path.startswith(directory))

    def _stable(self, obj: Any) -> Any:
        """Returns what stands for an object in the hash, or None for its pickle."""
        kind = type(obj)
        if kind is str and obj.startswith(self._directories):
            return f"path {self._below_attempt(obj)}"
        # A result that holds a class replaces its attributes with copies. A pickle would show which equal constants they share.
        if self._in_class and (kind is str or kind is bytes):
            return f"{kind.__name__} {hashlib.sha256(obj if kind is bytes else obj.encode('utf-8', 'surrogatepass')).hexdigest()}"
        if self._in_class and kind is tuple:
            return list(obj)
        if isinstance(obj, PurePath) and f"{obj}/".startswith(self._directories):  # it is pickled name by name
            return f"{kind.__name__} {self._below_attempt(f'{obj}/')}"
        if kind is set or kind is frozenset:
            return self._set(obj)
        if kind is TypeVar:
            return "TypeVar", repr(obj), obj.__bound__, obj.__constraints__
        return self._class(obj) if issubclass(kind, type) else None

    def _set(self, obj: Any) -> str:
        if id(obj) in self._entered:
            return f"enclosing set {self._entered.index(id(obj))}"
        self._entered.append(id(obj))
        members = sorted(self._stable(member) or repr(member) if type(member) in (str, int) else self._digest(member) for member in obj)
        self._entered.pop()
        return f"{type(obj).__name__} {members}"

    def _class(self, cls: type) -> str | None:
        if id(cls) not in self._names:
            reduced, name = self._reduce(cls), None
            if reduced is not NotImplemented and len(reduced) > 2:
                name = f"class {cls.__qualname__} {sum(other.__qualname__ == cls.__qualname__ for other, _ in self._classes)}"
                self._classes.append((cls, _definition(cls, reduced)))
            self._names[id(cls)] = name
        return self._names[id(cls)]


def _definition(cls: type, reduced: Any) -> Any:
    """Returns what cloudpickle stores of a class, without its random ID and what Python derives from the rest."""
    (*arguments, _random_id, extra), (attributes, slots) = reduced[1:3]
    attributes = {"__annotations__": {}, **attributes, "__slotnames__": None}  # both appear on first use
    attributes.pop("__annotations_cache__", None)  # so does this, from Python 3.14
    attributes.pop("__classdictcell__", None)  # a NamedTuple's second copy of its attributes, from Python 3.14
    attributes["__module__"] = cls.__module__  # cloudpickle omits it while a base has the same object
    attributes["_abc_impl"] = frozenset(attributes.get("_abc_impl", ()))
    if "__dataclass_fields__" in attributes and str(cls.__doc__).startswith(cls.__name__ + "("):
        attributes["__doc__"] = None  # it shows the defaults, with their addresses and paths
    return arguments, extra, sorted(attributes.items()), slots
