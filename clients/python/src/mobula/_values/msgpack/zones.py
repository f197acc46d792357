"""The table of time zones, which is the last buffer of a value whose times are not all in UTC.

Its layout is in docs/internals/values.md.
"""

from __future__ import annotations

import datetime
import functools
import struct

from mobula._values.msgpack.forms import Buffer, FormatError

MAGIC = b"MOBULAZ\x01"
# An entry has the position where the timestamp ends in the metadata, the offset in seconds, and the name's length.
_ENTRY = struct.Struct("<QiB")
_SECOND = datetime.timedelta(seconds=1)

Zone = tuple[int, str]
"""The offset from UTC in seconds, and the IANA name or the abbreviation."""


def zone_of(t: datetime.datetime) -> Zone | None:
    """Returns the zone of an aware datetime, or None if it is UTC."""
    if t.tzinfo is datetime.UTC:
        return None
    offset = (t.utcoffset() or datetime.timedelta()) // _SECOND
    key = getattr(t.tzinfo, "key", None) or ""
    name = key if "/" in key else t.tzname() or ""
    if offset == 0 and name == "UTC":
        return None
    return offset, "" if name.startswith(("UTC+", "UTC-")) or not name.isascii() or len(name) > 255 else name


def write_table(zones: list[tuple[int, Zone]]) -> bytes:
    """Returns the table for zones, each with the position at which its timestamp ends."""
    return MAGIC + b"".join(_ENTRY.pack(end, offset, len(name)) + name.encode() for end, (offset, name) in zones)


def read_table(table: Buffer) -> dict[int, Zone]:
    """Returns the zones by the position at which their timestamps end. Returns none if the buffer is not a table."""
    if bytes(table[: len(MAGIC)]) != MAGIC:
        return {}
    zones = {}
    at = len(MAGIC)
    while at < len(table):
        start = at + _ENTRY.size
        if start > len(table) or start + table[start - 1] > len(table):
            raise FormatError("malformed value: the table of time zones is truncated")
        end, offset, length = _ENTRY.unpack_from(table, at)
        at = start + length
        zones[end] = offset, str(table[start:at], "utf-8", "replace")
    return zones


def in_zone(t: datetime.datetime, zone: Zone) -> datetime.datetime:
    """Returns the same instant in a zone.

    The offset is always the sender's: this machine's rules for the zone are used only if they agree.
    """
    offset = zone[0] * _SECOND
    name = zone[1]
    try:
        if "/" in name and (rules := _load(name)) is not None and (local := t.astimezone(rules)).utcoffset() == offset:
            return local
        return t.astimezone(datetime.timezone(offset, name) if name else datetime.timezone(offset))
    except (OverflowError, ValueError):
        # Python has no offsets of a day or more, and no dates outside the years 1 to 9999
        return t


@functools.lru_cache(maxsize=1024)
def _load(name: str) -> datetime.tzinfo | None:
    import zoneinfo

    try:
        return zoneinfo.ZoneInfo(name)
    except (KeyError, OSError, ValueError):
        return None
