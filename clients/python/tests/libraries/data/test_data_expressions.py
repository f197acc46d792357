"""Expressions beyond arithmetic, seeds, and splits that do not run the plan."""

import os
import uuid

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pytest
from pyarrow import fs

from mobula import data
from mobula.data import expressions
from mobula.data.expressions import (
    DataType,
    col,
    download,
    monotonically_increasing_id,
    pyarrow_udf,
    random,
    star,
    udf,
    unnest,
)

pytestmark = pytest.mark.usefixtures("node")


def values(dataset, name="id"):
    return [row[name] for row in dataset.take_all()]


def test_functions_of_nested_values_and_text():
    named = {
        "l": [[9], [3, None, 1], [], None],
        "ll": [[[9]], [[1], None, [2, 3]], [], None],
        "m": pa.array(
            [[("z", 9)], [("a", 1), ("b", None)], [], None], DataType.map(DataType.string(), DataType.int64())
        ),
        "f": pa.array([[9, 9], [2, 1], [3, 4], None], DataType.fixed_size_list(DataType.from_numpy("int64"), 2)),
        "s": [{"x": 9, "y": "z"}, {"x": 1, "y": "a"}, {"x": 2, "y": None}, None],
        "t": ["z", "Ab", "1", None],
    }
    table = pa.table(named).slice(1)
    for expression, expected in [
        (col("l").list.sort(), [[1, 3, None], [], None]),
        (col("l").list.sort(order="descending", null_placement="at_start"), [[None, 3, 1], [], None]),
        (col("l").list.slice(stop=1), [[3], [], None]),
        (col("ll").list.flatten(), [[1, 2, 3], [], None]),
        (col("m").map.keys(), [["a", "b"], [], None]),
        (col("m").map.values(), [[1, None], [], None]),
        (col("f").arr.to_list().list.sort(), [[1, 2], [3, 4], None]),
        (col("f").list.sort(), [[1, 2], [3, 4], None]),
        (col("s").struct.field_by_index(0), [1, 2, None]),
        (col("t").str.pad(4, "*"), ["Ab**", "1***", None]),
        (col("t").str.pad(4, "*", "left"), ["**Ab", "***1", None]),
        (col("t").str.pad(5, "*", "both"), ["*Ab**", "**1**", None]),
        (col("t").str.replace_slice(0, 1, "x"), ["xb", "x", None]),
        (col("t").str.is_title() | col("t").str.is_decimal() & ~col("t").str.is_printable(), [True, False, None]),
    ]:
        assert expression.evaluate(table).to_pylist() == expected, expression
        assert expression.evaluate(table.slice(0, 0)).to_pylist() == []
    fields = (
        data.from_arrow(table.select(["s"]))
        .with_columns(unnest(col("s")), {"one": expressions.lit(1)})
        .drop_columns("s")
    )
    assert fields.take_all() == [
        {"x": 1, "y": "a", "one": 1},
        {"x": 2, "y": None, "one": 1},
        {"x": None, "y": None, "one": 1},
    ]
    with pytest.raises(TypeError, match=r"map_keys\(t\) cannot be computed for string"):
        col("t").map.keys().evaluate(table)


@pytest.mark.parametrize(
    "expression", [-col("least"), abs(col("least")), col("least") / -1, col("n") ** 64, col("least") - 1], ids=repr
)
def test_integers_do_not_wrap_around(expression):
    with pytest.raises(ValueError, match="overflow"):
        expression.evaluate(pa.table({"least": [-(2**63)], "n": [3]}))


def test_a_class_as_udf_is_constructed_once_in_each_actor(tmp_path):
    @udf(return_dtype=DataType.int32())
    class Add:
        def __init__(self, amount, *, folder):
            (folder / f"{amount} {os.urandom(4).hex()}").touch()
            self.amount = amount
            self.result = np.zeros(1, np.int32)

        def __call__(self, numbers):
            self.result[:] = numbers.to_numpy() + self.amount
            return self.result

    @pyarrow_udf(return_dtype=DataType.int64())
    async def double(numbers):
        return pc.multiply(numbers, 2)

    one = Add(1, folder=tmp_path)
    ten = Add(10, folder=tmp_path)
    plan = data.from_items(range(6)).with_column("n", double(ten(one(col("item")))) + one(col("item")), concurrency=1)
    assert values(plan, "n") == [2 * (n + 11) + n + 1 for n in range(6)]
    assert sorted(path.name.split()[0] for path in tmp_path.iterdir()) == ["1", "10"]


def test_star_stands_for_all_columns_and_is_no_value():
    rows = data.from_items([{"a": 1, "b": 2}])
    assert rows.with_columns({"a": col("a") + 4}, star(), col("b").alias("c")).take_all() == [{"a": 5, "b": 2, "c": 2}]
    for misuse in star(), star() + 1:
        with pytest.raises(TypeError, match="only be an argument of with_columns"):
            rows.with_column("c", misuse).take_all()


