"""Finds the refs among the arguments of a Dask task that Ray's scheduler replaces by their values.

Those are the positional arguments, also within tuples, dicts and nested tasks. A ref stays a ref if it is a keyword
argument, or is inside a plain list or another object.
"""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

from dask._task_spec import DataNode, Task

import mobula


def kept(ref: Any) -> Any:
    """Returns the value of a persisted node. It runs only if Dask has fused that node into another task."""
    return mobula.get(ref)


def replaced(part: Any, value_of: Callable[[Any], Any]) -> Any:
    """Returns a copy of a task, or of a part of its arguments, with ``value_of(ref)`` in place of each such ref."""
    if isinstance(part, mobula.ObjectRef):
        return value_of(part)
    if type(part) is tuple:
        return tuple(replaced(item, value_of) for item in part)
    if type(part) is dict:
        return {key: replaced(item, value_of) for key, item in part.items()}
    if isinstance(part, DataNode) and isinstance(part.value, mobula.ObjectRef):
        return DataNode(part.key, value_of(part.value))
    if isinstance(part, Task) and part.func is not kept:
        part = copy.copy(part)
        part.args = replaced(part.args, value_of)
    return part


def found_in(task: Any) -> tuple[Any, ...]:
    """Returns the distinct refs that `replaced` would replace."""
    found: dict[Any, None] = {}
    replaced(task, found.setdefault)
    return tuple(found)
