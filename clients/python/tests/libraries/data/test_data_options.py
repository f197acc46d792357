"""Each option and hook of Data has its effect. option_tables/data.py names these tests."""

import datetime
import gzip
import math
import os
import sqlite3
import types

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.json
import pyarrow.parquet as pq
import pytest
from PIL import Image
from pyarrow import csv, fs

import mobula
from mobula import data
from mobula.data import aggregate, preprocessors
from mobula.data._engine import task
from mobula.data._engine.run import Run
from mobula.data.datasource import BlockMetadata, PathPartitionFilter, TaskContext
from mobula.data.expressions import Expr, col
from mobula.data.preprocessors._base import ByColumn
from mobula.data.preprocessors._numbers import _Scaler


def values(dataset, name="id"):
    return [row[name] for row in dataset.take_all()]


def table(**columns):
    return data.from_arrow(pa.table(columns))


def same(batch):
    return batch


class Same:
    def __call__(self, batch):
        return batch


class Defined(Exception):
    """Stops a run when it defines its remote function or class. The argument has the options of the definition."""


@pytest.mark.parametrize(
    ("fn", "options"),
    [
        (
            same,
            {
                "num_cpus": 0.5,
                "num_gpus": 0,
                "memory": 1024,
                "resources": {"token": 1},
                "runtime_env": {"env_vars": {"A": "b"}},
            },
        ),
        (same, {"accelerator_type": "T4", "label_selector": {"zone": "a"}, "scheduling_strategy": "SPREAD"}),
        (
            same,
            {
                "fallback_strategy": [{"label_selector": {"zone": "b"}}],
                "max_calls": 1,
                "max_retries": 7,
                "retry_exceptions": [OSError],
            },
        ),
        (Same, {"max_restarts": 7, "max_task_retries": 8, "max_concurrency": 9, "resources": {"token": 1}}),
    ],
)
def test_the_options_of_tasks_and_actors_reach_the_runtime(fn, options, node, monkeypatch):
    def remote(**given):
        raise Defined(given)

    rows = table(id=[1])
    monkeypatch.setattr(mobula, "remote", remote)
    for given in options, {"ray_remote_args": options}:
        with pytest.raises(Defined) as defined:
            rows.map_batches(fn, **given).take_all()
        assert {name: defined.value.args[0].get(name) for name in options} == options


def test_every_operator_hands_on_its_options(node, tmp_path):
    pq.write_table(pa.table({"id": [1]}), tmp_path / "a.parquet")
    rows = table(id=[1])
    file = tmp_path / "a.parquet"
    folder = tmp_path / "out"
    operators = [
        *(
            lambda read=read, **options: read(file, **options)
            for read in (data.read_csv, data.read_json, data.read_parquet, data.read_text)
        ),
        *(
            lambda read=read, **options: read(file, **options)
            for read in (data.read_binary_files, data.read_images, data.read_numpy)
        ),
        *(lambda read=read, **options: read(1, **options) for read in (data.range, data.range_tensor)),
        lambda **options: data.read_sql("SELECT 1", sqlite3.connect, **options),
        lambda **options: data.read_datasource(data.FileBasedDatasource(file), **options),
        *(
            lambda apply=apply, **options: apply(same, **options)
            for apply in (rows.map, rows.flat_map, rows.map_batches, rows.filter)
        ),
        *(
            lambda apply=apply, **options: apply(["id"], **options)
            for apply in (rows.select_columns, rows.drop_columns, rows.rename_columns)
        ),
        lambda **options: rows.add_column("a", same, **options),
        lambda **options: rows.with_column("a", col("id"), **options),
        lambda **options: rows.with_columns({"a": col("id")}, **options),
        lambda **options: rows.groupby("id").map_groups(same, **options),
        lambda **options: rows.groupby("id").with_column("a", col("id"), **options),
        rows.shuffle_batches,
        lambda **options: rows.streaming_train_test_split(0.5, **options)[0],
        lambda **options: preprocessors.Normalizer(["id"]).transform(rows, **options),
        *(
            lambda write=write, **options: write(folder, **options)
            for write in (rows.write_csv, rows.write_json, rows.write_parquet)
        ),
        *(
            lambda write=write, **options: write(folder, column="id", **options)
            for write in (rows.write_numpy, rows.write_images)
        ),
        lambda **options: rows.write_sql("SELECT ?", sqlite3.connect, **options),
        lambda **options: rows.write_datasink(data.Datasink(), **options),
    ]
    for operator in operators:
        with pytest.raises(ValueError, match="which no node of the cluster has"):
            operator(resources={"absent": 1}).take_all()
        with pytest.raises(TypeError, match=r"has no option 'absent'.*--libraries=ray"):
            operator(absent=1)


