"""Finds the columns that an Arrow expression reads, and the simple condition that it implies.

Arrow can skip row groups by itself, but it then loses rows that have NaN. Arrow also has no functions for inspecting an
expression, so this module reads the pickled form. That form is a table whose metadata lists the nodes in prefix order,
and whose columns hold the constants. If the form is not understood, nothing is known about the expression, and nothing
is skipped.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple

from mobula.data._engine.conditions import Comparison, Condition, Operator, all_of, any_of
from mobula.data._io.skipping import is_comparable
from mobula.data._lazy import pa

_ENTRY = re.compile(r"(\w+): '(.*)'")
_OPERATORS: dict[str, Operator] = {
    "equal": "==",
    "not_equal": "!=",
    "less": "<",
    "less_equal": "<=",
    "greater": ">",
    "greater_equal": ">=",
}
_SWAPPED: dict[Operator, Operator] = {"==": "==", "!=": "!=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}
_NEGATED: dict[Operator, Operator] = {"==": "!=", "!=": "=="}
"""The other comparisons have no opposite, because NaN is neither less nor greater than a number."""


class Filter(NamedTuple):
    """What is known about an expression.

    Attributes:
        columns: the columns that it reads, or None if it may read any.
        condition: a condition that is true wherever the expression is true, or None.
    """

    columns: frozenset[str] | None = None
    condition: Condition | None = None


class _Field(NamedTuple):
    name: str


class _Call(NamedTuple):
    function: str
    arguments: Sequence[object]
    options: Any  # A StructScalar of Arrow, or None.


def analyze(expression: Any) -> Filter:
    """Returns what is known about an expression of Arrow."""
    try:
        _, (serialized,) = expression.__reduce__()
        constants = pa.ipc.open_file(serialized).read_all()
        # The metadata is read as text, because its dict would lose repeated keys.
        text = constants.schema.to_string(truncate_metadata=False).partition("-- schema metadata --\n")[2]
        matches = [_ENTRY.fullmatch(line) for line in text.split("\n")]
        entries = deque((match[1], match[2]) for match in matches if match)
        if len(entries) < len(matches):
            return Filter()
        columns = frozenset(value for key, value in entries if key == "field_ref")
        root = _node(entries, constants)
        return Filter() if entries else Filter(columns, _condition(root, is_negated=False))
    except (pa.ArrowException, ValueError, TypeError, LookupError, OverflowError, RecursionError):
        return Filter()


def _node(entries: deque[tuple[str, str]], constants: pa.Table) -> object:
    """Takes one node from the entries. It returns a field, a call, a scalar, or None for a field of a struct."""
    key, value = entries.popleft()
    if key == "literal":
        return constants.column(int(value))[0]
    if key == "field_ref":
        return _Field(value)
    if key == "nested_field_ref":
        for _ in range(int(value)):
            _node(entries, constants)
        return None
    if key != "call":
        raise ValueError(f"an expression has no node {key}")
    arguments = []
    while entries[0][0] not in ("options", "end"):
        arguments.append(_node(entries, constants))
    options = constants.column(int(entries.popleft()[1]))[0] if entries[0][0] == "options" else None
    entries.popleft()
    return _Call(value, arguments, options)


def _condition(node: object, *, is_negated: bool) -> Condition | None:
    """Returns a condition that is true wherever a node is true, or with ``is_negated`` wherever it is false."""
    match node:
        case _Field(name):
            return Comparison(name, "==", not is_negated)
        case _Call("invert", [operand]):
            return _condition(operand, is_negated=not is_negated)
        case _Call("and_kleene" | "or_kleene" as function, operands):
            combine = all_of if (function == "and_kleene") != is_negated else any_of
            return combine(*(_condition(each, is_negated=is_negated) for each in operands))
        case _Call("is_valid", [_Field(name)]):
            return Comparison(name, "is_null" if is_negated else "is_not_null")
        case _Call("is_null", [_Field(name)], options) if options is None or not options["nan_is_null"].as_py():
            return Comparison(name, "is_not_null" if is_negated else "is_null")
        case _Call("is_in", [_Field(name)], options) if not is_negated:
            return _membership(name, options["value_set"].values)
        case _Call(function, [_Field(name), pa.Scalar() as value]) if function in _OPERATORS:
            return _comparison(name, _OPERATORS[function], value, is_negated)
        case _Call(function, [pa.Scalar() as value, _Field(name)]) if function in _OPERATORS:
            return _comparison(name, _SWAPPED[_OPERATORS[function]], value, is_negated)
    return None


def _comparison(name: str, operator: Operator, constant: pa.Scalar, is_negated: bool) -> Condition | None:
    chosen = _NEGATED.get(operator) if is_negated else operator
    value = constant.as_py() if is_comparable(constant.type) else None
    return None if chosen is None or value is None or value != value else Comparison(name, chosen, value)


def _membership(name: str, members: pa.Array) -> Condition | None:
    if not is_comparable(members.type):
        return None
    values = tuple(members.drop_null().to_pylist())
    if any(value != value for value in values):
        return None
    listed = Comparison(name, "in", values)
    return any_of(listed, Comparison(name, "is_null")) if members.null_count else listed
