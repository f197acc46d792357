"""Unpickles the state of an actor. The state gets memory of its own, and the code of the running release."""

from __future__ import annotations

import contextlib
import gc
import io
import itertools
import pickle
import traceback
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, ClassVar

from cloudpickle import cloudpickle

from mobula._release.code import Name, package_of
from mobula._release.matching import Matcher, Release
from mobula._values import classes
from mobula._values.msgpack import Buffer

_ARRAY_LOADERS = {
    ("mobula._values.pickling", "_load_array"),
    ("numpy.core.numeric", "_frombuffer"),
    ("numpy._core.numeric", "_frombuffer"),
}


def loads(meta: Buffer, buffers: Sequence[Buffer], release: Release) -> object:
    """Returns the state in a pickle. It changes no class or function that this process already has."""
    data = bytes(meta)
    matcher = Matcher(release, data, partial(_load_entry, release))
    # The saved code of a class may need what the release lacks, such as a module. That is no error if the release has
    # the class. Only the slow unpickler can continue after such a failure.
    with contextlib.suppress(Exception):
        return _Load(matcher, _Unpickler).run(data, map(bytearray, buffers))
    failures: list[tuple[weakref.ref[_Failed], str]] = []
    state = _Load(matcher, partial(_TolerantUnpickler, failures=failures)).run(data, map(bytearray, buffers))
    gc.collect()
    for failed, why in failures:
        if failed() is not None:
            raise pickle.UnpicklingError(f"the state of the actor cannot be restored: {why}")
    return state


def _load_entry(release: Release, data: bytes) -> Any:
    """Unpickles an entry of the release's catalog."""
    return _Load(_SameClasses(release), _Unpickler).run(data, ())


class _SameClasses:
    """Is like `Matcher` for a pickle of the running release. It matches only the classes that are loaded already."""

    def __init__(self, release: Release) -> None:
        self.saved_class = release.tracked.get

    def _nothing(self, *_: object) -> None:
        return None

    saved_function = sent_instead_of = moved = _nothing


class _Load:
    """One attempt to unpickle a value, with the separate pickles of its classes.

    It stands in for the functions with which cloudpickle creates a class or a function, and then fills it in.
    """

    def __init__(self, matcher: Matcher | _SameClasses, unpickler: Callable[..., Any]) -> None:
        self._matcher = matcher
        self._unpickler = unpickler
        self._matched: dict[int, object] = {}  # the release's code, which must not be filled in
        self._classes: dict[bytes, type] = {}

    def run(self, data: bytes, buffers: Iterable[bytearray]) -> Any:
        """Returns the value in a pickle."""
        with classes.loaded_by(self._load_class):
            return self._unpickler(data, buffers, partial(self._find, data, itertools.count())).load()

    def _load_class(self, data: bytes) -> type:
        if data not in self._classes:
            self._classes[data] = self.run(data, ())[0]
        return self._classes[data]

    def _find(self, data: bytes, indexes: Iterator[int], name: Name, load: Callable[[], Any]) -> Any:
        """Returns the global with a name. `load` imports it, and `indexes` numbers the functions of the pickle."""
        if package_of(name.module) == "cloudpickle":
            match name.qualified:
                case "_make_skeleton_class" | "_make_skeleton_enum":
                    return partial(self._make_class, load())
                case "_make_function":
                    return partial(self._make_function, data, indexes)
                case "_class_setstate" | "_function_setstate":
                    return partial(self._fill, load())
        if name in _ARRAY_LOADERS:
            return partial(_load_own_array, load())
        if (sent := self._matcher.sent_instead_of(name)) is not None:
            return sent
        try:
            return load()
        except (ImportError, AttributeError) as e:
            if (moved := self._matcher.moved(name)) is not None:
                return moved
            raise pickle.UnpicklingError(
                f"it needs {name.module}.{name.qualified}, which this release cannot import ({e}), and which is not "
                f"in exactly one other module of the program. Define or import {name.last} in {name.module}"
            ) from e

    def _make_class(self, make: Callable[..., type], *args: Any) -> Any:
        found = self._matcher.saved_class(args[-2])
        return make(*args) if found is None else self._matched.setdefault(id(found), found)

    def _make_function(self, data: bytes, indexes: Iterator[int], bytecode: object, *args: Any) -> Any:
        found = self._matcher.saved_function(data, next(indexes), bytecode)
        if found is not None:
            return self._matched.setdefault(id(found), found)
        return bytecode if type(bytecode) is _Failed else cloudpickle._make_function(bytecode, *args)

    def _fill(self, fill: Callable[[Any, Any], object], code: Any, state: object) -> None:
        if id(code) not in self._matched and type(code) is not _Failed:
            fill(code, state)


