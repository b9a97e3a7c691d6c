"""The uv command of an environment that uv has built.

It makes "uv run" use this environment if that has what the call asks for, and passes every other call to uv unchanged.
UV_PROJECT_ENVIRONMENT and UV_NO_SYNC cannot do that: they also apply to other projects, extras and interpreters."""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import sys
from pathlib import Path

HERE = Path(__file__).parent
ENV = HERE.parent.parent

# The options that need nothing more in the project's environment.
FLAG = re.compile(
    r"-[qvnm]+|--(module|quiet|verbose|frozen|locked|offline|active|native-tls|system-certs|compile-bytecode"
    r"|no-(sync|cache|progress|env-file|index|python-downloads))"
)
VALUED = re.compile(r"-[wf]|--(with(-editable|-requirements)?|project|directory|package|env-file|color|cache-dir|link-mode|find-links)")
# The variables that do not change what it has. UV_PYTHON is compared with the build's.
HARMLESS = re.compile(
    r"UV_(FROZEN|LOCKED|OFFLINE|NATIVE_TLS|SYSTEM_CERTS|COMPILE_BYTECODE|NO_(SYNC|CACHE|PROGRESS|ENV_FILE)|ENV_FILE|CACHE_DIR|LINK_MODE"
    r"|FIND_LINKS|(DEFAULT_|EXTRA_)?INDEX(_URL|_\w+_(USERNAME|PASSWORD))?|KEYRING_PROVIDER|INSECURE_HOST|(HTTP|CONCURRENT|TOOL|PUBLISH)_\w+"
    r"|PYTHON(_DOWNLOADS|_INSTALL_DIR|_INSTALL_MIRROR)?|RUN_RECURSION_DEPTH|INTERNAL__\w+)"
)


def other_variables() -> list[str]:
    return sorted(name for name, value in os.environ.items() if value and name.startswith("UV_") and not HARMLESS.fullmatch(name))


def install(root: str, members: dict[str, str]) -> None:
    """Puts this program in front of uv. members has the names of the workspace's projects by directory."""
    import subprocess  # only here, to start faster

    if Path("../unbuilt").exists() or b"--active" not in subprocess.check_output(["uv", "run", "--help"]):
        return
    installed = {normal(p.name.partition("-")[0]) for p in ENV.glob("lib/*/site-packages/*.dist-info")}
    projects = {d: normal(name) for d, name in members.items() if d == root or normal(name) in installed}
    built = {"root": root, "projects": projects, "stale": Path("../stale").exists(), "python": os.environ.get("UV_PYTHON")}
    variables = [name for name in other_variables() if name != "UV_PROJECT_ENVIRONMENT"]  # the build overrides that one
    (HERE / "uv.json").write_text(json.dumps({**built, "variables": variables}))
    command = ENV / "bin/uv"
    if command.exists():  # the project depends on uv
        command.rename(HERE / "uv")
    command.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -IS {shlex.quote(__file__)} uv "$@"\n')
    command.chmod(0o755)


def normal(name: str) -> str:
    return re.sub(r"[-_.]+", "_", name).lower()


def read_options(args: list[str], at: int, options: dict[str, str]) -> int:
    """Reads the known options from args[at] on, and returns the index of the next argument."""
    while at < len(args):
        name, equals, value = args[at].partition("=")
        if VALUED.fullmatch(name) and not equals and at + 1 < len(args):
            at, value = at + 1, args[at + 1]
        elif not VALUED.fullmatch(name) and not FLAG.fullmatch(name):
            break
        options[name], at = value, at + 1
    return at


