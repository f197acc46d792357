"""Small values in the key-value table of the control plane."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from mobula._gen.session_pb2 import KeyValue, KeyValueEntry, Query
from mobula._gen.value_pb2 import ERROR_KIND_NOT_FOUND

if TYPE_CHECKING:
    from mobula._session.session import Session


class KeyTableError(Exception):
    """The control plane has refused a request, or could not carry it out."""


class Entry(NamedTuple):
    """The value of a key. Each write raises the version, and a key that does not exist has the version 0."""

    value: bytes
    version: int


@dataclass(frozen=True, slots=True)
class KeyTable:
    """The keys of one namespace. A method that waits raises KeyTableError, or TimeoutError after ``timeout_s``."""

    session: Session
    namespace: str
    timeout_s: float | None

    def get(self, key: str) -> Entry:
        """Returns the value and the version of a key. The value of a key that does not exist is empty."""
        found = self._ask(KeyValue(op=KeyValue.OP_GET, key=key))
        return Entry(found[0].value, found[0].version) if found else Entry(b"", 0)

    def versions(self, prefix: str) -> dict[str, int]:
        """Returns the keys that begin with a prefix, with their versions."""
        return {entry.key: entry.version for entry in self._ask(KeyValue(op=KeyValue.OP_LIST, key=prefix))}

    def put(self, key: str, value: bytes) -> None:
        """Writes a key."""
        self._ask(KeyValue(op=KeyValue.OP_PUT, key=key, value=value))

    def replace(self, key: str, value: bytes, version: int) -> None:
        """Writes a key. Raises KeyTableError unless the key still has the version that `get` returned."""
        op = KeyValue.OP_COMPARE_AND_SET if version else KeyValue.OP_PUT_IF_ABSENT
        self._ask(KeyValue(op=op, key=key, value=value, version=version))

    def delete(self, key: str) -> None:
        """Deletes a key if it exists."""
        self._ask(KeyValue(op=KeyValue.OP_DELETE, key=key))

    def put_nowait(self, key: str, value: bytes) -> None:
        """Writes a key without waiting for the answer, so the write may be lost."""
        self.session.queries.tell(self._query(KeyValue(op=KeyValue.OP_PUT, key=key, value=value)))

    def delete_nowait(self, key: str) -> None:
        """Deletes a key without waiting for the answer, so the key may stay."""
        self.session.queries.tell(self._query(KeyValue(op=KeyValue.OP_DELETE, key=key)))

    def _query(self, request: KeyValue) -> Query:
        request.namespace = self.namespace
        return Query(key_value=request)

    def _ask(self, request: KeyValue) -> list[KeyValueEntry]:
        reply = self.session.queries.ask(self._query(request), timeout=self.timeout_s)
        was_absent = request.op == KeyValue.OP_DELETE and reply.error.kind == ERROR_KIND_NOT_FOUND
        if reply.HasField("error") and not was_absent:
            from mobula._values import errors

            raise KeyTableError(str(errors.from_error_value(reply.error)))
        return list(reply.entries)
