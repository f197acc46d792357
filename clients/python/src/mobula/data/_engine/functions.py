"""The steps that call the program's functions."""

from __future__ import annotations

import copy
import inspect
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from functools import partial
from itertools import islice
from typing import Any

from mobula.data._blocks import formats, roundtrip, tables
from mobula.data._blocks.formats import Batch, BatchFormat
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.roundtrip import RoundTrip
from mobula.data._blocks.tables import Block
from mobula.data._engine.bad_rows import Failure, Skipper
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.task import Step, TaskContext, Unit
from mobula.data._lazy import is_instance, np, pa
from mobula.data._progress.meter import Intake

_AWAITED_MAX = 16  # limits.md: dataAsyncCalls
"""The most calls of an async function that a task runs concurrently."""
_ROWS_MAX = 8192
_IMMUTABLE = frozenset({type(None), bool, int, float, str, bytes, Decimal, date, datetime, time, timedelta})

_loops = threading.local()
_constructing = threading.RLock()


class FunctionOptions(ComputeOptions, total=False):
    """Further arguments of a function or a class. All keys of `ComputeOptions` are accepted too.

    Attributes:
        fn_args: positional arguments that each call gets after the row or the batch. By default there are none.
        fn_kwargs: keyword arguments that each call gets. By default there are none.
        fn_constructor_args: positional arguments with which each actor creates its instance of a class. A function
            refuses them. By default there are none.
        fn_constructor_kwargs: keyword arguments for the same constructor. By default there are none.
    """

    fn_args: Iterable[object] | None
    fn_kwargs: Mapping[str, object] | None
    fn_constructor_args: Iterable[object] | None
    fn_constructor_kwargs: Mapping[str, object] | None


class Function:
    """A function of the program with its arguments, or a class of which each actor makes one instance."""

    def __init__(self, operator: str, fn: Callable[..., Any], given: Mapping[str, Any]) -> None:
        if not callable(fn) or (isinstance(fn, type) and "__call__" not in dir(fn)):
            raise TypeError(f"{operator} needs a function, or a class with __call__, not {fn!r}")
        options = dict(given)
        self.name = f"{operator.title().replace('_', '')}({_name_of(fn)})"
        self._args = tuple(options.pop("fn_args", None) or ())
        self._kwargs = options.pop("fn_kwargs", None) or {}
        args = tuple(options.pop("fn_constructor_args", None) or ())
        kwargs = options.pop("fn_constructor_kwargs", None) or {}
        if (args or kwargs) and not isinstance(fn, type):
            raise ValueError(
                f"fn_constructor_args and fn_constructor_kwargs are for a class, but {operator} was given a function"
            )
        self._construct = partial(fn, *args, **kwargs) if isinstance(fn, type) else None
        self._callable = fn
        self.compute = Compute.of(operator, options, is_class=isinstance(fn, type))

    def prepare(self) -> Callable[..., Any]:
        """Returns the callable. For a class, the first call creates the instance."""
        with _constructing:
            if self._construct is not None:
                self._callable, self._construct = self._construct(), None
        return self._callable

    def definition(self) -> object:
        """Returns the values that determine the function's results. Resources and worker counts are not among them."""
        return self._construct or self._callable, self._args, self._kwargs, self.compute.options.get("runtime_env")

    def step(
        self,
        apply: Callable[..., Iterable[Block]],
        *args: object,
        unit: Unit,
        batch_rows: int = 0,
        keeps_rows: bool = False,
    ) -> Step:
        """Returns the step that is ``apply(self, *args, blocks, context)``."""
        return Step(self.name, partial(apply, self, *args), batch_rows, keeps_rows, prepare=self.prepare, unit=unit)

    def results(self, inputs: Iterable[object], skipper: Skipper | None = None) -> Iterator[Any]:
        """Yields what the function returns for each input. With a skipper, a call that fails gives a `Failure`.

        The caller must copy a result before it asks for the next.
        """
        fn = self.prepare()
        awaits = is_async(fn)
        if skipper is not None:
            fn = partial(_attempt_async if awaits else _attempt, fn, skipper)
        args = self._args
        kwargs = self._kwargs
        # With map(), a StopIteration from the function would silently end the iteration.
        results = (fn(each, *args, **kwargs) for each in inputs)
        return awaited(results) if awaits else results