def obstacle(options: dict[str, str], command: str) -> str:
    """Returns why a call of uv run cannot use the environment, or ""."""
    built = json.loads((HERE / "uv.json").read_bytes())
    top = Path(os.environ.get("ENTROPY_PROJECT_DIR", HERE)).resolve()
    root, cwd = top / built["root"], Path(options.get("--directory", ".")).resolve()
    script = cwd / command if command.endswith((".py", ".pyw")) and os.path.isfile(cwd / command) else None
    if command.startswith(("-", "http://", "https://")):
        return f"of the argument {command}"
    if other_variables():
        return f"{other_variables()[0]} is set"
    if built["variables"]:
        return f"it was built with {built['variables'][0]}"
    if os.environ.get("UV_PYTHON", "") not in ("", built["python"]):
        return "UV_PYTHON is set"
    if "--active" in options and os.environ.get("VIRTUAL_ENV") != str(ENV):
        return "another one is active"
    if script and re.search(rb"# /// script\r?\n", script.read_bytes()):
        return f"{command} lists its own dependencies"
    if "--package" in options and normal(options["--package"]) not in built["projects"].values():
        return "it was not built for the package " + options["--package"]
    # Depending on its version, uv looks for the project from the working directory or from the script.
    starts = [cwd / options["--project"]] if "--project" in options else [cwd, script.parent if script else cwd]
    for start in (s.resolve() for s in starts):
        above = [start, *start.parents]
        if next((d for d in above if (d / "pyproject.toml").is_file()), None) not in [top / d for d in built["projects"]]:
            return "it was built for another project"
        pin = next(filter(None, (pinned(d) for d in above if root in d.parents)), pinned(root))
        if pin != pinned(root) and not (b"%d.%d.%d." % sys.version_info[:3]).startswith(pin + b"."):
            return "another .python-version applies"
    if "--active" not in options and any(has_venv(d) and not shows_environment(d) for d in (root, *root.parents) if d not in top.parents):
        return "the job has made its own .venv"
    if built["stale"] and not options.keys() & {"--frozen", "--no-sync"}:
        return "uv.lock may be out of date"
    return ""


def has_venv(directory: Path) -> bool:
    return (directory / ".venv/pyvenv.cfg").exists()


def shows_environment(directory: Path) -> bool:
    """Reports whether the worker has linked this environment into the directory as .venv."""
    return has_venv(directory) and (directory / ".venv/pyvenv.cfg").samefile(ENV / "pyvenv.cfg")


def pinned(directory: Path) -> bytes:
    file = directory / ".python-version"
    return file.read_bytes().strip() if file.is_file() else b""


def run(args: list[str]) -> None:
    # The PATH of a job's child may have the wrappers of other environments.
    others = [d for d in os.get_exec_path() if not os.path.exists(d + "/../etc/entropy/uv.json")]
    uv = shutil.which("uv", path=os.pathsep.join([str(HERE), *others]))
    if not uv:
        sys.exit("uv is not in the job's PATH")
    options: dict[str, str] = {}
    at = read_options(args, 0, options)
    if args[at : at + 1] == ["run"]:
        rest = [*args[read_options(args, at + 1, options) :], ""]
        why = obstacle(options, rest[1] if rest[0] == "--" else rest[0])
        if why:
            sys.stderr.write(f"[entropy: uv run chooses its own environment instead of the setup's, because {why}]\n")
            sys.stderr.flush()
            if "--active" in args and "--no-sync" not in args and os.environ.get("VIRTUAL_ENV") == str(ENV):
                del os.environ["VIRTUAL_ENV"]  # uv would try to change it, and it is read-only
            start = Path(options.get("--directory", "."), options.get("--project", ".")).resolve()
            project = next((d for d in (start, *start.parents) if (d / "uv.lock").is_file()), start)
            if shows_environment(project):  # the same applies to .venv
                os.environ.setdefault("UV_PROJECT_ENVIRONMENT", os.environ.get("TMPDIR", str(project)) + "/.uv-environment")
        else:
            os.environ["VIRTUAL_ENV"] = str(ENV)
            args[at + 1 : at + 1] = [flag for flag in ("--active", "--no-sync") if flag not in options]
    os.execv(uv, [uv, *args])


if __name__ == "__main__":
    if sys.argv[1] == "install":
        install(sys.argv[2], json.loads(sys.argv[3]))
    else:
        run(sys.argv[2:])
