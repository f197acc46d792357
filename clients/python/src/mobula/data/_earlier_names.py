"""Finds the definitions that stored pickles of expressions and aggregations name in their earlier modules."""

from __future__ import annotations

import importlib

_MOVED = {
    "_blocks.categories": {"compare": "_blocks.comparisons:compare_in_order"},
    "aggregate._columns": {
        name: f"aggregate._collecting:{name}"
        for name in ("ApproximateQuantile", "AsList", "CountDistinct", "Quantile", "Unique")
    },
    "expressions": {
        "_add": "_blocks.arithmetic:add",
        "_checked": "_blocks.arithmetic:checked",
        "_floor_divide": "_blocks.arithmetic:floor_divide",
        "_is_in": "_blocks.comparisons:is_in",
        "_logical": "_blocks.arithmetic:_logical",
        "_negate": "_blocks.arithmetic:negate",
        "_remainder": "_blocks.arithmetic:remainder",
    },
}
"""Maps a module and an earlier name in it to the definition. Modules are relative to this package."""


def find(module: str, name: str) -> object:
    """Is the ``__getattr__`` of a module whose definitions have moved."""
    if (place := _MOVED[module.removeprefix("mobula.data.")].get(name)) is None:
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    new_module, new_name = place.split(":")
    return getattr(importlib.import_module(f"mobula.data.{new_module}"), new_name)
