"""Files and directories of this machine that a job finds in its working directory."""

from __future__ import annotations

import os
import stat
from typing import Any, Dict, Iterable, List, NamedTuple, Optional

from .content import Blob, Hashes, _stat
from .errors import InvalidRequest
from .trees import LARGE_FILE, Links, Tree

MAX_INPUTS = 10_000
MAX_LISTED = 32  # entries of an input directory that a job lists one by one; a larger one is a tree


class InputFile(NamedTuple):
    """One file, or an empty directory."""

    local: str
    path: str  # as the job sees it
    sha256: str = ""  # "" for a directory
    size: int = 0
    mode: int = 0

    def spec(self) -> Dict[str, Any]:
        """Returns the file as a job's specification names it."""
        if not self.sha256:
            return {"path": self.path, "dir": True}
        return {"path": self.path, "sha256": self.sha256, "size": self.size, "mode": self.mode}


class Shipment:
    """The project and the inputs of a job."""

    def __init__(self, inputs: Iterable["str | os.PathLike[str]"], project: "str | os.PathLike[str] | None", links: Optional[Links]) -> None:
        self.files: List[InputFile] = []
        self.trees: List[Tree] = []
        for path in inputs:
            self.add(path)
        self.project = None if project is None else Tree(project, True, links)

    def add(self, path: "str | os.PathLike[str]") -> None:
        """Adds an input under its own name. A directory comes without .git and ignored files."""
        local = os.path.abspath(os.fspath(path))
        try:
            info = _stat(local)
        except OSError as e:
            raise InvalidRequest("the input %s cannot be read: %s" % (path, e.strerror or e), "specify a readable local file or directory", "invalid") from None
        if stat.S_ISDIR(info.st_mode):
            self._add_directory(Tree(local, False))
        elif stat.S_ISREG(info.st_mode):
            self._add_file(local, os.path.basename(local), info)
        else:
            raise InvalidRequest("the input %s is neither a file nor a directory" % local, "specify a readable local file or directory", "invalid")
        if len(self.files) > MAX_INPUTS:
            raise InvalidRequest("there are more than %d input files" % MAX_INPUTS, "pass their directory instead", "invalid")

    def _add_file(self, local: str, name: str, info: os.stat_result) -> None:
        with Hashes(local if info.st_size >= LARGE_FILE else "") as hashes:
            self.files.append(InputFile(local, name, hashes.of_file(local, info), info.st_size, info.st_mode & 0o777))

    def _add_directory(self, tree: Tree) -> None:
        if len(tree.entries) > MAX_LISTED or any(e.kind == "l" for e in tree.entries):
            self.trees.append(tree)
            return
        if not tree.entries:
            self.files.append(InputFile(tree.local, tree.name))
        parents = {e.path.rpartition("/")[0] for e in tree.entries}
        for e in tree.entries:
            if e.info:
                self._add_file(e.local, tree.name + "/" + e.path, e.info)
            elif e.path not in parents:
                self.files.append(InputFile(tree.local, tree.name + "/" + e.path))

    def has(self, name: str, executable: bool = False) -> bool:
        """Reports whether the job has a file or directory of this name, and optionally lets the job run it."""
        for i, f in enumerate(self.files):
            if (f.path + "/").startswith(name + "/"):
                if executable:
                    self.files[i] = f._replace(mode=f.mode | 0o500)
                return True
        for tree in self.trees + ([self.project] if self.project else []):
            at = tree.find(name)
            if at is not None and executable:
                tree.entries[at] = tree.entries[at]._replace(mode=tree.entries[at].mode | 0o500)
            if at is not None or not tree.project and name == tree.name:
                return True
        return False

    def refuse_excluded(self, name: str) -> None:
        """Refuses a name that the project has here, but does not ship."""
        if self.project and not name.startswith("..") and os.path.lexists(os.path.join(self.project.local, name)):
            raise InvalidRequest("the job needs %s, but the project does not ship it" % name,
                                 "use setup= for an installed environment, or include the path with a line that starts with ! in .entropyignore", "invalid")

    def describe(self, spec: Dict[str, Any]) -> List[Blob]:
        """Adds the project and the inputs to a specification, and returns their content."""
        blobs = [Blob(f.sha256, f.size, f.local) for f in self.files if f.sha256]
        if self.files:
            spec["inputs"] = [f.spec() for f in self.files]
        for tree in self.trees:
            named, content = tree.seal()
            spec.setdefault("input_trees", []).append(named)
            blobs += content
        if self.project:
            spec["project"], content = self.project.seal()
            blobs += content
        return blobs
