"""Pickles exceptions as completely as possible."""

from __future__ import annotations

import sys
from functools import partial
from typing import Any

from mobula import _values
from mobula import exceptions as x
from mobula._task_error import native_args, native_attributes, native_base, set_args
from mobula._values.errors.text import clip_text, one_line
from mobula._values.msgpack import Buffer

RELATIONS = {"": b"\x00", "cause": b"\x01", "context": b"\x02"}
"""The first byte of a link's payload. It says whether the link is the __cause__ or __context__ of the previous one."""

_STAND_IN_MAX = 4096
"""The maximum length of the text that replaces an argument."""


def pickle_exception(exc: BaseException, most: int = sys.maxsize) -> tuple[bytes | None, list[str]]:
    """Returns the pickle of an exception, or None, and notes about the parts that were omitted.

    The pickle has at most `most` bytes, and this process has checked that it can be loaded.
    """
    reason = ""
    for make in (_whole, partial(_bare, most=most // 8)):
        try:
            stream, left_behind = make(exc)
        except Exception as e:
            reason = reason or f"{type(e).__name__}: {e}"
            continue
        if len(stream) <= most:
            return stream, left_behind
        reason = reason or _too_long(stream, most)
    return None, [f"the exception itself could not be sent: {reason}"]


def _whole(exc: BaseException) -> tuple[bytes, list[str]]:
    """Pickle an exception in the way that its class defines. Raise if unpickling does not restore it."""
    stream = _values.dumps(exc)
    again = open_exception(stream)
    if type(again) is not type(exc):
        raise TypeError(f"it is unpickled as a {type(again).__name__}")
    own = type(exc).__reduce__ is not BaseException.__reduce__ and type(exc).__module__ != "builtins"
    if not own and (_text(again) != _text(exc) or vars(again).keys() != vars(exc).keys()):
        raise TypeError("it is unpickled with a different message")
    return stream, []


def _text(exc: BaseException) -> str:
    try:
        return str(exc)
    except Exception:
        return ""


def _too_long(stream: bytes, most: int) -> str:
    return f"its pickle has {len(stream)} bytes, the limit is {most}"


def _bare(exc: BaseException, most: int) -> tuple[bytes, list[str]]:
    """Pickles an exception so that loading it does not call its __init__.

    It omits the parts that cannot be pickled, or whose pickle has more than `most` bytes.
    """
    left_behind: list[str] = []
    if isinstance(exc, BaseExceptionGroup):
        args: tuple[Any, ...] = (exc.message, [_member(e, most, left_behind) for e in exc.exceptions])
    else:
        args = tuple(a if (e := _fails(a, most)) is None else _stand_in(a, e, left_behind) for a in native_args(exc))
    attributes = {}
    for name, value in (*native_attributes(exc), *vars(exc).items()):
        failure = _fails(value, most)
        if failure is None:
            attributes[name] = value
        else:
            left_behind.append(f"attribute {name!r} of the exception was not sent: {failure}")
    stream = _values.dumps((_make_bare, type(exc), args, attributes))
    made = open_exception(stream)
    if type(made) is not type(exc):
        raise TypeError("it cannot be rebuilt")
    return stream, left_behind


def _stand_in(value: object, failure: BaseException, left_behind: list[str]) -> str:
    """Return the text that takes the place of an argument that cannot be pickled."""
    left_behind.append(f"an argument of the exception was replaced by its text: {failure}")
    try:
        return clip_text(value if isinstance(value, str) else repr(value), _STAND_IN_MAX)
    except Exception:
        return f"<{type(value).__qualname__}>"


def _member(exc: BaseException, most: int, left_behind: list[str]) -> BaseException:
    """Return a member of an exception group. If it cannot be pickled, return a RayError with its text."""
    if _fails(exc, most) is None:
        return exc
    left_behind.append(f"a {type(exc).__qualname__} in the exception group was replaced by its text")
    return x.RayError(one_line(exc))


def _fails(value: object, most: int) -> BaseException | None:
    """Return an error if a value cannot be pickled or unpickled, or if its pickle is too long. Else return None."""
    try:
        stream = _values.dumps(value)
        open_exception(stream)
    except Exception as e:
        return e
    return ValueError(_too_long(stream, most)) if len(stream) > most else None


def _make_bare(cls: type[BaseException], args: tuple[Any, ...], attributes: dict[str, Any]) -> BaseException:
    """Make an exception of a class without calling its __init__."""
    made: BaseException = native_base(cls).__new__(cls, *(args if issubclass(cls, BaseExceptionGroup) else ()))
    assign = object.__setattr__  # the __setattr__ of the user's class may raise, as in a frozen dataclass
    set_args(made, args)
    for name, value in attributes.items():
        try:
            assign(made, name, value)
        except Exception:
            made.__dict__[name] = value
    return made


def open_exception(stream: Buffer) -> Any:
    """Load a pickle that pickle_exception returned."""
    import pickle

    made = pickle.loads(stream)
    if isinstance(made, tuple) and len(made) == 4 and made[0] is _make_bare:
        return _make_bare(*made[1:])
    return made


def class_name(cls: type) -> str:
    """Return the name of a class in Options.retry_exception_names and in Done.error_names."""
    registered = cls.__dict__.get("__mobula_error__")  # set for an error of another language
    if registered is not None:
        return str(registered)
    return f"{cls.__module__}.{cls.__qualname__}"


def exception_names(exc: BaseException) -> list[str]:
    """Return the names of all classes of which an exception is an instance, except for `object`."""
    if isinstance(exc, x.RayTaskError):
        names = [class_name(c) for c in type(exc.cause).__mro__[:-1]]
        return names + [n for c in (x.RayTaskError, x.RayError) if (n := class_name(c)) not in names]
    return [class_name(c) for c in type(exc).__mro__[:-1]]
