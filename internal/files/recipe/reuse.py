"""Lets the environments of a project share their dependencies.

"reuse.py finish" ends a complete build. It records the project's own packages, and keeps the tools that build them.
"reuse.py derive" makes an environment that links to everything else in that one, and builds only those packages.

Both run in the current build's copy of the project, with the complete environment's Python, which may be as old as 3.6."""

import csv
import json
import os
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import relocate
from relocate import SOURCE

BASE = Path(sys.prefix)  # the complete environment
TARGET = Path(os.environ["ENTROPY_ENV_DIR"])  # the one that is being built
SITE = relocate.SITE.relative_to(BASE)
PYTHON = str(TARGET / "bin/python")
RECORD = BASE.parent / "packages.json"  # workers look for this name
SETTINGS = json.loads((BASE.parent / "settings.json").read_bytes())
OTHER_DEPENDENCIES = 75  # the exit code that asks for a complete build
ASK_BACKEND = """import functools, importlib, json, os, sys
out, hook, backend, *paths = sys.argv[1:]
sys.path[:1] = map(os.path.abspath, paths)
module, _, name = backend.partition(":")
backend = functools.reduce(getattr, filter(None, name.split(".")), importlib.import_module(module))
with open(out, "w") as file:
    json.dump(getattr(backend, hook, list)(), file)
"""


def lines(file: Path) -> "list[str]":
    return file.read_text("utf-8", "surrogateescape").splitlines() if file.exists() else []


def inspect(directory: Path) -> "dict[str, Any]":
    """Describes how the package in a directory is installed. The result is empty if it is not."""
    site = TARGET / SITE
    for record in site.glob("*.dist-info/direct_url.json"):
        origin, info = json.loads(record.read_bytes()), record.parent
        if Path(unquote(urlsplit(origin["url"]).path)).resolve() == directory:
            needs = sorted(line for line in lines(info / "METADATA") if line.startswith(("Name:", "Requires-Dist:")))
            files = [site / row[0] for row in csv.reader(lines(info / "RECORD")) if row]
            return {"editable": origin.get("dir_info", {}).get("editable"), "wheel": True, "needs": needs, "files": [info, *files]}
    for egg in [*directory.glob("*.egg-info"), *directory.glob("*/*.egg-info")]:  # from an old pip that has run setup.py itself
        found = {"wheel": False, "needs": [egg.name, *lines(egg / "requires.txt")]}
        for link in site.glob("*.egg-link"):
            if lines(link)[:1] == [str(egg.parent)]:
                return {**found, "editable": True, "files": [link]}
        for listing in site.glob(egg.stem + "-*.egg-info/installed-files.txt"):
            return {**found, "editable": False, "files": [listing.parent / name for name in [".", *lines(listing)]]}
    return {}


def with_tools(tools: "list[str]") -> "dict[str, str]":
    path = os.pathsep.join([*(t + "/bin" for t in tools), *os.get_exec_path()])
    return {**os.environ, "PYTHONPATH": os.pathsep.join(tools), "PATH": path} if tools else dict(os.environ)


def install(requirements: "list[str]", options: "list[str]", tools: "list[str]") -> bool:
    """Installs the lines of a requirements file, from the recipe's indexes."""
    file = SOURCE.parent / "requirements.txt"
    file.write_text("\n".join([*(SETTINGS["indexes"] or ()), *requirements]), "utf-8")
    command = [PYTHON, "-m", "pip", "install", "--no-input", "--disable-pip-version-check", "--ignore-installed", "--no-warn-conflicts"]
    command += [f"--find-links={SOURCE / d}" for d in SETTINGS["archives"] or () if (SOURCE / d).is_dir()]
    if SETTINGS["uv"]:
        command = ["uv", "pip", "install", "--link-mode", "copy", "--python", PYTHON]
    return not subprocess.call([*command, *options, "-r", str(file)], cwd=SETTINGS["root"], env=with_tools(tools))


