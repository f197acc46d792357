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
from mobula.data._training import Ledger

if TYPE_CHECKING:
    import torch

T = TypeVar("T")


class BatchOptions(TypedDict, total=False):
    """How rows become batches.

    Attributes:
        batch_size: the number of rows in a batch, by default 256. With None, each block is one batch.
        drop_last: True leaves out the last batch if it has fewer rows. The default is False.
        local_shuffle_buffer_size: each batch is drawn at random from a buffer of at least this number of rows. By
            default, the rows keep their order.
        local_shuffle_seed: the seed of that shuffle. By default, each pass differs.
        prefetch_batches: how many batches a thread converts ahead of the loop. The default is 1 with a ``collate_fn``,
            and otherwise 0. Blocks are always computed ahead.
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

    def _has_arrow_frames(self) -> bool:
        """Reports whether the dataset's settings ask for DataFrames with Arrow's types."""
        raise NotImplementedError

    def _pass(self, shows_blocks: bool = False) -> tuple[Generator[Part, None, None], Ledger]:
        """Begins a pass, and returns it with the ledger for the rows that the program receives.

        With ``shows_blocks``, what the program receives depends on where the blocks are cut.
        """
        return self._parts(), Ledger()

    def _rows(self) -> Iterator[Row]:
        parts, ledger = self._pass()
        with closing(parts):
            for block in ledger.noting(map(Part.load, with_schema_so_far(parts))):
                for row in formats.to_rows(block):
                    ledger.received += 1
                    yield row
                del block  # or it would stay in memory while the next is made
        ledger.finish()

    def iter_rows(self) -> Iterable[Row]:
        """Returns an iterable of the rows, as dicts. Each loop over it runs the plan again.

        Examples:
            >>> from mobula import data
            >>> for row in data.range(2).iter_rows():
            ...     print(row)
            {'id': 0}
            {'id': 1}
        """
        return _Epochs(self._rows)

    def iter_batches(
        self, *, batch_format: BatchFormat = "default", **options: Unpack[BatchOptions]
    ) -> Iterable[Batch]:
        """Returns an iterable of batches. Each loop over it runs the plan again.

        Args:
            batch_format: a dict of arrays ("numpy", the default), a DataFrame ("pandas" or "polars") or a table
                ("pyarrow").
            **options: the size of the batches, which is 256 rows by default, and their shuffling. See `BatchOptions`.

        Examples:
            >>> from mobula import data
            >>> for batch in data.range(5).iter_batches(batch_size=3):
            ...     print(batch)
            {'id': array([0, 1, 2])}
            {'id': array([3, 4])}
        """
        formats.check_format(batch_format)
        return self._batches(batch_format, _unchanged, **options)

    def iter_torch_batches(
        self,
        *,
        dtypes: torch.dtype | Mapping[str, torch.dtype] | None = None,
        device: torch.device | str | None = "auto",
        collate_fn: Callable[[Batch], object] | None = None,
        pin_memory: bool = False,
        **options: Unpack[BatchOptions],
    ) -> Iterable[Batch]:
        """Returns an iterable of batches as dicts of PyTorch tensors. Each loop over it runs the plan again.

        Args:
            dtypes: the type of all tensors, or a dict with the types of some columns. By default, a tensor has the type
                of its column.
            device: where the tensors are moved. In a trainer, the default "auto" means the worker's device. Elsewhere,
                "auto" does not move them.
            collate_fn: a function that takes a dict of arrays, and returns what the loop gets instead. It cannot be
                combined with ``dtypes``.
            pin_memory: True copies the tensors to pinned memory before they are moved. The default is False.
            **options: the size of the batches, which is 256 rows by default, and their shuffling. See `BatchOptions`.

        Examples:
            >>> import torch
            >>> from mobula import data
            >>> for batch in data.range(5).iter_torch_batches(batch_size=3, dtypes=torch.float32):
            ...     print(batch)
            {'id': tensor([0., 1., 2.])}
            {'id': tensor([3., 4.])}
        """
        if collate_fn is not None:
            if dtypes is not None:
                raise ValueError("give either dtypes or collate_fn, which chooses the types itself")
            options.setdefault("prefetch_batches", 1)
        collate = collate_fn or partial(_tensors, dtypes)
        batch_format = inspect.getattr_static(collate, "batch_format", "numpy")
        target = _training_device() if device == "auto" else device
        return self._batches(batch_format, lambda batch: _placed(collate(batch), target, pin_memory), **options)

    def _batches(
        self,
        batch_format: BatchFormat,
        convert: Callable[[Batch], T],
        batch_size: int | None = 256,
        drop_last: bool = False,
        local_shuffle_buffer_size: int | None = None,
        local_shuffle_seed: int | None = None,
        prefetch_batches: int = 0,
    ) -> Iterable[T]:
        check_count("batch_size", batch_size)
        check_count("local_shuffle_buffer_size", local_shuffle_buffer_size, 0)
        check_count("prefetch_batches", prefetch_batches, 0)

        def converted(cut: Callable[[int, int], Batch], start: int, stop: int) -> tuple[int, T]:
            return stop - start, convert(cut(start, stop))

        def begin() -> Iterator[T]:
            parts, ledger = self._pass(shows_blocks=batch_size is None)
            with closing(parts):
                blocks: Iterable[Block] = map(Part.load, with_schema_so_far(parts))
                if local_shuffle_buffer_size:
                    blocks = _shuffled(blocks, local_shuffle_buffer_size, local_shuffle_seed)
                cuts = _cuts(ledger.noting(blocks), batch_format, batch_size, drop_last, self._has_arrow_frames())
                calls = (partial(converted, *cut) for cut in cuts)
                for rows, batch in _ahead(calls, prefetch_batches) if prefetch_batches else (call() for call in calls):
                    ledger.received += rows
                    yield batch
            ledger.finish()

        return _Epochs(begin)


def _unchanged(batch: Batch) -> Batch:
    return batch


def _cuts(
    blocks: Iterable[Block], batch_format: BatchFormat, size: int | None, drop_last: bool, arrow_types: bool
) -> Iterator[tuple[Callable[[int, int], Batch], int, int]]:
    """Yields for each batch a function that makes it, and the arguments of that function."""
    for block in filter(len, blocks) if size is None else _whole_batches(blocks, size):
        rows = len(block)
        if size is None or rows >= size or not drop_last:
            cut = formats.batch_cutter(block, batch_format, arrow_types)
            for start in range(0, rows, size or rows):
                yield cut, start, min(rows, start + (size or rows))


def _whole_batches(blocks: Iterable[Block], size: int) -> Iterator[Block]:
    """Yields the rows in blocks whose lengths are multiples of a size, and last the remaining rows.

    Only a batch that has rows of several blocks is joined, so all other batches keep the types of their block.
    """
    held: list[Block] = []
    missing = size
    for block in blocks:
        if held and len(block) >= missing:
            yield tables.concat([*held, block.slice(0, missing)])
            held, block, missing = [], block.slice(missing), size
        if not held and (whole := len(block) // size * size):
            yield block.slice(0, whole)
            block = block.slice(whole)
        if len(block):
            held.append(tables.detached(block))
            missing -= len(block)
    if held:
        yield tables.concat(held)


def _shuffled(blocks: Iterable[Block], buffer_rows: int, seed: int | None) -> Iterator[Block]:
    random = np.random.default_rng(seed)
    kept = tables.table({})
    for block in tables.by_rows(blocks, max(buffer_rows, 1024)):
        pool = tables.concat([kept, block])
        pool = tables.take(pool, random.permutation(len(pool)))
        kept = pool.slice(0, buffer_rows)
        yield pool.slice(len(kept))
    yield kept


def _ahead(calls: Iterable[Callable[[], T]], count: int) -> Iterator[T]:
    thread = ThreadPoolExecutor(1, "mobula-data-prefetch")
    pending: deque[Future[T]] = deque()
    try:
        for call in calls:
            pending.append(thread.submit(call))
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

    # This runs for each column of each batch, and from_numpy takes a third of the time of as_tensor.
    from_numpy = torch.from_numpy
    is_on_cpu = torch.empty(0).is_cpu  # The program may have set another default device.
    by_name = dtypes if isinstance(dtypes, Mapping) else None
    tensors = {}
    for name, values in batch.items():
        try:
            tensor = from_numpy(np.array(values.tolist()) if values.dtype.hasobject else values)
            dtype = by_name.get(name) if by_name is not None else dtypes
            tensors[name] = tensor if dtype is None and is_on_cpu else torch.as_tensor(tensor, dtype=dtype)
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
