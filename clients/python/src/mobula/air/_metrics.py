"""Reading reported metrics, which may be nested: "a/b" names ``metrics["a"]["b"]``."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, TypeAlias

Metrics: TypeAlias = dict[str, Any]
"""The metrics that a function reports, or its configuration. The values can be any of the user's objects."""


def lookup(metrics: Mapping[str, Any], name: str, default: object = None) -> Any:
    """Returns the value of a name, or of a path of names."""
    if name in metrics:
        return metrics[name]
    cut = name.find("/")
    while cut >= 0:
        inner = metrics.get(name[:cut])
        if isinstance(inner, Mapping):
            return lookup(inner, name[cut + 1 :], default)
        cut = name.find("/", cut + 1)
    return default


def number(metrics: Mapping[str, Any], name: str) -> float | None:
    """Returns a metric that can be ranked, or None if it is missing, NaN, infinite or not a number."""
    value = lookup(metrics, name)
    if value is None or isinstance(value, str):
        return None
    try:
        found = float(value)
    except (TypeError, ValueError, OverflowError):
        return None
    return found if math.isfinite(found) else None


def flatten(nested: Mapping[str, Any], delimiter: str = "/") -> Metrics:
    """Returns the values of nested dicts by their paths."""
    flat: Metrics = {}
    for key, value in nested.items():
        if isinstance(value, dict):
            flat.update({f"{key}{delimiter}{inner}": leaf for inner, leaf in flatten(value, delimiter).items()})
        else:
            flat[str(key)] = value
    return flat


def sign(mode: str | None) -> int:
    """Returns the factor, 1 or -1, that makes greater values better.

    Raises ValueError unless ``mode`` is "min" or "max".
    """
    if mode not in ("min", "max"):
        raise ValueError(f'mode must be "min" or "max", not {mode!r}')
    return 1 if mode == "max" else -1
