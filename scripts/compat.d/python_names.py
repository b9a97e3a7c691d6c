"""List the public names of the Python client in a directory, one on each line.

These are the names in __all__, the public attributes of those that are classes, and
the parameters that a caller can pass by keyword. Attributes that exist only on
instances are not listed.

usage: python_names.py DIRECTORY
"""

import importlib
import inspect
import sys
from collections.abc import Iterator

PACKAGE = "entropy_fabric"


def names(path: str, value: object) -> Iterator[str]:
    """Yield path and the names below it."""
    yield path
    if inspect.isfunction(value) or inspect.ismethod(value):
        for p in inspect.signature(value).parameters.values():
            if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY) and p.name != "self":
                yield f"{path}({p.name})"
    elif inspect.isclass(value) and value.__module__.startswith(PACKAGE):
        for name, member in inspect.getmembers(value):
            if not name.startswith("_") or (name.endswith("__") and inspect.isfunction(member)):
                yield from names(f"{path}.{name}", member)


def main() -> None:
    sys.path.insert(0, sys.argv[1])
    package = importlib.import_module(PACKAGE)
    for name in package.__all__:
        print(*names(f"{PACKAGE}.{name}", getattr(package, name)), sep="\n")


if __name__ == "__main__":
    main()