def keep_tools(package: "dict[str, Any]", into: Path) -> "list[str]":
    """Installs a package's build requirements. Returns their directories, or none if each build has to get its own."""
    system, declared, computed, answer = package["system"], str(into / "declared"), str(into / "computed"), into / "computed.json"
    if not system or not package["wheel"] or not install(system["requires"], ["--quiet", "--target", declared], []):
        return []
    hook = "get_requires_for_build_" + ("editable" if package["editable"] else "wheel")
    ask = [PYTHON, "-c", ASK_BACKEND, str(answer), hook, system["backend"], *(system["path"] or ())]
    if subprocess.call(ask, cwd=package["dir"], env=with_tools([declared]), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        return []
    more = [r for r in json.loads(answer.read_bytes()) if r not in system["requires"]]
    return [declared, computed] if not more or install(more, ["--quiet", "--target", computed], []) else []


def record() -> None:
    """Marks the environment as reusable, if it can tell the project's packages from the dependencies."""
    packages = [{**p, **inspect((SOURCE / p["dir"]).resolve())} for p in SETTINGS["packages"]]
    installed = [p for p in packages if "files" in p]
    if Path("../unbuilt").exists() or not (SETTINGS["uv"] or (find_spec("pip") and installed == packages)):
        return
    for number, package in enumerate(installed):
        package["tools"] = keep_tools(package, BASE.parent / "tools" / str(number))
        compiled = [c for f in package["files"] if f.suffix == ".py" for c in f.parent.glob(f"__pycache__/{f.stem}.*.pyc")]
        package["files"] = [os.path.relpath(f, TARGET) for f in package["files"] + compiled]
    RECORD.write_text(json.dumps(installed))


def mirror(omit: "set[Path]") -> None:
    """Adds the complete environment's entries to the new one, as links unless they depend on its location."""
    kernels = [k.relative_to(BASE) for k in BASE.glob("share/jupyter/kernels/*/kernel.json")]
    copies = {Path("pyvenv.cfg"), *kernels, *(f.relative_to(BASE) for f in (BASE / SITE).glob("*.pth"))}
    real = {Path("bin"), SITE / "__pycache__", *(parent for name in omit | copies for parent in name.parents)}

    def add(name: Path) -> None:
        old, new = BASE / name, TARGET / name
        if name in omit:
            return
        if old.is_dir() and not old.is_symlink() and not new.is_symlink() and (name in real or new.is_dir()):
            for entry in os.listdir(old):
                add(name / entry)
        elif not os.path.lexists(new):
            new.parent.mkdir(parents=True, exist_ok=True)
            if old.is_symlink():
                new.symlink_to(os.readlink(old).replace(str(BASE), str(TARGET)))
            elif old.is_file() and old.samefile(sys.executable):  # conda's Python finds its environment from its real path
                shutil.copy(old, new)
            elif name in copies or (name.parent == Path("bin") and is_script(old)):
                new.write_bytes(old.read_bytes().replace(bytes(BASE), bytes(TARGET)))
                new.chmod(old.stat().st_mode | 0o200)
            else:
                new.symlink_to(old)

    add(Path())


def is_script(file: Path) -> bool:
    return file.is_file() and file.stat().st_size < 1 << 20 and b"\0" not in file.read_bytes()


def build(package: "dict[str, Any]", tools: "list[str]") -> bool:
    url = (SOURCE / package["dir"]).resolve().as_uri()
    options = ["--no-build-isolation", *([] if SETTINGS["uv"] else ["--use-pep517"])] if tools else []
    return install([("-e " if package["editable"] else "") + url + package["options"]], ["--no-deps", *options], tools)


def derive() -> None:
    packages = json.loads(RECORD.read_bytes())
    own = {Path(name) for p in packages for name in p["files"]} | {Path(relocate.ACTIVATION), *(SITE / name for name in relocate.HOOK)}
    dependencies = {SITE / name for name in os.listdir(BASE / SITE) if name != "pip"}
    isolated = all(p["tools"] and Path(p["dir"], "pyproject.toml").exists() for p in packages)
    (TARGET / SITE).mkdir(parents=True)
    mirror(own | dependencies if isolated else own)  # as in the complete build, an isolated package sees only its tools
    lock = Path(SETTINGS["workspace"], "uv.lock")
    if not lock.exists() and (BASE.parent / "src" / lock).exists():
        shutil.copyfile(BASE.parent / "src" / lock, lock)
    Path("../locked").touch()
    left = [p for p in packages if not (p["tools"] and build(p, p["tools"]))]
    mirror(own)
    if not all(build(p, []) for p in left):  # the installer gets the tools, in case the new code needs others
        if not SETTINGS["uv"]:
            sys.exit(1)
        Path("../unbuilt").touch()
    elif any(inspect((SOURCE / p["dir"]).resolve()).get("needs") != p["needs"] for p in packages):
        sys.exit(OTHER_DEPENDENCIES)
    if (BASE / SITE / relocate.HOOK[0]).exists():
        lists = [f for f in (TARGET / SITE).glob("*.dist-info/top_level.txt") if not f.parent.is_symlink()]
        relocate.give_precedence(TARGET / SITE, [name for f in lists for name in lines(f)])


def main() -> None:
    if sys.argv[1] == "derive":
        derive()
    else:
        editable = {(SOURCE / p).resolve() for p in SETTINGS["editable"] or ()}
        os.chdir(SETTINGS["root"])  # for uv's settings
        relocate.make_editable(editable, SETTINGS["uv"])
        os.chdir(SOURCE)
        record()
    relocate.finish(TARGET, TARGET / SITE, {Path(p) for p in SETTINGS["keep"] or ()})


if __name__ == "__main__":
    main()