def test_strategies_and_limits_set_the_number_of_workers(node):
    def workers(fn, limits=None, excluded=None, **options):
        execution = data.ExecutionOptions(
            resource_limits=limits or data.ExecutionResources(), exclude_resources=excluded or data.ExecutionResources()
        )
        run = Run(data.DataContext(execution_options=execution))
        return run.width(data.range(1).map_batches(fn, **options)._plan.compute), run

    def width(*args, **options):
        return workers(*args, **options)[0]

    assert [width(same), width(same, concurrency=2), width(same, compute=data.TaskPoolStrategy(size=3))] == [4, 2, 3]
    assert [
        width(Same, compute=data.ActorPoolStrategy(size=2)),
        width(Same, compute=data.ActorPoolStrategy(min_size=1, max_size=3)),
    ] == [2, 3]
    limits = data.ExecutionResources.for_limits(cpu=3, gpu=1, object_store_memory=1 << 22)
    assert limits.copy(cpu=1, gpu=2, object_store_memory=3) == data.ExecutionResources(
        cpu=1, gpu=2, object_store_memory=3
    )
    assert [width(same, limits), width(same, None, data.ExecutionResources(cpu=2))] == [3, 2]
    assert width(same, data.ExecutionResources.inf().copy(memory=2048), memory=1024) == 2
    run = workers(same, limits)[1]
    assert run.stats.budget_bytes == 1 << 22
    # The node has no GPU.
    assert run.width(data.range(1).map_batches(same, num_gpus=0.25, concurrency=9)._plan.compute) == 1
    strategy = data.ActorPoolStrategy(min_size=1, max_size=2, initial_size=2, max_tasks_in_flight_per_actor=5)
    compute = data.range(1).map_batches(Same, compute=strategy)._plan.compute
    pool = run.workers("", [], compute, run.cpu_policy(compute))
    assert (len(pool._members), pool.width) == (2, 10)
    pool.close(at_once=True)


def test_the_context_of_a_dataset(node, capsys):
    plan = data.range(100_000, override_num_blocks=1)._plan
    assert data.Dataset(plan).materialize().num_blocks() <= 8 and capsys.readouterr().err == ""
    context = data.DataContext(target_max_block_size=40_000, enable_auto_log_stats=True)
    assert data.Dataset(plan, context=context).materialize().num_blocks() == 20
    assert "ReadRange" in capsys.readouterr().err


