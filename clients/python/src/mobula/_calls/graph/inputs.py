"""The arguments of one execution of a graph."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any


class DAGInputData:
    """The arguments of an execution that does not have exactly one value: ``data[0]``, ``data["name"]``."""

    def __init__(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Takes the arguments of ``execute``."""
        self._args = args
        self._kwargs = dict(kwargs)

    def __getitem__(self, key: int | str) -> Any:
        return self._args[key] if isinstance(key, int) else self._kwargs[key]
