"""Iterating over rows and batches, which datasets and their iterators have in common."""

from __future__ import annotations

import importlib
import inspect
import sys
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, MutableMapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypedDict, TypeVar, Unpack

from mobula._library_api.ray_options import refuse_attributes
from mobula.data._arguments import check_count
from mobula.data._blocks import formats, tables
from mobula.data._blocks.columns import Array
from mobula.data._blocks.formats import Batch, BatchFormat, Row
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Part, with_schema_so_far
from mobula.data._lazy import is_instance, np

if TYPE_CHECKING:
    import torch

T = TypeVar("T")


class BatchOptions(TypedDict, total=False):
    """How rows become batches.

    Attributes:
        batch_size: rows of a batch, 256 by default; None makes a batch of each block.
        drop_last: leave out a last batch that has fewer.
        local_shuffle_buffer_size: draw each batch at random from at least so many rows.
        local_shuffle_seed: the seed for that.
        prefetch_batches: how many batches a thread converts ahead. The default is 1 with a collate_fn, else 0. Blocks
            are always made ahead.
    """

    batch_size: int | None
    drop_last: bool
    local_shuffle_buffer_size: int | None
    local_shuffle_seed: int | None
    prefetch_batches: int


class NumpyBatchCollateFn:
    """The base of a collate_fn that takes a dict of arrays, as a plain function does."""

    batch_format: ClassVar[BatchFormat] = "numpy"


class PandasBatchCollateFn:
    """The base of a collate_fn that takes a DataFrame."""

    batch_format: ClassVar[BatchFormat] = "pandas"


class ArrowBatchCollateFn:
    """The base of a collate_fn that takes an Arrow table."""

    batch_format: ClassVar[BatchFormat] = "pyarrow"


class _Epochs(Generic[T]):
    """An iterable of which each iteration is a new pass over the rows."""

    def __init__(self, begin: Callable[[], Iterator[T]]) -> None:
        self._begin = begin

    def __iter__(self) -> Iterator[T]:
        return self._begin()


@refuse_attributes("iter_jax_batches iter_tf_batches to_tf to_torch")
class Iteration:
    """Rows that can be iterated over, any number of times."""

    def _parts(self) -> Generator[Part, None, None]:
        """Makes one pass, which ends when the generator is closed."""
        raise NotImplementedError

    def _rows(self) -> Iterator[Row]:
        with closing(self._parts()) as parts:
            for part in with_schema_so_far(parts):
                yield from formats.to_rows(part.load())

    def iter_rows(self) -> Iterable[Row]:
        """Returns the rows, as dicts."""
        return _Epochs(self._rows)

    def iter_batches(
        self, *, batch_format: BatchFormat = "default", **options: Unpack[BatchOptions]
    ) -> Iterable[Batch]:
        """Returns the rows in batches: dicts of NumPy arrays, or the given ``batch_format``."""
        formats.check_format(batch_format)
        return self._batches(partial(formats.to_batch, batch_format=batch_format), **options)

    def iter_torch_batches(
        self,
        *,
        dtypes: torch.dtype | Mapping[str, torch.dtype] | None = None,
        device: torch.device | str | None = "auto",
        collate_fn: Callable[[Batch], object] | None = None,
        pin_memory: bool = False,
        **options: Unpack[BatchOptions],
    ) -> Iterable[Batch]:
        """Returns the rows as dicts of tensors, or as the result of ``collate_fn`` for each batch.

        The tensors are moved to ``device``. In a trainer, "auto" means the worker's device. Elsewhere, "auto" does not
        move them.
        """
        if collate_fn is not None:
            if dtypes is not None:
                raise ValueError("give either dtypes or collate_fn, which chooses the types itself")
            options.setdefault("prefetch_batches", 1)
        collate = collate_fn or partial(_tensors, dtypes)
        batch_format = inspect.getattr_static(collate, "batch_format", "numpy")
        target = _training_device() if device == "auto" else device
        return self._batches(
            lambda block: _placed(collate(formats.to_batch(block, batch_format)), target, pin_memory), **options
        )

    def _batches(
        self,
        convert: Callable[[Block], T],
        batch_size: int | None = 256,
        drop_last: bool = False,
        local_shuffle_buffer_size: int | None = None,
        local_shuffle_seed: int | None = None,
        prefetch_batches: int = 0,
    ) -> Iterable[T]:
        check_count("batch_size", batch_size)
        check_count("local_shuffle_buffer_size", local_shuffle_buffer_size, 0)
        check_count("prefetch_batches", prefetch_batches, 0)

        def begin() -> Iterator[T]:
            with closing(self._parts()) as parts:
                blocks: Iterable[Block] = map(Part.load, with_schema_so_far(parts))
                if local_shuffle_buffer_size:
                    blocks = _shuffled(blocks, local_shuffle_buffer_size, local_shuffle_seed)
                batches = (
                    batch
                    for batch in tables.by_rows(blocks, batch_size)
                    if not drop_last or batch_size in (None, len(batch))
                )
                yield from (
                    _ahead(convert, batches, prefetch_batches)
                    if prefetch_batches
                    else (convert(batch) for batch in batches)
                )

        return _Epochs(begin)


def _shuffled(blocks: Iterable[Block], buffer_rows: int, seed: int | None) -> Iterator[Block]:
    random = np.random.default_rng(seed)
    kept = tables.table({})
    for block in tables.by_rows(blocks, max(buffer_rows, 1024)):
        pool = tables.concat([kept, block])
        pool = tables.take(pool, random.permutation(len(pool)))
        kept = pool.slice(0, buffer_rows)
        yield pool.slice(len(kept))
    yield kept


def _ahead(convert: Callable[[Block], T], batches: Iterable[Block], count: int) -> Iterator[T]:
    thread = ThreadPoolExecutor(1, "mobula-data-prefetch")
    pending: deque[Future[T]] = deque()
    try:
        for batch in batches:
            pending.append(thread.submit(convert, batch))
            if len(pending) > count:
                yield pending.popleft().result()
        while pending:
            yield pending.popleft().result()
    finally:
        thread.shutdown(wait=False, cancel_futures=True)


def _tensors(
    dtypes: torch.dtype | Mapping[str, torch.dtype] | None, batch: Mapping[str, Array]
) -> dict[str, torch.Tensor]:
    import torch

    tensors = {}
    for name, values in batch.items():
        try:
            array = np.array(values.tolist()) if values.dtype == object else values
            tensors[name] = torch.as_tensor(array, dtype=dtypes.get(name) if isinstance(dtypes, Mapping) else dtypes)
        except (TypeError, ValueError) as error:
            raise TypeError(
                f"column {name!r} does not hold numbers of one shape, so it cannot become a tensor: drop it, "
                "or give a collate_fn"
            ) from error
    return tensors


def _placed(value: Any, device: torch.device | str | None, pin: bool) -> Any:
    """Returns a value with the tensors in it on a device."""
    if device is None and not pin:
        return value
    if is_instance(value, "torch", "Tensor"):
        return (value.pin_memory() if pin else value).to(device, non_blocking=pin)
    if isinstance(value, MutableMapping):
        value.update({key: _placed(item, device, pin) for key, item in value.items()})
    elif type(value) in (list, tuple):
        return type(value)(_placed(item, device, pin) for item in value)
    return value


def _training_device() -> torch.device | None:
    if "mobula.train" not in sys.modules:
        return None
    device = importlib.import_module("mobula.train.torch").get_device()
    return None if device.type == "cpu" else device