def test_options_of_functions(node):
    class Add:
        def __init__(self, a, *, b):
            self.start = a + b

        def __call__(self, row, c, *, d):
            return {"id": self.start + c + d}

    rows = table(id=[1, 2, 3])
    arguments = {
        "fn_constructor_args": [1],
        "fn_constructor_kwargs": {"b": 10},
        "fn_args": [100],
        "fn_kwargs": {"d": 1000},
    }
    assert values(rows.map(Add, concurrency=1, **arguments)) == [1111] * 3
    assert values(rows.map_batches(lambda batch: {"id": [len(batch)]}, batch_size=2, batch_format="pyarrow")) == [2, 1]
    for apply in rows.map_batches, rows.limit(1).groupby("id").map_groups:
        for zero_copy in False, True:
            writable = apply(
                lambda batch: {"id": [batch["id"].flags.writeable]}, batch_format="numpy", zero_copy_batch=zero_copy
            )
            assert values(writable) == [not zero_copy]
    for may_change, seen in (True, 3), (False, 1):
        sized = rows.map_batches(
            lambda batch: {"id": [len(batch["id"])] * len(batch["id"])}, udf_modifying_row_count=may_change
        )
        assert values(sized.limit(1)) == [seen]
    assert (
        values(rows.add_column("id", lambda batch: [type(batch).__name__] * 3, batch_format="pyarrow")) == ["Table"] * 3
    )
    assert [values(rows.filter(fn=lambda row: row["id"] > 2)), values(rows.filter(expr="id < 2"))] == [[3], [1]]


def blocks(dataset):
    return [batch["id"].tolist() for batch in dataset.iter_batches(batch_size=None)]


def test_options_that_rearrange_rows(node):
    rows = table(id=list(range(20)), k=[0, 1] * 10)
    ids = list(range(20))
    assert values(rows.sort("id", descending=True)) == ids[::-1]
    assert blocks(rows.sort("id", boundaries=[5])) == [ids[:5], ids[5:]]
    assert blocks(rows.repartition(num_blocks=2)) == [ids[:10], ids[10:]]
    assert blocks(rows.repartition(target_num_rows_per_block=15)) == [ids[:15], ids[15:]]
    assert blocks(rows.repartition(2, keys="k")) == [ids[::2], ids[1::2]]
    assert sorted(shuffled := values(rows.repartition(2, shuffle=True))) == ids != shuffled
    assert len(blocks(rows.groupby("id", num_partitions=10).count())) > len(
        blocks(rows.groupby("id", num_partitions=1).count())
    )
    other = table(key=[1, 2, 99], k=[7, 8, 9])
    joined = rows.join(
        other, join_type="left_outer", on="id", right_on="key", left_suffix="_l", right_suffix="_r", num_partitions=10
    ).materialize()
    assert (joined.count(), joined.take(2)[1]) == (20, {"id": 1, "k_l": 1, "k_r": 7})
    assert (
        joined.num_blocks()
        > rows.join(other.drop_columns("k"), on="id", right_on="key", num_partitions=1).materialize().num_blocks()
    )
    assert [[part.count() for part in rows.split(3, equal=equal)] for equal in (False, True)] == [[6, 7, 7], [6, 6, 6]]
    tests = [values(rows.train_test_split(4, shuffle=True, seed=seed)[1]) for seed in (1, 1, 2)]
    assert ids[16:] != tests[0] == tests[1] != tests[2]
    assert values(rows.sort("k").train_test_split(0.2, stratify="k")[1], "k") == [0, 0, 1, 1]


def test_options_that_return_rows(node, capsys):
    rows = table(id=[1, 2, 3])
    assert rows.take(limit=2) == [{"id": 1}, {"id": 2}]
    assert rows.take_batch(batch_size=2, batch_format="pyarrow") == pa.table({"id": [1, 2]})
    rows.show(limit=1)
    assert capsys.readouterr().out == "{'id': 1}\n"
    for fetch in rows.take_all, rows.to_pandas:
        with pytest.raises(ValueError, match="more rows than the limit"):
            fetch(limit=2)
    assert mobula.get(rows.to_numpy_refs(column="id")[0]).tolist() == [1, 2, 3]
    mapped = rows.map(same)
    assert [mapped.schema(fetch_if_missing=False), mapped.columns(fetch_if_missing=False), mapped.columns()] == [
        None,
        None,
        ["id"],
    ]
    assert list(rows.iter_batches(batch_format="pyarrow", batch_size=2, drop_last=True)) == [pa.table({"id": [1, 2]})]
    with pytest.raises(NotImplementedError, match="materialize"):
        mapped.num_blocks()

    class Twice(data.DataIterator):
        def _parts(self):
            for _ in range(2):
                yield from super()._parts()

    assert len(list(Twice(rows).iter_rows())) == 6


