"""The work and the checkpoints of sums.py."""

from __future__ import annotations

import json
import os
from pathlib import Path


def simulate(n: int) -> int:
    """Stands for a long computation."""
    return n * n


def load() -> tuple[int, int] | None:
    """Returns the state that an earlier attempt saved."""
    restored = Path(os.environ["ENTROPY_CHECKPOINT_DIR"], "restored", "state.json")
    if not restored.exists():
        return None
    seen, total = json.loads(restored.read_text())
    return seen, total


def save(state: tuple[int, int]) -> None:
    """Saves a checkpoint."""
    directory = Path(os.environ["ENTROPY_CHECKPOINT_DIR"])
    (directory / "state.json").write_text(json.dumps(state))
    (directory / "state.json").rename(directory / "ready" / "state.json")
