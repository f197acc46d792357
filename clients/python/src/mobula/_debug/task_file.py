"""Reads and writes the file of a failed task.

The format is specified in docs/internals/values.md, and the Go and TypeScript clients share it.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
from dataclasses import dataclass, field, fields
from struct import Struct
from typing import Any

from mobula._session.shared_types import Stored
from mobula._session.store import layout
from mobula._values import MSGPACK, Packed
from mobula._wire.frames import ProtocolError
from mobula.exceptions import InvalidArgumentError

FILES_MAX = 16  # limits.md: savedTasks
BYTES_MAX = 256 << 20  # limits.md: savedTaskBytes
_MAGIC = b"MOBULAT"
_VERSION = 1
_START = Struct("<7sBQ16s")  # the magic, the version, the file's length and the task's id; the checksum follows
_HEADER_BYTES = 64


@dataclass(slots=True, frozen=True)
class SavedTask:
    """The content of a file.

    ``values`` has the argument list, a value for each of the ``positions``, and the definition if the task has one.
    """

    language: str
    function: str
    signature: str
    task: str
    job: str
    node: str
    attempt: int
    error: str
    values: list[Stored]
    positions: list[int] = field(default_factory=list)
    keywords: list[str] = field(default_factory=list)
    python: dict[str, Any] = field(default_factory=dict)


def write(directory: str, saved: SavedTask) -> str:
    """Writes a task to its job's first free file, and returns the path.

    If an earlier attempt has a file, returns that path instead.

    Raises ValueError if the task cannot be saved, and OSError.
    """
    body = _body(saved)
    size = _HEADER_BYTES + layout.stored_size(body)
    task_id = bytes.fromhex(saved.task)
    if size > BYTES_MAX:
        raise ValueError(f"its file would be larger than {BYTES_MAX >> 20} MiB")
    os.makedirs(directory, 0o700, exist_ok=True)
    for number in range(1, FILES_MAX + 1):
        path = os.path.join(directory, f"{saved.job}-{number:02}.task")
        try:
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        except FileExistsError:
            if _has_task(path, task_id):
                return path
            continue
        try:
            with open(descriptor, "wb") as file:
                start, parts = _START.pack(_MAGIC, _VERSION, size, task_id), layout.stored_parts(body)
                file.writelines([start, _checksum(start, *parts), *parts])
        except BaseException:
            os.unlink(path)
            raise
        return path
    raise ValueError(f"its job already has {FILES_MAX} files in {directory}")


def _body(saved: SavedTask) -> Packed:
    if any(value.refs for value in saved.values):
        raise ValueError("its arguments or its code contain refs or actor handles")
    description = {f.name: getattr(saved, f.name) for f in fields(saved)}
    description["values"] = [{"format": value.format, "buffers": len(value.buffers)} for value in saved.values]
    parts: list[Any] = [part for value in saved.values for part in (value.meta, *value.buffers)]
    return Packed(MSGPACK, json.dumps(description).encode(), parts, [], 0)


def _checksum(*parts: bytes | bytearray | memoryview) -> bytes:
    digest = hashlib.sha256()
    for part in parts:
        digest.update(part)
    return digest.digest()


def _has_task(path: str, task_id: bytes) -> bool:
    """Reports whether a file is complete and belongs to a task."""
    with contextlib.suppress(OSError), open(path, "rb") as file:
        return file.read(_START.size) == _START.pack(_MAGIC, _VERSION, os.path.getsize(path), task_id)
    return False


def read(path: str | os.PathLike[str]) -> SavedTask:
    """Returns the task in a file.

    Its values are read-only. Raises InvalidArgumentError if the file is not valid, and OSError.
    """
    with open(path, "rb") as file:
        data = memoryview(file.read(BYTES_MAX + 1))
    if problem := _problem(data):
        raise InvalidArgumentError(f"{path}: {problem}")
    try:
        return _decode(data[_HEADER_BYTES:])
    except (ProtocolError, ValueError, TypeError, LookupError) as e:
        raise InvalidArgumentError(f"{path}: the file is corrupt: {e}") from e


def _problem(data: memoryview) -> str:
    if not _MAGIC.startswith(data[: len(_MAGIC)]):
        return "the file is not a saved task"
    if len(data) < _HEADER_BYTES:
        return "the file is truncated"
    _, version, size, _ = _START.unpack_from(data)
    if version != _VERSION:
        return f"the file has format {version}, but this version of Mobula reads only format {_VERSION}"
    if len(data) < size:
        return f"the file is truncated: it has {len(data)} of {size} bytes"
    if _checksum(data[: _START.size], data[_HEADER_BYTES:]) != data[_START.size : _HEADER_BYTES]:
        return "the file is corrupt: its checksum does not match"
    return ""


def _decode(body: memoryview) -> SavedTask:
    meta, parts, _ = layout.read_stored(body)
    description = json.loads(bytes(meta))
    values = []
    at = 0
    for value in description["values"]:
        end = at + 1 + value["buffers"]
        values.append(Stored(value["format"], parts[at], parts[at + 1 : end], (), None))
        at = end
    description["values"] = values
    saved = SavedTask(**{f.name: description[f.name] for f in fields(SavedTask) if f.name in description})
    if at != len(parts) or len(values) <= len(saved.positions):
        raise ValueError("its values do not match its description")
    return saved
