"""Replaces objects wherever they are in a value, also inside instances of the user's classes."""

from __future__ import annotations

import copy
import gc
from collections import defaultdict
from collections.abc import Callable
from types import FrameType, FunctionType, ModuleType
from typing import Any

_REPLACE = "mobula.replace"  # a key in the memo of deepcopy, whose own keys are numbers
_CODE = (type, ModuleType, FunctionType, FrameType)  # These refer to the whole program.


class Placeholder:
    """The base class of the objects that `substitute` replaces."""

    def __deepcopy__(self, memo: dict[Any, Any]) -> object:
        if _REPLACE in memo:
            return memo[_REPLACE](self)
        other = memo[id(self)] = copy.copy(self)
        vars(other).update(copy.deepcopy(vars(self), memo))
        return other


def substitute(value: Any, replace: Callable[[Any], object]) -> Any:
    """Returns a value with the result of ``replace`` for each placeholder in it, and leaves the given value unchanged.

    Only the objects that contain a placeholder are copied. The other objects may be large, or impossible to copy.
    """
    containers = _containers(value)
    if not containers:
        return value
    memo: dict[Any, Any] = {
        id(part): part for part in gc.get_referents(*containers.values()) if id(part) not in containers
    }
    memo[_REPLACE] = replace
    return copy.deepcopy(value, memo)


def _containers(value: object) -> dict[int, object]:
    """Returns the placeholders in a value and all objects that lead to one, by their ids."""
    parents: defaultdict[int, list[object]] = defaultdict(list, {id(value): []})
    pending = [value]
    leading = []
    while pending:
        item = pending.pop()
        if issubclass(type(item), Placeholder):  # isinstance would run the code of a proxy object.
            leading.append(item)
        elif not issubclass(type(item), _CODE):
            for part in filter(gc.is_tracked, gc.get_referents(item)):
                if id(part) not in parents:
                    pending.append(part)
                parents[id(part)].append(item)
    found: dict[int, object] = {}
    while leading:
        if id(item := leading.pop()) not in found:
            found[id(item)] = item
            leading += parents[id(item)]
    return found
