"""The methods of a dataset that run its plan and return something to the program."""

from __future__ import annotations

import builtins
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any, TypeAlias

import mobula
from mobula._library_api.ray_options import refuse_attributes
from mobula.data._arguments import check_count, column_names
from mobula.data._blocks import columns, formats, tables
from mobula.data._blocks.formats import Batch, BatchFormat, Row
from mobula.data._blocks.schema import Schema
from mobula.data._blocks.tables import Block
from mobula.data._bundles import RefBundle
from mobula.data._engine.effects import KnownStep, Summarizes
from mobula.data._engine.parts import Part, common_schema, count_rows, with_one_schema
from mobula.data._engine.plan import Limit, Map, Node, Rebatch, Stored, Union, then
from mobula.data._engine.relational import aggregated, distinct_values
from mobula.data._engine.run import Run
from mobula.data._engine.source import Read
from mobula.data._engine.stats import RunStats
from mobula.data._engine.task import TaskContext
from mobula.data._errored_rows import recording, with_late_limits
from mobula.data._iteration import Iteration
from mobula.data._lazy import np, pd
from mobula.data._optimizer import optimized
from mobula.data._summary import AggregationsByType, DatasetSummary, summarize
from mobula.data._training import Ledger
from mobula.data.aggregate import Aggregation, Max, Mean, Min, Std, Sum
from mobula.data.context import DataContext
from mobula.data.datasource import BlockMetadata
from mobula.exceptions import RayTaskError

Columns: TypeAlias = str | Sequence[str] | None
"""One column, several, or with None all."""
Value: TypeAlias = Any
"""A value of a column, whose type only the data knows."""


