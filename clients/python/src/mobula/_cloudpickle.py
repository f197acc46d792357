"""cloudpickle, made to work with lazy annotations and lazy imports.

Use this module to pickle anything that a user defined.

cloudpickle evaluates the annotations of a function that it pickles by value, which raises NameError for a type that is
imported only under ``TYPE_CHECKING`` or defined further down. It also drops the annotations of a class. Here both keep
their annotations, and a name that is not defined becomes a forward reference. It drops a class's qualified name too,
which an exception class and a class inside a class keep here. The pickles do not refer to this module:
``pickle.loads`` reads them.
"""

from __future__ import annotations

import functools
import io
import operator
import sys
import types
from types import FunctionType
from typing import IO, Any, cast

import cloudpickle

LAZY_IMPORT: Any = getattr(types, "LazyImportType", None)
"""From Python 3.15 on, the type of a name that ``lazy import`` has bound. It is pickled as what it imports."""


def _is_inner(cls: type) -> bool:
    """Reports whether a class is defined inside a class, and not inside a function."""
    return "." in cls.__qualname__ and "<locals>" not in cls.__qualname__


class _NamingPickler(cloudpickle.Pickler):  # type: ignore[misc]
    """Keeps the qualified names of some classes.

    ``retry_exceptions`` recognizes an exception class by that name. A restored state needs the name to tell apart the
    inner classes of two classes.
    """

    def reducer_override(self, obj: Any) -> Any:
        if not issubclass(type(obj), type):
            # cloudpickle overrides only classes and functions. Asking it about other objects would cost a call each.
            return super().reducer_override(obj) if isinstance(obj, FunctionType) else NotImplemented
        reduced = super().reducer_override(obj)
        is_by_value = reduced is not NotImplemented and len(reduced) > 2
        if is_by_value and (issubclass(obj, BaseException) or _is_inner(obj)):
            cast("Any", reduced)[2][0]["__qualname__"] = obj.__qualname__
        return reduced


if sys.version_info >= (3, 14):
    from annotationlib import Format, ForwardRef, get_annotations

    class Pickler(_NamingPickler):
        """cloudpickle's pickler, which does not fail on annotations that cannot be evaluated."""

        def reducer_override(self, obj: Any) -> Any:
            if type(obj) is ForwardRef:  # it refers to the globals of its module, which must not be pickled with it
                return functools.partial(
                    ForwardRef, module=obj.__forward_module__, is_class=obj.__forward_is_class__
                ), (obj.__forward_arg__,)
            if type(obj) is LAZY_IMPORT:  # A function's globals have this proxy until the name is first used.
                return operator.getitem, ((obj.resolve(),), 0)
            reduced = super().reducer_override(obj)
            # a class that is pickled by value
            if issubclass(type(obj), type) and reduced is not NotImplemented and len(reduced) > 2:
                attributes = reduced[2][0]
                attributes.pop("__annotate_func__", None)
                attributes.pop("__annotations_cache__", None)
                if annotations := get_annotations(obj, format=Format.FORWARDREF):
                    attributes["__annotations__"] = annotations
            return reduced

        def _dynamic_function_reduce(self, func: FunctionType) -> Any:
            try:
                func.__annotations__  # noqa: B018 - reading them evaluates them
            except Exception:  # they are the user's expressions
                func = _with_forward_references(func)
            return super()._dynamic_function_reduce(func)

    def _with_forward_references(function: FunctionType) -> FunctionType:
        """Returns a copy of a function whose annotations can be read.

        The original stays lazy, since the program may define the names later.
        """
        copy = FunctionType(
            function.__code__, function.__globals__, function.__name__, function.__defaults__, function.__closure__
        )
        for name in ("__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__"):
            setattr(copy, name, getattr(function, name))
        copy.__annotations__ = get_annotations(function, format=Format.FORWARDREF)
        return copy

else:
    Pickler: Any = _NamingPickler


def dump(obj: object, file: IO[bytes], protocol: int | None = None) -> None:
    """Writes the pickle of a value to a file."""
    Pickler(file, protocol).dump(obj)


def dumps(obj: object) -> bytes:
    """Returns the pickle of a value."""
    file = io.BytesIO()
    dump(obj, file)
    return file.getvalue()
