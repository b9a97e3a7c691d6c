"""The rules of .gitignore and .entropyignore; see gitignore(5)."""

from __future__ import annotations

import codecs
import os
import re
from re import Pattern
from typing import NamedTuple

from . import _checkout

_OWN_FILE = ".entropyignore"
IGNORE_FILES = (".gitignore", _OWN_FILE)
STAYS, LIFTS = "# stays: ", "# lifts: "
# The names of files that often hold credentials.
KEY_NAME = re.compile(
    r"(?i)^(\.env(\..*)?|\.envrc|\.Renviron|\.netrc|\.npmrc|\.pypirc|id_(rsa|ecdsa|ed25519)|config\.local|kaggle\.json|"
    r".*service[_-]?account.*\.json|"
    r".*\.(env|pem|key|p12|pfx)|(.*[._-])?(secrets?|credentials?|token|passwords?)(\.(json|ya?ml|toml|txt|csv|ini|cfg|py))?)$"
)


class Rule(NamedTuple):
    """One line of an ignore file."""

    pattern: Pattern[str]
    base: str  # the directory of its file, bytewise, with a final slash unless it is ""
    anchored: bool  # it matches the path below base, and not just the name
    directory_only: bool
    negated: bool
    own: bool = False  # it is from an .entropyignore, so it takes precedence over all of Git's
    dotted: bool = False  # the pattern's last element starts with a dot
    text: str = ""  # its line
    stays: bool = False  # it is a "# stays:" comment, which declines a path and excludes nothing
    lifts: tuple[str, ...] = ()  # the only rules of Git that it overrides, from "# lifts:" comments; () means all


def _matching(rules: list[Rule], path: str, is_directory: bool) -> list[Rule]:
    path = _bytewise(path)
    name = path.rpartition("/")[2]
    return [
        rule
        for rule in rules
        if (is_directory or not rule.directory_only) and rule.pattern.fullmatch(path[len(rule.base) :] if rule.anchored else name)
    ]


def match(rules: list[Rule], path: str, is_directory: bool) -> Rule | None:
    """Returns the rule that decides about a path. A line such as !/data/** does not count for a
    hidden file or a key, which the user must name to ship it."""
    found = _matching(rules, path, is_directory)
    if not found:
        return None
    name = path.rpartition("/")[2]
    if name.startswith(".") or KEY_NAME.match(name):
        found = [rule for rule in found if not (rule.own and rule.negated and _matches_any_name(rule, path, is_directory))]
    git = [rule for rule in found if not rule.own]
    own = [r for r in found if r.own and not r.stays and (not r.lifts or all(other.negated or other.text in r.lifts for other in git))]
    return next(reversed(own or git), None)


def excluders(rules: list[Rule], path: str, is_directory: bool) -> list[str]:
    """Returns the line of each of Git's rules that excludes a path."""
    return [os.fsdecode(rule.text.encode("latin-1")) for rule in _matching(rules, path, is_directory) if not rule.own and not rule.negated]


def stays(rules: list[Rule], path: str, is_directory: bool) -> bool:
    """Reports whether the user has chosen not to ship a path."""
    return any(rule.stays for rule in _matching(rules, path, is_directory))


def _matches_any_name(rule: Rule, path: str, is_directory: bool) -> bool:
    """Reports whether a rule would match a path whatever its last element is, as data/* does."""
    return match([rule], path[: path.rfind("/") + 1] + "\0" * 16, is_directory) is not None  # only a wildcard matches this name


def in_directory(rules: list[Rule], directory: str, base: str) -> list[Rule]:
    """Returns the rules that apply in a directory, given those of its parent. Git's rules end where another repository begins."""
    if exclude := _exclude_file(directory):
        rules = [rule for rule in rules if rule.own] + _global_rules(directory, base) + _of_file(exclude, base)
    return rules + [rule for name in IGNORE_FILES for rule in _of_file(os.path.join(directory, name), base)]


def _global_rules(top: str, base: str) -> list[Rule]:
    default = os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "git", "ignore")
    try:
        return _of_file(_checkout.output(top, "config", "--path", "core.excludesFile").strip() or default, base)
    except OSError:  # Git too goes on without an unreadable file
        return []


def inherited(directory: str) -> tuple[list[Rule], str]:
    """Returns the rules that a directory gets from the Git checkout that it is in, and its path
    there with a final slash. If the directory is itself ignored, the user has still asked for it,
    so the rules that would exclude everything in it are left out."""
    top = directory
    while not _exclude_file(top):
        if top == os.path.dirname(top):
            return [], ""
        top = os.path.dirname(top)
    rules: list[Rule] = []
    prefix, ignored = "", False
    for name in os.path.relpath(directory, top).split(os.sep) if top != directory else ():
        rules = in_directory(rules, os.path.join(top, prefix), prefix)
        rule = match(rules, prefix + name, True)
        ignored |= bool(rule and not rule.negated)
        prefix += name + "/"
    if ignored:
        rules = [rule for rule in rules if rule.negated or not _matches_any_name(rule, prefix, True)]
    return rules, prefix


