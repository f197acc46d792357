"""The conditions by which `Dataset.streaming_train_test_split` chooses the rows of the test set."""

from __future__ import annotations

import hashlib
import os
from datetime import UTC, datetime
from decimal import Decimal

from mobula.data._blocks import columns
from mobula.data._blocks.columns import Array, Column
from mobula.data._engine.evaluation import Generated, random_numbers
from mobula.data._engine.plan import Node
from mobula.data._engine.sampling import Purpose, Seeds
from mobula.data._lazy import np, pa
from mobula.data.expressions import Expr, col, udf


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
                f"{node.name} gives other rows or another order in each run, so a random split could put a row into both sets. "
                'Give it a fixed seed, apply it after the split, call materialize() first, or use split_type="hash"'
            )
    drawn = Generated(random_numbers, Seeds(int.from_bytes(os.urandom(16)) if seed is None else seed, Purpose.SPLIT))
    return Expr("random()", drawn.values, needs=[drawn]) < test_size


def hashed(values: Column) -> Array:
    """Returns a number from 0 to below 1 for each value. Equal values get the same number in every process, whatever their Arrow type."""
    if columns.special(values.type) or pa.types.is_nested(values.type):
        raise TypeError(f"hash_column must have plain values, not values of type {values.type}")
    digests = b"".join(hashlib.blake2b(_text(value).encode(), digest_size=4).digest() for value in columns.to_list(values))
    return np.frombuffer(digests, "<u4") / 2**32


def _text(value: object) -> str:
    if isinstance(value, float | Decimal):
        return str(int(value)) if float(value).is_integer() else str(float(value))
    return str(value.astimezone(UTC) if isinstance(value, datetime) and value.tzinfo else value)
