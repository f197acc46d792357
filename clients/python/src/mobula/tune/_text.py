"""Users' values as text: for JSON, a terminal, or the name of a directory."""

from __future__ import annotations

import json
import math
import re
import sys
from collections.abc import Mapping
from typing import Any

_ELEMENTS_MAX = 1000
"""A larger array is data, not a value to be repeated in every line of a log."""


def _plain(value: Any) -> object:
    is_array = hasattr(value, "tolist") and not isinstance(value, type)
    return value.tolist() if is_array and math.prod(getattr(value, "shape", ())) <= _ELEMENTS_MAX else str(value)


def _with_text_keys(value: object, within: tuple[int, ...] = ()) -> object:
    if id(value) in within:
        return "..."
    if isinstance(value, dict):
        return {str(key): _with_text_keys(inner, (*within, id(value))) for key, inner in value.items()}
    return (
        [_with_text_keys(inner, (*within, id(value))) for inner in value] if isinstance(value, list | tuple) else value
    )


_encode = json.JSONEncoder(default=_plain).encode


def to_json(value: object) -> str:
    """Returns any value as one line of JSON. What has no such form is its text."""
    try:
        return _encode(value)
    except (TypeError, ValueError):  # a key that is a tuple, a list that contains itself
        return _encode(_with_text_keys(value))


def shown(value: object, width: int = 60) -> str:
    """Returns a value as at most width characters of one line, without anything that a terminal would obey."""
    text = (
        f"{value:.6g}"
        if isinstance(value, float)
        else str(getattr(value, "__name__", value) if callable(value) else value)
    )
    text = "".join(c if c.isprintable() else repr(c)[1:-1] for c in text[: width + 1])
    return text if len(text) <= width else text[: max(0, width - 3)] + "..."


def pairs(values: Mapping[str, object], most: int = 20) -> str:
    """Returns "a=1, b=0.5"."""
    parts = [f"{shown(name)}={shown(value)}" for name, value in list(values.items())[:most]]
    return ", ".join(parts + ["..."] * (len(values) > most))


def file_name(value: object) -> str:
    """Returns a value as a part of a file's name."""
    return f"{value:.4f}" if isinstance(value, float) else re.sub(r"[^A-Za-z0-9_-]+", "_", shown(value)).strip("_")


def warn(text: str) -> None:
    """Tells the user something, whatever the verbosity."""
    print(f"tune: {text}", file=sys.stderr, flush=True)
