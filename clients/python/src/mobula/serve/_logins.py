"""Hides the logins of URIs in the output of commands, and restores them if that output is deployed again."""

from __future__ import annotations

import itertools
import json
from typing import Any

from mobula._library_api.storage import redact


def hide(value: Any) -> Any:
    """Returns a JSON value whose URIs have ``***`` for their logins and their queries."""
    if isinstance(value, dict):
        return {key: hide(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(hide, value))
    return redact(value) if isinstance(value, str) else value


def has_hidden(value: object) -> bool:
    """Reports whether a JSON value has a URI from `hide`."""
    text = json.dumps(value, default=str)
    return "://***@" in text or "?***" in text


def restore(given: Any, deployed: Any) -> Any:
    """Returns a JSON value in which each text from `hide` is replaced by the deployed text at the same place.

    The whole text must match, so a login never goes to another host. Items of lists are found by their names if they
    have any, and otherwise by their positions.
    """
    if isinstance(given, dict) and isinstance(deployed, dict):
        return {key: restore(item, deployed.get(key)) for key, item in given.items()}
    if isinstance(given, list) and isinstance(deployed, list):
        named = {_name(item): item for item in deployed}
        by_position = itertools.chain(deployed, itertools.repeat(None))
        return [
            restore(item, other if _name(item) is None else named.get(_name(item)))
            for item, other in zip(given, by_position, strict=False)
        ]
    return deployed if isinstance(deployed, str) and given == redact(deployed) else given


def _name(item: object) -> str | None:
    name = item.get("name") if isinstance(item, dict) else None
    return name if isinstance(name, str) else None
