"""Gives the ordered categories of a key column the same order in all blocks.

This must happen before an exchange compares the keys of different blocks.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import pairwise

from mobula.data._blocks import categories, columns, tables, unify
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Part, Work, gather
from mobula.data._engine.run import Run
from mobula.data._engine.stage import run_stage
from mobula.data._lazy import pa


def has_ordered(parts: Sequence[Part], name: str) -> bool:
    """Reports whether a column has ordered categories in some part."""
    return any(
        part.rows and name in part.schema.names and categories.is_ordered(part.schema.field(name).type)
        for part in parts
    )


def with_one_order(run: Run, parts: Sequence[Part], name: str, *, needs_order: bool) -> list[Part]:
    """Returns the parts with the same categories in a column.

    If the categories conflict, the column is converted to plain values. With ``needs_order``, a conflict raises
    ValueError instead.
    """
    parts = [part for part in parts if part.rows]
    for part in parts:
        tables.check_columns(part.schema.names, [name])
    # The parts still have different schemas if the types of another column conflict.
    kind = unify.merged(
        [unify.BlockSchema(pa.schema([part.schema.field(name)]), part.null_columns) for part in parts]
    ).schema.types[0]
    parts = [_with_type(part, name, kind) for part in parts]
    if not categories.is_ordered(kind):
        return parts
    if (merged := _merged(run, parts, name)) is not None:
        return [replace(part, category_lists=(*part.category_lists, (name, merged))) for part in parts]
    if needs_order:
        raise ValueError(categories.conflict(name))
    return [_with_type(part, name, kind.value_type) for part in parts]


def _with_type(part: Part, name: str, kind: pa.DataType) -> Part:
    return part.with_schema(pa.schema(field.with_type(kind) if field.name == name else field for field in part.schema))


def _merged(run: Run, parts: Sequence[Part], name: str) -> Column | None:
    bounds = tables.even_bounds(len(parts), min(len(parts), run.widest))
    work = [[Work(partial(_lists, name, parts[start:stop]), near=parts[start].ref)] for start, stop in pairwise(bounds)]
    return categories.merged(columns.to_list(gather(list(run_stage(run, f"Categories({name})", work, ()))).column(0)))


def _lists(name: str, parts: Sequence[Part]) -> Iterator[Block]:
    found: list[Column] = []
    for part in parts:
        found += [
            columns.copied(each)
            for each in categories.lists_of([part.load()[name]])
            if not found or not each.equals(found[-1])
        ]
    yield tables.table({name: columns.pickled(found)})
