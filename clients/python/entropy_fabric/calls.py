"""Turns a pool's calls into submissions."""

from __future__ import annotations

import base64
import contextvars
import functools
import hashlib
import importlib
import json
import os
import pickle
import pkgutil
import shutil
import sys
import threading
import types
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from . import environment, runner
from .attempt import POOL_LABEL, STABLE, WORK_LABEL, child_key
from .content import Blob, upload
from .errors import InvalidRequest
from .fingerprint import fingerprint, project_fingerprint
from .ids import new_id
from .layout import Layout
from .pathcheck import PathCheck
from .pieces import SMALLEST, Pieces, blob_of
from .script import CACHED, Generation, is_unimportable, versioning, with_cached_functions
from .spec import _several, retry_policy, submission

if TYPE_CHECKING:
    from .client import Client

Call = tuple[tuple[Any, ...], dict[str, Any]]

RUNNER = "entropy-runner.py"
# The runner of release 0.3.0 is part of the keys that its actors gave their calls, so it stands for every later one.
_RUNNER_IN_KEYS = Blob("4aadb755ed64b1c3ec1d31b5addff20c7bc281f1efbf3e0f4ab188120599e644", 2425, RUNNER)
_ENVIRONMENT = "project", "setup", "image"
_OWN_FILES = RUNNER, runner.CALL, runner.DATA, runner.INITIALIZER
_MAX_LABELS = 64
_NEED_A_PROCESS = "image", "actor", "persistent", "checkpoint", "artifacts"  # keywords that exclude reuse


class Options(NamedTuple):
    """The keywords of ``Client.pool`` that are not those of a job."""

    fresh: bool = False  # each job has a new interpreter
    shared: bool = False  # reuse=True: calls share their working directory, and small ones need no files
    max_workers: int | None = None
    initializer: Callable[..., object] | None = None
    initargs: tuple[Any, ...] = ()
    max_tasks_per_child: int | None = None
    print_output: bool = False
    retry_on: tuple[type[Exception], ...] = ()

    def check(self) -> None:
        """Raises an error if the options are invalid."""
        for name in ("max_workers", "max_tasks_per_child"):
            value = getattr(self, name)
            if value is not None and (not isinstance(value, int) or value < 1):
                raise ValueError(f"{name} must be an integer of at least 1")
            if value is not None and self.fresh:
                raise TypeError(f"{name} needs a pool that reuses its interpreters; remove fresh, image, checkpoint, actor or artifacts")
        if self.fresh and self.shared:
            raise TypeError("a pool cannot have both fresh=True and reuse=True")
        if not all(isinstance(kind, type) and issubclass(kind, Exception) for kind in self.retry_on):
            raise TypeError("retry_on must be an exception class, or a tuple of them")
        if self.initializer is not None and not callable(self.initializer):
            raise TypeError("initializer must be callable")


def _needs_a_process(keywords: Mapping[str, Any]) -> str | None:
    """Returns the first field of a spec with which a pool cannot reuse its interpreters."""
    return next((key for key in _NEED_A_PROCESS if keywords.get(key) or keywords.get(key) == {}), None)


