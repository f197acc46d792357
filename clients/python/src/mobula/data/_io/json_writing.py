"""Writing JSON."""

from __future__ import annotations

import base64
import datetime
import decimal
import json
import math
import uuid

from mobula.data._blocks import formats
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np


def to_lines(block: Block, force_ascii: bool) -> bytes:
    """Returns one line for each row.

    Times are written in ISO 8601, bytes in Base64, and NaN and infinities as null.
    """
    encoder = json.JSONEncoder(ensure_ascii=force_ascii, allow_nan=False, separators=(",", ":"), default=_plain)
    lines = []
    for row in formats.to_rows(block):
        try:
            lines.append(encoder.encode(row))
        except ValueError:
            lines.append(encoder.encode(_finite(row)))
    return "\n".join([*lines, ""]).encode()


def _plain(value: object) -> object:
    if isinstance(value, np.ndarray | np.generic):
        return _finite(value.tolist())
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, datetime.timedelta):
        return value.total_seconds()
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, decimal.Decimal | uuid.UUID):
        return str(value)
    raise TypeError(f"JSON has no form for a {type(value).__name__}")


def _finite(value: object) -> object:
    if isinstance(value, dict):
        return {key: _finite(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return list(map(_finite, value))
    return None if isinstance(value, float) and not math.isfinite(value) else value
