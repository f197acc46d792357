"""Serve's keys in the control plane: the state of the controller, and the code and arguments of deployments."""

from __future__ import annotations

import contextlib
import hashlib
import secrets
import struct
import warnings
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import mobula
from mobula._library_api.key_table import Entry, KeyTable, KeyTableError
from mobula._library_api.runtime import session
from mobula._library_api.values import ID_BYTES, Packed, pack, unpack
from mobula.serve.exceptions import RayServeException

if TYPE_CHECKING:
    from mobula._library_api.runtime import Session

STATE = "state"
"""The key of the controller's state. Serve runs for as long as this key exists."""

_NAMESPACE = "mobula.dev/serve"
_TIMEOUT_S = 60
_PIECE_BYTES = 512 << 10
"""The size of the pieces of a value. A key holds at most 1 MiB."""
_VALUE_BYTES_MAX = 16 << 20  # limits.md: serveClass
"""The size of the largest value that is stored. All keys of a cluster share 256 MiB."""


@contextlib.contextmanager
def _using(key: str, s: Session | None = None) -> Iterator[KeyTable]:
    """Gives Serve's keys to a block that uses one of them. Raises RayServeException if a request fails."""
    s = s or session()
    try:
        yield KeyTable(s, _NAMESPACE, None if s.gateway else _TIMEOUT_S)
    except KeyTableError as e:
        raise RayServeException(f"Serve cannot use its key {key!r} in the control plane: {e}") from None


def read(key: str, s: Session | None = None) -> Entry:
    """Returns the value and the version of a key. The version is 0 if the key does not exist."""
    with _using(key, s) as table:
        return table.get(key)


def replace(key: str, value: bytes, version: int) -> None:
    """Writes a key. Raises RayServeException unless the key has the version that `read` returned."""
    with _using(key) as table:
        table.replace(key, value, version)


def _put(key: str, value: bytes) -> None:
    with _using(key) as table:
        table.put(key, value)


def _delete(key: str) -> None:
    with _using(key) as table:
        table.delete(key)


def _value_keys() -> list[str]:
    with _using("value/") as table:
        return list(table.versions("value/"))


def erase() -> None:
    """Deletes all keys, the state last."""
    for key in [*_value_keys(), STATE]:
        _delete(key)


@dataclass(frozen=True, slots=True)
class StoredValue:
    """A serialized value in the control plane, which outlives the program and the node that stored it.

    The pieces together are a header, the ids of the refs in the value, the pickle, and its buffers. The header has the
    value's format (1 byte), the numbers of refs and of parts (4 bytes each), and the length of each part (8 bytes
    each), all big-endian.
    """

    id: str
    pieces: int
    digest: str
    # holds the objects and actors that the value refers to; not stored
    refs: object = field(default=None, compare=False, repr=False)

    @classmethod
    def of(cls, value: object, what: str) -> StoredValue:
        """Stores a value.

        A value that is too large, or for which there is no room, stays in the object store, and only its ref is stored.
        """
        packed = pack(value)
        reason = f"Serve stores at most {_VALUE_BYTES_MAX >> 20} MiB"
        if packed.size <= _VALUE_BYTES_MAX:
            try:
                return cls._write(packed)
            except RayServeException as e:
                reason = str(e).removesuffix(".")
        stored = cls._write(pack(_InObjectStore(mobula.put(value))))
        warnings.warn(
            f"{what} has {packed.size >> 20} MiB, and {reason}. "
            "New replicas cannot start after this node is lost or restarted. Load large data in "
            "the constructor.",
            stacklevel=2,
        )
        return stored

    @classmethod
    def _write(cls, packed: Packed) -> StoredValue:
        parts = [packed.meta, *packed.buffers]
        header = struct.pack(f">BII{len(parts)}Q", packed.format, len(packed.refs), len(parts), *map(len, parts))
        data = b"".join([header, *packed.refs, *parts])
        starts = range(0, len(data), _PIECE_BYTES)
        stored = cls(secrets.token_hex(8), len(starts), hashlib.sha256(data).hexdigest()[:32], packed.keep)
        try:
            for key, start in zip(stored._keys(), starts, strict=True):
                _put(key, data[start : start + _PIECE_BYTES])
        except RayServeException:
            stored.delete()
            raise
        return stored

    def _keys(self) -> list[str]:
        return [f"value/{self.id}/{number}" for number in range(self.pieces)]

    async def load_async(self) -> Any:
        """Returns the value, like `load`, in an event loop."""
        value = self._read()
        return await value.ref if isinstance(value, _InObjectStore) else value

    def load(self) -> Any:
        """Returns the value. Raises RayServeException if it has been deleted."""
        value = self._read()
        return mobula.get(value.ref) if isinstance(value, _InObjectStore) else value

    def _read(self) -> object:
        data = b"".join(read(key)[0] for key in self._keys())
        if hashlib.sha256(data).hexdigest()[:32] != self.digest:
            raise RayServeException(
                "the stored code or configuration of the deployment has been deleted: deploy the application again"
            )
        return decode_value(data)

    def delete(self) -> None:
        """Deletes the value. If that fails, the value stays until Serve shuts down."""
        with contextlib.suppress(RayServeException, TimeoutError):
            for key in self._keys():
                _delete(key)


@dataclass(frozen=True)
class _InObjectStore:
    ref: mobula.ObjectRef[Any]


def decode_value(data: bytes) -> object:
    """Returns the value that the pieces of a `StoredValue` contain."""
    value_format, ref_count, part_count = struct.unpack_from(">BII", data)
    offset = struct.calcsize(f">BII{part_count}Q")
    fields = []
    for length in [ID_BYTES] * ref_count + list(struct.unpack_from(f">{part_count}Q", data, struct.calcsize(">BII"))):
        fields.append(data[offset : offset + length])
        offset += length
    return unpack(value_format, fields[ref_count], fields[ref_count + 1 :], fields[:ref_count])