class Template:
    """What the jobs of a pool have in common. Every call gets the project and the inputs as they are now."""

    def __init__(self, client: Client, python: str | None, keywords: Mapping[str, Any], options: Options) -> None:
        retry = retry_policy(keywords.get("retry"))
        retry["non_retryable"] = [*retry.get("non_retryable", ()), runner.MISMATCH]
        inputs = [] if keywords.get("inputs") is None else list(_several(keywords["inputs"]))
        self._body, self.blobs = submission([python or "python3"], {**keywords, "retry": retry, "inputs": inputs})
        self._actor, self._key = client.transport.actor, self._body.pop("idempotency_key", "")
        spec = self._body["spec"]
        spec["command"].append(RUNNER)
        if spec.get("cwd"):  # the inputs are elsewhere
            spec["command"] = ["sh", "-c", f'exec "$0" "$ENTROPY_INPUT_DIR/{RUNNER}"', python or "python3"]
        self._stable = {**self._body.get(STABLE, {}), "inputs": [*spec.get("inputs", ()), _input(_RUNNER_IN_KEYS)]}
        # The control plane ignores these when it identifies a child, but they decide a call's result. Inherited ones never change.
        self._environment = {key: spec[key] for key in _ENVIRONMENT if spec.get(key)}
        if spec.get("project"):
            self._environment["project"] = project_fingerprint(next(b for b in self.blobs if b.sha256 == spec["project"]["tree"]))
        projects = [keywords["project"]] if keywords.get("project") else []
        if self._actor and keywords.keys().isdisjoint((*_ENVIRONMENT, "cwd")) and "ENTROPY_JOB_ID" in os.environ:
            projects = self._inherit(client.job(os.environ["ENTROPY_JOB_ID"], by_id=True).info["spec"])
        self._layout = Layout(projects, inputs)
        if not (python or spec.get("setup") or spec.get("image") or self._actor) and environment.can_share(client):
            spec["command"][-1 if spec.get("cwd") else 0] = sys.executable
            spec["env"] = {**environment.own_variables(self._layout), **spec.get("env", {})}
        self._paths = PathCheck(self._layout, bool(spec.get("cwd")))
        self.blobs.append(blob_of(RUNNER, pkgutil.get_data(__name__, "runner.py") or b""))
        spec["inputs"] = [*spec.get("inputs", ()), _input(self.blobs[-1])]
        self._pickler = self._call_pickler = _pickler()
        if key := _needs_a_process(spec):  # an actor's pool may have inherited an image
            if options.shared:
                raise InvalidRequest(f"a pool with {key} cannot reuse its interpreters", "remove reuse=True", "invalid")
            options = options._replace(fresh=True)
        options.check()
        self._options, self._transport = options, client.transport
        self._lock, self._generation = threading.Lock(), Generation()
        self._initializer: list[Blob] = []
        self._own_key, self._own_blobs = self._key, self.blobs
        if not options.fresh or options.initializer:
            self._call_pickler = versioning(self._pickler, whole_results=self._actor or options.fresh)
        self._imports = functools.lru_cache(1)(lambda *_: (self._layout.import_path(), self._layout.found_elsewhere()))
        if options.initializer:
            self._set_initializer(self._generation)
        if not options.fresh:
            self._reuse(options)
        if len(labels := spec.get("labels") or {}) < _MAX_LABELS - 1:  # an actor's call needs one more
            spec["labels"] = {POOL_LABEL: new_id() if options.fresh else spec["pool"]["id"], **labels}

    def _set_initializer(self, generation: Generation) -> None:
        """Pickles the initializer. Its file differs in each generation, so no interpreter runs it twice."""
        fn = self._options.initializer
        calls: list[Call] = [(self._options.initargs, {})]
        plan, data, pickler = contextvars.Context().run(self._pickle, fn, calls, runner.INITIALIZER + "-")  # outside any joblib loop
        generation.add(pickler, initializer=True)
        blobs = [blob_of(runner.INITIALIZER, _call_file(generation, plan)), *data]
        upload(self._transport, blobs)
        self._initializer, self.blobs = blobs, [*self._own_blobs, *blobs]
        if self._actor:
            self._key = [self._own_key, fingerprint((fn, calls), self._pickler)]

    def _track(self, pickler: Any) -> None:
        """Records a call's variables, in a new generation if the script has changed any."""
        if generation := self._generation.successor(pickler):
            if self._options.initializer:
                self._set_initializer(generation)
            self._generation = generation
        self._generation.add(pickler)

    def _reuse(self, options: Options) -> None:
        spec = self._body["spec"]
        self._stable.update(pool=None, env=spec.get("env"))
        spec["pool"] = {"id": new_id(), "max_running": int(options.max_workers or 0), **({} if options.shared else {"own_files": True})}
        if self._actor and options.max_workers and "ENTROPY_JOB_ID" in os.environ:  # the calls of earlier attempts count toward the limit
            key = child_key({"spec": {}, "pool": [os.environ["ENTROPY_JOB_ID"], self._key, options.max_workers]})
            spec["pool"]["id"] = key.replace("/", "-")
        if options.max_tasks_per_child:
            spec["env"] = {**spec.get("env", {}), "ENTROPY_POOL_CALLS": str(int(options.max_tasks_per_child))}

    def _inherit(self, actor: Mapping[str, Any]) -> list[str]:
        """Gives the jobs the actor's stored files and its environment, and returns where the actor has those files."""
        spec, inherited = self._body["spec"], {key: actor[key] for key in _ENVIRONMENT if actor.get(key)}
        if not inherited or actor.get("batch"):
            return []
        kinds = "inputs", "input_trees"  # the setup may need them
        taken = {file["path"].partition("/")[0] for kind in kinds for file in spec.get(kind, ())}
        for kind in kinds:
            files = [file for file in actor.get(kind) or () if not file["path"].startswith(_OWN_FILES)]
            inherited[kind] = [*spec.get(kind, ()), *(file for file in files if file["path"].partition("/")[0] not in taken)]
        python = os.path.basename(spec["command"][0])
        if "setup" in inherited and shutil.which(python) == spec["command"][0]:  # as sys.executable, which differs between workers
            inherited["command"] = [python, RUNNER]
        if "setup" in inherited and (version := (actor.get("env") or {}).get(environment.PYTHON_VARIABLE)):
            inherited["env"] = {environment.PYTHON_VARIABLE: version, **spec.get("env", {})}
        self._stable = {**{key: spec.get(key) for key in inherited}, **self._stable}
        spec.update(inherited)
        directory = os.path.join(os.path.dirname(os.environ["ENTROPY_ARTIFACT_DIR"]), "work" if "image" in inherited else "scratch")
        return [directory, os.environ["ENTROPY_INPUT_DIR"]]

    def job(self, fn: Callable[..., Any], calls: list[Call]) -> tuple[dict[str, Any], list[Blob]]:
        """Returns the submission of a job that makes some calls, and the content that it needs beside ``blobs``."""
        retry_on = self._options.retry_on
        plan, blobs, pickler = self._pickle((fn, retry_on) if retry_on else fn, calls, runner.DATA)
        with self._lock:
            if self._call_pickler is not self._pickler:
                self._track(pickler)
                blobs += pickler.arrays.values()
            call, initializer, key = _call_file(self._generation, plan), self._initializer, self._key
        spec = {"name": getattr(fn, "__name__", ""), **self._body["spec"]}
        if self._options.shared and len(call) <= runner.INLINE:
            spec["env"] = {**spec.get("env", {}), "ENTROPY_CALL": base64.b64encode(call).decode()}
        else:
            blobs.insert(0, blob_of(runner.LARGE_CALL if "pool" in spec else runner.CALL, call))
        spec["inputs"] = [*spec["inputs"], *map(_input, initializer + blobs)]
        body = {**self._body, "spec": spec}
        if self._actor:
            work = [key, fingerprint((fn, calls), self._pickler)]
            body[STABLE] = {**self._stable, "inputs": self._stable["inputs"] + work}
            identity = json.dumps([work, self._environment, self._layout.import_path()], sort_keys=True, default=str)
            spec["labels"] = {**spec.get("labels", {}), WORK_LABEL: hashlib.sha256(identity.encode()).hexdigest()[:24]}
        return body, blobs

    def _pickle(self, fn: Any, calls: list[Call], prefix: str) -> tuple[tuple[Any, ...], list[Blob], Any]:
        """Returns the arguments of ``runner.load``, the data files, whose names get the prefix, and the used pickler."""
        pieces = Pieces(prefix)
        pickler = self._paths.pickler(self._call_pickler, pieces.write)
        arguments = [value for args, keywords in calls for value in (*args, *keywords.values())]
        # A pickle numbers its objects, so a large argument has the same bytes in each call only if it precedes those that vary.
        order = sorted(range(len(arguments)), key=lambda i: -(sys.getsizeof(arguments[i], 0) // SMALLEST))
        for value in (fn, *(arguments[i] for i in order)):
            self._paths.check(value)
            pickler.dump(value)
            pieces.cut()
        signatures = [(len(args), list(keywords)) for args, keywords in calls]
        imports = self._imports(*(entry if entry[:1] == os.sep else os.path.abspath(entry) for entry in map(str, sys.path)))
        plan = bool(self._body["spec"].get("cwd")), *imports, signatures, order, pieces.parts
        return plan, list(pieces.files.values()), pickler


def _call_file(generation: Generation, plan: tuple[Any, ...]) -> bytes:
    return runner.VERSION.encode() + b"\n" + pickle.dumps((generation.number, *plan), runner.PROTOCOL)


def _input(blob: Blob) -> dict[str, Any]:
    return {"path": blob.local, "sha256": blob.sha256, "size": blob.size, "mode": 0o644}


class _ImportingPickler(pickle.Pickler):
    """The standard pickler, which refuses what a job could not import."""

    def reducer_override(self, obj: Any) -> Any:
        """Refuses functions and classes that have no importable name."""
        if isinstance(obj, (type, types.FunctionType, CACHED)) and is_unimportable(obj):
            raise InvalidRequest(f"a job cannot import {obj.__module__}.{obj.__qualname__}",
                                 "define it at the top of a module that the job gets through inputs= or project=, "
                                 "or install cloudpickle here and on the workers", "invalid")
        return NotImplemented


def _pickler() -> type[pickle.Pickler]:
    """Returns cloudpickle's pickler if that is installed."""
    try:
        return with_cached_functions(importlib.import_module("cloudpickle").Pickler)
    except ImportError:
        return _ImportingPickler