@refuse_attributes(
    "copy deserialize_lineage get_dataset_id get_stats_summary has_serializable_lineage map_batches_internal "
    "serialize_lineage to_daft to_dask to_mars to_modin to_random_access_dataset to_spark"
)
class Results(Iteration):
    """The methods of a dataset that run its plan and return results.

    Attributes:
        context: the settings of its runs.
    """

    _name: str | None = None

    def __init__(self, plan: Node, context: DataContext | None = None) -> None:
        self.context = (context or DataContext.get_current()).copy()
        self._plan = plan
        self._stats: RunStats | None = None
        self._schema: Schema | None = None

    @contextmanager
    def _running(self, plan: Node) -> Iterator[Run]:
        run = Run(self.context, [(node.name, node.compute) for node in plan.walk()])
        if plan.inputs or isinstance(plan, Read):  # to read stored blocks leaves the figures of the run that made them
            self._stats = run.stats
        run.progress.name = self._name
        run.progress.last_node = plan
        run.progress.planned = [node.name for node in plan.walk() if node.has_stage]
        try:
            with recording(run, self.context):
                yield run
        except BaseException as error:
            run.close(None if isinstance(error, GeneratorExit) else error)
            if isinstance(error, RayTaskError):
                # its text has the program's lines; the engine's would bury them
                raise error.with_traceback(None) from None
            raise
        run.close()

    def _has_arrow_frames(self) -> bool:
        return self.context.enable_arrow_backed_pandas_conversion

    def _optimized(self, plan: Node) -> Node:
        # A row that fails is reported with all its columns, even if a later filter would drop it.
        if self.context.max_errored_rows:
            return with_late_limits(plan)
        return optimized(plan) if self.context.enable_optimizer else plan

    def _run(self, plan: Node, *, shows_blocks: bool = True) -> Generator[Part, None, None]:
        plan = self._optimized(plan)
        with self._running(plan) as run:
            run.flushes = isinstance(plan, Limit) and _may_flush(plan, shows_blocks or run.enforces_schemas)
            yield from plan.parts(run)

    def _parts(self, shows_blocks: bool = False) -> Generator[Part, None, None]:
        plan = self._optimized(self._plan)
        with self._running(plan) as run:
            run.flushes = _may_flush(plan, shows_blocks or run.enforces_schemas)
            for part in plan.parts(run):
                with run.progress.paused():
                    yield part

    def _pass(self, shows_blocks: bool = False) -> tuple[Generator[Part, None, None], Ledger]:
        return self._parts(shows_blocks), Ledger()

    def _all_parts(self, limit: int | None = None) -> list[Part]:
        """Runs the plan, and returns all blocks or the first rows with one schema."""
        plan = self._plan if limit is None else Limit(self._plan, limit)
        return with_one_schema(list(self._run(plan, shows_blocks=limit is None)))

    def _collect(self, plan: Node) -> Block:
        with closing(self._run(plan)) as parts:
            return tables.concat([tables.detached(part.load()) for part in parts])

    def take(self, limit: int = 20) -> list[Row]:
        """Returns the first rows, as dicts.

        Args:
            limit: the greatest number of rows, by default 20.

        Examples:
            >>> from mobula import data
            >>> data.range(100).take(2)
            [{'id': 0}, {'id': 1}]
        """
        check_count("limit", limit, 0)
        return _rows_of(self._all_parts(limit))

    def take_all(self, limit: int | None = None) -> list[Row]:
        """Returns all rows, as dicts. They must fit in this process's memory.

        Args:
            limit: the greatest number of rows that you expect. By default there is no limit.

        Raises:
            ValueError: if there are more rows than ``limit``.

        Examples:
            >>> from mobula import data
            >>> data.range(3).take_all()
            [{'id': 0}, {'id': 1}, {'id': 2}]
        """
        parts = self._all_parts(None if limit is None else limit + 1)
        _check_limit(count_rows(parts), limit)
        return _rows_of(parts)

    def take_batch(self, batch_size: int = 20, *, batch_format: BatchFormat = "default") -> Batch:
        """Returns the first rows as one batch, for example to try a function for `map_batches`.

        Args:
            batch_size: the greatest number of rows, by default 20.
            batch_format: "numpy", which is the default, "pandas", "polars" or "pyarrow".

        Raises:
            ValueError: if there are no rows.

        Examples:
            >>> from mobula import data
            >>> data.range(100).take_batch(3)
            {'id': array([0, 1, 2])}
        """
        check_count("batch_size", batch_size)
        formats.check_format(batch_format)
        block = self._collect(Limit(self._plan, batch_size))
        if not len(block):
            raise ValueError("the dataset is empty")
        return formats.to_batch(block, batch_format, arrow_types=self._has_arrow_frames())

    def show(self, limit: int = 20) -> None:
        """Prints the first rows.

        Args:
            limit: the greatest number of rows, by default 20.

        Examples:
            >>> from mobula import data
            >>> data.range(100).show(2)
            {'id': 0}
            {'id': 1}
        """
        for row in self.take(limit):
            print(row)

    def to_pandas(self, limit: int | None = None) -> pd.DataFrame:
        """Returns all rows as a DataFrame. They must fit in this process's memory.

        Args:
            limit: the greatest number of rows that you expect. By default there is no limit.

        Raises:
            ValueError: if there are more rows than ``limit``.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"item": "tea", "price": 3.5}]).to_pandas()
              item  price
            0  tea    3.5
        """
        block = self._collect(self._plan if limit is None else Limit(self._plan, limit + 1))
        _check_limit(len(block), limit)
        return formats.to_frame(block, arrow_types=self._has_arrow_frames())

    def to_arrow_refs(self) -> list[mobula.ObjectRef[Batch]]:
        """Runs the plan, and returns the ref of an Arrow table for each block.

        Examples:
            >>> import mobula
            >>> from mobula import data
            >>> refs = data.range(4).repartition(2).to_arrow_refs()
            >>> [table.to_pydict() for table in mobula.get(refs)]
            [{'id': [0, 1]}, {'id': [2, 3]}]
        """
        return [_table_ref(part) for part in self._all_parts()]

    get_internal_block_refs = to_arrow_refs

    def iter_internal_ref_bundles(self) -> Iterator[RefBundle]:
        """Runs the plan, and yields the ref of each block with its rows and bytes. It fetches no block.

        Examples:
            >>> from mobula import data
            >>> [bundle.num_rows() for bundle in data.range(4).repartition(2).iter_internal_ref_bundles()]
            [2, 2]
        """
        with closing(self._parts(shows_blocks=True)) as parts:
            for part in parts:
                metadata = BlockMetadata(num_rows=part.rows, size_bytes=part.nbytes, schema=part.schema)
                # A pool of this run may hold every CPU until the reader has fetched the block.
                yield RefBundle(((_table_ref(part.counted(), num_cpus=0), metadata),), part.schema)

    def to_pandas_refs(self) -> list[mobula.ObjectRef[Batch]]:
        """Runs the plan, and returns the ref of a DataFrame for each block.

        Examples:
            >>> import mobula
            >>> from mobula import data
            >>> refs = data.range(4).repartition(2).to_pandas_refs()
            >>> [frame["id"].tolist() for frame in mobula.get(refs)]
            [[0, 1], [2, 3]]
        """
        return [_converted.remote(part, "pandas", None, self._has_arrow_frames()) for part in self._all_parts()]

    def to_numpy_refs(self, *, column: str | None = None) -> list[mobula.ObjectRef[Batch]]:
        """Runs the plan, and returns the ref of a dict of arrays for each block.

        Args:
            column: with a name, each ref has only the array of that column instead of a dict.

        Examples:
            >>> import mobula
            >>> from mobula import data
            >>> mobula.get(data.range(4).repartition(2).to_numpy_refs(column="id"))
            [array([0, 1]), array([2, 3])]
        """
        return [_converted.remote(part, "numpy", column) for part in self._all_parts()]

    def count(self) -> int:
        """Returns the number of rows. It runs the plan unless the count is known without that.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.range(10).filter(col("id") > 6).count()
            3
        """
        rows = self._plan.rows()
        if rows is not None and (isinstance(self._plan, Stored) or not self.context.max_errored_rows):
            return rows
        step = KnownStep("Count", _count, light=True, summarizes=True, effect=Summarizes(frozenset(), True))
        counts = self._collect(then(self._plan, [step]))
        return builtins.sum(row["rows"] for row in formats.to_rows(counts))

    def size_bytes(self) -> int:
        """Runs the plan, and returns the size of its blocks in memory.

        Examples:
            >>> from mobula import data
            >>> data.range(1000).size_bytes()
            8000
        """
        return builtins.sum(part.nbytes for part in self._run(self._plan))

    def schema(self, fetch_if_missing: bool = True) -> Schema | None:
        """Returns the columns and their types, or None if they are unknown.

        Args:
            fetch_if_missing: by default, the plan runs up to its first row if the schema is not known otherwise. False
                never runs it.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"item": "tea", "price": 3.5}]).schema()
            Column  Type
            ------  ----
            item    string
            price   double
        """
        if self._schema is None:
            schema = self._plan.schema()
            if schema is None and fetch_if_missing:
                schema = common_schema(list(self._run(Limit(self._plan, 1))))
            self._schema = None if schema is None else Schema(schema)
        return self._schema

    def columns(self, fetch_if_missing: bool = True) -> list[str] | None:
        """Returns the names of the columns, or None if they are unknown.

        Args:
            fetch_if_missing: by default, the plan runs up to its first row if the names are not known otherwise. False
                never runs it.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"item": "tea", "price": 3.5}]).columns()
            ['item', 'price']
        """
        schema = self.schema(fetch_if_missing)
        return None if schema is None else schema.names

    def input_files(self) -> list[str]:
        """Returns the paths of the files that the plan reads.

        Examples:
            >>> from pathlib import Path
            >>> from mobula import data
            >>> _ = Path("notes.txt").write_text("hello")
            >>> [Path(path).name for path in data.read_text("notes.txt").input_files()]
            ['notes.txt']
        """
        return list(
            dict.fromkeys(path for node in self._plan.walk() if isinstance(node, Read) for path in node.source.paths())
        )

    @property
    def name(self) -> str | None:
        """The label from `set_name`."""
        return self._name

    def set_name(self, name: str | None) -> None:
        """Gives the dataset a label, which datasets that are derived from it inherit.

        Args:
            name: the label, or None to remove it.

        Examples:
            >>> from mobula import data
            >>> numbers = data.range(10)
            >>> numbers.set_name("numbers")
            >>> numbers.limit(5).name
            'numbers'
        """
        self._name = name

    def stats(self) -> str:
        """Returns a table of each operator's work and memory in the latest run, even an unfinished one.

        It is empty before the first run.

        Examples:
            >>> from mobula import data
            >>> print(data.range(1000).materialize().stats())
            Ran for ... s with a budget of ... MiB:
            operator   tasks  blocks   rows   output     CPU    holds  held at most
            ReadRange  ...
        """
        return "" if self._stats is None else str(self._stats)

    def explain(self) -> None:
        """Prints the plan, the optimized plan if it differs, why the optimizer is off if it is, and `stats`.

        Examples:
            >>> from mobula import data
            >>> data.range(1000).sort("id").limit(3).explain()
            Limit(3)
              Sort
                ReadRange
            <BLANKLINE>
            Optimized:
            Limit(3)
              Sort
                Top(3)
                  ReadRange
        """
        before = self._plan.describe()
        after = self._optimized(self._plan).describe()
        plans = before if after == before else f"{before}\n\nOptimized:\n{after}"
        if self.context.max_errored_rows:
            plans += (
                "\n\nThe optimizer is off because DataContext.max_errored_rows is set, and a row that fails is "
                "reported with all its columns. Set it to 0 in this dataset's context to turn the optimizer on."
            )
        elif not self.context.enable_optimizer:
            plans += "\n\nThe optimizer is off because DataContext.enable_optimizer is False."
        print(f"{plans}\n\n{self.stats()}".rstrip())

    def aggregate(self, *aggs: Aggregation) -> dict[str, Value] | None:
        """Computes several aggregations over all rows in one run.

        Args:
            *aggs: aggregations from `mobula.data.aggregate`.

        Returns:
            The results by their names, or None if there are no rows.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.aggregate import Max, Mean
            >>> data.range(5).aggregate(Mean("id"), Max("id", alias_name="last"))
            {'mean(id)': 2.0, 'last': 4}
        """
        return next(formats.to_rows(self._collect(aggregated(self._plan, (), aggs))), None) if aggs else {}

    def summary(
        self, columns: Sequence[str] | None = None, override_dtype_agg_mapping: AggregationsByType | None = None
    ) -> DatasetSummary:
        """Returns statistics of each column, such as its count, its extremes and its share of missing values.

        Args:
            columns: the columns to describe. The default is all columns.
            override_dtype_agg_mapping: a dict from Arrow types to functions. Each function takes the name of a column
                of that type, and returns the aggregations that replace the usual ones.

        Examples:
            >>> from mobula import data
            >>> statistics = data.range(5).summary().to_pandas().set_index("statistic")
            >>> print(statistics.loc["mean", "id"])
            2.0
        """
        stored = Results(Stored(self._all_parts()), self.context)  # The types of all rows choose the aggregations.
        return summarize(stored.schema(), stored._chosen(columns), override_dtype_agg_mapping or {}, stored.aggregate)

    def unique(self, column: str, ignore_nulls: bool = False) -> list[Value]:
        """Returns the distinct values of a column. They are sorted, unless they are lists, structs or tensors.

        Args:
            column: the name of the column.
            ignore_nulls: True leaves out null. By default it counts as a value.

        Examples:
            >>> from mobula import data
            >>> data.from_items(["b", "a", "b"]).unique("item")
            ['a', 'b']
        """
        rows = formats.to_rows(self._collect(distinct_values(self._plan, column)))
        return [row[column] for row in rows if not ignore_nulls or row[column] is not None]

    def _chosen(self, on: Columns, keys: Sequence[str] = ()) -> list[str]:
        return [name for name in self.columns() or () if name not in keys] if on is None else column_names("on", on)

    def _total(self, on: Columns, make: Callable[[str], Aggregation]) -> Value:
        results = self.aggregate(*map(make, self._chosen(on))) or None
        return results.popitem()[1] if results and len(results) == 1 else results

    def sum(self, on: Columns = None, ignore_nulls: bool = True) -> Value:
        """Returns the sum of one or more columns.

        Args:
            on: a column or a list of columns. The default is all columns.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Returns:
            The sum of one column, or None if it has no values. For several columns, a dict of their sums.

        Examples:
            >>> from mobula import data
            >>> sales = data.from_items([{"units": 1, "price": 2.5}, {"units": 3, "price": 4.0}])
            >>> sales.sum("units")
            4
            >>> sales.sum(["units", "price"])
            {'sum(units)': 4, 'sum(price)': 6.5}
        """
        return self._total(on, lambda name: Sum(name, ignore_nulls))

    def min(self, on: Columns = None, ignore_nulls: bool = True) -> Value:
        """Returns the minimum of one or more columns, in the same form as `sum`.

        Args:
            on: a column or a list of columns. The default is all columns.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> data.from_items([1, 2, 3]).min("item")
            1
        """
        return self._total(on, lambda name: Min(name, ignore_nulls))

    def max(self, on: Columns = None, ignore_nulls: bool = True) -> Value:
        """Returns the maximum of one or more columns, in the same form as `sum`.

        Args:
            on: a column or a list of columns. The default is all columns.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> data.from_items([1, 2, 3]).max("item")
            3
        """
        return self._total(on, lambda name: Max(name, ignore_nulls))

    def mean(self, on: Columns = None, ignore_nulls: bool = True) -> Value:
        """Returns the mean of one or more columns, in the same form as `sum`.

        Args:
            on: a column or a list of columns. The default is all columns.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> data.from_items([1, 2, 3]).mean("item")
            2.0
        """
        return self._total(on, lambda name: Mean(name, ignore_nulls))

    def std(self, on: Columns = None, ddof: int = 1, ignore_nulls: bool = True) -> Value:
        """Returns the standard deviation of one or more columns, in the same form as `sum`.

        Args:
            on: a column or a list of columns. The default is all columns.
            ddof: the divisor is the number of values minus ``ddof``. The default of 1 gives the sample's deviation.
            ignore_nulls: by default, nulls are left out. With False, a null makes the result null.

        Examples:
            >>> from mobula import data
            >>> data.from_items([1, 2, 3]).std("item")
            1.0
        """
        return self._total(on, lambda name: Std(name, ddof, ignore_nulls))