def test_download_reads_the_file_that_each_row_names(tmp_path):
    (tmp_path / "a").write_bytes(b"first")
    (tmp_path / "b.gz").write_bytes(b"as it is")
    paths = data.from_items(
        [str(tmp_path / "a"), (tmp_path / "b.gz").as_uri(), None, str(tmp_path / "missing")], override_num_blocks=1
    )
    assert values(paths.with_column("bytes", download("item")), "bytes") == [b"first", b"as it is", None, None]
    folder = fs.SubTreeFileSystem(str(tmp_path), fs.LocalFileSystem())
    assert values(data.from_items(["a"]).with_column("bytes", download("item", filesystem=folder)), "bytes") == [
        b"first"
    ]
    with pytest.raises(OSError, match="directory"):
        data.from_items([str(tmp_path)]).with_column("bytes", download("item")).take_all()


def test_download_does_not_hold_the_files_of_a_whole_block(tmp_path):
    (tmp_path / "a").write_bytes(bytes(10_000))
    paths = data.from_items([str(tmp_path / "a")] * 500, override_num_blocks=1)
    paths.context.target_max_block_size = 300_000
    sizes = [
        batch.nbytes
        for batch in paths.with_column("bytes", download("item")).iter_batches(batch_size=None, batch_format="pyarrow")
    ]
    assert max(sizes) < 600_000 and sum(sizes) > 5_000_000


def test_rows_are_numbered_and_get_uuids():
    shuffled = data.range(10).random_shuffle(seed=data.RandomSeedConfig(seed=1, reseed_after_execution=False))
    rows = shuffled.with_columns({"n": monotonically_increasing_id(), "u": expressions.uuid()}).take_all()
    assert [list(row) for row in rows] == [["id", "n", "u"]] * 10
    assert [row["n"] for row in rows] == list(range(10))
    assert {uuid.UUID(row["u"]).version for row in rows} == {4} and len({row["u"] for row in rows}) == 10
    assert values(data.range(9).filter(monotonically_increasing_id() % 4 == 0)) == [0, 4, 8]


def test_random_numbers_follow_their_seed():
    def runs(blocks, **seed):
        plan = data.range(200, override_num_blocks=blocks).with_column("x", random(**seed))
        return values(plan, "x"), values(plan, "x")

    first, second = runs(1, seed=5)
    assert first != second and runs(3, seed=5) == (first, second)
    assert runs(2, seed=5, reseed_after_execution=False) == (first, first)
    assert len(set(first)) == 200 and 0 <= min(first) < 0.1 and 0.9 < max(first) < 1
    assert not set(runs(1)[0]) & set(first)


def test_a_random_column_is_independent_of_other_operators_with_the_same_seed():
    numbers = data.range(2000, override_num_blocks=1)
    drawn = numbers.with_column("x", random(seed=42, reseed_after_execution=False))
    test_set = drawn.streaming_train_test_split(0.2, seed=42)[1]
    for chosen in drawn.random_sample(0.2, seed=42), drawn.random_shuffle(seed=42).limit(400), test_set:
        assert 0.4 < chosen.mean("x") < 0.6
    assert len(set(values(test_set)) & set(values(numbers.random_sample(0.2, seed=42)))) < 150


@pytest.mark.parametrize("operator", ["random_shuffle", "randomize_block_order", "random_sample"])
def test_a_seed_config_gives_each_run_its_own_order(operator):
    numbers = data.range(60, override_num_blocks=1).materialize().split_at_indices(range(5, 60, 5))
    numbers = (
        numbers[0].union(*numbers[1:]) if operator == "randomize_block_order" else data.range(60, override_num_blocks=1)
    )

    def runs(seed):
        plan = getattr(numbers, operator)(*([0.5] if operator == "random_sample" else []), seed=seed)
        return values(plan), values(plan)

    first, second = runs(data.RandomSeedConfig(3))
    assert first != second and runs(data.RandomSeedConfig(3)) == (first, second)
    assert runs(data.RandomSeedConfig(3, reseed_after_execution=False)) == runs(3) == (first, first)


def test_a_streaming_split_is_a_partition_in_every_run():
    numbers = data.range(1000, override_num_blocks=2)
    train, test = numbers.streaming_train_test_split(0.25, num_cpus=0.5)
    chosen = values(test)
    assert 150 < len(chosen) < 350 and chosen == values(test)
    assert sorted(values(train) + chosen) == list(range(1000))
    one, again, other = (values(numbers.streaming_train_test_split(0.25, seed=seed)[1]) for seed in (1, 1, 2))
    assert one == again != other
    with pytest.raises(ValueError, match="RandomShuffle gives other rows or another order in each run"):
        numbers.random_shuffle().streaming_train_test_split(0.25)


def test_a_split_by_hash_keeps_equal_values_together():
    users = data.from_blocks([{"user": np.arange(500)}]).union(
        data.range(500, override_num_blocks=1).map(lambda row: {"user": float(row["id"])})
    )
    train, test = (
        values(part, "user") for part in users.streaming_train_test_split(0.2, split_type="hash", hash_column="user")
    )
    assert len(train) + len(test) == 1000 and 150 < len(test) < 250
    assert not set(train) & set(test)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"test_size": 1}, "between 0 and 1"),
        ({"split_type": "hash"}, "needs a hash_column"),
        ({"split_type": "hash", "hash_column": "id", "seed": 1}, "takes no seed"),
        ({"hash_column": "id"}, "is for split_type"),
        ({"split_type": "even"}, "split_type must be"),
    ],
)
def test_a_streaming_split_refuses_options_that_do_not_apply(options, words):
    with pytest.raises(ValueError, match=words):
        data.range(1).streaming_train_test_split(**{"test_size": 0.5, **options})
