"""Blocks as programs see them: rows, and batches of NumPy, pandas, Polars or Arrow."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence, Sized
from typing import Any, Literal, TypeAlias

from mobula.data._blocks import columns, missing, polars_frames, tables
from mobula.data._blocks.columns import Column
from mobula.data._blocks.tables import Block
from mobula.data._lazy import is_frame, np, pa, pd

Row: TypeAlias = dict[str, Any]
Batch: TypeAlias = Any
"""A dict of NumPy arrays, a DataFrame or an Arrow table, as the `BatchFormat` says."""
BatchFormat: TypeAlias = Literal["default", "numpy", "pandas", "polars", "pyarrow"] | None

_ROWS_AT_ONCE = 4096


def check_format(batch_format: object) -> None:
    """Raises ValueError for what is no BatchFormat."""
    if batch_format not in ("default", "numpy", "pandas", "polars", "pyarrow", None):
        raise ValueError(f'batch_format must be "numpy", "pandas", "polars" or "pyarrow", not {batch_format!r}')


def to_batch(
    block: Block, batch_format: BatchFormat, *, writable: bool = True, marks: bool = False, arrow_types: bool = False
) -> Batch:
    """Returns a block in a format. With ``marks``, `missing` can tell null from NaN in it.

    ``arrow_types`` is for `to_frame`.
    """
    if batch_format in ("pyarrow", None):
        return block
    if batch_format == "polars":
        return polars_frames.to_frame(block)
    if batch_format == "pandas":
        return to_frame(block, marks=marks, arrow_types=arrow_types)
    return {
        name: columns.to_numpy(values, writable=writable, marks=marks)
        for name, values in zip(block.column_names, block.columns, strict=True)
    }


def batch_cutter(block: Block, batch_format: BatchFormat, arrow_types: bool = False) -> Callable[[int, int], Batch]:
    """Returns a function that gives the rows from a start to a stop as `to_batch` would give them.

    It is much faster for small batches, because it converts most columns only once.
    """
    if batch_format not in ("default", "numpy"):
        return lambda start, stop: to_batch(block.slice(start, stop - start), batch_format, arrow_types=arrow_types)
    # The type of other columns depends on the rows of the batch, such as whether they have a null.
    converted = [
        (name, values, columns.to_numpy(values) if _is_dense(values) else None)
        for name, values in zip(block.column_names, block.columns, strict=True)
    ]
    return lambda start, stop: {
        name: columns.to_numpy(values.slice(start, stop - start), writable=True)
        if array is None
        else array[start:stop].copy()
        for name, values, array in converted
    }


def _is_dense(column: Column) -> bool:
    """Reports whether a column has only numbers, booleans or tensors of one shape, and no nulls."""
    kind = column.type
    if column.null_count:
        return False
    if columns.special(kind) == columns.TENSOR:  # Joining its chunks would copy the whole block.
        return bool(column.num_chunks == 1 and not column.chunk(0).storage.flatten().null_count)
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_boolean(kind))


def to_frame(block: Block, *, marks: bool = False, arrow_types: bool = False) -> pd.DataFrame:
    """Returns a block as a DataFrame, in which a tensor is an array in a cell.

    With ``arrow_types``, columns have the type ``ArrowDtype``, except for extension types, categories and mere nulls.
    """
    converted = (
        pd.arrays.ArrowExtensionArray(column) if arrow_types and _is_plain(column.type) else _for_pandas(column, marks)
        for column in block.columns
    )
    cells = {at: values for at, values in enumerate(converted) if values is not None}
    frame = block.select([at for at in range(block.num_columns) if at not in cells]).to_pandas(
        ignore_metadata=True, use_threads=False
    )
    for at, values in cells.items():
        frame.insert(at, block.field(at).name, pd.Series(values, dtype=values.dtype, copy=False))
    return frame


def _is_plain(kind: pa.DataType) -> bool:
    return not (isinstance(kind, pa.BaseExtensionType) or pa.types.is_dictionary(kind) or pa.types.is_null(kind))


def _for_pandas(column: Column, marks: bool) -> Any:
    """Returns a column as an array for pandas, or None if Arrow's own conversion keeps its values."""
    kind = column.type
    if columns.special(kind):
        return columns.object_array(columns.to_list(column))
    # such as the intervals of cut
    if pa.types.is_dictionary(kind) and getattr(kind.value_type, "extension_name", "").startswith("pandas."):
        array = columns.whole(column)
        return pd.Categorical.from_codes(
            columns.to_numpy(array.indices.fill_null(-1), writable=True), array.dictionary.to_pandas(), kind.ordered
        )
    if pa.types.is_integer(kind) and column.null_count and not columns.fits_floats(column):
        return pd.arrays.IntegerArray(
            columns.to_numpy(column.fill_null(0), writable=True), columns.to_numpy(column.is_null(), writable=True)
        )
    if pa.types.is_floating(kind) and marks:
        values = columns.to_numpy(column)
        is_nan = np.isnan(values)
        return (
            missing.marked(values, is_nan & columns.to_numpy(column.is_valid()), missing.NAN)
            if is_nan.sum() > column.null_count
            else None
        )
    is_foreign = isinstance(kind, pa.BaseExtensionType) and not kind.extension_name.startswith("pandas.")
    if (
        pa.types.is_nested(kind)
        or pa.types.is_time(kind)
        or pa.types.is_interval(kind)
        or pa.types.is_run_end_encoded(kind)
        or is_foreign
    ):
        return columns.to_numpy(column, writable=True, marks=marks)
    return None


