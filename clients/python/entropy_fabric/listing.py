"""Lists the files, directories and links that a project or an input directory ships."""

from __future__ import annotations

import itertools
import logging
import os
import posixpath
import re
import stat
from collections.abc import Mapping
from typing import NamedTuple, Union

from . import ignore
from .content import _stat
from .errors import InvalidRequest
from .omissions import DATABASE_LOG, MAX_ENTRIES, UNFINISHED_DOWNLOAD, Omissions, is_environment, some

log = logging.getLogger("entropy_fabric")

Links = Union[str, Mapping[str, str]]


class Entry(NamedTuple):
    """A directory ("d"), a file ("f") or a link ("l")."""

    kind: str
    path: str
    local: str = ""  # of a file; of a link, its target
    info: os.stat_result | None = None
    mode: int = 0
    modified: int = 0  # of a directory, in nanoseconds


class _Place(NamedTuple):
    local: str  # without links
    path: str  # with a final slash unless it is ""
    rules: list[ignore.Rule]
    root: str  # the directory that links may point into
    root_path: str
    above: tuple[str, ...]


def _invalid(message: str, hint: str = "") -> InvalidRequest:
    return InvalidRequest(message, hint, "invalid")


def _holds_fetched_copies(local: str, name: str) -> bool:
    """Reports whether an entry is a job-NUMBER.files directory that a fetch made."""
    if not re.fullmatch(r"job-[^/]*\.files", name):
        return False
    try:
        with open(os.path.join(local, ".gitignore"), "rb") as f:
            return f.read() == b"*\n"
    except OSError:
        return False