def test_options_of_torch_batches(node, monkeypatch):
    torch = pytest.importorskip("torch")
    rows = table(id=[1, 2, 3])
    batch = next(iter(rows.iter_torch_batches(dtypes=torch.float16, device="meta", batch_size=2)))["id"]
    assert (batch.dtype, batch.device.type, len(batch)) == (torch.float16, "meta", 2)
    assert list(rows.iter_torch_batches(collate_fn=lambda batch: int(batch["id"].sum()), batch_size=2)) == [3, 3]
    monkeypatch.setattr(torch.Tensor, "pin_memory", lambda tensor: -tensor)  # The real one needs a GPU.
    assert next(iter(rows.iter_torch_batches(pin_memory=True)))["id"].tolist() == [-1, -2, -3]


def test_sources_of_values_are_cut_as_asked(node):
    arrow = pa.table({"id": range(6)})
    hugging_face = types.SimpleNamespace(
        with_format=lambda name: types.SimpleNamespace(iter=lambda batch_size: [arrow])
    )
    sources = {
        data.from_arrow: arrow,
        data.from_pandas: arrow.to_pandas(),
        data.from_items: range(6),
        data.from_huggingface: hugging_face,
        data.range: 6,
    }
    assert [make(given, override_num_blocks=3).materialize().num_blocks() for make, given in sources.items()] == [3] * 5
    assert [
        data.from_items(range(6), parallelism=2).num_blocks(),
        data.range(6, parallelism=2).materialize().num_blocks(),
    ] == [2, 2]
    assert data.range_tensor(1, shape=(2, 3)).take_batch()["data"].shape == (1, 2, 3)


@pytest.mark.parametrize(("method", "result"), [("sum", 4), ("min", 1), ("max", 3), ("mean", 2), ("std", math.sqrt(2))])
def test_options_of_the_methods_that_aggregate(method, result, node):
    rows = table(k=[0, 0, 0], v=[1, None, 3], other=[5, 5, 5])
    total = getattr(rows, method)
    grouped = getattr(rows.groupby("k"), method)
    assert [total(on="v"), total(on="v", ignore_nulls=False)] == [pytest.approx(result), None]
    assert grouped(on="v").take_all() == [{"k": 0, f"{method}(v)": pytest.approx(result)}]
    assert values(grouped(on="v", ignore_nulls=False), f"{method}(v)") == [None]
    if method == "std":
        assert [total("v", ddof=0), values(grouped("v", ddof=0), "std(v)")] == [1, [1]]
        assert [rows.unique("v"), rows.unique("v", ignore_nulls=True)] == [[1, 3, None], [1, 3]]