def _exclude_file(directory: str) -> str:
    """Returns the path of info/exclude for the top of a checkout, a submodule or a worktree, and otherwise ""."""
    git = os.path.join(directory, ".git")
    if named := _path_in(git, "gitdir: "):
        git = named
    elif not os.path.lexists(os.path.join(git, "HEAD")):
        return ""
    return os.path.join(_path_in(os.path.join(git, "commondir"), "") or git, "info", "exclude")


def _path_in(file: str, prefix: str) -> str:
    """Returns the path that a file names after a prefix, or "" if there is no such file."""
    if not os.path.isfile(file):
        return ""
    with open(file, "rb") as f:
        text = os.fsdecode(f.read(1 << 16)).rstrip("\r\n")
    return os.path.join(os.path.dirname(file), text.removeprefix(prefix)) if text.startswith(prefix) else ""


def _bytewise(text: str) -> str:
    """Returns one character for each byte of a text, because Git matches bytes."""
    return text.encode("utf-8", "surrogateescape").decode("latin-1")


def _of_file(file: str, base: str) -> list[Rule]:
    try:
        with open(file, "rb") as f:
            data = f.read()
    except (FileNotFoundError, NotADirectoryError, IsADirectoryError):
        return []
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        data = data.decode("utf-16", "replace").encode()
    own = os.path.basename(file) == _OWN_FILE
    rules: list[Rule] = []
    lifts: tuple[str, ...] = ()
    for line in data.removeprefix(codecs.BOM_UTF8).decode("latin-1").split("\n"):
        line, declines = line.rstrip("\r"), own and line.startswith(STAYS)
        if own and line.startswith(LIFTS):
            lifts += (line.removeprefix(LIFTS),)
        elif rule := _parse(line.removeprefix(STAYS) if declines else line, _bytewise(base)):
            rules.append(rule._replace(own=own, stays=declines, lifts=lifts if rule.negated else ()))
            lifts = ()
    return rules


def _parse(line: str, base: str) -> Rule | None:
    line = re.sub(r"(\\.)| +$", r"\1", line)  # trailing spaces count only if they are escaped
    if not line or line[0] == "#":
        return None
    negated, directory_only = line[0] == "!", line[-1] == "/"
    text, line = line, line.removeprefix("!").removesuffix("/")
    dotted = line.rpartition("/")[2].startswith(".")
    pattern = re.compile(_translate(line.removeprefix("/")), re.DOTALL)
    return Rule(pattern, base, "/" in line, directory_only, negated, dotted=dotted, text=text)


_NOTHING = "(?!)"  # a malformed pattern matches nothing, as in Git
_MEMBER = re.compile(r"\[:([^\]]*):\]|\\?(.)(?:-(?!\])\\?(.))?")  # of a bracket expression: a class, a character or a range
_CLASSES = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "blank": " \\t",
    "digit": "0-9",
    "lower": "a-z",
    "upper": "A-Z",
    "space": " \\t\\n\\r",
    "xdigit": "0-9a-fA-F",
    "punct": "!-/:-@\\[-`{-~",
    "print": " -~",
    "graph": "!-~",
    "cntrl": "\\x00-\\x1f\\x7f",
}


def _translate(glob: str) -> str:
    """Returns the regular expression for a pattern."""
    expression, rest = "", glob
    while rest:
        before, c, rest = glob[: -len(rest)], rest[0], rest[1:]
        if c == "*":
            part, rest = _stars(before, rest)
        elif c == "[":
            part, rest = _bracket(rest)
        elif c == "\\":
            part, rest = re.escape(rest[:1]) or _NOTHING, rest[1:]
        else:
            part = "[^/]" if c == "?" else re.escape(c)
        expression += part
    return expression


def _stars(before: str, after: str) -> tuple[str, str]:
    """Translates a run of stars, given the text before and after its first star. Also returns the text after the run."""
    rest = after.lstrip("*")
    # Git compares a literal prefix separately, so the stars after one count as the start of the pattern.
    if rest != after and (before.endswith("/") or set(before).isdisjoint("*?[\\")):
        if rest.startswith("/"):
            return "(?:.*/)?", rest[1:]
        if not rest or rest.startswith("\\/"):
            return ".*", rest
    return "[^/]*", rest


def _bracket(glob: str) -> tuple[str, str]:
    """Translates a bracket expression, given the text after its "[". Also returns the text after its "]"."""
    negation = "^" if glob.startswith(("!", "^")) else ""
    members, rest = "", glob[len(negation) :]
    while not members or not rest.startswith("]"):
        found = _MEMBER.match(rest)
        if not found or found[1] not in (None, *_CLASSES):
            return _NOTHING, ""
        name, first, last = found.groups("")
        members += _CLASSES[name] if name else f"{re.escape(first)}-{re.escape(max(first, last))}"
        rest = rest[found.end() :]
    return f"(?!/)[{negation}{members}]", rest[1:]
