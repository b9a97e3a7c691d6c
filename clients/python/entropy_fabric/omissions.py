"""What happens to the files that Git ignores. The rules are those of the command line."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import os
import posixpath
import re
from typing import NamedTuple

from . import _checkout, ignore
from .content import _cache_directory, _hash, _stat
from .errors import InvalidRequest

# The paths that tools create for themselves, and that no job's result depends on.
_LITTER = re.compile(
    r"(^|/)((__pycache__|\.[^/]*cache|[^/]*\.(egg|dist)-info|(job|slurm)-[^/]*\.files|\.ipynb_checkpoints|\.idea|\.vscode|"
    r"\.[nt]ox|\.pixi|\.hypothesis|\.Rproj\.user|\.dvc/tmp)(/|$)|"
    r"(node_modules|\.venv|\.Rhistory|\.DS_Store|Thumbs\.db|\.coverage|\.(git|entropy)ignore|slurm-[^/]*\.out|[^/]*(\.py[co]|\.sw[op]|~))$)"
)
_NO_RESULT = re.compile(r"^slurm-[^/]*\.out$|^(job|slurm)-[^/]*\.files/|(^|/)(__pycache__|\.[^/]*cache)/")
UNFINISHED_DOWNLOAD = re.compile(r"\.part-[0-9a-f]{64}")
DATABASE_LOG = re.compile(r"(.+)(-wal|-journal|\.wal|-shm)")
MAX_ENTRIES = 250_000  # of a tree, and of the survey of one ignored directory
_MAX_LITERALS = 3  # files that are listed by name although a wildcard would do


def is_environment(local: str) -> bool:
    """Reports whether a directory is an installed Python or conda environment."""
    return any(os.path.lexists(os.path.join(local, mark)) for mark in ("pyvenv.cfg", "conda-meta"))


def some(names: list[str]) -> str:
    """Lists the first three names, and counts the others."""
    return ", ".join(names[:3]) + (f" and {len(names) - 3} more" if names[3:] else "")


def _literal(path: str) -> str:
    return re.sub(r"[\\*?\[ ]", r"\\\g<0>", path)


def _wildcard(name: str) -> str:
    """Returns a pattern for the files of a path's kind below its top directory."""
    top, extension = name[: name.find("/") + 1], posixpath.splitext(name)[1]
    return f"{_literal(top)}{'**/' if top else ''}*{_literal(extension)}" if extension else _literal(name)


class _Path(NamedTuple):
    """A path that Git's rules exclude."""

    name: str  # with a final slash if it is a directory
    excluders: tuple[str, ...]