def _table_ref(part: Part, **options: float) -> mobula.ObjectRef[Batch]:
    ref: mobula.ObjectRef[Batch] = (
        part.ref if part.is_plain else _converted.options(**options).remote(part, "pyarrow", None)
    )
    return ref


def _rows_of(parts: Iterable[Part]) -> list[Row]:
    return [row for part in parts if part.rows for row in formats.to_rows(part.load())]


def _check_limit(rows: int, limit: int | None) -> None:
    if limit is not None and rows > limit:
        raise ValueError(f"the dataset has more rows than the limit of {limit}")


def _count(blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
    yield tables.table({"rows": columns.to_arrow(np.array([sum(map(len, blocks))]))})


def _convert(part: Part, batch_format: BatchFormat, column: str | None, arrow_types: bool = False) -> Batch:
    block = part.load()
    if batch_format == "pyarrow":
        return tables.for_storing(block)
    return (
        formats.to_batch(block, batch_format, writable=False, arrow_types=arrow_types)
        if column is None
        else columns.to_numpy(tables.column(block, column))
    )


_converted: Any = mobula.remote(_convert)
_converted._function_name = "ConvertBlock"


def _may_flush(plan: Node, shows_blocks: bool) -> bool:
    """Reports whether slow tasks may give their rows before they fill a block.

    The plan must pass rows on as they arrive. If the reader or a function sees where the blocks are cut, the result
    would depend on the time. That is accepted only for a source that may otherwise never give a row.
    """
    nodes = list(plan.walk())
    if not all(
        type(node) in (Read, Stored, Limit, Union, Rebatch)
        or (type(node) is Map and not node.whole and all(step.unit != "task" for step in node.steps))
        for node in nodes
    ):
        return False
    if shows_blocks or any(isinstance(node, Map) and _batches_follow_blocks(node) for node in nodes):
        return any(isinstance(node, Read) and node.source.may_be_endless for node in nodes)
    return True


def _batches_follow_blocks(node: Map) -> bool:
    """Reports whether a function gets batches that end where a block or an earlier function's output ends."""
    counts_source_rows = node.steps[0].batch_rows > 0 and isinstance(node.inputs[0], Read | Stored)
    return any(step.unit == "block" for step in (node.steps[1:] if counts_source_rows else node.steps))