def test_options_and_hooks_of_aggregations(node):
    class Squares(aggregate.AggregateFnV2):
        def aggregate_block(self, block):
            return sum(value**2 for value in block["v"].drop_null().to_pylist())

        def combine(self, current_accumulator, new):
            return current_accumulator + new

        def finalize(self, accumulator):
            return -accumulator

    class Seen(aggregate.Aggregation):
        name = "columns"

        def inputs(self):
            return ["v"]

        def states(self, groups, block):
            return [pa.array([block.column_names.count("v")])]

        def results(self, groups, states):
            return groups.reduce(states[0], "sum")

    functions = {"init": lambda key: 0, "merge": lambda first, second: first + second}
    cases = [
        (aggregate.AbsMax(on="v", ignore_nulls=False, alias_name="a"), None),
        (aggregate.AbsMax(on="v", alias_name="b"), 3),
        (aggregate.AsList("v", alias_name="c", ignore_nulls=True), [1, 1, -3]),
        (aggregate.Count(on="v", ignore_nulls=True, alias_name="d"), 3),
        (aggregate.CountDistinct("v", ignore_nulls=False, alias_name="e"), 3),
        (aggregate.MissingValuePercentage("v", alias_name="f"), 25),
        (aggregate.Quantile(on="v", q=0, alias_name="g"), -3),
        (aggregate.Quantile(on="v", ignore_nulls=False, alias_name="h"), None),
        (aggregate.Std(on="v", ddof=2, alias_name="i"), pytest.approx(math.sqrt(32 / 3))),
        (aggregate.Std(on="v", ignore_nulls=False, alias_name="j"), None),
        (aggregate.Unique(on="v", ignore_nulls=True, alias_name="k"), [1, -3]),
        (aggregate.ValueCounter("other", alias_name="l"), {"values": [0], "counts": [4]}),
        (aggregate.AggregateFn(**functions, name="m", accumulate_row=lambda state, row: state + 1, finalize=str), "4"),
        (aggregate.AggregateFn(**functions, name="n", accumulate_block=lambda state, block: state + 1), 2),
        (Squares("o", int, on="v", ignore_nulls=True), -11),
    ]
    rows = data.from_arrow([pa.table({"v": [1, 1], "other": [0, 0]}), pa.table({"v": [None, -3], "other": [0, 0]})])
    assert rows.aggregate(*(each for each, _ in cases)) == {
        "abcdefghijklmno"[at]: result for at, (_, result) in enumerate(cases)
    }
    assert rows.aggregate(Seen()) == {"columns": 2}


def test_functions_of_expressions_hand_their_keywords_to_arrow():
    block = pa.table({"x": [1.26, float("nan")]})
    assert col("x").round(ndigits=1).evaluate(block)[0].as_py() == 1.3
    assert col("x").is_null(nan_is_null=True).evaluate(block).to_pylist() == [False, True]
    for name in "is_not_null cast ceil floor trunc sign exp ln log2 log10 sin cos tan asin acos atan".split():
        with pytest.raises(TypeError, match="absent"):
            getattr(col("x"), name)(absent=1).evaluate(block)
    needs = [object()]
    named = Expr("x", lambda block: block["x"], name="y", needs=needs)
    assert (named.name, list((named + 1)._needs)) == ("y", needs)


def test_a_task_context_keeps_the_choices_of_its_steps():
    context = TaskContext(0, 1, choices={"x / 2": "integers"})
    with pytest.raises(TypeError, match="floats in some blocks and integers in others"):
        task.choose(context.choices, "x / 2", "floats")


def test_options_of_preprocessors(node):
    torch = pytest.importorskip("torch")
    columns = {
        "x": [1.0, 2.0, 2.0, 5.0],
        "y": [3.0, 2.0, 6.0, 0.0],
        "gaps": [None, 1.0, 1.0, 4.0],
        "text": ["a-b", "c", "c", "c"],
    }
    rows = table(**columns)
    out = {"output_columns": ["out"]}
    cases = [
        (preprocessors.Categorizer(["text"], max_categories={"text": 1}, **out), [None, "c", "c", "c"]),
        (preprocessors.LabelEncoder("text", output_column="out"), [0, 1, 1, 1]),
        (preprocessors.CustomKBinsDiscretizer(["x"], [1, 2, 9], right=False, **out), [0, 1, 1, 1]),
        (preprocessors.CustomKBinsDiscretizer(["x"], [1, 2, 9], include_lowest=True, **out), [0, 0, 0, 1]),
        (preprocessors.UniformKBinsDiscretizer(["y"], 2, right=False, **out), [1, 0, 1, 0]),
        (preprocessors.Normalizer(["x", "y"], norm="l1", output_columns=["out", "rest"]), [0.25, 0.5, 0.25, 1]),
        (preprocessors.PowerTransformer(["x"], 1, method="box-cox", **out), [0, 1, 1, 4]),
        (preprocessors.RobustScaler(["x"], quantile_range=(0, 1), **out), [-0.25, 0, 0, 0.75]),
        (preprocessors.SimpleImputer(["gaps"], strategy="constant", fill_value=9, **out), [9, 1, 1, 4]),
        (
            preprocessors.Tokenizer(["text"], tokenization_fn=lambda text: text.split("-"), **out),
            [["a", "b"], ["c"], ["c"], ["c"]],
        ),
        (
            preprocessors.TorchVisionPreprocessor(["x"], lambda images: torch.flip(images, [0]), batched=True, **out),
            [5, 2, 2, 1],
        ),
    ]
    for preprocessor, expected in cases:
        assert preprocessor.fit(rows).transform_batch(pa.table(columns))["out"].to_pylist() == expected, preprocessor
    joined = preprocessors.Concatenator(
        ["a", "b"], output_column_name="out", dtype=np.int8, flatten=True
    ).transform_batch({"a": [[1, 2]], "b": [3]})
    assert (joined["out"].dtype, joined["out"].tolist()) == (np.int8, [[1, 2, 3]])
    with pytest.raises(ValueError, match="no column 'b'"):
        preprocessors.Concatenator(["a", "b"], raise_if_missing=True).transform_batch({"a": [1]})