def _attempt(fn: Callable[..., Any], skipper: Skipper, /, *args: object, **kwargs: object) -> Any:
    """Calls a function, and returns a `Failure` if it raises an exception.

    A generator is run to its end first, so that a generator that fails contributes no items.
    """
    try:
        result = fn(*args, **kwargs)
        return iter([_snapshot(item) for item in result]) if isinstance(result, Iterator) else result
    except Exception as error:
        return skipper.failure(error)


async def _attempt_async(fn: Callable[..., Any], skipper: Skipper, /, *args: object, **kwargs: object) -> Any:
    try:
        return await _finish(fn(*args, **kwargs))
    except Exception as error:
        return skipper.failure(error)


async def _finish(call: Any) -> Any:
    """Returns a copy of the result of a coroutine or an async generator, because other calls run before it is read."""
    return iter([_snapshot(item) async for item in call]) if inspect.isasyncgen(call) else _snapshot(await call)


def _name_of(fn: object) -> str:
    return str(getattr(fn, "__name__", None) or (_name_of(fn.func) if isinstance(fn, partial) else type(fn).__name__))


def is_async(fn: Callable[..., Any]) -> bool:
    """Reports whether a function or a callable instance is a coroutine function or an async generator."""
    return any(
        inspect.iscoroutinefunction(each) or inspect.isasyncgenfunction(each) for each in (fn, type(fn).__call__)
    )


def _snapshot(value: Any) -> Any:
    """Returns a copy of a function's result, which the function may overwrite in its next call."""
    kind = type(value)
    if kind in _IMMUTABLE:
        return value
    if kind is dict:
        return (
            value.copy()
            if _IMMUTABLE.issuperset(map(type, value.values()))
            else {key: _snapshot(item) for key, item in value.items()}
        )
    if kind is list or kind is tuple:
        return kind(value if _IMMUTABLE.issuperset(map(type, value)) else map(_snapshot, value))
    if is_instance(value, "torch", "Tensor"):
        return value.detach().clone()
    if isinstance(value, np.ndarray) and value.dtype != object:
        return value.copy()
    if isinstance(value, np.generic | date | timedelta | Iterator | pa.Table | pa.Array | pa.ChunkedArray | pa.Scalar):
        return value
    try:
        return copy.deepcopy(value)
    except (TypeError, copy.Error):  # cloudpickle can serialize some objects that cannot be copied.
        return value


def awaited(calls: Iterator[Any]) -> Iterator[Any]:
    """Runs several coroutines or async generators concurrently, and yields their results in order."""
    import asyncio

    if not hasattr(_loops, "loop"):  # The loop is reused, because an instance may keep connections that belong to it.
        _loops.loop = asyncio.new_event_loop()
    loop = _loops.loop
    pending: deque[asyncio.Task[Any]] = deque()
    try:
        while True:
            pending.extend(loop.create_task(_finish(call)) for call in islice(calls, _AWAITED_MAX - len(pending)))
            if not pending:
                return
            yield loop.run_until_complete(pending.popleft())
    finally:
        for task in pending:
            task.cancel()
        if pending:
            loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))


def _calls(
    function: Function,
    batches: Iterable[Block],
    begin: Callable[[Block], RoundTrip],
    skipper: Skipper | None,
    *,
    divisible: bool = True,
) -> Iterator[tuple[Block, RoundTrip, Any]]:
    """Yields each batch with the function's result, which is a `Failure` if the batch is left out.

    If a divisible batch fails, it is halved repeatedly until the failing rows are found.
    """
    under_way: deque[tuple[Block, RoundTrip]] = deque()

    def batch_of(block: Block) -> Batch:
        under_way.append((block, trip := begin(block)))
        return trip.batch

    for result in function.results(map(batch_of, batches), skipper):
        if skipper is not None and isinstance(result, Failure):
            if divisible and len(under_way[0][0]) > 1:
                yield from _calls(function, tables.split(under_way.popleft()[0], 2), begin, skipper)
                continue
            skipper.skip(function.name, result, under_way[0][0])
        yield *under_way.popleft(), result


