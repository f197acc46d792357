"""Finds the columns that an Arrow expression reads and the simple condition that it implies, and fits its constants.

Arrow can skip row groups by itself, but it then loses rows that have NaN. Arrow also has no functions for inspecting an
expression, so this module reads the pickled form. That form is a table whose metadata lists the nodes in prefix order,
and whose columns hold the constants. If the form is not understood, nothing is known about the expression, nothing is
skipped, and the expression stays as it is.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple

from mobula.data._blocks import comparisons, constants
from mobula.data._engine.conditions import Comparison, Condition, Operator, all_of, any_of
from mobula.data._io.skipping import is_comparable
from mobula.data._lazy import np, pa, pc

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


class _NestedField(NamedTuple):
    names: Sequence[str]


class _Call(NamedTuple):
    function: str
    arguments: Sequence[object]
    options: Any  # A StructScalar of Arrow, or None.


_NOT_UNDERSTOOD = (ValueError, TypeError, LookupError, OverflowError, RecursionError)


def analyze(expression: Any) -> Filter:
    """Returns what is known about an expression of Arrow."""
    try:
        root, columns = _parsed(expression)
        return Filter(columns, _condition(root, is_negated=False))
    except (pa.ArrowException, *_NOT_UNDERSTOOD):
        return Filter()


def fitted(expression: Any, schema: pa.Schema) -> Any:
    """Returns an expression of Arrow that compares columns with constants by the rules of `constants`."""
    try:
        root, _ = _parsed(expression)
        entries: list[tuple[str, str]] = []
        scalars: list[pa.Scalar] = []
        _serialize(_fitted(root, schema), entries, scalars)
        arrays = [pa.repeat(each, 1) for each in scalars]
        described = pa.schema([("", each.type) for each in arrays], pa.KeyValueMetadata(entries))
        sink = pa.BufferOutputStream()
        with pa.ipc.new_file(sink, described) as writer:
            writer.write_batch(pa.RecordBatch.from_arrays(arrays, schema=described))
        deserialize, _ = expression.__reduce__()
        return deserialize(sink.getvalue())
    except (pa.ArrowException, *_NOT_UNDERSTOOD):
        return expression


def _parsed(expression: Any) -> tuple[object, frozenset[str]]:
    """Returns the root node of an expression, and the names of its fields."""
    _, (serialized,) = expression.__reduce__()
    scalars = pa.ipc.open_file(serialized).read_all()
    # The metadata is read as text, because its dict would lose repeated keys.
    text = scalars.schema.to_string(truncate_metadata=False).partition("-- schema metadata --\n")[2]
    matches = [_ENTRY.fullmatch(line) for line in text.split("\n")]
    entries = deque((match[1], match[2]) for match in matches if match)
    if len(entries) < len(matches):
        raise ValueError("a line of the metadata is not an entry")
    columns = frozenset(value for key, value in entries if key == "field_ref")
    root = _node(entries, scalars)
    if entries:
        raise ValueError("the metadata continues after the expression")
    return root, columns


def _node(entries: deque[tuple[str, str]], scalars: pa.Table) -> object:
    """Takes one node from the entries. It returns a field, a nested field, a call or a scalar."""
    key, value = entries.popleft()
    if key == "literal":
        return scalars.column(int(value))[0]
    if key == "field_ref":
        return _Field(value)
    if key == "nested_field_ref":
        return _NestedField([entries.popleft()[1] for _ in range(int(value))])
    if key != "call":
        raise ValueError(f"an expression has no node {key}")
    arguments = []
    while entries[0][0] not in ("options", "end"):
        arguments.append(_node(entries, scalars))
    options = scalars.column(int(entries.popleft()[1]))[0] if entries[0][0] == "options" else None
    entries.popleft()
    return _Call(value, arguments, options)


def _serialize(node: object, entries: list[tuple[str, str]], scalars: list[pa.Scalar]) -> None:
    """Appends what `_node` reads."""
    match node:
        case _Field(name):
            entries.append(("field_ref", name))
        case _NestedField(names):
            entries += [("nested_field_ref", str(len(names))), *(("field_ref", name) for name in names)]
        case _Call(function, arguments, options):
            entries.append(("call", function))
            for each in arguments:
                _serialize(each, entries, scalars)
            if options is not None:
                entries.append(("options", str(len(scalars))))
                scalars.append(options)
            entries.append(("end", function))
        case _:
            entries.append(("literal", str(len(scalars))))
            scalars.append(node)


def _fitted(node: object, schema: pa.Schema) -> object:
    match node:
        case _Call(function, [pa.Scalar() as value, _Field() | _NestedField() as field]) if function in _OPERATORS:
            return _fitted(_Call(constants.MIRRORED[function], [field, value], None), schema)
        case _Call(function, [_Field() | _NestedField() as field, pa.Scalar() as value]) if function in _OPERATORS:
            if (found := constants.comparison(function, value, _type(field, schema))) is not None:
                return _Call(found[0], [field, found[1]], None)
        case _Call("is_in", [_Field() | _NestedField() as field], options):
            kind = _type(field, schema)
            if (members := constants.members(options["value_set"].values, kind)) is not None:
                members = comparisons.supported(members)
                operand = field if members.type == kind else _cast(field, members.type)
                return _Call("is_in", [operand], _with_members(options, members))
        case _Call(function, arguments, options):
            return _Call(function, [_fitted(each, schema) for each in arguments], options)
    return node


def _cast(node: object, kind: pa.DataType) -> object:
    match _parsed(pc.field("any").cast(kind))[0]:
        case _Call(function, _, options):
            return _Call(function, [node], options)
    raise ValueError("a cast is not a call")


def _type(field: _Field | _NestedField, schema: pa.Schema) -> pa.DataType:
    kind = schema
    for name in [field.name] if isinstance(field, _Field) else field.names:
        kind = kind.field(name).type
    return kind.value_type if pa.types.is_dictionary(kind) else kind


def _with_members(options: pa.Scalar, members: pa.Array) -> pa.Scalar:
    """Returns the options of ``is_in`` with other members."""
    if pa.types.is_floating(members.type):  # Arrow compares their bits, so each zero needs the other.
        members = pa.concat_arrays([members, pc.negate(members.filter(pc.equal(members, 0)))])
    fields = {name: pa.repeat(value, 1) for name, value in options.items()}
    fields["value_set"] = pa.ListArray.from_arrays([0, len(members)], members)
    return pa.StructArray.from_arrays(list(fields.values()), list(fields))[0]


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
    if chosen is None or value is None or value != value:
        return None
    return any_of(*(Comparison(name, chosen, each) for each in _meanings([value], constant.type)))


def _meanings(values: Sequence[Any], kind: pa.DataType) -> tuple[Any, ...]:
    """Adds the shortest form of each float32, which is what it means beside a column of decimals."""
    if kind != pa.float32():
        return tuple(values)
    return tuple(dict.fromkeys([*values, *(constants.typed(np.float32(each)) for each in values)]))


def _membership(name: str, members: pa.Array) -> Condition | None:
    if not is_comparable(members.type):
        return None
    values = tuple(members.drop_null().to_pylist())
    if any(value != value for value in values):
        return None
    listed = Comparison(name, "in", _meanings(values, members.type))
    return any_of(listed, Comparison(name, "is_null")) if members.null_count else listed
