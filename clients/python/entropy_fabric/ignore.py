"""The rules of .gitignore and .entropyignore; see gitignore(5)."""

from __future__ import annotations

import codecs
import os
import re
import warnings
from re import Pattern
from typing import NamedTuple

_OWN_FILE = ".entropyignore"
IGNORE_FILES = (".gitignore", _OWN_FILE)


class Rule(NamedTuple):
    """One line of an ignore file."""

    pattern: Pattern[str]
    base: str  # the directory of its file, with a final slash unless it is ""
    anchored: bool  # it matches the path below base, and not just the name
    directory_only: bool
    negated: bool
    own: bool = False  # it is from an .entropyignore, so it takes precedence over all of Git's


def match(rules: list[Rule], path: str, is_directory: bool) -> Rule | None:
    """Returns the rule that decides about a path."""
    name = path.rpartition("/")[2]
    git: Rule | None = None
    for rule in reversed(rules):
        if (
            (rule.own or not git)
            and (is_directory or not rule.directory_only)
            and rule.pattern.fullmatch(path[len(rule.base) :] if rule.anchored else name)
        ):
            if rule.own:
                return rule
            git = rule
    return git


def of_directory(directory: str, base: str) -> list[Rule]:
    """Returns the rules of a directory's ignore files."""
    return [rule for name in IGNORE_FILES for rule in _of_file(os.path.join(directory, name), base)]


def inherited(directory: str) -> tuple[list[Rule], str]:
    """Returns the rules that a directory gets from the Git checkout that it is in, and its path
    there with a final slash. A directory that is itself ignored inherits none."""
    top = directory
    while not os.path.lexists(os.path.join(top, ".git")):
        if top == os.path.dirname(top):
            return [], ""
        top = os.path.dirname(top)
    rules, prefix = _of_file(os.path.join(top, ".git", "info", "exclude"), ""), ""
    for name in os.path.relpath(directory, top).split(os.sep) if top != directory else ():
        rules += of_directory(os.path.join(top, prefix), prefix)
        rule = match(rules, prefix + name, True)
        if rule and not rule.negated:
            return [], ""
        prefix += name + "/"
    return rules, prefix


def _of_file(file: str, base: str) -> list[Rule]:
    try:
        with open(file, "rb") as f:
            data = f.read()
    except (FileNotFoundError, NotADirectoryError):
        return []
    text = data.decode("utf-16" if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig", "replace")
    rules = (_parse(line.rstrip("\r"), base) for line in text.split("\n"))
    return [rule._replace(own=os.path.basename(file) == _OWN_FILE) for rule in rules if rule]


def _parse(line: str, base: str) -> Rule | None:
    while line.endswith(" ") and not line.endswith("\\ "):
        line = line[:-1]
    if not line or line[0] == "#":
        return None
    negated, directory_only = line[0] == "!", line[-1] == "/"
    line = line.removeprefix("!").removesuffix("/")
    *parents, last = line.removeprefix("/").split("/")
    expression = "".join("(?:[^/]+/)*" if p == "**" else _TOKEN.sub(_translate, p) + "/" for p in parents)
    expression += ".+" if last == "**" else _TOKEN.sub(_translate, last)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", FutureWarning)  # about sets such as [[]
            return Rule(re.compile(expression, re.DOTALL), base, "/" in line, directory_only, negated)
    except re.error:
        return None


# An escaped character, a bracket expression, a run of stars, or any one character.
_TOKEN = re.compile(r"\\.|\[[!^]?\]?(?:\[:[a-z]+:\]|\\.|[^\]])*\]|\*+|.", re.DOTALL)
_CLASSES = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "blank": " \\t",
    "digit": "0-9",
    "lower": "a-z",
    "upper": "A-Z",
    "space": "\\s",
    "xdigit": "0-9a-fA-F",
    "punct": "!-/:-@\\[-`{-~",
    "print": " -~",
    "graph": "!-~",
    "cntrl": "\\x00-\\x1f\\x7f",
}


def _translate(found: re.Match[str]) -> str:
    token = found.group()
    if token[0] == "*":
        return "[^/]*"
    if token == "?":
        return "[^/]"
    if token in ("[", "\\"):
        return "(?!)"  # unfinished, so it matches nothing, as in Git
    if token[0] == "[":
        token = re.sub(r"\[:([a-z]+):\]", lambda name: _CLASSES.get(name.group(1), ""), token)
        return "[^" + token[2:] if token[1] == "!" else token
    return re.escape(token[-1])
