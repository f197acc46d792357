"""The W3C form of baggage.

OpenTelemetry's own propagator writes a space as a plus sign, which other languages do not decode.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import quote, unquote

_BYTES_MAX = 8192
_ENTRIES_MAX = 64
_TOKEN = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)


def encode(entries: Mapping[str, object]) -> str:
    """Returns the header.

    It leaves out the entries that do not fit, and those whose keys the standard does not allow.
    """
    kept: list[str] = []
    room = _BYTES_MAX + 1
    for key, value in entries.items():
        entry = f"{key}={quote(str(value), safe='', errors='replace')}"
        if _TOKEN.fullmatch(str(key)) and len(entry) < room and len(kept) < _ENTRIES_MAX:
            kept.append(entry)
            room -= len(entry) + 1
    return ",".join(kept)


def decode(header: str) -> dict[str, str]:
    """Returns the well-formed entries of a header, without their properties."""
    entries = (entry.partition(";")[0].partition("=") for entry in header.split(","))
    return {key: unquote(value) for key, equals, value in entries if equals and _TOKEN.fullmatch(key)}
