"""Durations, sizes and times: what people type, and what the API reads."""

from __future__ import annotations

import math
import os
import re
from datetime import date, datetime, timedelta, timezone
from typing import Any, Union

from .errors import InvalidRequest

Duration = Union[str, float, timedelta]
"""``"90s"``, ``"1h30m"``, ``"2d"``, a number of seconds, or a timedelta."""

Amount = Union[str, float]
"""A number, or a size such as ``"8GiB"``, ``"8Gi"`` or ``"500M"``."""

Moment = Union[str, datetime, timedelta]
"""A datetime, text such as ``"2030-01-31 17:00"``, or a duration from the present moment."""

_units = {"w": 604800.0, "d": 86400.0, "h": 3600.0, "m": 60.0, "s": 1.0, "ms": 1e-3, "us": 1e-6, "µs": 1e-6, "ns": 1e-9}
_part = re.compile(r"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)(ms|us|µs|ns|[wdhms])")
_amount = re.compile(r"\s*([0-9]+(?:\.[0-9]+)?)\s*([kKMGT]i?)?[bB]?\s*")
_stamp = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(\.\d+)?(Z|[+-]\d\d:\d\d)")


def seconds(value: Duration) -> float:
    """Reads a duration."""
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value):
        return float(value)
    if isinstance(value, str):
        text = value.strip()
        parts = _part.findall(text)
        if parts and "".join(number + unit for number, unit in parts) == text:
            return sum(float(number) * _units[unit] for number, unit in parts)
        try:
            number = float(text)
            if math.isfinite(number):
                return number
        except ValueError:
            pass
    raise InvalidRequest("%r is not a duration" % (value,), 'use a string such as "90s", "1h30m" or "2d", or a number of seconds', "invalid")


def amount(value: Amount) -> Union[str, float]:
    """Reads an amount of a resource into what the API reads; a part of one is cut to thousandths."""
    if isinstance(value, (int, float)) and not isinstance(value, bool) and math.isfinite(value):
        return value if isinstance(value, int) else math.floor(value * 1000 + 1e-6) / 1000
    match = _amount.fullmatch(value) if isinstance(value, str) else None
    if not match:
        raise InvalidRequest("%r is not an amount" % (value,), 'use a number such as 2 or 0.5, or a size such as "8GiB"', "invalid")
    return match.group(1) + (match.group(2) or "")


def memory(value: Amount, name: str) -> Union[str, float]:
    """Reads a size in bytes. Less than a mebibyte is refused: a unit was forgotten."""
    size = amount(value)
    if (isinstance(size, str) and size.replace(".", "").isdigit() and float(size) < 1 << 20) or (not isinstance(size, str) and size < 1 << 20):
        raise InvalidRequest("%s is only %s bytes, which is probably a mistake" % (name, size), 'add a unit, as in "512M" or "64GiB"', "invalid")
    return size


def moment(value: Moment) -> str:
    """Reads a time into RFC 3339. A time without a zone is local."""
    if isinstance(value, str):
        try:
            value = datetime.fromisoformat(value.strip().replace("Z", "+00:00"))
        except ValueError:
            value = timedelta(seconds=seconds(value))
    if isinstance(value, timedelta):
        value = datetime.now(timezone.utc) + value
    if isinstance(value, datetime):
        return value.astimezone(timezone.utc).isoformat()
    raise InvalidRequest("%r is not a time" % (value,), 'use a datetime, or a string such as "2030-01-31 17:00"', "invalid")


def read_time(text: Any) -> "datetime | None":
    """Reads a time of the API: aware, in UTC; None where there is none."""
    match = _stamp.fullmatch(text) if isinstance(text, str) else None
    if not match or text.startswith("0001-"):
        return None
    fraction = ((match.group(2) or ".0")[1:] + "000000")[:6]
    zone = match.group(3).replace("Z", "+00:00")
    return datetime.fromisoformat("%s.%s%s" % (match.group(1), fraction, zone)).astimezone(timezone.utc)


def plain(value: Any) -> Any:
    """Writes what JSON does not know, for json.dumps."""
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, datetime):
        return moment(value)
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if hasattr(value, "tolist"):  # numpy's numbers and arrays
        return value.tolist()
    raise TypeError("%s cannot be written as JSON" % type(value).__name__)


def word(value: Any) -> str:
    """Writes a word of a command line: text as it is, a number or a path as Python writes it."""
    if isinstance(value, (str, os.PathLike)):
        text = os.fspath(value)
        if isinstance(text, str):
            return text
    elif isinstance(value, (int, float)) or hasattr(value, "tolist") and getattr(value, "ndim", 1) == 0:
        return str(value)
    raise InvalidRequest("%r is not a valid command argument" % (value,), "use a string, a number or a path", "invalid")