def test_hooks_of_preprocessors(node):
    class Sizes(data.Preprocessor):
        def _fit(self, ds):
            self.stats_ = {"rows": ds.count()}

        def _transform_pandas(self, frame):
            return pd.DataFrame({"id": [f"frame {len(frame)}/{self.stats_['rows']}"]})

        def _transform_numpy(self, batch):
            return {"id": [f"arrays {len(batch['id'])}"]}

    class Arrays(Sizes):
        @classmethod
        def preferred_batch_format(cls):
            return "numpy"

        def _get_transform_config(self):
            return {"batch_size": 1}

    class Negated(ByColumn):
        _is_fittable = False

        def _values(self, block, name):
            return pc.negate(block[name])

    class Halved(_Scaler):
        _is_fittable = False

        def _center_and_spread(self, name):
            return 0, 2

    rows = table(id=[1, 2, 3])
    assert values(Sizes().fit(rows).transform(rows, batch_size=2)) == ["frame 2/3", "frame 1/3"]
    assert values(Arrays().fit_transform(rows)) == ["arrays 1"] * 3
    assert preprocessors.Chain(Negated(["id"]), Halved(["id"])).fit(rows).transform_batch({"id": [3]})[
        "id"
    ].tolist() == [-1.5]


def test_options_of_all_file_readers(node, tmp_path):
    for name in "a/1/x.txt", "b/2/x.txt", "b/2/y.log", *(f"many/{n}.txt" for n in range(9)):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    (tmp_path / "packed").write_bytes(gzip.compress(b"inside"))
    folders = [tmp_path / "a", tmp_path / "b"]
    assert values(data.read_text(folders, file_extensions=["log"], include_paths=True), "path") == [
        str(tmp_path / "b/2/y.log")
    ]
    assert values(
        data.read_text(
            ["a", "absent"],
            filesystem=fs.SubTreeFileSystem(str(tmp_path), fs.LocalFileSystem()),
            ignore_missing_paths=True,
        ),
        "text",
    ) == ["a/1/x.txt"]
    assert values(data.read_text(tmp_path / "packed", arrow_open_stream_args={"compression": "gzip"}), "text") == [
        "inside"
    ]
    layout = {"style": "dir", "base_dir": tmp_path, "field_names": ["k", "n"], "field_types": {"n": int}}
    second = PathPartitionFilter.of(lambda found: found == {"k": "b", "n": 2}, **layout)
    assert values(data.read_text(folders, partitioning=data.Partitioning(**layout), partition_filter=second), "n") == [
        2,
        2,
    ]
    assert data.Partitioning(base_dir="/root=1").parse("/root=1/k=a/x.txt") == {"k": "a"}
    with pytest.raises(ValueError, match=r"the field_names are \['year'\]"):
        data.Partitioning(field_names=["year"]).parse("/k=a/x.txt")

    def orders(**options):
        shuffled = data.read_text(tmp_path / "many", shuffle=data.FileShuffleConfig(**options))
        return values(shuffled, "text"), values(shuffled, "text"), shuffled

    first, second, varying = orders(seed=1)
    assert first != second and orders(seed=1)[0] == first
    assert orders(seed=2, reseed_after_execution=False)[:2] == (orders(seed=2, reseed_after_execution=False)[0],) * 2
    with pytest.raises(ValueError, match="another order in each run"):
        varying.streaming_train_test_split(0.5)


