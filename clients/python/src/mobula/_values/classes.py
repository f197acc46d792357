"""Pickles a class of the main program once, and loads it once, for as long as the class does not change.

A value contains the pickle of such a class as a string of bytes. So the value stays complete, wherever it is stored or
forwarded.
"""

from __future__ import annotations

import contextlib
import pickle
import threading
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any, NamedTuple, cast
from weakref import WeakValueDictionary

from mobula._values.class_state import ClassState, SharedStateError
from mobula._values.loaders import with_fallback

_CLASSES_MAX = 256
"""The cache keeps its classes alive. It is cleared when it has this many."""
_PICKLE_BYTES_MAX = 64 << 10
_IMPLICIT = {
    "__dict__",
    "__weakref__",
    "__slotnames__",
    "__annotations__",
    "__annotations_cache__",
    "__annotate_func__",
}
"""The attributes that Python may add to a class that is loaded."""


class _Entry(NamedTuple):
    """The pickle of a class, and the state of the class when it was pickled or loaded."""

    cls: type
    data: bytes
    state: ClassState
    uses: list[_Entry]
    complete: bool
    """False if the pickle was loaded into an existing class that has further attributes.

    Such a pickle must not be sent on.
    """

    def is_current(self) -> bool:
        """Reports whether the class and the classes that it uses are unchanged."""
        return self.state.is_current() and all(used.is_current() for used in self.uses)


Dumps = Callable[[object, dict[int, bytes]], bytes]
"""Pickles a value. The second argument has the pickles to use for classes, by their ids."""

_by_class: dict[int, _Entry] = {}  # by id, because a metaclass may make different classes compare equal
_by_data: dict[bytes, _Entry] = {}
_refused: WeakValueDictionary[int, type] = WeakValueDictionary()
_loading: dict[object, int] = {}  # the thread of each load in progress
_disturbed: set[object] = set()  # the loads that overlapped with a load in another thread
_loader: ContextVar[Callable[[bytes], Any] | None] = ContextVar("loader", default=None)


def clear() -> None:
    """Forgets all pickles."""
    _by_class.clear()
    _by_data.clear()


def cached_pickle(cls: type) -> bytes | None:
    """Returns the known pickle of a class, or None if there is none or the class has changed."""
    entry = _by_class.get(id(cls))
    return entry.data if entry is not None and entry.complete and entry.is_current() else None


def pickle_class(cls: type, dumps: Dumps) -> bytes | None:
    """Returns the argument of `load_class` for a class.

    Returns None if the class must be pickled together with the value around it.
    """
    try:
        return _entry_of(cls, dumps, ()).data
    except SharedStateError:
        _refused[id(cls)] = cls
        return None


def _entry_of(cls: type, dumps: Dumps, users: tuple[int, ...]) -> _Entry:
    if id(cls) in _refused or id(cls) in users:  # classes that refer to each other need one pickle
        raise SharedStateError
    entry = _by_class.get(id(cls))
    if entry is not None and entry.complete and entry.is_current():
        return entry
    state = ClassState(cls)
    uses = [_entry_of(used, dumps, (*users, id(cls))) for used in state.uses]
    data = dumps((cls, list(vars(cls))), {id(used.cls): used.data for used in uses})
    if len(data) > _PICKLE_BYTES_MAX:
        raise SharedStateError
    return _remember(_Entry(cls, data, state, uses, True))


def _remember(entry: _Entry) -> _Entry:
    if len(_by_data) >= _CLASSES_MAX:
        clear()
    _by_class[id(entry.cls)] = _by_data[entry.data] = entry
    return entry


@contextlib.contextmanager
def loaded_by(loader: Callable[[bytes], Any]) -> Iterator[None]:
    """Makes `load_class` call another function in this thread. That function does not use the cache."""
    token = _loader.set(loader)
    try:
        yield
    finally:
        _loader.reset(token)


def load_class(data: bytes) -> type:
    """Returns the class of a pickle. As with cloudpickle, an existing class gets the attributes that the pickle has."""
    if (loader := _loader.get()) is not None:
        return cast(type, loader(data))
    entry = _by_data.get(data)
    if entry is not None and entry.is_current():
        return entry.cls
    load = object()
    try:
        _loading[load] = threading.get_ident()
        if len(set(_loading.values())) > 1:
            _disturbed.update(_loading)
        cls, names = pickle.loads(data)
        entry = _loaded_entry(cls, data, names)
        # the other thread may have loaded another version of the class
        if entry is not None and load not in _disturbed:
            _remember(entry)
        return cast(type, cls)
    finally:
        _loading.pop(load, None)
        _disturbed.discard(load)


LOAD_CLASS = with_fallback(load_class, "lambda data: __import__('pickle').loads(data)[0]")


def _loaded_entry(cls: type, data: bytes, names: list[str]) -> _Entry | None:
    try:
        state = ClassState(cls)
        uses = [_by_class[id(used)] for used in state.uses]
    except (SharedStateError, KeyError):
        return None
    complete = set(vars(cls)).difference(names) <= _IMPLICIT and all(used.complete for used in uses)
    return _Entry(cls, data, state, uses, complete)
