"""Asks Git about a directory, as the command line does."""

from __future__ import annotations

import os
import re
import subprocess


def output(directory: str, *args: str) -> str:
    """Returns the output of a Git command, or "" if Git is missing."""
    command = ["git", "-c", "core.fsmonitor=", *args]  # fsmonitor would run a program
    try:
        return os.fsdecode(subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, check=False).stdout)
    except OSError:
        return ""


def describe(directory: str) -> str:
    """Returns [TAG-]DISTANCE-gCOMMIT[-dirty], or "" if Git is missing or fails, or the commit has no file in the directory."""

    def git(*args: str, check: bool = True) -> str:
        command = ["git", "--no-optional-locks", "-c", "core.fsmonitor=", *args]  # fsmonitor would run a program
        done = subprocess.run(command, cwd=directory, stdin=subprocess.DEVNULL, capture_output=True, timeout=10, check=check)
        return done.stdout.decode("ascii", "replace").strip()

    try:
        commit = git("rev-parse", "HEAD", "HEAD:./").partition("\n")[0]
        text = git("describe", "--tags", "--long", "--abbrev=64", "--match", "*[0-9]*", commit, check=False)
        if not re.fullmatch(r"[\w.+/@!-]{1,128}-\d+-g\w+", text):
            text = git("rev-list", "--count", commit) + "-g" + commit
        return text + ("-dirty" if git("status", "--porcelain", "--untracked-files=no") else "")
    except (OSError, subprocess.SubprocessError):
        return ""
