"""Completes the rows of an upsert with the values that the table has in their missing columns."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._dataset import Dataset
from mobula.data._engine.compute import Compute
from mobula.data._engine.conditions import Comparison, all_of
from mobula.data._engine.source import Read
from mobula.data._engine.task import Step
from mobula.data._io.table_formats import schemas
from mobula.data._io.table_formats.iceberg_reading import IcebergSource
from mobula.data._io.table_formats.iceberg_schemas import arrow_schema
from mobula.data._lazy import pa


def completed(rows: Dataset, table: Any, branch: str, keys: Sequence[str], compute: Compute) -> Dataset:
    """Runs a plan, and returns its rows with the columns that only the table has. Those are null for a new key."""
    # Only all rows together show which columns are missing.
    rows = rows.materialize()
    given = rows.columns() or []
    schema = arrow_schema(table.schema())
    missing = [name for name in schema.names if name not in given]
    snapshot = table.snapshot_by_name(branch)
    if not missing or snapshot is None or not rows.count() or not set(keys) <= set(given):
        return rows
    # A task that is left out would erase values.
    rows.context.max_errored_blocks = rows.context.max_errored_rows = 0
    rows.context.errored_rows_path = None
    rows = rows._apply(Step.each("FitKeys", partial(_with_keys_of, schema, keys), keeps_rows=True), {})
    scan = table.scan()
    if branch != "main":  # A scan of the branch's snapshot would have the columns of that time.
        metadata = table.metadata.model_copy(update={"current_snapshot_id": snapshot.snapshot_id})
        scan = scan.update(table_metadata=metadata, catalog=None)
    source = IcebergSource(scan).narrowed([*keys, *missing])
    ranged = [name for name in keys if _is_ordered(schema.field(name).type)]
    bounds = [Comparison(name, ">=", rows.min(name)) for name in ranged]
    bounds += [Comparison(name, "<=", rows.max(name)) for name in ranged]
    if (condition := all_of(*bounds)) is not None:
        source = source.filtered(condition)
    old = rows._derive(Read(source, compute))._apply(Step.each("FitKeys", partial(_with_keys_of, schema, keys)), {})
    return rows.join(old, "left_outer", on=keys, sort=False)


def _is_ordered(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_date(kind) or kind in (pa.string(), pa.large_string()))


def _with_keys_of(schema: pa.Schema, keys: Sequence[str], block: Block) -> Block:
    """Converts the keys as the write will, so that the join finds the rows that the upsert replaces."""
    fitted = schemas.fitted(block.select(keys), pa.schema(schema.field(name) for name in keys))
    for name in keys:
        values = fitted[name]
        block = tables.with_column(block, name, values.cast(getattr(values.type, "storage_type", values.type)))
    return block
