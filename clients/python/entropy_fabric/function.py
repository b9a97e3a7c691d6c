"""A function of a kind's program that runs as the child of a turn."""

from __future__ import annotations

import functools
import importlib
import json
import os
import sys
import traceback
import types
from collections.abc import Callable
from typing import Any, NoReturn

from .errors import EntropyError, InvalidRequest, is_final
from .lossless import MAX_VALUE, coded_error, dump, encode, snapshot

CALL = "ENTROPY_FUNCTION"  # the variable with the function's name and arguments
RESULT = "entropy-result.json"  # the artifact from which the parent's turn gets the value or the error
ATTEMPTS = 10  # as for a Go handler
FINAL = 65  # the exit code after which it is not retried


def encode_call(fn: Callable[..., object], args: tuple[Any, ...]) -> str:
    """Returns the value of CALL."""
    module, name = getattr(fn, "__module__", ""), getattr(fn, "__qualname__", "")
    try:
        found = _find(module, name) == fn
    except (ImportError, AttributeError, ValueError):
        found = False
    if not found:
        raise InvalidRequest(f"a child cannot find the function {name or type(fn).__name__} by its name",
                             "define it at the top level of the program, or of a module that it imports", "invalid")
    return encode("call", [module, name, snapshot("arguments", args)], 2 * MAX_VALUE - 1024).decode()


def _find(module: str, name: str) -> Any:
    return functools.reduce(getattr, name.split("."), importlib.import_module(module))


def run_call() -> NoReturn:
    """Makes the call in CALL, stores its outcome and exits."""
    module, name, args = json.loads(os.environ.pop(CALL))
    returned = False
    try:
        value = _find(module, name)(*args)
        if isinstance(value, types.CoroutineType):
            value = importlib.import_module("asyncio").run(value)
        returned = True  # another attempt would only repeat the function's side effects
        outcome, code = dump("result", value), 0
    except Exception as e:  # it belongs to the parent
        traceback.print_exc()
        if isinstance(e, EntropyError) and is_final(e):
            outcome, code = json.dumps(coded_error(e)).encode(), FINAL
        else:
            outcome, code = json.dumps({"message": f"{type(e).__name__}: {e}"[:1000]}).encode(), FINAL if returned else 1
    with open(os.path.join(os.environ["ENTROPY_ARTIFACT_DIR"], RESULT), "wb") as out:
        out.write(outcome)
    sys.exit(code)
