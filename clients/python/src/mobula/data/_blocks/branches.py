"""Evaluates ``when`` and ``fill_null``. Each branch is computed for its own rows, and the results get one type."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial, reduce
from typing import NamedTuple

from mobula.data._blocks import columns, constants, decimals, tables, unify
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import np, pa, pc


class Part(NamedTuple):
    """An expression. ``value`` gives a column or a scalar, and needs only the columns ``reads`` if those are known."""

    text: str
    value: Callable[[Block], Column]
    reads: Sequence[str] | None

    def of_rows(self, block: Block, rows: Array) -> Column:
        """Evaluates the expression for some rows, whose numbers ascend."""
        if len(rows) == len(block) or self.reads == []:
            return self.value(block.slice(0, len(rows)))
        return self.value(tables.take(block if self.reads is None else tables.select(block, self.reads), rows))


class _Branch(NamedTuple):
    """The numbers of some rows, and a column with their values or a scalar for all of them."""

    rows: Array
    values: Column


def choose(text: str, parts: Sequence[Part], block: Block) -> Column:
    """Evaluates ``when``. The parts are each condition followed by its value, and last the value of all other rows."""
    remaining: Array = np.arange(len(block))
    branches = []
    for condition, value in zip(parts[::2], parts[1::2], strict=False):
        answers = condition.of_rows(block, remaining)
        if answers.type not in (pa.bool_(), pa.null()):
            raise TypeError(f"when needs a condition, but {condition.text} is of type {answers.type}")
        answers = pa.repeat(answers, len(remaining)) if isinstance(answers, pa.Scalar) else answers
        is_met = columns.to_mask(pc.and_kleene(answers.cast(pa.bool_()), answers.is_valid()))
        rows, remaining = remaining[is_met], remaining[~is_met]
        branches.append(_Branch(rows, value.of_rows(block, rows)))
    return _joined(text, [*branches, _Branch(remaining, parts[-1].of_rows(block, remaining))])


def fill(text: str, evaluate: Callable[[Block], Column], other: Part, block: Block) -> Column:
    """Evaluates ``fill_null``."""
    values = columns.decoded(evaluate(block))
    is_valid = columns.to_mask(values.is_valid())
    present, absent = np.flatnonzero(is_valid), np.flatnonzero(~is_valid)
    kept = columns.take(values, present) if len(absent) else values
    return _joined(text, [_Branch(present, kept), _Branch(absent, other.of_rows(block, absent))])


def _joined(text: str, branches: Sequence[_Branch]) -> Column:
    """Returns the values of branches that together have each row once, in the order of the rows.

    Raises TypeError, which names the expression ``text``, if the values have no common type.
    """
    values = [each.values if isinstance(each.values, pa.Scalar) else columns.decoded(each.values) for each in branches]
    kind = _result_type(text, values)
    pieces = [_converted(text, each, kind) for each in values]
    places: Array = np.empty(sum(len(branch.rows) for branch in branches), np.int64)
    start = 0
    for branch, each, piece in zip(branches, values, pieces, strict=True):
        places[branch.rows] = start if isinstance(each, pa.Scalar) else np.arange(start, start + len(piece))
        start += len(piece)
    return columns.take(pa.concat_arrays(pieces), places)


def _result_type(text: str, values: Sequence[Column]) -> pa.DataType:
    try:
        return _common_type(values)
    except ValueError:
        # The type of a column without values may be a guess.
        known = [each for each in values if isinstance(each, pa.Scalar) or each.null_count < len(each)]
    try:
        return _common_type(known)
    except ValueError:
        kinds = " and ".join(dict.fromkeys(str(each.type) for each in known if not pa.types.is_null(each.type)))
        raise TypeError(f"{text} has values of the types {kinds}: cast them to one type") from None


def _common_type(values: Sequence[Column]) -> pa.DataType:
    """Returns the common type of the columns, widened for each constant that it does not hold."""
    kind = reduce(_wider, (each.type for each in values if not isinstance(each, pa.Scalar)), pa.null())
    return reduce(_with_constant, (each for each in values if isinstance(each, pa.Scalar)), kind)


def _wider(first: pa.DataType, second: pa.DataType) -> pa.DataType:
    kinds = [first, second]
    if any(map(pa.types.is_floating, kinds)) and all(map(constants.is_number, kinds)):
        kinds = [kind if pa.types.is_floating(kind) else pa.float64() for kind in kinds]
    elif pa.uint64() in kinds and any(map(pa.types.is_signed_integer, kinds)):
        return pa.decimal128(20, 0)
    elif times := list(filter(pa.types.is_timestamp, kinds)):
        kinds = [times[0] if pa.types.is_date(kind) else kind for kind in kinds]
    return reduce(partial(unify.common_type, ""), kinds)


def _with_constant(kind: pa.DataType, constant: pa.Scalar) -> pa.DataType:
    is_float = pa.types.is_floating(constant.type)
    # A float turns integers into floats even if it is whole, and a time turns dates into times even at midnight.
    is_finer = (is_float and pa.types.is_integer(kind)) or (
        pa.types.is_timestamp(constant.type) and pa.types.is_date(kind)
    )
    if not constant.is_valid and not pa.types.is_null(kind):
        return kind
    if not is_finer and _fitted(constant, kind) is not None:
        return kind
    if is_float and pa.types.is_decimal(kind):
        constant = constants.scalar(constants.typed(constant.as_py()))
    return _wider(kind, constant.type)


def _fitted(constant: pa.Scalar, kind: pa.DataType) -> Column | None:
    """Returns a column of a type whose only value equals a number or a time, or None if the type has no such value."""
    found = constants.members([constant], kind)
    return found if found is not None and len(found) else None


def _converted(text: str, values: Column, kind: pa.DataType) -> Column:
    if isinstance(values, pa.Scalar):
        if (fitted := _fitted(values, kind)) is not None:
            return fitted
        values = pa.repeat(values, 1)
    if pa.types.is_floating(kind) and constants.is_number(values.type):
        values = decimals.as_floats(values).cast(kind, safe=False)
    return columns.whole(unify.convert(text, values, kind))
