"""Reads signatures and annotations of user code without failing on names that are not defined.

Python 3.14 evaluates annotations when they are first read (PEP 649). A program may therefore name a type that it
imports only under ``TYPE_CHECKING``, or defines further down, and ``inspect.signature`` then raises NameError. Use the
functions of this module instead.
"""

from __future__ import annotations

import inspect
import sys
import typing
from collections.abc import Callable
from typing import Any

if sys.version_info >= (3, 14):
    from annotationlib import Format


def read_signature(function: Callable[..., Any]) -> inspect.Signature:
    """Returns what ``inspect.signature`` does. An annotation that cannot be evaluated is a forward reference."""
    if sys.version_info >= (3, 14):
        return inspect.signature(function, annotation_format=Format.FORWARDREF)
    return inspect.signature(function)


def read_type_hints(thing: object) -> dict[str, Any]:
    """Returns what ``typing.get_type_hints`` does.

    From Python 3.14 on, an annotation that cannot be evaluated is a forward reference.
    """
    if sys.version_info >= (3, 14):
        return typing.get_type_hints(thing, format=Format.FORWARDREF)
    return typing.get_type_hints(thing)