def test_options_of_each_reader(node, tmp_path):
    def saved(contents):
        (tmp_path / "file").write_bytes(contents)
        return tmp_path / "file"

    assert values(data.read_text(saved(b"\xe9\n\n"), encoding="cp1252", drop_empty_lines=False), "text") == ["é", ""]
    only_text = pyarrow.json.ParseOptions(
        explicit_schema=pa.schema({"day": pa.string()}), unexpected_field_behavior="ignore"
    )
    text = b'{"day": "2024-01-02", "n": "\xe9"}\n{"n": 1}\n'
    assert data.read_json(saved(text), encoding="cp1252", parse_options=only_text).take_all() == [
        {"day": "2024-01-02"},
        {"day": None},
    ]
    assert data.read_json(saved(text), encoding="cp1252").take(1) == [{"day": datetime.datetime(2024, 1, 2), "n": "é"}]
    with pytest.raises(ValueError, match="infer_bytes"):
        data.read_json(
            saved(text), encoding="cp1252", read_options=pyarrow.json.ReadOptions(block_size=1), infer_bytes=1
        ).count()
    np.save(tmp_path / "objects.npy", np.array([2**70], object))
    assert values(data.read_numpy(tmp_path / "objects.npy", allow_pickle=True), "data") == [2**70]
    with pytest.raises(ValueError, match="allow_pickle"):
        data.read_numpy(tmp_path / "objects.npy").count()
    pq.write_table(pa.table({"a": [1, 2], "b": [3, 4]}), tmp_path / "a.parquet")
    as_text = pa.schema({"a": pa.int64(), "b": pa.string()})
    assert data.read_parquet(tmp_path, columns=["b"], filter=pc.field("a") > 1, schema=as_text).take_all() == [
        {"b": "4"}
    ]


def test_options_of_each_writer(node, tmp_path):
    def files(write, **options):
        write(tmp_path / "out", mode="overwrite", **options)
        return sorted((tmp_path / "out").rglob("*.*"))

    rows = table(id=list(range(10_000)), text=["é"] * 10_000)
    (path,) = files(
        rows.write_parquet,
        compression="zstd",
        compression_level=1,
        row_group_size=5000,
        arrow_parquet_args_fn=lambda: {"version": "1.0"},
    )
    footer = pq.read_metadata(path)
    size = path.stat().st_size
    assert (footer.num_row_groups, footer.format_version, footer.row_group(0).column(0).compression) == (
        2,
        "1.0",
        "ZSTD",
    )
    assert (
        files(rows.write_parquet, compression="zstd", compression_level=-50, row_group_size=5000, version="1.0")[0]
        .stat()
        .st_size
        > size
    )
    two = rows.limit(2)
    tabs = {"write_options": csv.WriteOptions(delimiter="\t")}
    assert (
        files(two.write_csv, **tabs)[0].read_text()
        == files(two.write_csv, arrow_csv_args_fn=lambda: tabs)[0].read_text()
        == '"id"\t"text"\n0\t"é"\n1\t"é"\n'
    )
    assert ["é" in files(two.write_json, force_ascii=force)[0].read_text() for force in (True, False)] == [False, True]
    assert len(files(data.from_items(range(6)).write_json, num_rows_per_file=3)) == 2
    images = data.from_numpy(np.zeros((1, 2, 2), np.uint8))
    with Image.open(files(images.write_images, column="data", file_format="bmp")[0]) as image:
        assert image.format == "BMP"
    with pytest.raises(ValueError, match="max_rows_per_file must be 1"):
        images.write_images(tmp_path, "data", max_rows_per_file=2)
    with pytest.raises(ValueError, match="compressed as a whole"):
        two.write_parquet(tmp_path, arrow_open_stream_args={"compression": "gzip"})
    with pytest.raises(FileNotFoundError):
        two.write_json(tmp_path / "absent", try_create_dir=False)