def map_batches(
    function: Function,
    size: int | None,
    batch_format: BatchFormat,
    writable: bool,
    blocks: Iterable[Block],
    context: TaskContext,
    *,
    divisible: bool = True,
) -> Iterator[Block]:
    """Calls a function for each batch."""
    tally = Intake.take_tally(blocks)
    begin = partial(RoundTrip, batch_format=batch_format, writable=writable, arrow_types=context._has_arrow_frames)
    batches = tables.by_rows(blocks, size)
    for given, trip, result in _calls(function, batches, begin, context._skipper, divisible=divisible):
        is_generator = isinstance(result, Iterator)
        tally.add(0 if is_generator else len(given))
        for batch in result if is_generator else [] if isinstance(result, Failure) else [result]:
            try:
                block = trip.result(batch)
            except ValueError as error:
                raise ValueError(f"{function.name} did not return a batch: {error}") from None
            # A small block is buffered until others join it. It must not pin its input in the object store meanwhile.
            yield tables.detached(block) if block.nbytes < context.block_bytes // 2 else block
        tally.add(len(given) if is_generator else 0)  # A generator does its work only while it is read.
        del given, trip  # Otherwise they would stay in memory during the next call.


def map_groups(
    function: Function,
    keys: Sequence[str],
    batch_format: BatchFormat,
    writable: bool,
    blocks: Iterable[Block],
    context: TaskContext,
) -> Iterator[Block]:
    """Calls a function for each group of a partition."""
    groups = Intake.regrouped(blocks, _groups(keys, blocks))
    return map_batches(function, None, batch_format, writable, groups, context, divisible=False)


def _groups(keys: Sequence[str], blocks: Iterable[Block]) -> Iterator[Block]:
    block = tables.concat(list(blocks))
    if len(block):
        yield from Groups(block, keys).each(block)


def map_rows(function: Function, flatten: bool, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Calls a function for each row. The function returns one row, or any number of rows with ``flatten``."""
    count = 1  # The number of rows per block. It grows as far as the size of the rows allows.
    tally = Intake.take_tally(blocks)
    for given in blocks:
        sources: list[int] = []
        results = _row_results(function, given, context._skipper)
        rows = _checked_rows(
            function.name, tally.after_each_row(results) if flatten else tally.each_row(results), flatten, sources
        )
        while some := list(islice(rows, count)):
            block = roundtrip.from_rows(some, given, sources)
            sources.clear()
            count = max(1, min(_ROWS_MAX, 16 * count, count * context.block_bytes // (4 * block.nbytes + 1)))
            yield block


def _row_results(function: Function, block: Block, skipper: Skipper | None) -> Iterator[Any]:
    """Yields the function's result for each row, which is a `Failure` if the row is left out."""
    results = function.results(formats.to_rows(block), skipper)
    if skipper is None:
        return results

    def noted(at: int, result: Any) -> Any:
        if type(result) is Failure:
            skipper.skip(function.name, result, block.slice(at, 1))
        return result

    return (noted(at, result) for at, result in enumerate(results))


def _checked_rows(name: str, results: Iterable[Any], flatten: bool, sources: list[int]) -> Iterator[Mapping[str, Any]]:
    """Yields a copy of each row in the results, and appends the number of its input row to ``sources``."""
    for source, result in enumerate(results):
        if type(result) is Failure:
            continue
        if flatten and (isinstance(result, Mapping) or not isinstance(result, Iterable)):
            raise ValueError(f"{name} must return a list of rows, not {type(result).__name__}")
        for row in result if flatten else (result,):
            if type(row) is not dict and not isinstance(row, Mapping):
                raise ValueError(
                    f'{name} must return rows as dicts, such as {{"result": value}}, not {type(row).__name__}'
                )
            sources.append(source)
            yield dict(row) if _IMMUTABLE.issuperset(map(type, row.values())) else _snapshot(dict(row))


def filter_rows(function: Function, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Keeps the rows for which a function is true."""
    tally = Intake.take_tally(blocks)
    for block in blocks:
        results = tally.each_row(_row_results(function, block, context._skipper))
        kept = [at for at, keep in enumerate(results) if keep and type(keep) is not Failure]
        yield tables.take(block, np.array(kept, np.int64))


def add_column(
    function: Function, name: str, batch_format: BatchFormat, blocks: Iterable[Block], context: TaskContext
) -> Iterator[Block]:
    """Adds a function's result for each batch as a column. The result is one value per row, or one for all rows."""
    begin = partial(RoundTrip, batch_format=batch_format, arrow_types=context._has_arrow_frames)
    # An async function gets one block at a time, because blocks are large.
    calls = (call for each in filter(len, blocks) for call in _calls(function, [each], begin, context._skipper))
    for block, trip, values in calls:
        if isinstance(values, Failure):
            continue
        if values is None or np.isscalar(values) or isinstance(values, date | time | timedelta):
            values = [values] * len(block)
        yield tables.with_column(block, name, trip.result({name: values}).column(0))