class Listing:
    """The entries of a project or input directory."""

    def __init__(self, directory: str | os.PathLike[str], project: bool, links: Links | None = None) -> None:
        if not os.fspath(directory):
            raise _invalid("the path of the project is empty", 'use "." for the current directory')
        self.local, self.project = os.path.abspath(directory), project
        self.name = os.path.basename(self.local)
        self.entries: list[Entry] = []
        self._links = {"": links} if isinstance(links, str) else {posixpath.normpath(k) if k else "": v for k, v in (links or {}).items()}
        self._undecided: list[str] = []
        self._hidden: list[str] = []
        self._home = os.path.realpath(os.path.expanduser("~"))
        if set(self._links.values()) - {"ship", "keep"}:
            raise _invalid(f"invalid choice for links: {links!r}", 'use "ship", "keep" or {path: choice}')
        self._root = os.path.realpath(self.local)
        try:
            rules, self._prefix = ignore.inherited(self._root)
            if not project:  # the user wants its data, whatever the project around it leaves out
                rules = [r for r in rules if not r.own and (r.negated or r.dotted or ignore.KEY_NAME.match(posixpath.basename(r.text)))]
            self.omissions = Omissions(self._root, self._prefix, project)
            self._walk(_Place(self._root, "", rules, self._root, "", ()))
        except OSError as e:
            raise _invalid(f"{e.filename or directory} cannot be read: {e.strerror or e}", "specify a readable local directory") from None
        if self._hidden:
            log.warning("the hidden entries of your home directory are not shipped: %s; to ship one, add !PATH to .entropyignore",
                        some(self._hidden))
        if self._undecided:
            raise _invalid(
                "the project has links that point outside it: " + ", ".join(self._undecided[:10]),
                'add links="ship" to upload their targets, links="keep" if the workers have the same paths, or links={path: choice}',
            )

    def _walk(self, at: _Place) -> None:
        if at.local in at.above:
            raise _invalid("the link {} leads to a directory that contains it".format(at.path.rstrip("/")))
        with os.scandir(at.local) as listing:
            found = sorted(listing, key=lambda d: d.name)
        at = at._replace(above=at.above + (at.local,))
        if any(d.name == ".git" or d.name in ignore.IGNORE_FILES for d in found):
            at = at._replace(rules=ignore.in_directory(at.rules, at.local, self._prefix + at.path))
        for d in found:
            name = at.path + d.name
            if UNFINISHED_DOWNLOAD.fullmatch(d.name) or self._excluded(at, d, name):
                continue
            if any(c in "\n\r" or "\ud800" <= c <= "\udfff" for c in d.name):
                raise _invalid(
                    f"cannot upload {d.path!r}: its name has a line break or is not valid UTF-8", "rename it, or pack it into an archive"
                )
            if len(self.entries) == MAX_ENTRIES:
                raise _invalid(
                    f"{self.local} has more than {MAX_ENTRIES} files and directories",
                    "pack some into an archive, or exclude them from a project in .entropyignore",
                )
            if d.is_symlink():
                self._visit_link(at, d.path, name)
            elif d.is_dir():
                self.entries.append(Entry("d", name, modified=os.stat(d.path).st_mtime_ns))
                self._walk(at._replace(local=d.path, path=name + "/"))
            else:
                self._add_file(d.path, name)

    def _is_log_of_shipped(self, name: str) -> bool:
        """Reports whether a file is a log of a shipped SQLite or DuckDB database, which is incomplete without it."""
        found = DATABASE_LOG.fullmatch(name)
        if not found or found[2] == "-shm":
            return False
        since = itertools.takewhile(lambda e: e.path.startswith(found[1]), reversed(self.entries))  # a directory's entries are sorted
        database = next((e for e in since if e.path == found[1] and e.info), None)
        if not database:
            return False
        with open(database.local, "rb") as f:
            header = f.read(16)
        return header == b"SQLite format 3\0" or header[8:12] == b"DUCK"

    def _excluded(self, at: _Place, d: os.DirEntry[str], name: str) -> bool:
        if self._is_log_of_shipped(name):
            return False
        is_directory = os.path.isdir(d.path) if d.is_symlink() else d.is_dir()
        rule = ignore.match(at.rules, self._prefix + name, is_directory)
        hidden = at.local == self._home and d.name.startswith(".")  # such as .ssh
        if rule and rule.own and not rule.negated:
            self.omissions.decided.append(name)
            return True
        if (rule and not rule.negated) or self.omissions.in_ignored_directory(name):
            if not self.omissions.overrule(at.rules, name, is_directory):
                return True
        elif rule and rule.own and (rule.dotted or not hidden):  # only an .entropyignore can bring back .git or an environment
            return False
        if hidden:
            self._hidden.append(name)
            return True
        if is_directory and self.project and is_environment(d.path):
            log.warning(
                "%s is not shipped: an installed environment works only where it was built; use setup= to build it on the workers", name
            )
            return True
        return d.name == ".git" or (self.project and _holds_fetched_copies(d.path, name))

    def _add_file(self, local: str, name: str) -> None:
        info = _stat(local)
        if stat.S_ISREG(info.st_mode):
            self.entries.append(Entry("f", name, local, info, info.st_mode & 0o777))
        elif self.project:
            log.warning("%s is not shipped: it is a socket, a pipe or a device", name)
        else:
            raise _invalid(f"the input {local} is neither a file nor a directory")

    def _add_link(self, name: str, target: str) -> None:
        if "\n" in target:
            raise _invalid(f"cannot upload the link {name}: its target contains a line break")
        self.entries.append(Entry("l", name, target.replace(os.sep, "/")))

    def _visit_link(self, at: _Place, local: str, name: str) -> None:
        target, resolved, exists = os.readlink(local), os.path.realpath(local), os.path.exists(local)
        if not self.project and exists and not os.path.isdir(resolved):
            return self._add_file(resolved, name)
        if not os.path.isabs(target) and posixpath.normpath(at.path[len(at.root_path) :] + target).split("/")[0] != "..":
            return self._add_link(name, target)
        if exists and (resolved + os.sep).startswith(at.root.rstrip(os.sep) + os.sep):
            return self._add_link(name, os.path.relpath(resolved, at.local))
        choice = self._links.get(name) or self._links.get("") or ("ship" if at.root_path else "")
        if not self.project:
            choice = "ship" if exists else "keep"
        if choice == "keep":
            self._add_link(name, target if os.path.isabs(target) else os.path.normpath(os.path.join(at.local, target)))
        elif not choice:
            self._undecided.append(f"{name} -> {target}")
        elif not os.path.isdir(resolved):
            self._add_file(resolved, name)
        else:
            self.entries.append(Entry("d", name, modified=os.stat(resolved).st_mtime_ns))
            self._walk(_Place(resolved, name + "/", at.rules, resolved, name + "/", at.above))
        return None
