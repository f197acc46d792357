"""Ray's ``ray.experimental.internal_kv``: a key-value table of the cluster, shared by all its jobs.

Keys, values and namespaces are bytes, or text in UTF-8. Each namespace has its own set of keys.
"""

from __future__ import annotations

from typing import Any

import mobula
from mobula._gen import session_pb2, value_pb2
from mobula._session.ask import ask, usual_timeout
from mobula._values import errors

__all__ = [
    "_internal_kv_del",
    "_internal_kv_exists",
    "_internal_kv_get",
    "_internal_kv_initialized",
    "_internal_kv_list",
    "_internal_kv_put",
]

_TIMEOUT_S = 60.0
_NAMESPACE = "ray.internal_kv/"
"""The prefix of these namespaces on the node, which keeps them apart from the namespaces of jobs."""


def _internal_kv_initialized() -> bool:
    """Reports whether this process is connected to a cluster."""
    return mobula.is_initialized()


def _internal_kv_get(key: str | bytes, *, namespace: str | bytes | None = None) -> bytes | None:
    """Returns the value of a key, or None."""
    entries = _ask(session_pb2.KeyValue.OP_GET, key, namespace)
    return bytes(entries[0].value) if entries else None


def _internal_kv_exists(key: str | bytes, *, namespace: str | bytes | None = None) -> bool:
    """Reports whether a key has a value."""
    return bool(_ask(session_pb2.KeyValue.OP_GET, key, namespace))


def _internal_kv_put(
    key: str | bytes, value: str | bytes, overwrite: bool = True, *, namespace: str | bytes | None = None
) -> bool:
    """Writes a key, and reports whether it already existed.

    If ``overwrite`` is false, an existing key keeps its value.
    """
    assert isinstance(value, (str, bytes)), f"a value must be text or bytes, not {type(value)}"
    data = value.encode() if isinstance(value, str) else value
    if _ask(session_pb2.KeyValue.OP_PUT_IF_ABSENT, key, namespace, data):
        return False
    if overwrite:
        _ask(session_pb2.KeyValue.OP_PUT, key, namespace, data)
    return True


def _internal_kv_del(key: str | bytes, *, del_by_prefix: bool = False, namespace: str | bytes | None = None) -> int:
    """Deletes a key, or all keys with that prefix, and returns the number of deleted keys."""
    if not del_by_prefix:
        return (
            len(_ask(session_pb2.KeyValue.OP_DELETE, key, namespace))
            if _internal_kv_exists(key, namespace=namespace)
            else 0
        )
    return sum(_internal_kv_del(k, namespace=namespace) for k in _internal_kv_list(key, namespace=namespace))


def _internal_kv_list(prefix: str | bytes, *, namespace: str | bytes | None = None) -> list[bytes]:
    """Returns the keys that begin with prefix."""
    return [_key_of(entry.key) for entry in _ask(session_pb2.KeyValue.OP_LIST, prefix, namespace)]


def _ask(op: Any, key: str | bytes, namespace: str | bytes | None, value: bytes = b"") -> list[Any]:
    """Returns the entries of the reply. There are none if the key unexpectedly exists or is missing."""
    request = session_pb2.KeyValue(op=op, namespace=_NAMESPACE + _text(namespace or b""), key=_text(key), value=value)
    try:
        return list(ask(key_value=request, timeout=usual_timeout(_TIMEOUT_S), refused=_refused).entries)
    except LookupError:
        return []


def _refused(e: value_pb2.ErrorValue) -> BaseException:
    absent = e.kind in (value_pb2.ERROR_KIND_ALREADY_EXISTS, value_pb2.ERROR_KIND_NOT_FOUND)
    return LookupError(e.message) if absent else errors.from_error_value(e)


def _text(name: str | bytes) -> str:
    """Converts a key to the node's text form. Each byte becomes one character, which preserves prefixes."""
    assert isinstance(name, (str, bytes)), f"a key must be text or bytes, not {type(name)}"
    return (name.encode() if isinstance(name, str) else name).decode("latin-1")


def _key_of(text: str) -> bytes:
    return text.encode("latin-1")
