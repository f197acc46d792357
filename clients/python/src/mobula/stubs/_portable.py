"""Makes the value of a Python ref readable in other languages, when the ref is an argument of a generated stub."""

from __future__ import annotations

import weakref
from typing import TYPE_CHECKING, Any

from mobula._calls.call import PYTHON
from mobula._calls.function import cross_language_call
from mobula._calls.refs import ObjectRef

if TYPE_CHECKING:
    from mobula.stubs._check import Parameters

_converted: weakref.WeakKeyDictionary[ObjectRef[Any], ObjectRef[Any]] = weakref.WeakKeyDictionary()
"""The portable copy of each ref, so that a value that many calls share is converted once."""


def to_portable(value: Any) -> Any:
    """Returns its argument. It runs as a task whose result is portable."""
    return value


def portable_refs(
    parameters: Parameters, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Replaces each ref whose value may be pickled with the ref of a portable copy.

    A ref from a generated stub has a subclass, and is portable.
    """
    pickled = parameters.pickled()

    def replace(name: str, value: Any) -> Any:
        return _portable(value) if type(value) is ObjectRef and name in pickled else value

    return tuple(replace(parameters.name(i), v) for i, v in enumerate(args)), {
        name: replace(name, v) for name, v in kwargs.items()
    }


def _portable(ref: ObjectRef[Any]) -> ObjectRef[Any]:
    copy = _converted.get(ref)
    if copy is None:
        call = cross_language_call(f"{__name__}.{to_portable.__name__}", PYTHON, {"num_cpus": 0}, "")
        copy = _converted[ref] = call.submit((ref,), {})
    return copy
