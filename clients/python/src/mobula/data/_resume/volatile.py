"""Removes what differs between two processes that build the same object.

These are addresses, process ids, timings, and orders that come from hashes.

Each rule is narrow, because a change that goes unnoticed mixes the results of two programs in one output.
"""

from __future__ import annotations

import argparse
import os
import re
import types
from collections.abc import Iterable
from typing import Any

_ADDRESS_IN_REPR = re.compile(r"(?<= at )0x[0-9a-f]{9,12}(?=>)")
"""Python allocates objects between 2**32 and 2**48."""
_VOCABULARY_MIN = 64
"""A smaller dict of numbered names may be a setting whose order matters."""


def without_addresses(text: str) -> str:
    """Returns a text without the addresses of default reprs, such as ``<Model object at 0x7f3a5c1d2e50>``."""
    return _ADDRESS_IN_REPR.sub("", text)


def keys_and_values(mapping: dict[Any, Any]) -> tuple[list[object], list[object]]:
    """Returns the entries of a dict in their order.

    A vocabulary, which tokenizers return in a random order, is sorted by its numbers.
    """
    values = list(mapping.values())
    has_tokens = len(values) >= _VOCABULARY_MIN and set(map(type, mapping)) <= {str, bytes}
    if has_tokens and set(map(type, values)) == {int} and (numbers := sorted(values)) == list(range(len(values))):
        return sorted(mapping, key=mapping.__getitem__), numbers
    return ["\0address" if type(key) is int and key == id(value) else key for key, value in mapping.items()], values


def in_fixed_order(members: Iterable[object]) -> list[object]:
    """Sorts the members of a set by their plain attributes.

    If they refer to each other, their digests depend on which is hashed first.
    """

    def plain_attributes(member: object) -> str:
        attributes = state_of(member, getattr(member, "__dict__", None))
        items = attributes.items() if isinstance(attributes, dict) else ()
        return without_addresses(repr([(name, value) for name, value in items if isinstance(value, str | int | float)]))

    return sorted(members, key=plain_attributes)


def state_of(value: object, state: object) -> object:
    """Returns what counts of the state that pickle would store for an object."""
    if type(state) is tuple and len(state) == 2 and hasattr(value, "__slots__"):
        return tuple(state_of(value, part) for part in state)
    if type(state) is not dict or not all(type(name) is str for name in state):
        return state
    # Programs iterate over these, as over a dict.
    is_ordered = isinstance(value, types.SimpleNamespace | argparse.Namespace)
    names = sorted(state) if not is_ordered and state.keys() <= getattr(value, "__dict__", {}).keys() else list(state)
    addresses = {id(state[name]): name for name in names} | {id(value): ""}
    kept = {name: _attribute(name, state[name], addresses) for name in names}
    modules = {str(cls.__module__) for cls in type(value).__mro__}
    packages = {module.partition(".")[0] for module in modules}
    if "sklearn" in packages:
        _clean_estimator(kept)
    if "sklearn.feature_extraction.text" in modules and isinstance(words := kept.get("stop_words"), list):
        kept["stop_words"] = sorted(words, key=str)
    if "torch" in packages:
        _clean_hooks(kept)
    return kept


def _attribute(name: str, value: object, addresses: dict[int, str]) -> object:
    if type(value) is not int:
        return value
    if value in addresses:
        return f"\0address of {addresses[value]}"
    return "\0pid" if name.rpartition("_")[2] == "pid" and value == os.getpid() else value


def _clean_estimator(state: dict[str, Any]) -> None:
    for name in "_stop_words_id", "refit_time_":
        state.pop(name, None)
    if isinstance(results := state.get("cv_results_"), dict):
        state["cv_results_"] = {
            name: column for name, column in results.items() if not name.endswith(("_fit_time", "_score_time"))
        }


def _clean_hooks(state: dict[str, Any]) -> None:
    """Numbers the hooks of a module from 0. Their keys come from a counter of the whole process."""
    tables = {
        name: table
        for name, table in state.items()
        if name.startswith("_") and "_hooks" in name and isinstance(table, dict)
    }
    numbers = {
        key: at
        for at, key in enumerate(sorted({key for table in tables.values() for key in table if type(key) is int}))
    }
    state.update({name: {numbers.get(key, key): hook for key, hook in table.items()} for name, table in tables.items()})
