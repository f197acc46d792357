"""The dataset, and its methods that give other datasets."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial, reduce
from itertools import pairwise
from typing import Any, Literal, NoReturn, Unpack

from mobula._library_api.ray_options import ray_keywords
from mobula.data._arguments import check_count, column_names
from mobula.data._blocks import columns, operations, tables
from mobula.data._blocks.formats import BatchFormat, check_format
from mobula.data._blocks.keys import Order
from mobula.data._engine import functions, shapes
from mobula.data._engine.compute import Compute, ComputeOptions
from mobula.data._engine.distinct import Distinct
from mobula.data._engine.effects import projection, selection
from mobula.data._engine.evaluation import evaluated
from mobula.data._engine.exchange import ByKey, Repartition, Sort
from mobula.data._engine.functions import Function, FunctionOptions
from mobula.data._engine.joins import Join, Joined, JoinType
from mobula.data._engine.mixing import Mix, MixStoppingCondition
from mobula.data._engine.parts import Slicer
from mobula.data._engine.plan import Limit, Node, Rebatch, Stored, Union, Zip, then
from mobula.data._engine.sampling import Sample, Seed, Shuffle, ShuffleBatches, ShuffleBlocks
from mobula.data._engine.task import RESIZE, Step
from mobula.data._grouped import GroupedData
from mobula.data._iterator import DataIterator, shares
from mobula.data._provenance import Provenance
from mobula.data._splitting import is_test_row, proportional_bounds, stratified
from mobula.data._table_writing import TableWriting
from mobula.data.expressions import Expr, parse


class Dataset(TableWriting):
    """A lazily computed table: a plan that produces rows with named columns.

    Create a dataset with a function such as `read_parquet`, `from_items` or `range`. A method that returns a dataset
    only extends the plan. The plan runs each time that you read rows, unless `materialize` has stored them. Rows keep
    their order. A method that takes a function also takes a callable class, whose instances run in a pool of actors.

    Examples:
        >>> from mobula import data
        >>> from mobula.data.expressions import col
        >>> data.range(10).filter(col("id") > 7).with_column("square", col("id") ** 2).take_all()
        [{'id': 8, 'square': 64}, {'id': 9, 'square': 81}]
    """

    def _derive(self, plan: Node) -> Dataset:
        derived = Dataset(plan, self.context)
        derived.set_name(self.name)
        return derived

    def _keep(self, plan: Stored) -> MaterializedDataset:
        plan.provenance = Provenance.of(self._plan, self._stats)
        kept = MaterializedDataset(plan, self.context)
        kept._stats = self._stats
        kept._name = self.name
        return kept

    def _call(self, function: Function, step: Step) -> Dataset:
        return self._derive(then(self._plan, [step, RESIZE], function.compute))

    def _apply(self, step: Step, options: Mapping[str, object]) -> Dataset:
        return self._derive(then(self._plan, [step], Compute.of(step.name, options)))

    def map(self, fn: Callable[..., object], **options: Unpack[FunctionOptions]) -> Dataset:
        """Replaces each row by the row that a function returns for it.

        `map_batches` is much faster, if your function can process many rows at once.

        Args:
            fn: a function or a callable class, which takes a dict and returns a dict. It may be ``async``.
            **options: the function's further arguments, its resources and its concurrency. See `FunctionOptions`.

        Examples:
            >>> from mobula import data
            >>> data.range(3).map(lambda row: {"square": row["id"] ** 2}).take_all()
            [{'square': 0}, {'square': 1}, {'square': 4}]
        """
        function = Function("map", fn, options)
        return self._call(function, function.step(functions.map_rows, False, unit="row", keeps_rows=True))

    def flat_map(self, fn: Callable[..., object], **options: Unpack[FunctionOptions]) -> Dataset:
        """Replaces each row by the rows that a function returns or yields for it.

        Args:
            fn: a function or a callable class, which takes a dict, and returns a list of dicts or yields dicts.
            **options: the function's further arguments, its resources and its concurrency. See `FunctionOptions`.

        Examples:
            >>> from mobula import data
            >>> lines = data.from_items([{"text": "to be"}, {"text": "or"}])
            >>> lines.flat_map(lambda row: [{"word": word} for word in row["text"].split()]).take_all()
            [{'word': 'to'}, {'word': 'be'}, {'word': 'or'}]
        """
        function = Function("flat_map", fn, options)
        return self._call(function, function.step(functions.map_rows, True, unit="row"))

    def map_batches(
        self,
        fn: Callable[..., object],
        *,
        batch_size: int | Literal["default", "auto"] | None = None,
        batch_format: BatchFormat = "default",
        zero_copy_batch: bool = False,
        udf_modifying_row_count: bool = True,
        **options: Unpack[FunctionOptions],
    ) -> Dataset:
        """Replaces each batch by the batch that a function returns for it, or by those that it yields, in any format.

        Args:
            fn: a function, which runs in tasks, or a callable class, which runs in a pool of actors.
            batch_size: the number of rows in a batch. The last batch of a task may have fewer. By default, and with
                "default" or "auto", each block is one batch.
            batch_format: what the function gets: a dict of arrays ("numpy", the default), a DataFrame ("pandas" or
                "polars") or a table ("pyarrow").
            zero_copy_batch: True avoids a copy, but the arrays are then read-only. By default they are writable.
            udf_modifying_row_count: by default, the function may change the number of rows. False promises that it does
                not, which lets a later `limit` apply before the function.
            **options: the function's further arguments, its resources and its concurrency. See `FunctionOptions`.

        Examples:
            >>> from mobula import data
            >>> data.range(3).map_batches(lambda batch: {"double": batch["id"] * 2}).take_all()
            [{'double': 0}, {'double': 2}, {'double': 4}]

            Each actor creates one instance of a class, so a model is loaded only once in each process:

            >>> class Model:
            ...     def __init__(self, weight):
            ...         self.weight = weight
            ...
            ...     def __call__(self, batch):
            ...         return {"score": batch["id"] * self.weight}
            >>> data.range(3).map_batches(Model, fn_constructor_args=[10], concurrency=1, batch_size=2).take_all()
            [{'score': 0}, {'score': 10}, {'score': 20}]
        """
        size = None if batch_size == "default" or batch_size == "auto" else batch_size
        check_count("batch_size", size)
        check_format(batch_format)
        function = Function("map_batches", fn, options)
        arguments = size, batch_format, not zero_copy_batch
        step = function.step(
            functions.map_batches,
            *arguments,
            unit="block",
            batch_rows=size or 0,
            keeps_rows=not udf_modifying_row_count,
        )
        return self._call(function, step)

    def filter(
        self,
        fn: Callable[..., object] | Expr | None = None,
        expr: Expr | str | None = None,
        **options: Unpack[FunctionOptions],
    ) -> Dataset:
        """Keeps the rows for which a function or an expression is true.

        An expression is much faster than a function, and lets a reader skip data. Give either ``fn`` or ``expr``.

        Args:
            fn: an expression, or a function or a callable class that takes a row.
            expr: an expression, or its text, such as ``"age > 30"``.
            **options: the function's further arguments, its resources and its concurrency. See `FunctionOptions`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.range(5).filter(col("id") > 2).take_all()
            [{'id': 3}, {'id': 4}]
            >>> data.range(5).filter(expr="1 < id < 3").take_all()
            [{'id': 2}]
            >>> data.range(5).filter(lambda row: row["id"] % 3 == 0).take_all()
            [{'id': 0}, {'id': 3}]
        """
        condition = expr if fn is None else fn
        if condition is None or (fn is not None and expr is not None):
            raise ValueError("filter needs either a function or expr")
        if isinstance(condition, Expr | str):
            condition = parse(condition) if isinstance(condition, str) else condition
            where = partial(operations.where, condition)
            effect = shapes.filtering(condition._shape)
            return self._derive(evaluated(self._plan, f"Filter({condition})", where, condition._needs, options, effect))
        function = Function("filter", condition, options)
        return self._call(function, function.step(functions.filter_rows, unit="row"))

    def add_column(
        self,
        col: str,
        fn: Callable[..., object],
        *,
        batch_format: BatchFormat = "pandas",
        **options: Unpack[ComputeOptions],
    ) -> Dataset:
        """Adds or replaces a column with the values that a function returns for each batch.

        Args:
            col: the name of the column.
            fn: a function that takes a batch, and returns one value for each of its rows.
            batch_format: what the function gets: "pandas", which is the default, "numpy", "polars" or "pyarrow".
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> data.range(2).add_column("next", lambda frame: frame["id"] + 1).take_all()
            [{'id': 0, 'next': 1}, {'id': 1, 'next': 2}]
        """
        check_format(batch_format)
        function = Function("add_column", fn, options)
        return self._call(function, function.step(functions.add_column, col, batch_format, unit="block"))

    def with_column(self, column_name: str, expr: Expr, **options: Unpack[ComputeOptions]) -> Dataset:
        """Adds or replaces a column with the values of an expression.

        Args:
            column_name: the name of the column.
            expr: an expression from `mobula.data.expressions`. For a constant, use ``lit``.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.range(2).with_column("next", col("id") + 1).take_all()
            [{'id': 0, 'next': 1}, {'id': 1, 'next': 2}]
        """
        return self.with_columns({column_name: expr}, **options)

    def with_columns(
        self,
        exprs: Mapping[str, Expr] | Expr,
        *more_exprs: Mapping[str, Expr] | Expr,
        **options: Unpack[ComputeOptions],
    ) -> Dataset:
        """Adds or replaces several columns.

        Every expression sees the rows as they were before this call.

        Args:
            exprs: a dict from names to expressions, an expression with an alias, or the fields of a struct from
                ``unnest``.
            *more_exprs: further columns, in any of those forms.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.expressions import col
            >>> data.range(1).with_columns({"next": col("id") + 1}, (col("id") - 1).alias("previous")).take_all()
            [{'id': 0, 'next': 1, 'previous': -1}]
        """
        named: dict[str, Expr] = {}
        for each in exprs, *more_exprs:
            named.update(each if isinstance(each, Mapping) else {getattr(each, "name", "?"): each})
        for name, expr in named.items():
            if not isinstance(expr, Expr):
                raise TypeError(
                    f'column {name!r} needs an expression such as col("a") + 1 or lit(1), not {expr!r}; '
                    "add_column takes a function"
                )
        needs = [need for expr in named.values() for need in expr._needs]
        assign = partial(operations.assign, named)
        effect = shapes.assigning({name: expr._shape for name, expr in named.items()})
        return self._derive(evaluated(self._plan, f"WithColumns({', '.join(named)})", assign, needs, options, effect))

    def select_columns(self, cols: str | Sequence[str], **options: Unpack[ComputeOptions]) -> Dataset:
        """Keeps only some columns.

        Args:
            cols: a name, or a list of names in the order that the result will have.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"a": 1, "b": 2, "c": 3}]).select_columns(["c", "a"]).take_all()
            [{'c': 3, 'a': 1}]
        """
        names = column_names("cols", cols)
        if not names:
            raise ValueError("select_columns needs at least one column")
        return self._derive(self._plan.narrowed(names))._apply(selection("SelectColumns", names), options)

    def drop_columns(self, cols: str | Sequence[str], **options: Unpack[ComputeOptions]) -> Dataset:
        """Leaves out some columns. At least one column must remain.

        Args:
            cols: a name, or a list of names.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"a": 1, "b": 2, "c": 3}]).drop_columns("b").take_all()
            [{'a': 1, 'c': 3}]
        """
        return self._apply(projection("DropColumns", partial(operations.drop, column_names("cols", cols))), options)

    def rename_columns(self, names: Sequence[str] | Mapping[str, str], **options: Unpack[ComputeOptions]) -> Dataset:
        """Renames some or all columns.

        Args:
            names: a dict from old names to new names, or a list with a new name for every column. With a list, this
                method calls `columns` to get their order.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> data.from_items([{"a": 1, "b": 2}]).rename_columns({"a": "x"}).take_all()
            [{'x': 1, 'b': 2}]
        """
        if not isinstance(names, Mapping):
            new = column_names("names", names)
            old = self.columns() or new  # an empty dataset may not know its columns
            if len(old) != len(new):
                raise ValueError(f"rename_columns has {len(new)} names for the columns {old}")
            return self._apply(projection("RenameColumns", partial(operations.rename_all, old, new)), options)
        return self._apply(projection("RenameColumns", partial(operations.rename, dict(names))), options)

    def limit(self, limit: int) -> Dataset:
        """Keeps the first rows. Earlier stages stop as soon as there are enough rows.

        Args:
            limit: the greatest number of rows to keep.

        Examples:
            >>> from mobula import data
            >>> data.range(1000).limit(2).take_all()
            [{'id': 0}, {'id': 1}]
        """
        check_count("limit", limit, 0)
        return self._derive(Limit(self._plan, limit))

    def random_sample(self, fraction: float, *, seed: Seed = None) -> Dataset:
        """Keeps each row with some probability, so the number of rows is not exact.

        Args:
            fraction: the probability, from 0 to 1.
            seed: a number gives the same result in each run, and a `RandomSeedConfig` gives a reproducible sequence of
                results. By default, each run differs.

        Examples:
            >>> from mobula import data
            >>> 50 < data.range(1000).random_sample(0.1, seed=1).count() < 150
            True
        """
        if not 0 <= fraction <= 1:
            raise ValueError(f"fraction must be between 0 and 1, not {fraction}")
        return self._derive(Sample(self._plan, seed, fraction))

    # The hints size the tasks of Ray's shuffle.
    @ray_keywords(hints="num_cpus memory", refused={"num_blocks": None}, refuse_others=True)
    def random_shuffle(self, *, seed: Seed = None) -> Dataset:
        """Shuffles all rows. It stores all of them, which may spill to disk.

        Args:
            seed: a number gives the same result in each run, and a `RandomSeedConfig` gives a reproducible sequence of
                results. By default, each run differs.

        Examples:
            >>> from mobula import data
            >>> shuffled = data.range(100).random_shuffle(seed=1)
            >>> shuffled.take(5) == data.range(100).take(5)
            False
            >>> shuffled.take(5) == shuffled.take(5)
            True
        """
        return self._derive(Shuffle(self._plan, seed))

    def shuffle_batches(
        self, batch_size: int | None = None, *, seed: Seed = None, **options: Unpack[ComputeOptions]
    ) -> Dataset:
        """Shuffles the rows within each batch. Unlike `random_shuffle`, it does not store all rows.

        Args:
            batch_size: the number of rows that are shuffled together. By default, each block is one batch.
            seed: a number gives the same result in each run, and a `RandomSeedConfig` gives a reproducible sequence of
                results. By default, each run differs.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> rows = data.range(6, override_num_blocks=1).shuffle_batches(3, seed=1)
            >>> sorted(row["id"] for row in rows.take(3))
            [0, 1, 2]
        """
        check_count("batch_size", batch_size)
        return self._derive(ShuffleBatches(self._plan, seed, batch_size, Compute.of("shuffle_batches", options)))

    def randomize_block_order(self, *, seed: Seed = None) -> Dataset:
        """Puts the blocks in random order. The rows within each block keep their order.

        Args:
            seed: a number gives the same result in each run, and a `RandomSeedConfig` gives a reproducible sequence of
                results. By default, each run differs.

        Examples:
            >>> from mobula import data
            >>> rows = data.range(4).repartition(2).randomize_block_order(seed=1)
            >>> [row["id"] for row in rows.take_all()] in ([0, 1, 2, 3], [2, 3, 0, 1])
            True
        """
        return self._derive(ShuffleBlocks(self._plan, seed))

    def sort(
        self,
        key: str | Sequence[str],
        descending: bool | Sequence[bool] = False,
        boundaries: Sequence[float] | None = None,
    ) -> Dataset:
        """Sorts the rows by columns. Rows with equal keys keep their order, and nulls come last.

        Args:
            key: a column, or a list of columns.
            descending: the direction for all keys, or a list with one for each key. The default is ascending.
            boundaries: the values of a single key at which blocks begin. By default, Mobula chooses them.

        Examples:
            >>> from mobula import data
            >>> data.from_items([2, None, 3, 1]).sort("item", descending=True).take_all()
            [{'item': 3}, {'item': 2}, {'item': 1}, {'item': None}]
        """
        names = column_names("key", key)
        order = Order(names, list(descending) if isinstance(descending, Sequence) else [descending] * len(names))
        if not names or len(order.descending) != len(names):
            raise ValueError(
                f"sort needs at least one key, and one direction for all or for each; it has {names} and {descending}"
            )
        if not boundaries:
            return self._derive(Sort(self._plan, order))
        if len(names) > 1:
            raise ValueError("boundaries are for a sort by one key")
        bounds = order.keys(order.sort(tables.table({names[0]: columns.to_arrow(boundaries)})))
        return self._derive(
            ByKey("Sort", [(self._plan, order)], order.sort, len(bounds) + 1, exact=True, bounds=bounds)
        )

    def repartition(
        self,
        num_blocks: int | None = None,
        target_num_rows_per_block: int | None = None,
        *,
        shuffle: bool = False,
        keys: str | Sequence[str] | None = None,
        sort: bool = False,
        strict: bool = False,
    ) -> Dataset:
        """Splits the rows into a number of blocks, or into blocks of some length.

        Give either ``num_blocks`` or ``target_num_rows_per_block``. Each block must fit in a worker's memory.

        Args:
            num_blocks: the number of blocks.
            target_num_rows_per_block: all blocks but the last get exactly this number of rows.
            shuffle: True also shuffles the rows, unless there are ``keys``. By default they keep their order.
            keys: one or more columns. Rows with equal keys go to the same block, and each block is sorted. This needs
                ``num_blocks``.
            sort: has no effect, because ``keys`` always sorts each block.
            strict: has no effect, because the length of the blocks is always exact.

        Examples:
            >>> from mobula import data
            >>> blocks = data.range(10).repartition(target_num_rows_per_block=4)
            >>> [len(batch["id"]) for batch in blocks.iter_batches(batch_size=None)]
            [4, 4, 2]
            >>> blocks.repartition(2).materialize().num_blocks()
            2
        """
        check_count("num_blocks", num_blocks)
        check_count("target_num_rows_per_block", target_num_rows_per_block)
        plan = Shuffle(self._plan, None) if shuffle and not keys else self._plan
        if num_blocks is None and target_num_rows_per_block and not keys:
            return self._derive(Rebatch(plan, target_num_rows_per_block))
        if num_blocks is None or target_num_rows_per_block:
            raise ValueError(
                "repartition needs either num_blocks or target_num_rows_per_block, and keys need num_blocks"
            )
        if not keys:
            return self._derive(Repartition(plan, num_blocks))
        order = Order(column_names("keys", keys))
        return self._derive(ByKey(f"Repartition({num_blocks})", [(plan, order)], order.sort, num_blocks, exact=True))

    def groupby(self, key: str | Sequence[str] | None, num_partitions: int | None = None) -> GroupedData:
        """Groups the rows, so that a method of `GroupedData` can aggregate or transform each group.

        Args:
            key: a column, or a list of columns. With None, all rows form one group.
            num_partitions: the groups are spread over at least this number of tasks. By default, Mobula chooses it.

        Examples:
            >>> from mobula import data
            >>> data.from_items(["a", "b", "a"]).groupby("item").count().take_all()
            [{'item': 'a', 'count()': 2}, {'item': 'b', 'count()': 1}]
        """
        check_count("num_partitions", num_partitions)
        return GroupedData(self, [] if key is None else column_names("key", key), num_partitions)

    def distinct(self, cols: str | Sequence[str] | None = None) -> Dataset:
        """Removes repeated rows. Of the rows that are equal in some columns, it keeps the first.

        Null equals null, and NaN equals NaN. The result is sorted by those columns, as groups are by their keys.

        Args:
            cols: a name, or a list of names. The default is all columns. The result has all columns in either case.

        Examples:
            >>> from mobula import data
            >>> data.from_items(["tea", "jam", "tea"]).distinct().take_all()
            [{'item': 'jam'}, {'item': 'tea'}]
            >>> data.from_blocks([{"shop": ["a", "a", "b"], "units": [1, 3, 5]}]).distinct("shop").take_all()
            [{'shop': 'a', 'units': 1}, {'shop': 'b', 'units': 5}]
        """
        names = None if cols is None else column_names("cols", cols)
        if names is not None and not names:
            raise ValueError("distinct needs at least one column, or None for all columns")
        return self._derive(Distinct(self._plan, names))

    def union(self, *other: Dataset) -> Dataset:
        """Appends the rows of other datasets.

        Args:
            *other: the datasets. Their columns are matched by name.

        Examples:
            >>> from mobula import data
            >>> data.range(2).union(data.range(1)).take_all()
            [{'id': 0}, {'id': 1}, {'id': 0}]
        """
        return self._derive(Union(_plans("union", self, *other)))

    def mix(
        self,
        *other: Dataset,
        weights: Sequence[float] | None = None,
        stopping_condition: MixStoppingCondition = MixStoppingCondition.STOP_ON_LONGEST_DROP,
    ) -> Dataset:
        """Interleaves whole blocks of datasets, so that their numbers of rows follow the weights.

        Args:
            *other: the other datasets.
            weights: one weight for this dataset, and one for each other dataset. By default, all weights are equal.
            stopping_condition: what happens when a dataset has no more rows. By default the others continue. With
                ``MixStoppingCondition.STOP_ON_SHORTEST``, the result ends there.

        Examples:
            >>> from mobula import data
            >>> letters = data.from_items(list("aaaaaa")).mix(data.from_items(list("bb")), weights=[3, 1])
            >>> "".join(row["item"] for row in letters.take_all())
            'abaaabaa'
        """
        return self._derive(Mix(_plans("mix", self, *other), weights, stopping_condition))

    def zip(self, *other: Dataset) -> Dataset:
        """Appends the columns of other datasets. A duplicate column name gets the suffix ``_1``, ``_2`` and so on.

        Args:
            *other: datasets that have as many rows as this one.

        Examples:
            >>> from mobula import data
            >>> data.range(2).zip(data.from_items(["a", "b"])).take_all()
            [{'id': 0, 'item': 'a'}, {'id': 1, 'item': 'b'}]
        """
        return self._derive(reduce(Zip, _plans("zip", self, *other)))

    @ray_keywords(hints="partition_size_hint aggregator_ray_remote_args")  # They size the workers of Ray's join.
    def join(
        self,
        ds: Dataset,
        join_type: JoinType = "inner",
        num_partitions: int | None = None,
        on: str | Sequence[str] = ("id",),
        right_on: str | Sequence[str] | None = None,
        left_suffix: str | None = None,
        right_suffix: str | None = None,
        *,
        condition: Expr | None = None,
        validate_schemas: bool = False,
        sort: bool = True,
    ) -> Dataset:
        """Joins with another dataset on equal keys. Null keys never match.

        Args:
            ds: the right side of the join.
            join_type: "inner", which is the default, "left_outer", "right_outer", "full_outer", "left_semi",
                "right_semi", "left_anti" or "right_anti".
            num_partitions: the keys are spread over at least this number of tasks. By default, Mobula chooses it.
            on: the key columns of this dataset. The default is "id".
            right_on: the key columns of ``ds``. By default they have the same names.
            left_suffix: is added to a column of this dataset if ``ds`` has one of the same name that is not a key.
            right_suffix: is added to such a column of ``ds``. By default there are no suffixes.
            condition: further columns that must be equal, as in ``col("a") == col("b")``.
            validate_schemas: True checks at once that the keys exist. By default, the run checks that.
            sort: by default, the rows come in the order of their keys. With False they may come in any order, which is
                much faster if one side is small.

        Examples:
            >>> from mobula import data
            >>> names = data.from_items([{"id": 1, "name": "Ada"}])
            >>> data.range(2).join(names, "inner", on="id").take_all()
            [{'id': 1, 'name': 'Ada'}]
            >>> data.range(2).join(names, "left_outer", on="id").take_all()
            [{'id': 0, 'name': None}, {'id': 1, 'name': 'Ada'}]
        """
        check_count("num_partitions", num_partitions)
        left = Order(column_names("on", on), by_value=True)
        right = Order(column_names("right_on", right_on or on), by_value=True)
        own, other = _plans("join", self, ds)
        join = Join(
            join_type,
            left,
            right,
            left_suffix or "",
            right_suffix or "",
            () if condition is None else condition._equal_columns(),
        )
        for side, keys in ((self, left), (ds, right)) if validate_schemas else ():
            tables.check_columns(side.columns() or keys.names, keys.names)
        return self._derive(Joined(own, other, join, num_partitions, is_sorted=sort))

    def materialize(self) -> MaterializedDataset:
        """Runs the plan and keeps its blocks in the object store, which spills them to disk if it is full.

        Returns:
            A dataset with the same rows, which you can read many times without running the plan again.

        Examples:
            >>> from mobula import data
            >>> squares = data.range(4).map(lambda row: {"square": row["id"] ** 2}).materialize()
            >>> squares.count(), squares.max("square")
            (4, 9)
        """
        return self._keep(Stored(list(self._run(self._plan))))

    def iterator(self) -> DataIterator:
        """Returns an iterator over all rows, which can be sent to a task or an actor, and can save its position.

        Examples:
            >>> from mobula import data
            >>> list(data.range(2).iterator().iter_rows())
            [{'id': 0}, {'id': 1}]
        """
        return DataIterator(self)

    def streaming_split(
        self, n: int, *, equal: bool = False, locality_hints: Sequence[object] | None = None
    ) -> list[DataIterator]:
        """Returns iterators that divide the rows of each run between them. The readers may be in any processes.

        Args:
            n: the number of iterators.
            equal: by default, the iterators' row counts differ by at most one. With True the counts are the same, and
                up to n - 1 rows are dropped.
            locality_hints: has no effect, because rows are distributed in order.

        Examples:
            >>> from mobula import data
            >>> iterators = data.range(5).streaming_split(2, equal=True)
            >>> [len(list(iterator.iter_rows())) for iterator in iterators]
            [2, 2]
        """
        check_count("n", n)
        return shares(self, n, equal)

    def split(
        self, n: int, *, equal: bool = False, locality_hints: Sequence[object] | None = None
    ) -> list[MaterializedDataset]:
        """Runs the plan and splits its rows into datasets of about the same length.

        Args:
            n: the number of datasets.
            equal: by default, the lengths differ by at most one. With True they are the same, and up to n - 1 rows are
                dropped.
            locality_hints: has no effect.

        Examples:
            >>> from mobula import data
            >>> [part.take_all() for part in data.range(4).split(2)]
            [[{'id': 0}, {'id': 1}], [{'id': 2}, {'id': 3}]]
        """
        check_count("n", n)
        kept = self.materialize()
        return kept._cut(tables.even_bounds(kept.count() // n * n if equal else kept.count(), n))

    def split_at_indices(self, indices: Sequence[int]) -> list[MaterializedDataset]:
        """Runs the plan and splits its rows before each of the indices.

        Args:
            indices: the numbers of the rows at which a new dataset begins, in ascending order.

        Examples:
            >>> from mobula import data
            >>> [part.count() for part in data.range(10).split_at_indices([2, 5])]
            [2, 3, 5]
        """
        if not len(indices) or any(start > stop for start, stop in pairwise([0, *indices])):
            raise ValueError(f"indices must be a non-empty, sorted list without negative numbers, not {indices}")
        kept = self.materialize()
        return kept._cut([0, *indices, max(indices[-1], kept.count())])

    def split_proportionately(self, proportions: Sequence[float]) -> list[MaterializedDataset]:
        """Runs the plan and splits its rows into some fractions and a remainder. No part is empty.

        Args:
            proportions: positive fractions whose sum is less than 1.

        Examples:
            >>> from mobula import data
            >>> [part.count() for part in data.range(10).split_proportionately([0.5, 0.2])]
            [5, 2, 3]
        """
        if not proportions or min(proportions) <= 0 or sum(proportions) >= 1:
            raise ValueError(f"proportions must be positive and together less than 1, not {proportions}")
        kept = self.materialize()
        return kept._cut(proportional_bounds(kept.count(), proportions))

    def train_test_split(
        self, test_size: float, *, shuffle: bool = False, seed: int | None = None, stratify: str | None = None
    ) -> tuple[MaterializedDataset, MaterializedDataset]:
        """Runs the plan and returns a training set and a test set.

        Args:
            test_size: the size of the test set, as a fraction or as a number of rows.
            shuffle: True shuffles the rows first. By default, the test set has the last rows.
            seed: the seed of that shuffle. By default, each call differs.
            stratify: a column. The test set then has the same fraction of the rows for each value of that column.

        Examples:
            >>> from mobula import data
            >>> train, test = data.range(8).train_test_split(0.25)
            >>> train.count(), test.take_all()
            (6, [{'id': 6}, {'id': 7}])
        """
        kept = (self.random_shuffle(seed=seed) if shuffle else self).materialize()
        rows = kept.count()
        is_fraction = isinstance(test_size, float)
        if not 0 < test_size < (1 if is_fraction else rows):
            raise ValueError(
                f"test_size must be a fraction between 0 and 1, or a number of rows between 0 and {rows}, "
                f"not {test_size}"
            )
        if stratify is not None:
            train, test = stratified(kept, stratify, test_size if is_fraction else test_size / rows, shuffle, seed)
        else:
            train, test = (
                kept.split_proportionately([1 - test_size])
                if is_fraction
                else kept.split_at_indices([rows - int(test_size)])
            )
        return train, test

    def streaming_train_test_split(
        self,
        test_size: float,
        *,
        split_type: Literal["hash", "random"] = "random",
        hash_column: str | None = None,
        seed: int | None = None,
        **options: Unpack[ComputeOptions],
    ) -> tuple[Dataset, Dataset]:
        """Returns a training set and a test set without running the plan.

        Args:
            test_size: the probability that a row is in the test set.
            split_type: "random", the default, chooses rows by their numbers, so the plan must give the same rows in
                each run. "hash" chooses by a column.
            hash_column: with "hash", rows that have the same value in this column go to the same set.
            seed: the seed of a random split. By default, this call draws a seed, which all runs of both sets use.
            **options: the resources and the concurrency of the tasks. See `ComputeOptions`.

        Examples:
            >>> from mobula import data
            >>> train, test = data.range(100).streaming_train_test_split(0.2, seed=1)
            >>> train.count() + test.count()
            100
        """
        in_test = is_test_row(self._plan, test_size, split_type, hash_column, seed)
        given: dict[str, Any] = dict(options)
        return self.filter(~in_test, **given), self.filter(in_test, **given)

    def num_blocks(self) -> int:
        """Returns the number of blocks of a materialized dataset.

        Raises:
            NotImplementedError: if the dataset is not materialized.

        Examples:
            >>> from mobula import data
            >>> data.range(10).repartition(2).materialize().num_blocks()
            2
        """
        raise NotImplementedError(
            "the number of blocks is known when the plan has run: call materialize().num_blocks()"
        )

    def __repr__(self) -> str:
        rows = self._plan.rows()
        schema = self.schema(fetch_if_missing=False)
        fields = (
            "?"
            if schema is None
            else "{" + ", ".join(f"{field.name}: {field.type}" for field in schema.base_schema) + "}"
        )
        return f"{type(self).__name__}(num_rows={'?' if rows is None else rows}, schema={fields})"

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> NoReturn:
        raise TypeError("a dataset has no len(), since its plan may have to run for that: call count()")

    def __iter__(self) -> NoReturn:
        raise TypeError("a dataset is not iterable itself: call iter_rows() or iter_batches()")


class MaterializedDataset(Dataset):
    """A dataset whose blocks are in the object store.

    They are freed when this dataset and all datasets derived from it are gone.
    """

    _plan: Stored  # pyright: ignore[reportIncompatibleVariableOverride]

    def num_blocks(self) -> int:
        return len(self._plan.stored)

    def _cut(self, bounds: Sequence[int]) -> list[MaterializedDataset]:
        slicer = Slicer(self._plan.stored)
        no_rows = [part.slice(0, 0) for part in self._plan.stored[:1]]  # which keeps the schema
        return [self._keep(Stored(slicer.take(int(stop - start)) or no_rows)) for start, stop in pairwise(bounds)]


def _plans(operator: str, *datasets: Dataset) -> list[Node]:
    for dataset in datasets:
        if not isinstance(dataset, Dataset):
            raise TypeError(f"{operator} needs datasets, not {type(dataset).__name__}")
    return [dataset._plan for dataset in datasets]
