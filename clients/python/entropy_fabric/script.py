"""Pickles calls for an interpreter that keeps the script's global variables and class attributes.

cloudpickle sends those with every call, and an interpreter keeps the first copy of each. When the script
changes any of them, a new generation begins, and the interpreter drops them all; see ``runner.Variables``."""

from __future__ import annotations

import dis
import functools
import hashlib
import io
import logging
import pickle
import sys
import types
from typing import Any, NamedTuple

from . import ndarrays, runner
from .content import Blob
from .errors import InvalidRequest

log = logging.getLogger("entropy_fabric")

REHASHED = 64 << 10  # bytes of the initializer's largest variable that every call checks for changes in place
WARN_AT = 10  # the generation at which the pool warns
CACHED: Any = type(functools.cache(abs))
_UNDEFINED = object()
_classes: set[type] = set()  # those of the script that were sent; a result may refer to one without defining it


class Variable(NamedTuple):
    """The object that a name was bound to, with the hash and the size of its pickle."""

    value: Any
    version: bytes = b""
    size: int = 0


class Generation:
    """The variables that calls have used since the script last changed one. It is not thread-safe."""

    def __init__(self, number: int = 0) -> None:
        self.number = number
        self._sent: dict[tuple[type | None, str], Variable] = {}
        self._names: dict[type, set[str]] = {}
        self._rehashed: list[tuple[type | None, str]] = []

    def add(self, pickler: Any, initializer: bool = False) -> None:
        """Records the variables of a pickled call."""
        self._sent.update(pickler.sent)
        self._names.update({cls: _attribute_names(cls) for cls in {cls for cls, _ in pickler.sent} if cls is not None})
        if initializer:
            self._rehashed = [key for key, variable in pickler.sent.items() if 0 < variable.size <= REHASHED and key[1] != "_abc_impl"]

    def successor(self, pickler: Any) -> Generation | None:
        """Returns the next generation if a pickled call needs one. Refuses one that would rewind a random generator."""
        if not (name := self._changed(pickler)):
            return None
        generator = next((key[1] for key, old in self._sent.items() if _is_generator(old.value) and pickler.sent.get(key) == old), None)
        if generator:
            raise InvalidRequest(f"the script has changed {name}, so the random generator {generator} would repeat its numbers",
                                 "create the generator in the call, from a seed that is an argument", "invalid")
        if self.number + 1 == WARN_AT:
            log.warning("the script keeps changing variables that calls use, such as %s. Each change resets all their variables, "
                        "including random generators, and repeats any initializer; pass such a value as an argument", name)
        return Generation(self.number + 1)

    def _changed(self, pickler: Any) -> str | None:
        for key, old in self._sent.items():
            new = pickler.sent.get(key) or Variable(_lookup(*key), old.version)
            if new.value is not old.value or new.version != old.version:
                return key[1]
        for key in self._rehashed:
            if key not in pickler.sent and pickler.hash(self._sent[key].value)[0] != self._sent[key].version:
                return key[1]
        return next((cls.__name__ for cls, names in self._names.items() if _attribute_names(cls) != names), None)


def _is_generator(value: Any) -> bool:
    kind = type(value)
    return kind.__name__ in ("Random", "RandomState", "Generator") and kind.__module__.startswith(("random", "numpy.random", "torch._C"))


def _lookup(cls: type | None, name: str) -> Any:
    return vars(sys.modules["__main__"] if cls is None else cls).get(name, _UNDEFINED)


def _attribute_names(cls: type) -> set[str]:
    return {name for name in list(vars(cls)) if not name.startswith(("__slotnames", "__annotat"))}  # those appear on first use


@functools.lru_cache(1024)
def _global_names(code: types.CodeType) -> set[str]:
    names = {step.argval for step in dis.get_instructions(code) if step.opname.endswith("_GLOBAL")}
    return names.union(*(_global_names(inner) for inner in code.co_consts if isinstance(inner, types.CodeType)))


def is_unimportable(obj: Any) -> bool:
    """Reports whether a function or class belongs to the script, or is local."""
    return obj.__module__ == "__main__" or "<" in getattr(obj, "__qualname__", "")


def with_cached_functions(base: Any) -> type[pickle.Pickler]:
    """Returns a subclass of cloudpickle's pickler, which itself sends only the name of a function with ``functools.lru_cache``."""

    class Pickler(base):  # type: ignore[misc]
        def reducer_override(self, obj: Any) -> Any:
            """Sends such a function with an empty cache."""
            if type(obj) is not CACHED or not is_unimportable(obj):
                return base.reducer_override(self, obj)
            attributes = dict(vars(obj))
            return runner.cached, (attributes.pop("__wrapped__"), attributes.pop("cache_parameters")()), attributes

    return Pickler