def test_hooks_of_sources_and_sinks(node, tmp_path):
    class Source(data.Datasource):
        def get_name(self):
            return "Mine"

        def get_read_tasks(self, parallelism):
            return [
                data.ReadTask(lambda n=n: [{"id": [n]}], BlockMetadata(1, 8, input_files=[f"{n}.bin"]))
                for n in range(4)
            ]

    class Sink(data.Datasink):
        min_rows_per_write = 2

        def __init__(self):
            self.events = []

        def get_name(self):
            return "Yours"

        def on_write_start(self, schema):
            self.events.append(schema.names)

        def write(self, blocks, ctx):
            return len(self.events), sum(1 // (9 - value) + 1 for block in blocks for value in block["id"].to_pylist())

        def on_write_complete(self, write_result):
            self.events.append(write_result.write_returns)

        def on_write_failed(self, error):
            self.events.append(isinstance(error, ZeroDivisionError))

    class OlderSink(Sink):
        def on_write_start(self):
            self.events.append("started")

    rows = data.read_datasource(Source(), override_num_blocks=4)
    sink = Sink()
    older = OlderSink()
    rows.write_datasink(sink)
    assert (rows.input_files(), sink.events) == (["0.bin", "1.bin", "2.bin", "3.bin"], [["id"], [(1, 2), (1, 2)]])
    assert "ReadMine" in rows.stats() and "WriteYours" in rows.stats()
    with pytest.raises(ZeroDivisionError):
        table(id=[9]).write_datasink(older)
    assert older.events == ["started", True]

    class Blocks(data.BlockBasedFileDatasink):
        def write_block_to_file(self, block, file):
            file.write(b"%d rows" % block.num_rows())

    class Rows(data.RowBasedFileDatasink):
        def write_row_to_file(self, row, file):
            file.write(b"row %d" % row["id"])

    class Tails(data.FileBasedDatasource):
        def _open_input_source(self, filesystem, path, **open_args):
            return filesystem.open_input_file(path)

        def _read_stream(self, f, path):
            f.seek(-5, os.SEEK_END)
            yield {"id": [f.read().decode()]}

    table(id=[1, 2, 3]).write_datasink(Blocks(tmp_path, file_format="count", max_rows_per_file=2))
    table(id=[7]).write_datasink(Rows(tmp_path, file_format="row", mode="append"))
    assert [path.read_text() for path in sorted(tmp_path.glob("*.count"))] == ["2 rows", "1 rows"]
    tails = data.read_datasource(Tails(tmp_path, file_extensions=["row"]))
    assert (values(tails), tails.input_files()) == (["row 7"], list(map(str, tmp_path.glob("*.row"))))


def test_write_parquet_hands_its_options_to_arrow(node, tmp_path):
    rows = pa.table({"at": pa.array(range(0, 30_000_000, 10_001), pa.timestamp("us"))})
    for options in [
        {"coerce_timestamps": "ms", "allow_truncated_timestamps": True},
        {"use_deprecated_int96_timestamps": True},
        {"data_page_size": 64, "use_dictionary": False, "write_page_index": True},
    ]:
        data.from_arrow(rows).write_parquet(tmp_path, mode="overwrite", **options)
        pq.write_table(rows, expected := pa.BufferOutputStream(), **options)
        assert [path.read_bytes() for path in tmp_path.iterdir()] == [expected.getvalue().to_pybytes()]
