"""Points an environment's editable installs at the project of whichever job uses it.

reuse.py calls it at the end of a build, in the build's copy of the project. Python may be as old as 3.6."""

import json
import os
import re
import shlex
import subprocess
import sys
import sysconfig
from pathlib import Path
from urllib.parse import unquote, urlsplit

SOURCE = Path.cwd()
SITE = Path(sysconfig.get_path("purelib"))
PROJECT = f'__import__("os").environ.get("ENTROPY_PROJECT_DIR", {str(SOURCE)!a})'
ACTIVATION = "etc/entropy/activate.sh"
HOOK = "_entropy_editable.py", "_entropy_editable.pth"
INTERMEDIATE = {"build", "target", "node_modules", ".eggs"}
NEVER_COPIED = {"__pycache__", ".git"}
# The import hook of setuptools comes last, so any directory with a package's name would hide it. None hides a copy.
PRECEDENCE = """import sys
from importlib.machinery import PathFinder

class Finder:
    @staticmethod
    def find_spec(name, path=None, target=None):
        if name.partition(".")[0] in {names!a} and not getattr(PathFinder.find_spec(name, path), "has_location", True):
            hooks = [hook for hook in sys.meta_path if getattr(hook, "__module__", "").startswith("__editable__")]
            return next(filter(None, (hook.find_spec(name, path, target) for hook in hooks)), None)

sys.meta_path.insert(sys.meta_path.index(PathFinder), Finder)
"""


def make_editable(packages: "set[Path]", uv: bool) -> None:
    """Installs again the packages that were copied into the environment, where no edit would reach them."""
    names = []
    for record in sorted(SITE.glob("*.dist-info/direct_url.json")):
        origin = json.loads(record.read_bytes())
        directory = Path(unquote(urlsplit(origin["url"]).path)).resolve()
        if directory in packages and not origin.get("dir_info", {}).get("editable"):
            names += [name for file in record.parent.glob("top_level.txt") for name in file.read_text("utf-8").split()]
            pip = [sys.executable, "-m", "pip", "install", "--no-input", "--disable-pip-version-check"]
            if uv:
                pip = ["uv", "pip", "install", "--link-mode", "copy", "--python", sys.executable]
            if subprocess.call([*pip, "--no-deps", "--force-reinstall", "-e", str(directory)]):
                sys.exit(f"cannot install {directory.relative_to(SOURCE)} as editable; to install a copy, name it with --setup-file")
    if names:
        give_precedence(SITE, names)


def give_precedence(site: Path, names: "list[str]") -> None:
    (site / HOOK[0]).write_text(PRECEDENCE.format(names=names))
    (site / HOOK[1]).write_text("import _entropy_editable\n")


def relocate(file: Path) -> None:
    """Rewrites the paths in a .pth file or an import hook."""
    old = file.read_text("utf-8", "surrogateescape")
    source = re.escape(str(SOURCE))
    new = re.sub(rf"""\br?(['"]){source}(.*?)\1|(['"]){source}(.*?)\3""", lambda m: f"({PROJECT} + {m[0].replace(str(SOURCE), '')})", old)
    if file.suffix == ".pth":  # the directory comes last, so that it hides nothing
        new = re.sub(rf"(?m)^{source}(.*)$", lambda m: f"import sys; sys.path.append({PROJECT} + {m[1]!a})", new)
    if new != old:
        file.unlink()  # it may be linked to a package cache
        file.write_text(new, "utf-8", "surrogateescape")


def in_job(file: Path) -> str:
    return '"$ENTROPY_PROJECT_DIR"/' + shlex.quote(str(file))


def marked(step: str) -> int:
    """Returns when the build script reached a step."""
    return Path("..", step).stat().st_mtime_ns


def sort_out(env: Path, site: Path, keep: "set[Path]") -> "list[str]":
    """Removes the build's copy of the code. Returns the commands that give a job the files that the build has generated."""
    began = marked("began")
    failed = range(marked("locked") + 1, marked("unbuilt") + 1) if Path("../unbuilt").exists() else range(0)
    shipped = {Path(os.fsdecode(name)) for name in Path("../shipped").read_bytes().split(b"\0") if name}
    eggs = any(site.glob("*.egg-link"))  # these installs keep their metadata and scripts in the project
    commands = [f"rm -f {in_job(file)} || exit" for file in sorted(shipped) if not failed and not os.path.lexists(file)]
    for directory, _, names in os.walk(".", topdown=False):
        for file in (Path(directory, name) for name in sorted(names)):
            unneeded = any(part in INTERMEDIATE or (part.endswith(".egg-info") and not eggs) for part in file.parent.parts)
            changed = file.lstat().st_ctime_ns
            if changed > began and changed not in failed and (file in shipped or not unneeded) and NEVER_COPIED.isdisjoint(file.parts):
                to, built = in_job(file), shlex.quote(str(SOURCE / file))
                copy = f"mkdir -p {in_job(file.parent)} && rm -f {to} && cp -R {built} {to} && chmod -R u+w {to}"
                commands.append(f"cmp -s {built} {to} 2>/dev/null || {{ {copy}; }} || exit")
            elif not keep & {file, *file.parents} and not (eggs and Path(env, "bin", file.name).exists()):
                file.unlink()
        if directory != "." and not os.listdir(directory):
            os.rmdir(directory)
    return commands


def finish(env: Path, site: Path, keep: "set[Path]") -> None:
    """Relocates an environment, and writes its activation script."""
    commands = []
    if Path("../unbuilt").exists():
        commands.append(
            'echo "[entropy: uv could not build the packages of the project, so they are not installed; '
            'the job that built the environment has the error, and a change to pyproject.toml builds it again]"'
        )
    for file in [*site.glob("*.pth"), *site.glob("*.py")]:
        relocate(file)
    commands += sort_out(env, site, keep)
    if commands:
        script = env / ACTIVATION
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text("\n".join(commands) + "\n", "utf-8", "surrogateescape")
