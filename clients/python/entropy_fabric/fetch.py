"""Fetches the files of jobs through the command line, which has the rules that replace the user's files."""

from __future__ import annotations

import json
import logging
import os
import re
import shutil
import subprocess
from pathlib import Path

from .errors import InvalidRequest, error_of
from .transport import Transport

log = logging.getLogger("entropy_fabric")

_CODES = {2: "invalid", 3: "not_found", 4: "forbidden", 5: "conflict", 6: "unavailable"}  # by exit status


def fetch(transport: Transport, job: str, directory: str | os.PathLike[str] | None) -> list[Path]:
    """Runs ``entropy fetch`` with the client's address and credentials, and returns the paths that it wrote."""
    program = shutil.which("entropy")
    if not program:
        raise InvalidRequest(
            "fetch() needs the entropy program, which is not in PATH",
            "install it with: go install github.com/entropy-fabric/entropy/cmd/entropy@latest, or with install.sh from a release; "
            "download() gets artifacts without it",
            "invalid",
        )
    command = [program, "fetch", "--output", "jsonl", *([] if directory is None else [f"--output-dir={Path(directory)}"]), "--", job]
    env = {name: value for name, value in os.environ.items() if name not in ("ENTROPY_TOKEN_FILE", "ENTROPY_CA_FILE")}
    done = subprocess.run(command, env={**env, **transport.environment()}, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    messages = [
        text.removeprefix("entropy: ").strip()
        for text in re.split(r"\n(?=entropy: )", done.stderr.decode(errors="replace"))
        if text.strip()
    ]
    failure = messages.pop() if done.returncode > 0 and messages else f"entropy fetch ended with status {done.returncode}"
    for text in messages:
        log.warning("%s", text.removeprefix("warning: "))
    if done.returncode:
        message, _, hint = failure.partition("\n  next: ")
        raise error_of(_CODES.get(done.returncode, "failed"), message, hint)
    paths = [Path(json.loads(line)["path"]) for line in done.stdout.splitlines()]
    return [path.absolute() for path in paths] if directory is None else paths
