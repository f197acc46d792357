"""The steps that call the program's functions."""

from __future__ import annotations

import inspect
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import Any

from mobula.data._blocks import columns, formats, tables
from mobula.data._blocks.formats import BatchFormat
from mobula.data._blocks.keys import Groups
from mobula.data._blocks.tables import Block
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.task import Step, TaskContext
from mobula.data._lazy import np

_AWAITED_MAX = 16
"""How many calls of an async function a task has under way."""
_ROWS_MAX = 8192

_loops = threading.local()
_constructing = threading.RLock()


class FunctionOptions(ComputeOptions, total=False):
    """Further arguments of a function, those of its constructor if it is a class, and where it runs."""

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
        self.name = f"{operator.title().replace('_', '')}({getattr(fn, '__name__', type(fn).__name__)})"
        self._args, self._kwargs = tuple(options.pop("fn_args", None) or ()), options.pop("fn_kwargs", None) or {}
        args, kwargs = tuple(options.pop("fn_constructor_args", None) or ()), options.pop("fn_constructor_kwargs", None) or {}
        if (args or kwargs) and not isinstance(fn, type):
            raise ValueError(f"fn_constructor_args and fn_constructor_kwargs are for a class, but {operator} was given a function")
        self._construct = partial(fn, *args, **kwargs) if isinstance(fn, type) else None
        self._callable = fn
        self.compute = Compute.of(operator, options, is_class=isinstance(fn, type))

    def prepare(self) -> Callable[..., Any]:
        """Returns what is called."""
        with _constructing:
            if self._construct is not None:
                self._callable, self._construct = self._construct(), None
        return self._callable

    def step(self, apply: Callable[..., Iterable[Block]], *args: object, batch_rows: int = 0, keeps_rows: bool = False) -> Step:
        """Returns the step that is ``apply(self, *args, blocks, context)``."""
        return Step(self.name, partial(apply, self, *args), batch_rows, keeps_rows, prepare=self.prepare)

    def results(self, inputs: Iterable[object]) -> Iterator[Any]:
        """Yields what the function returns for each input."""
        fn, args, kwargs = self.prepare(), self._args, self._kwargs
        results = (fn(each, *args, **kwargs) for each in inputs)  # not map(), which a StopIteration of the function would end in silence
        is_async = any(inspect.iscoroutinefunction(each) or inspect.isasyncgenfunction(each) for each in (fn, type(fn).__call__))
        return _awaited(results) if is_async else results


def _awaited(calls: Iterator[Any]) -> Iterator[Any]:
    import asyncio

    async def finish(call: Any) -> Any:
        return iter([item async for item in call]) if inspect.isasyncgen(call) else await call

    if not hasattr(_loops, "loop"):  # it stays, since an instance may keep connections that belong to it
        _loops.loop = asyncio.new_event_loop()
    loop = _loops.loop
    pending: deque[asyncio.Task[Any]] = deque()
    try:
        while True:
            pending.extend(loop.create_task(finish(call)) for call in islice(calls, _AWAITED_MAX - len(pending)))
            if not pending:
                return
            yield loop.run_until_complete(pending.popleft())
    finally:
        for task in pending:
            task.cancel()
        if pending:
            loop.run_until_complete(asyncio.gather(*pending, return_exceptions=True))


def _blocks_of_batches(function: Function, batches: Iterable[object], lists: set[str]) -> Iterator[Block]:
    for result in function.results(batches):
        for batch in result if isinstance(result, Iterator) else [result]:
            try:
                block = formats.from_batch(batch, lists)
            except ValueError as error:
                raise ValueError(f"{function.name} returned what is no batch: {error}") from None
            yield block


def map_batches(
    function: Function, size: int | None, batch_format: BatchFormat, writable: bool, blocks: Iterable[Block], context: TaskContext
) -> Iterator[Block]:
    """Calls a function for each batch."""
    lists: set[str] = set()

    def noted(block: Block) -> Block:
        lists.update(field.name for field in block.schema if columns.is_list(field.type))
        return block

    batches = map(partial(formats.to_batch, batch_format=batch_format, writable=writable), tables.by_rows(map(noted, blocks), size))
    for block in _blocks_of_batches(function, batches, lists):
        # A small block waits for others, and by then a function that fills the same array each time has overwritten it.
        yield tables.detached(block) if block.nbytes < context.block_bytes // 2 else block


def map_groups(
    function: Function, keys: Sequence[str], batch_format: BatchFormat, writable: bool, blocks: Iterable[Block], context: TaskContext
) -> Iterator[Block]:
    """Calls a function for each group of a partition."""
    block = tables.concat(list(blocks))
    if len(block):
        yield from map_batches(function, None, batch_format, writable, Groups(block, keys).each(block), context)


def map_rows(function: Function, flatten: bool, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Calls a function for each row. It returns a row, or with ``flatten`` any number."""
    results = function.results(chain.from_iterable(map(formats.to_rows, blocks)))
    rows = _checked_rows(function.name, results, flatten)
    count = 1  # grows as far as the size of the rows allows
    while some := list(islice(rows, count)):
        block = formats.from_rows(some)
        count = max(1, min(_ROWS_MAX, 16 * count, count * context.block_bytes // (4 * block.nbytes + 1)))
        yield block


def _checked_rows(name: str, results: Iterable[Any], flatten: bool) -> Iterator[Mapping[str, Any]]:
    for result in results:
        if flatten and (isinstance(result, Mapping) or not isinstance(result, Iterable)):
            raise ValueError(f"{name} must return a list of rows, not {type(result).__name__}")
        for row in result if flatten else (result,):
            if type(row) is not dict and not isinstance(row, Mapping):
                raise ValueError(f'{name} must give rows as dicts, such as {{"result": value}}, not {type(row).__name__}')
            yield dict(row)  # a generator may change one dict and yield it again


def filter_rows(function: Function, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Keeps the rows for which a function is true."""
    for block in blocks:
        kept = [at for at, keep in enumerate(function.results(formats.to_rows(block))) if keep]
        yield block.take(columns.to_arrow(np.array(kept, np.int64)))


def add_column(function: Function, name: str, batch_format: BatchFormat, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    """Adds what a function returns for each batch as a column: a value for each row, or one for all."""
    for block in filter(len, blocks):
        (values,) = function.results([formats.to_batch(block, batch_format)])
        if values is None or np.isscalar(values):
            values = [values] * len(block)
        yield tables.with_column(block, name, formats.from_batch({name: values}).column(0))
