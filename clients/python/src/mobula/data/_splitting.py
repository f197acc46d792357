"""Chooses the rows of each part when a dataset is split."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Sequence
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from itertools import accumulate
from typing import TYPE_CHECKING

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Array, Column
from mobula.data._blocks.tables import Block
from mobula.data._engine.evaluation import Generated, random_numbers
from mobula.data._engine.plan import Node
from mobula.data._engine.sampling import Purpose, Seeds
from mobula.data._lazy import np, pa
from mobula.data.expressions import Expr, col, udf

if TYPE_CHECKING:
    from mobula.data._dataset import MaterializedDataset

_IN_TEST = "is in the test set"


def proportional_bounds(rows: int, proportions: Sequence[float]) -> list[int]:
    """Returns the bounds of parts with these fractions of the rows, and of a remainder. No part is empty."""
    bounds = [0]
    if rows <= len(proportions):
        raise ValueError(f"{rows} rows are too few for {len(proportions) + 1} datasets")
    for at, fraction in enumerate(accumulate(proportions)):
        bounds.append(min(max(int(rows * fraction), bounds[-1] + 1), rows - len(proportions) + at))
    return [*bounds, rows]


def stratified(
    dataset: MaterializedDataset, name: str, fraction: float, shuffle: bool, seed: int | None
) -> list[MaterializedDataset]:
    """Returns a training set, and a test set with a fraction of the rows for each value of a column."""
    marked = dataset.groupby(name).map_groups(partial(_mark_test_rows, fraction), batch_format="pyarrow")
    marked = (marked.random_shuffle(seed=seed) if shuffle else marked).materialize()
    return [marked.filter(chosen).drop_columns(_IN_TEST).materialize() for chosen in (~col(_IN_TEST), col(_IN_TEST))]


def _mark_test_rows(fraction: float, group: Block) -> Block:
    return group.append_column(
        _IN_TEST, columns.to_arrow(np.arange(len(group)) >= len(group) - int(len(group) * fraction))
    )


def is_test_row(plan: Node, test_size: float, split_type: str, hash_column: str | None, seed: int | None) -> Expr:
    """Returns a condition that has the same value for a row in every run."""
    if not 0 < test_size < 1:
        raise ValueError(f"test_size must be a fraction between 0 and 1, not {test_size}")
    if split_type == "hash":
        if hash_column is None or seed is not None:
            raise ValueError('split_type="hash" needs a hash_column, and takes no seed')
        lot: Expr = udf(pa.float64())(hashed)(col(hash_column))
        return lot < test_size
    if split_type != "random":
        raise ValueError(f'split_type must be "random" or "hash", not {split_type!r}')
    if hash_column is not None:
        raise ValueError('hash_column is for split_type="hash"')
    for node in plan.walk():
        if node.varies:
            raise ValueError(
                f"{node.name} gives other rows or another order in each run, "
                "so a random split could put a row into both sets. "
                'Give it a fixed seed, apply it after the split, call materialize() first, or use split_type="hash"'
            )
    drawn = Generated(random_numbers, Seeds(int.from_bytes(os.urandom(16)) if seed is None else seed, Purpose.SPLIT))
    return Expr("random()", drawn.values, needs=[drawn]) < test_size


def hashed(values: Column) -> Array:
    """Returns a number from 0 to below 1 for each value.

    Equal values get the same number in every process, whatever their Arrow type.
    """
    if columns.special(values.type) or pa.types.is_nested(values.type):
        raise TypeError(f"hash_column must have plain values, not values of type {values.type}")
    digests = b"".join(
        hashlib.blake2b(_text(value).encode(), digest_size=4).digest() for value in columns.to_list(values)
    )
    return np.frombuffer(digests, "<u4") / 2**32


def _text(value: object) -> str:
    if isinstance(value, float | Decimal):
        return str(int(value)) if float(value).is_integer() else str(float(value))
    return str(value.astimezone(UTC) if isinstance(value, datetime) and value.tzinfo else value)
