"""Identifiers that are made here, so that a request may be repeated."""

from __future__ import annotations

import os
import time


def new_id() -> str:
    """Returns a UUIDv7 (RFC 9562): milliseconds since 1970, their fraction, then random bits. IDs sort by age."""
    milliseconds, fraction = divmod(time.time_ns() * 4096 // 1_000_000, 4096)  # a pool makes many in one millisecond
    number = milliseconds << 80 | 7 << 76 | fraction << 64 | 2 << 62 | int.from_bytes(os.urandom(8), "big") >> 2
    text = "%032x" % number
    return "-".join((text[:8], text[8:12], text[12:16], text[16:20], text[20:]))
