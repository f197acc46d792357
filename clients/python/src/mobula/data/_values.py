"""Datasets of values that the program has."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import mobula
from mobula._library_api.ray_options import ray_keywords
from mobula.data._blocks import formats, tables
from mobula.data._blocks.columns import Array
from mobula.data._blocks.formats import Batch
from mobula.data._blocks.tables import Block
from mobula.data._dataset import MaterializedDataset
from mobula.data._engine.parts import Part
from mobula.data._engine.plan import Stored
from mobula.data._engine.run import Run
from mobula.data._lazy import is_frame, pa, pd
from mobula.data._reading import block_count
from mobula.data.context import DataContext

if TYPE_CHECKING:
    import datasets
    import torch

_ITEM_BLOCKS = 200
"""Items often stand for much work each, such as files or prompts, so they are cut finely."""


def _stored(blocks: Iterable[Block], count: int | None = None) -> MaterializedDataset:
    if count is not None:
        whole = tables.concat(list(blocks))
        blocks = tables.split(whole, max(1, min(count, len(whole))))
    run = Run(DataContext.get_current())
    blocks = blocks if run.allows_pickles else map(tables.without_pickles, blocks)
    return MaterializedDataset(
        Stored([Part.put(piece) for block in blocks for piece in tables.split_bytes(block, run.block_bytes)])
    )


def _several(values: Any) -> Sequence[Any]:
    return values if isinstance(values, list | tuple) else [values]


def from_items(
    items: Iterable[object], *, override_num_blocks: int | None = None, parallelism: int = -1
) -> MaterializedDataset:
    """Returns a dataset with one row for each item.

    Args:
        items: the rows. A dict becomes the row, and any other item goes into the column "item".
        override_num_blocks: the number of blocks. By default there are up to 200.
        parallelism: another name for ``override_num_blocks``.

    Examples:
        >>> from mobula import data
        >>> data.from_items([{"name": "tea", "price": 3.5}]).take_all()
        [{'name': 'tea', 'price': 3.5}]
        >>> data.from_items(["a", "b"]).take_all()
        [{'item': 'a'}, {'item': 'b'}]
    """
    if isinstance(items, str | Mapping) or is_frame(items):
        raise TypeError(
            f"from_items needs a list of rows, not a {type(items).__name__}; from_blocks([...]) takes columns"
        )
    block = formats.from_rows([item if isinstance(item, Mapping) else {"item": item} for item in items])
    return _stored([block], block_count(override_num_blocks, parallelism) or _ITEM_BLOCKS)


def from_blocks(blocks: Iterable[Batch]) -> MaterializedDataset:
    """Returns a dataset with the rows of some batches.

    Args:
        blocks: dicts of columns, DataFrames or Arrow tables.

    Examples:
        >>> from mobula import data
        >>> data.from_blocks([{"x": [1, 2]}, {"x": [3]}]).take_all()
        [{'x': 1}, {'x': 2}, {'x': 3}]
    """
    return _stored(map(formats.from_batch, blocks))


def from_pandas(
    dfs: pd.DataFrame | Sequence[pd.DataFrame], override_num_blocks: int | None = None
) -> MaterializedDataset:
    """Returns a dataset with the rows of DataFrames, without their index.

    Args:
        dfs: a DataFrame, or a list of them.
        override_num_blocks: the number of blocks. By default, only large inputs are split.

    Examples:
        >>> import pandas as pd
        >>> from mobula import data
        >>> data.from_pandas(pd.DataFrame({"x": [1, 2]})).take_all()
        [{'x': 1}, {'x': 2}]
    """
    return _stored(map(formats.from_batch, _several(dfs)), block_count(override_num_blocks))


def from_arrow(tables: pa.Table | Sequence[pa.Table], *, override_num_blocks: int | None = None) -> MaterializedDataset:
    """Returns a dataset with the rows of Arrow tables.

    Args:
        tables: a table, or a list of them.
        override_num_blocks: the number of blocks. By default, only large inputs are split.

    Examples:
        >>> import pyarrow as pa
        >>> from mobula import data
        >>> data.from_arrow(pa.table({"x": [1, 2]})).take_all()
        [{'x': 1}, {'x': 2}]
    """
    return _stored(map(formats.from_batch, _several(tables)), block_count(override_num_blocks))


def from_numpy(ndarrays: Array | Sequence[Array]) -> MaterializedDataset:
    """Returns a dataset with the rows of arrays, along their first axis, in the column "data".

    Args:
        ndarrays: an array, or a list of them.

    Examples:
        >>> import numpy as np
        >>> from mobula import data
        >>> data.from_numpy(np.array([[1, 2], [3, 4]])).take_all()
        [{'data': array([1, 2])}, {'data': array([3, 4])}]
    """
    return from_blocks({"data": array} for array in _several(ndarrays))


def from_pandas_refs(
    dfs: mobula.ObjectRef[pd.DataFrame] | Sequence[mobula.ObjectRef[pd.DataFrame]],
) -> MaterializedDataset:
    """Like `from_pandas`, for refs. The calling process fetches them one at a time.

    Args:
        dfs: the ref of a DataFrame, or a list of such refs.

    Examples:
        >>> import pandas as pd
        >>> import mobula
        >>> from mobula import data
        >>> data.from_pandas_refs([mobula.put(pd.DataFrame({"x": [1, 2]}))]).take_all()
        [{'x': 1}, {'x': 2}]
    """
    return from_blocks(mobula.get(ref) for ref in _several(dfs))


def from_arrow_refs(tables: mobula.ObjectRef[pa.Table] | Sequence[mobula.ObjectRef[pa.Table]]) -> MaterializedDataset:
    """Like `from_arrow`, for refs. The calling process fetches them one at a time.

    Args:
        tables: the ref of an Arrow table, or a list of such refs.

    Examples:
        >>> import pyarrow as pa
        >>> import mobula
        >>> from mobula import data
        >>> data.from_arrow_refs([mobula.put(pa.table({"x": [1, 2]}))]).take_all()
        [{'x': 1}, {'x': 2}]
    """
    return from_blocks(mobula.get(ref) for ref in _several(tables))


def from_numpy_refs(ndarrays: mobula.ObjectRef[Array] | Sequence[mobula.ObjectRef[Array]]) -> MaterializedDataset:
    """Like `from_numpy`, for refs. The calling process fetches them one at a time.

    Args:
        ndarrays: the ref of an array, or a list of such refs.

    Examples:
        >>> import numpy as np
        >>> import mobula
        >>> from mobula import data
        >>> data.from_numpy_refs([mobula.put(np.array([1, 2]))]).take_all()
        [{'data': 1}, {'data': 2}]
    """
    return from_blocks({"data": mobula.get(ref)} for ref in _several(ndarrays))


@ray_keywords(hints="local_read")  # The items are always read locally.
def from_torch(dataset: torch.utils.data.Dataset[object]) -> MaterializedDataset:
    """Returns the items of a PyTorch dataset in the column "item". The calling process reads them immediately.

    Args:
        dataset: an iterable dataset, or one that has a length and takes indices.

    Examples:
        >>> from torch.utils.data import Subset
        >>> from mobula import data
        >>> data.from_torch(Subset(["a", "b", "c"], [0, 2])).take_all()
        [{'item': 'a'}, {'item': 'c'}]
    """
    source: Any = dataset
    items = source if isinstance(source, Iterable) else (source[at] for at in range(len(source)))
    return from_items({"item": item} for item in items)


@ray_keywords(hints="concurrency")  # The calling process reads the rows.
def from_huggingface(
    dataset: datasets.Dataset, parallelism: int = -1, *, override_num_blocks: int | None = None
) -> MaterializedDataset:
    """Returns the rows of a Hugging Face dataset. The calling process reads them immediately.

    For example, ``from_huggingface(datasets.load_dataset("imdb", split="train"))`` gives the rows of one split. [The
    guide](../libraries/data.md) shows what you can do with them.

    Args:
        dataset: one split of a dataset of the package datasets.
        parallelism: another name for ``override_num_blocks``.
        override_num_blocks: the number of blocks. By default, a block has up to 10,000 rows.
    """
    if isinstance(dataset, Mapping):
        raise TypeError(f"from_huggingface needs one split of a dataset: choose among {list(dataset)}")
    return _stored(dataset.with_format("arrow").iter(batch_size=10_000), block_count(override_num_blocks, parallelism))