def versioning(base: Any, whole_results: bool) -> type[pickle.Pickler]:
    """Returns a subclass of a pickler. With ``whole_results``, results define the script's classes, so another process can read them."""
    script = vars(sys.modules["__main__"])

    def reduce(pickler: Any, obj: Any) -> tuple[Any, bool]:
        """Returns how to pickle an object, and whether it is a function or class of the script."""
        reduced = _shared_state(obj) or base.reducer_override(pickler, obj)
        if reduced is NotImplemented or len(reduced) < 6:
            return reduced, False
        if isinstance(obj, type):
            return reduced, obj.__module__ == "__main__" and "<" not in obj.__qualname__
        return reduced, obj.__globals__ is script

    class Hashing(base):  # type: ignore[misc]
        array_bytes = 0

        def reducer_override(self, obj: Any) -> Any:
            """Leaves out the variables, which have versions of their own."""
            if ndarrays.is_large(obj):
                self.array_bytes += obj.nbytes
                return (ndarrays.loop_arrays.get() or ndarrays.ArrayFiles()).reduce(obj, {})
            reduced, own = reduce(self, obj)
            if not own:
                return reduced
            if isinstance(obj, type):
                return str, (str(id(obj)),)
            attributes, slots = reduced[2]
            return list, (), (obj.__code__, attributes, {**slots, "__globals__": None, "_cloudpickle_submodules": None})

    class Versioning(base):  # type: ignore[misc]
        def __init__(self, *args: Any) -> None:
            super().__init__(*args)
            self.sent: dict[tuple[type | None, str], Variable] = {}  # by class, or None for a global variable, and name
            self.arrays: dict[str, Blob] = {}

        def hash(self, value: Any) -> tuple[bytes, int]:
            """Returns the hash and the size of a value."""
            hashed, sizes = hashlib.sha256(), []

            def write(data: bytes) -> None:
                hashed.update(data)
                sizes.append(len(data))

            pickler = Hashing(types.SimpleNamespace(write=write), runner.PROTOCOL)
            pickler.dump(value)
            return hashed.digest(), sum(sizes) + pickler.array_bytes

        def reducer_override(self, obj: Any) -> Any:
            """Has the runner restore the script's functions and classes, and a loop's arrays."""
            if (loop := ndarrays.loop_arrays.get()) and ndarrays.is_large(obj) and len(self.arrays) < ndarrays.PER_JOB:
                return loop.reduce(obj, self.arrays)
            reduced, own = reduce(self, obj)
            if not own:
                return reduced
            make, args, (attributes, slots), _, _, fill = reduced
            cls, values = (obj, attributes) if isinstance(obj, type) else (None, slots["__globals__"])
            for name, value in values.items():
                if (cls, name) not in self.sent:
                    self.sent[cls, name] = Variable(value if cls is None else _lookup(cls, name), *self.hash(value))
            if isinstance(obj, type):
                _classes.add(obj)
                return make, args, (fill, attributes, slots, whole_results), None, None, runner.fill_class
            self.sent.update({(None, name): Variable(_UNDEFINED) for name in _global_names(obj.__code__) if name not in script})
            ids = {name: id(value) for name, value in values.items()}  # the generation holds the values, so no ID is reused
            return runner.make_function, (make, *args), (fill, attributes, slots, ids), None, None, runner.fill_function

    return Versioning


def _shared_state(obj: Any) -> Any:
    """Returns how to pickle an object whose plain copy would silently give wrong results, or None."""
    kind = type(obj)
    if kind is types.MethodType or kind is types.BuiltinMethodType:  # after "from random import random", all would draw the same numbers
        for module in map(sys.modules.get, ("random", "numpy.random")):
            if module and vars(module).get(name := getattr(obj, "__name__", "")) is obj:
                return runner.imported, (module.__name__, name)
    elif kind.__name__ == "memmap" and kind.__module__ == "numpy" and obj.mode in ("r+", "w+"):  # writes would not reach the file
        return runner.read_only, (sys.modules["numpy"].asarray(obj),)
    return None


class _ResultUnpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        found = super().find_class(module, name)
        if name == "_class_setstate" and module.startswith("cloudpickle"):
            return lambda cls, state: cls if cls in _classes else found(cls, state)
        return found


def load_result(pickled: bytes) -> Any:
    """Unpickles a result. It keeps cloudpickle from replacing the attributes of the script's classes with the job's."""
    return _ResultUnpickler(io.BytesIO(pickled)).load()
