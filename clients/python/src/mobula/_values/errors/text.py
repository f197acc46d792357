"""Formats an exception for people: it hides Mobula's own frames, and limits the length of the text."""

from __future__ import annotations

import os
import traceback

from mobula import exceptions as x

_PACKAGE = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))) + os.sep
_HIDDEN = (_PACKAGE, f"{os.sep}cloudpickle{os.sep}cloudpickle.py")
"""The locations of the frames that are hidden, because they do not help a user."""

_TEXT_MAX = 64 << 10
"""The maximum length of an error's text, in bytes."""


def format_exception(exc: BaseException) -> str:
    """Return an exception with its traceback, causes, notes and group members, without frames of Mobula itself."""
    try:
        te = traceback.TracebackException.from_exception(exc)
        _hide(te, set())
        return "".join(te.format())
    except Exception as e:  # the user's __str__ raised, or the source of a frame cannot be read
        return f"{type(exc).__qualname__} (its traceback could not be formatted: {type(e).__name__})\n"


def _hide(te: traceback.TracebackException, seen: set[int]) -> None:
    """Remove Mobula's frames from an exception, and from its causes, contexts and group members."""
    todo = [te]
    while todo:
        te = todo.pop()
        if id(te) in seen:
            continue
        seen.add(id(te))
        te.stack[:] = [f for f in te.stack if not _is_hidden(f.filename)]
        todo.extend(t for t in (te.__cause__, te.__context__, *(te.exceptions or ())) if t is not None)


def _is_hidden(filename: str) -> bool:
    return filename.startswith(_HIDDEN[0]) or filename.endswith(_HIDDEN[1])


def one_line(exc: BaseException) -> str:
    """Return the type and text of an exception."""
    try:
        text = str(exc.cause if isinstance(exc, x.RayTaskError) else exc)
    except Exception as e:
        text = f"<its text could not be formatted: {type(e).__name__}>"
    cls = type(exc.cause if isinstance(exc, x.RayTaskError) else exc)
    return f"{cls.__qualname__}: {text}" if text else cls.__qualname__


def clip(text: str) -> str:
    """Make a text valid Unicode, and remove its middle if it is too long for an error."""
    b = text.encode(errors="backslashreplace")
    if len(b) > _TEXT_MAX:
        half = _TEXT_MAX // 2 - 40
        b = b[:half] + f"\n… {len(b) - 2 * half} bytes are left out …\n".encode() + b[-half:]
    return b.decode(errors="replace" if len(b) < 64 else "ignore")


def clip_text(text: str, most: int) -> str:
    return text if len(text) <= most else text[: most - 1] + "…"
