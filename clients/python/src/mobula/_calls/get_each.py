"""Gets a list that one session cannot wait for: refs of several sessions, or objects that behave like refs.

No single wait covers such a list. So the get waits for one item at a time, and regularly looks for a later failure.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Any, Protocol

from mobula._calls.refs import ObjectRef
from mobula._session.failure_watch import ERROR_PREFIX

_LOOK_SECONDS = 0.05


class Outcome(Protocol):
    """The state of an item. An object that behaves like a ref returns one from its method ``_mobula_outcome``."""

    default_timeout: float | None

    def wait(self, timeout: float) -> bool:
        """Waits for the outcome, and reports whether a get would now end at once."""
        ...

    def has_failed(self) -> bool:
        """Reports whether the item is known to have failed. It does not wait."""
        ...


class RefOutcome:
    """The state of a ref, or of an item that was read already if the ref is None."""

    def __init__(self, ref: ObjectRef[Any] | None, default_timeout: float | None = None) -> None:
        self.default_timeout = default_timeout
        self._ref = ref
        self._is_requested = False

    def wait(self, timeout: float) -> bool:
        """Implements `Outcome`."""
        ref = self._ref
        if ref is None or getattr(ref._session, "closed", True):
            return True
        return bool(ref._session.waits.first([ref._id], 1, timeout))

    def has_failed(self) -> bool:
        """Implements `Outcome`."""
        ref = self._ref
        if ref is None or getattr(ref._session, "closed", True):
            return False
        if not self._is_requested:
            self._is_requested = True
            ref._session.on_ready(ref._id, lambda _: None)
        return ref._session.encoded(ref._id).startswith(ERROR_PREFIX)


def get_each(items: list[Any], timeout: float | None, get: Callable[..., Any]) -> list[Any]:
    """Returns the values that ``get`` gives for the items. If one has failed, it raises that error at once."""
    deadline = None if timeout is None else time.monotonic() + timeout
    outcomes: list[Outcome] = [RefOutcome(x) if isinstance(x, ObjectRef) else x._mobula_outcome() for x in items]
    values = []
    for at, item in enumerate(items):
        limit = deadline
        if limit is None and (default := outcomes[at].default_timeout) is not None:
            limit = time.monotonic() + default
        failed = _failure_after(outcomes, at, limit)
        if failed is not None:
            get(items[failed])  # It raises.
        values.append(get(item, timeout=None if limit is None else max(0.0, limit - time.monotonic())))
    return values


def _failure_after(outcomes: Sequence[Outcome], at: int, deadline: float | None) -> int | None:
    """Waits for one item, and returns the position of the first later item that fails meanwhile, or None."""
    while at + 1 < len(outcomes):
        left = _LOOK_SECONDS if deadline is None else min(_LOOK_SECONDS, deadline - time.monotonic())
        if outcomes[at].wait(max(0.0, left)):
            break
        failed = next((later for later in range(at + 1, len(outcomes)) if outcomes[later].has_failed()), None)
        if failed is not None or left <= 0:
            return failed
    return None