class Omissions:
    """Knows which ignored files of a directory are shipped anyway, and finds those on which the user must decide."""

    def __init__(self, root: str, prefix: str, project: bool) -> None:
        self._root, self._prefix, self._project = root, prefix, project
        self._undecided: dict[str, list[ignore.Rule]] = {}  # the topmost ignored paths, and the rules in effect there
        self._declined: dict[str, bool] = {}  # for each ignored directory that is shipped in part
        self.decided: list[str] = []  # the paths that an .entropyignore excludes or declines
        self._left = 0  # files that the survey may still count

    @functools.cached_property
    def _tracked(self) -> set[str]:
        return set(_checkout.output(self._root, "ls-files", "-z", "--recurse-submodules").split("\0"))

    @functools.cached_property
    def _fetched(self) -> dict[str, str]:
        """Returns the version of each result, from the record that ``entropy fetch`` keeps."""
        record = os.path.join(os.path.dirname(_cache_directory()), "changes", hashlib.sha256(os.fsencode(self._root)).hexdigest())
        latest: dict[str, str] = {}
        with contextlib.suppress(OSError), open(record, encoding="utf-8", errors="surrogateescape", newline="\n") as f:
            latest = {fields[5]: fields[0] for fields in (line.rstrip("\n").split(" ", 5) for line in f) if len(fields) == 6}
        return {name: version for name, version in latest.items() if self._project and version != "x" and not _NO_RESULT.search(name)}

    @functools.cached_property
    def _known(self) -> set[str]:
        """Returns the files that Git tracks or that were fetched, and their directories."""
        known: set[str] = set()
        for name in (*self._tracked, *self._fetched):
            while name and name not in known:
                known.add(name)
                name = posixpath.dirname(name)
        return known

    def in_ignored_directory(self, name: str) -> bool:
        """Reports whether a path's directory is listed only for its known files."""
        return posixpath.dirname(name) in self._declined

    def overrule(self, rules: list[ignore.Rule], name: str, is_directory: bool) -> bool:
        """Records a path that Git ignores, and reports whether it is shipped anyway. Where the user has
        chosen to ship nothing, a fetched file is shipped only while it has the job's content."""
        if not self.in_ignored_directory(name):
            self._undecided[name] = rules
        if name not in self._known:
            return False
        declined = self._declined.get(posixpath.dirname(name)) or ignore.stays(rules, self._prefix + name, is_directory)
        local = os.path.join(self._root, name)
        if is_directory:
            self._declined[name] = declined
        elif declined and name not in self._tracked and os.path.isfile(local) and not os.path.islink(local):
            return _hash(local, _stat(local).st_size) == self._fetched.get(name)
        return True

    def check_decided(self, shipped: set[str]) -> None:
        """Refuses the directory if Git ignores files on which no .entropyignore has decided."""
        found: list[_Path] = []
        for name, rules in self._undecided.items():
            self._left = MAX_ENTRIES
            found += self._survey(name, rules, shipped) or ()
        if not found:
            return
        groups: dict[tuple[str, tuple[str, ...]], list[str]] = {}
        for name, excluders in found:
            groups.setdefault((_wildcard(name), excluders), []).append(name)
        lines: list[str] = []
        too_wide = set(map(_wildcard, self.decided))
        for (wildcard, excluders), names in groups.items():
            keys = [name for name in names if ignore.KEY_NAME.match(posixpath.basename(name))]
            if len(names) > _MAX_LITERALS and not keys and wildcard not in too_wide:
                lines += [*(ignore.LIFTS + text for text in excluders), "!/" + wildcard]
            else:
                lines += [(ignore.STAYS + "/" if name in keys else "!/") + _literal(name) for name in names]
        raise InvalidRequest(
            "the job would run without files that Git ignores: " + some([path.name for path in found]),
            f"add the lines that you want to {os.path.join(self._root, '.entropyignore')}; ! ships a path:\n"
            + "\n".join([*lines, "# To decline all the rest, now and later:", ignore.STAYS + "*"]),
            "invalid",
        )

    def _survey(self, name: str, rules: list[ignore.Rule], shipped: set[str]) -> list[_Path] | None:
        """Returns the ignored paths at or below a path that lead to undecided files, or None if it has no such file."""
        local, path = os.path.join(self._root, name), self._prefix + name
        is_directory, log = os.path.isdir(local), DATABASE_LOG.fullmatch(name)
        rule = ignore.match(rules, path, is_directory)
        ignored = bool(rule and not rule.negated)
        if (rule and rule.own and ignored) or ignore.stays(rules, path, is_directory):
            self.decided.append(name)
            return None
        if (
            (_LITTER.search(name) and (ignored or not is_directory))
            or (is_environment(local) if is_directory else name in self._known or (log and log[1] in shipped))
            or posixpath.basename(name) == ".git"
            or UNFINISHED_DOWNLOAD.fullmatch(posixpath.basename(name))
        ):
            return None
        itself = [_Path(name + "/" * is_directory, tuple(ignore.excluders(rules, path, is_directory)))] if ignored else []
        if os.path.islink(local) or not is_directory:
            self._left -= 1
            return itself if os.path.islink(local) or os.path.isfile(local) else None
        try:
            rules, children = ignore.in_directory(rules, local, path + "/"), sorted(os.listdir(local))
        except OSError:  # an unreadable directory is no use to a local run either
            return None
        below = [paths for child in children if self._left > 0 and (paths := self._survey(f"{name}/{child}", rules, shipped)) is not None]
        return itself + [each for paths in below for each in paths] if below else None
