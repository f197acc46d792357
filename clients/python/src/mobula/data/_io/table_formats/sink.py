"""Code that the writers of the table formats share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Generic, Protocol, TypeAlias, TypeVar

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.parts import Part, Work, common_schema
from mobula.data._engine.plan import Node
from mobula.data._engine.run import Run
from mobula.data._engine.task import TaskContext
from mobula.data._io.sink import SaveMode
from mobula.data._lazy import pa
from mobula.data.datasource import Datasink, WriteResult

T = TypeVar("T")

_SAMPLED_BLOCKS = 4
"""The schema of a write is taken from its first rows, up to this many blocks of the run's target size."""

Writer: TypeAlias = Callable[[Iterable[Block], TaskContext], T]
"""Stores blocks in files whose names no other call uses, and describes those files."""

Runner: TypeAlias = Callable[[list[Work]], Block]
"""Runs work in tasks, and returns all its rows."""


def results_of(run: Runner, calls: Sequence[Callable[[], T]]) -> list[T]:
    """Returns the results of functions that tasks call during a commit."""
    if not calls:
        return []
    results = run([Work(partial(_as_row, call)) for call in calls])
    if len(results) < len(calls):  # Results are missing if the program allows the run to leave out failed tasks.
        raise RuntimeError("the write has changed nothing, because it could not rewrite all files of the table")
    return [each for (each,) in columns.to_list(results["result"])]


def _as_row(call: Callable[[], object]) -> Iterator[Block]:
    yield tables.table({"result": columns.pickled([(call(),)])})


class Transaction(Protocol[T]):
    """One change of a table. The object stays in the driver, and is not sent to tasks."""

    def begin(self, schema: pa.Schema) -> Writer[T]:
        """Returns the writer that the tasks call, given the schema of the first rows. It does not change the table."""
        ...

    def commit(self, written: list[T]) -> None:
        """Changes the table, given what the successful attempt of each task has returned."""
        ...


def checked_mode(function: str, mode: str, allowed: Sequence[SaveMode]) -> SaveMode:
    """Converts a mode to a SaveMode. Raises ValueError if the writer does not support it."""
    if mode not in allowed:
        raise ValueError(f"the mode of {function} must be one of {[each.value for each in allowed]}, not {str(mode)!r}")
    return SaveMode(mode)


class TableSink(Datasink[T], Generic[T]):
    """Runs a transaction. Its input must be a `SampleSchema` that calls `begin`."""

    def __init__(self, name: str, mode: SaveMode, transaction: Transaction[T], min_rows: int | None = None) -> None:
        self._name = name
        self._mode = mode
        self._transaction = transaction
        self._min_rows = min_rows
        self._writer: Writer[T] | None = None

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_transaction": None}

    def get_name(self) -> str:
        return self._name

    @property
    def min_rows_per_write(self) -> int | None:
        return self._min_rows

    def begin(self, schema: pa.Schema) -> None:
        """Begins the transaction."""
        self._writer = self._transaction.begin(schema)

    def on_write_start(self, schema: pa.Schema | None = None) -> None:
        """Does nothing. Its ``schema`` parameter makes the tasks wait until the input has called `begin`."""

    def write(self, blocks: Iterable[Block], ctx: TaskContext) -> T:
        assert self._writer is not None, "invariant: the transaction has begun"
        return self._writer(blocks, ctx)

    def on_write_complete(self, write_result: WriteResult[T]) -> None:
        self._transaction.commit(write_result.write_returns)


class SampleSchema(Node):
    """Holds back the first rows, and calls a function in the driver with their common schema."""

    name = "SampleSchema"

    def __init__(self, source: Node, found: Callable[[pa.Schema], object]) -> None:
        self.inputs = (source,)
        self._found = found

    def parts(self, run: Run) -> Iterator[Part]:
        parts = self.inputs[0].parts(run)
        held: list[Part] = []
        held_bytes = 0
        for part in parts:
            held.append(part)
            held_bytes += part.nbytes
            if held_bytes >= _SAMPLED_BLOCKS * run.block_bytes:
                break
        self._found(common_schema(held) or self.inputs[0].schema() or pa.schema([]))
        held.reverse()
        while held:
            yield held.pop()
        yield from parts