def _load_own_array(load: Callable[..., Any], *args: Any) -> Any:
    """Returns an array that owns its memory, so that it can be resized."""
    array = load(*args)
    if type(array).__module__ != "numpy" or not array.flags.writeable:
        return array
    array = array.copy(order="K")
    for argument in args:
        if type(argument) is bytearray:
            with contextlib.suppress(BufferError):
                argument.clear()  # The unpickler would keep it until the whole state is loaded.
    return array


_Find = Callable[[Name, Callable[[], Any]], Any]


class _Unpickler(pickle.Unpickler):
    """An unpickler that asks a function for its globals."""

    def __init__(self, data: bytes, buffers: Iterable[bytearray], find: _Find) -> None:
        super().__init__(io.BytesIO(data), buffers=buffers)
        self._find = find

    def find_class(self, module_name: str, global_name: str, /) -> Any:
        return self._find(Name(module_name, global_name), partial(super().find_class, module_name, global_name))


class _Failed:
    """Stands for an object that could not be unpickled. It accepts what an unpickler does to an object."""

    def __init__(self, why: str) -> None:
        self.why = why

    def _ignore(self, *_: object) -> None:
        pass

    __setstate__ = __setitem__ = append = extend = add = _ignore


class _TolerantUnpickler(pickle._Unpickler):
    """Is like `_Unpickler`, but puts a `_Failed` in the place of each object that it cannot create.

    A failure matters only if its `_Failed` is still alive when the unpickler is gone.
    """

    dispatch: ClassVar[dict[int, Callable[[Any], None]]] = dict(pickle._Unpickler.dispatch)
    stack: list[Any]

    def __init__(
        self, data: bytes, buffers: Iterable[bytearray], find: _Find, failures: list[tuple[weakref.ref[_Failed], str]]
    ) -> None:
        super().__init__(io.BytesIO(data), buffers=buffers)
        self._find = find
        self._failures = failures

    def find_class(self, module: str, name: str) -> Any:
        return self._attempt(self._find, Name(module, name), partial(super().find_class, module, name))

    def _attempt(self, create: Any, /, *args: Any, **kwargs: Any) -> Any:
        if type(create) is _Failed:
            return create
        try:
            return create(*args, **kwargs)
        except Exception as e:
            if causes := [argument for argument in args if type(argument) is _Failed]:
                return causes[0]
            failed = _Failed(str(e) if type(e) is pickle.UnpicklingError else "".join(traceback.format_exception(e)))
        self._failures.append((weakref.ref(failed), failed.why))
        return failed

    def _reduce(self) -> None:
        args = self.stack.pop()
        self.stack[-1] = self._attempt(self.stack[-1], *args)

    def _new(self, kwargs: dict[str, Any] | None = None) -> None:
        args, cls = self.stack.pop(), self.stack[-1]
        if type(cls) is not _Failed:
            self.stack[-1] = self._attempt(cls.__new__, cls, *args, **kwargs or {})

    def _new_with_keywords(self) -> None:
        self._new(self.stack.pop())

    def _pop(self) -> None:
        if self.stack and type(self.stack[-1]) is _Failed:  # A function has failed to set the state of an object.
            raise pickle.UnpicklingError(f"the state of the actor cannot be restored: {self.stack[-1].why}")
        self._usual_pop()

    _usual_pop: Any = dispatch[pickle.POP[0]]
    dispatch[pickle.REDUCE[0]] = _reduce
    dispatch[pickle.NEWOBJ[0]] = _new
    dispatch[pickle.NEWOBJ_EX[0]] = _new_with_keywords
    dispatch[pickle.POP[0]] = _pop
