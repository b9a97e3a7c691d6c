"""The private cluster that ``entropy run --here`` starts for an account that has no other."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from urllib.parse import urlsplit

from .errors import Unavailable, warn

_CONFIGURING = "ENTROPY_SERVER", "ENTROPY_TOKEN", "ENTROPY_TOKEN_FILE", "ENTROPY_JOB_ID"


def address(data: str) -> str:
    """Returns the URL at which the private cluster in a data directory was last started, or "" if there is none."""
    started, published = _read(data, "autostart", "url"), _read(data, "control.url")
    return started if published in ("", started) else ""  # otherwise the user has since run "entropy up"


def resume(data: str, config: str, environ: Mapping[str, str]) -> bool:
    """Starts the private cluster again if it has stopped, and reports whether it is the account's cluster.

    Any command of the CLI does that, so this function runs one. See the Go package autostart."""
    url = address(data)
    if not url or os.path.lexists(config) or any(environ.get(name) for name in _CONFIGURING):
        return False
    if _read(data, "control.url") and not _refuses(url):
        return True
    import shutil
    import subprocess

    program = shutil.which("entropy", path=environ.get("PATH"))
    if not program:
        raise Unavailable("your private cluster has stopped, and the program entropy is not in PATH",
                          "run any command, such as `entropy status`, to start it again", "unavailable")
    done = subprocess.run([program, "whoami"], env=environ, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", check=False)
    lines = [line.removeprefix("entropy: ") for line in done.stderr.splitlines()]
    if done.returncode:
        raise Unavailable("your private cluster has stopped: " + "; ".join(lines), "see what `entropy status` reports", "unavailable")
    for line in lines:
        warn("%s", line)
    return True


def _refuses(url: str) -> bool:
    parts = urlsplit(url)
    try:
        socket.create_connection((parts.hostname, parts.port or 80), timeout=5).close()
    except OSError as e:
        return isinstance(e, ConnectionRefusedError)
    return False


def _read(*path: str) -> str:
    try:
        with open(os.path.join(*path), encoding="utf-8", errors="replace") as f:
            return f.read().strip()
    except OSError:  # an account without such a cluster has no file, or may not read it
        return ""
