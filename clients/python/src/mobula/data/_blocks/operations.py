"""What the operators on columns do to one block."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from mobula.data._arguments import column_names
from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa

if TYPE_CHECKING:
    from mobula.data.expressions import Expr


def drop(names: Sequence[str], block: Block) -> Block:
    """Leaves out columns."""
    tables.check_columns(block.column_names, names)
    if len(names) == block.num_columns:
        raise ValueError("drop_columns must leave at least one column")
    return block.drop_columns(names)


def rename(names: Mapping[str, str], block: Block) -> Block:
    """Renames some columns."""
    tables.check_columns(block.column_names, names)
    return block.rename_columns(
        column_names("the result of rename_columns", [names.get(name, name) for name in block.column_names])
    )


def rename_all(old: Sequence[str], new: Sequence[str], block: Block) -> Block:
    """Renames all columns. They are found by their old names, because a block may have them in another order."""
    if set(block.column_names) != set(old):
        raise ValueError(
            f"rename_columns has names for the columns {list(old)}, "
            f"but some rows have the columns {block.column_names}: give a dict"
        )
    return block.select(old).rename_columns(new)


def assign(expressions: Mapping[str, Expr], block: Block) -> Block:
    """Sets columns to expressions, all of which see the block as it was."""
    result = block
    for name, expression in expressions.items():
        for each, values in expression._columns(name, block).items():
            result = tables.with_column(result, each, values)
    return result


def where(condition: Expr, block: Block) -> Block:
    """Keeps the rows for which an expression is true."""
    mask = condition.evaluate(block)
    if mask.type not in (pa.bool_(), pa.null()):
        raise TypeError(f"filter needs a condition, but {condition} is of type {mask.type}")
    return tables.where(block, mask.cast(pa.bool_()))
