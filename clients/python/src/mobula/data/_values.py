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
    """Returns a dataset with one row per item.

    A dict becomes the row, and any other item goes into the column "item".
    """
    if isinstance(items, str | Mapping) or is_frame(items):
        raise TypeError(
            f"from_items needs a list of rows, not a {type(items).__name__}; from_blocks([...]) takes columns"
        )
    block = formats.from_rows([item if isinstance(item, Mapping) else {"item": item} for item in items])
    return _stored([block], block_count(override_num_blocks, parallelism) or _ITEM_BLOCKS)


def from_blocks(blocks: Iterable[Batch]) -> MaterializedDataset:
    """Returns the rows of batches of any format."""
    return _stored(map(formats.from_batch, blocks))


def from_pandas(
    dfs: pd.DataFrame | Sequence[pd.DataFrame], override_num_blocks: int | None = None
) -> MaterializedDataset:
    """Returns the rows of DataFrames, without their index."""
    return _stored(map(formats.from_batch, _several(dfs)), block_count(override_num_blocks))


def from_arrow(tables: pa.Table | Sequence[pa.Table], *, override_num_blocks: int | None = None) -> MaterializedDataset:
    """Returns the rows of Arrow tables."""
    return _stored(map(formats.from_batch, _several(tables)), block_count(override_num_blocks))


def from_numpy(ndarrays: Array | Sequence[Array]) -> MaterializedDataset:
    """Returns the rows of arrays, along their first axis, in the column "data"."""
    return from_blocks({"data": array} for array in _several(ndarrays))


def from_pandas_refs(
    dfs: mobula.ObjectRef[pd.DataFrame] | Sequence[mobula.ObjectRef[pd.DataFrame]],
) -> MaterializedDataset:
    """Like `from_pandas`, for refs, which are fetched one at a time."""
    return from_blocks(mobula.get(ref) for ref in _several(dfs))


def from_arrow_refs(tables: mobula.ObjectRef[pa.Table] | Sequence[mobula.ObjectRef[pa.Table]]) -> MaterializedDataset:
    """Like `from_arrow`, for refs, which are fetched one at a time."""
    return from_blocks(mobula.get(ref) for ref in _several(tables))


def from_numpy_refs(ndarrays: mobula.ObjectRef[Array] | Sequence[mobula.ObjectRef[Array]]) -> MaterializedDataset:
    """Like `from_numpy`, for refs, which are fetched one at a time."""
    return from_blocks({"data": mobula.get(ref)} for ref in _several(ndarrays))


@ray_keywords(hints="local_read")  # The items are always read locally.
def from_torch(dataset: torch.utils.data.Dataset[object]) -> MaterializedDataset:
    """Returns the items of a PyTorch dataset in the column "item". The calling process reads them immediately."""
    source: Any = dataset
    items = source if isinstance(source, Iterable) else (source[at] for at in range(len(source)))
    return from_items({"item": item} for item in items)


@ray_keywords(hints="concurrency")  # The calling process reads the rows.
def from_huggingface(
    dataset: datasets.Dataset, parallelism: int = -1, *, override_num_blocks: int | None = None
) -> MaterializedDataset:
    """Returns the rows of a Hugging Face dataset."""
    if isinstance(dataset, Mapping):
        raise TypeError(f"from_huggingface needs one split of a dataset: choose among {list(dataset)}")
    return _stored(dataset.with_format("arrow").iter(batch_size=10_000), block_count(override_num_blocks, parallelism))
