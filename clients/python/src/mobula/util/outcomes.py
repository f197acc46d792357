"""Reads the outcome of a call without deserializing its result."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from mobula import _values
from mobula._calls import refs

if TYPE_CHECKING:
    from mobula._calls.refs import ObjectRef

__all__: list[str] = []


def error_of(ref: ObjectRef[Any]) -> BaseException | None:
    """Waits for a ref, and returns its error, or None if it has a value."""
    stored = ref._session.get_one(ref._id)
    if stored.format != _values.ERROR:
        return None
    error: BaseException = refs.unpack_in(
        ref._session, _values.unpack, stored.format, stored.meta, stored.buffers, stored.refs
    )  # type: ignore[assignment]
    return error


def when_known(ref: ObjectRef[Any], callback: Callable[[], None]) -> None:
    """Calls ``callback`` on the callback thread when the ref is ready."""
    ref._session.on_ready(ref._id, lambda _: refs._deliver(callback))
