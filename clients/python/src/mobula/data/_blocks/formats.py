"""Blocks as programs see them: rows, and batches of NumPy, pandas or Arrow."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence, Sized
from typing import Any, Literal, TypeAlias

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._lazy import is_frame, pa, pd

Row: TypeAlias = dict[str, Any]
Batch: TypeAlias = Any
"""A dict of NumPy arrays, a DataFrame or an Arrow table, as the `BatchFormat` says."""
BatchFormat: TypeAlias = Literal["default", "numpy", "pandas", "pyarrow"] | None

_ROWS_AT_ONCE = 4096


def check_format(batch_format: object) -> None:
    """Raises ValueError for what is no BatchFormat."""
    if batch_format not in ("default", "numpy", "pandas", "pyarrow", None):
        raise ValueError(f'batch_format must be "numpy", "pandas" or "pyarrow", not {batch_format!r}')


def to_batch(block: Block, batch_format: BatchFormat, *, writable: bool = True) -> Batch:
    """Returns a block in a format."""
    if batch_format in ("pyarrow", None):
        return block
    if batch_format == "pandas":
        return to_frame(block)
    return {name: columns.to_numpy(values, writable=writable) for name, values in zip(block.column_names, block.columns, strict=True)}


def to_frame(block: Block) -> pd.DataFrame:
    """Returns a block as a DataFrame, in which a tensor is an array in a cell."""
    special = {at: field.name for at, field in enumerate(block.schema) if columns.special(field.type)}
    frame = block.drop_columns(list(special.values())).to_pandas(ignore_metadata=True, use_threads=False)
    for at, name in special.items():
        frame.insert(at, name, columns.object_array(columns.to_list(block.column(at))))
    return frame


def from_batch(batch: Batch, lists: Container[str] = ()) -> Block:
    """Returns the block of a batch in any format; ``lists`` names the columns that were lists before. Raises ValueError for what is none."""
    if isinstance(batch, pa.Table):
        return batch
    if isinstance(batch, pa.RecordBatch):
        return pa.Table.from_batches([batch])
    if not isinstance(batch, Mapping) and not is_frame(batch):
        raise ValueError(f'a batch is a dict of columns such as {{"result": values}}, a DataFrame or an Arrow table, not {type(batch).__name__}')
    named = {}
    for name, values in batch.items():
        if isinstance(values, str | bytes | Mapping) or not isinstance(values, Sized) or getattr(values, "ndim", 1) == 0:
            raise ValueError(f"column {name!r} of a batch must be a list or an array with a value for each row, not {type(values).__name__}")
        if str(name) in named:
            raise ValueError(f"a batch has two columns named {name!r}")
        named[str(name)] = columns.to_lists(values) if name in lists else columns.to_arrow(values)
    lengths = {name: len(values) for name, values in named.items()}
    if len(set(lengths.values())) > 1:
        raise ValueError(f"the columns of a batch must have one length, not {lengths}")
    return tables.table(named)


def to_rows(block: Block) -> Iterator[Row]:
    """Yields the rows of a block."""
    names = block.column_names
    for start in range(0, len(block), _ROWS_AT_ONCE):
        for values in zip(*map(columns.to_list, block.slice(start, _ROWS_AT_ONCE).columns), strict=True):
            yield dict(zip(names, values))  # noqa: B905  # a keyword makes this loop a third slower


def from_rows(rows: Sequence[Mapping[str, Any]]) -> Block:
    """Returns the block of rows. A key that a row lacks is null there."""
    names = {name: None for row in rows for name in row}
    return tables.table({str(name): columns.to_arrow([row.get(name) for row in rows]) for name in names})