def _inferred(name: str, values: Any) -> Column:
    return polars_frames.to_column(values) if polars_frames.is_series(values) else columns.to_arrow(values)


def is_batch(value: object) -> bool:
    """Reports whether a value has one of the types that `from_batch` takes."""
    return isinstance(value, Mapping | pa.Table | pa.RecordBatch) or is_frame(value) or polars_frames.is_frame(value)


def from_batch(batch: Batch, convert: Callable[[str, Any], Column] = _inferred) -> Block:
    """Returns the block of a batch in any format; ``convert`` makes a column of a name and values.

    Raises ValueError for what is no batch.
    """
    if isinstance(batch, pa.Table):
        return tables.with_aligned_categories(batch)
    if isinstance(batch, pa.RecordBatch):
        return pa.Table.from_batches([batch])
    if polars_frames.is_frame(batch):
        batch = batch.to_dict()
    if not isinstance(batch, Mapping) and not is_frame(batch):
        raise ValueError(
            f'a batch is a dict of columns such as {{"result": values}}, a DataFrame or an Arrow table, '
            f"not {type(batch).__name__}"
        )
    named = {}
    for name, values in batch.items():
        if (
            isinstance(values, str | bytes | Mapping)
            or not isinstance(values, Sized)
            or getattr(values, "ndim", 1) == 0
        ):
            raise ValueError(
                f"column {name!r} of a batch must be a list or an array with a value for each row, "
                f"not {type(values).__name__}"
            )
        if str(name) in named:
            raise ValueError(f"a batch has two columns named {name!r}")
        named[str(name)] = convert(str(name), columns.only_column(values))
    lengths = {name: len(values) for name, values in named.items()}
    if len(set(lengths.values())) > 1:
        raise ValueError(f"the columns of a batch must have the same length, not {lengths}")
    return tables.table(named)


def to_rows(block: Block) -> Iterator[Row]:
    """Yields the rows of a block."""
    names = block.column_names
    for start in range(0, len(block), _ROWS_AT_ONCE):
        for values in zip(*map(columns.to_list, block.slice(start, _ROWS_AT_ONCE).columns), strict=True):
            yield dict(zip(names, values))  # noqa: B905  # a keyword makes this loop a third slower


def from_rows(rows: Sequence[Mapping[str, Any]], convert: Callable[[str, list[Any]], Column] = _inferred) -> Block:
    """Returns the block of rows. A key that a row lacks is null there."""
    names = {name: None for row in rows for name in row}
    return tables.table({str(name): convert(str(name), [row.get(name) for row in rows]) for name in names})
