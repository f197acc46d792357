"""What the writers of all table formats promise. Each format's own library reads the result."""

import datetime
import os
from decimal import Decimal
from functools import partial

import numpy as np
import pyarrow as pa
import pytest
from pyiceberg.exceptions import NoSuchTableError
from table_kinds import Delta, Iceberg, Lance, by_id, filled, ids, numbers

from mobula import data
from mobula.data._io.table_formats.sink import TableSink
from mobula.data.checkpoint import CheckpointConfig, InvalidCheckpointingOperators
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")


@pytest.fixture(params=[Delta, Iceberg, Lance])
def table(request, tmp_path):
    return request.param(tmp_path)


def in_small_blocks(count):
    """Returns numbers in blocks so small that a write begins before it has seen all of them."""
    rows = data.range(count, override_num_blocks=8)
    rows.context.target_max_block_size = 64
    return rows


def ready(table):
    """Returns a table that the next write gives its columns. Only Iceberg needs it to exist."""
    if isinstance(table, Iceberg):
        table.create(numbers().schema)
    return table


def test_an_append_and_an_overwrite_are_one_version_each(table):
    version = filled(table, numbers(100)).version()
    before = table.read()
    table.write(data.range(40, override_num_blocks=4))
    assert (ids(table.rows()), table.version()) == ([*range(40), 100], version + 1)
    table.write(table.read().filter(expr=col("id") < 3), mode=data.SaveMode.OVERWRITE)
    assert (ids(table.rows()), table.version()) == ([0, 1, 2], version + 2)
    assert before.take_all() == [{"id": 100}]


def test_a_write_without_rows_appends_nothing_and_overwrites_everything(table):
    version = filled(table, numbers(1)).version()
    nothing = data.range(3).filter(lambda row: False)
    table.write(nothing)
    assert table.version() == version
    table.write(nothing, mode="overwrite")
    assert (table.rows(), table.read().columns(), table.read().take_all()) == ([], ["id"], [])


def test_values_of_many_types_come_back(table):
    row = {
        "id": 1,
        "text": "é",
        "raw": b"\0\xff",
        "price": Decimal("1.25"),
        "day": datetime.date(9999, 12, 31),
        "local": datetime.datetime(1, 1, 1, 0, 0, 0, 1),
        "instant": datetime.datetime(2024, 1, 1, tzinfo=datetime.timezone(datetime.timedelta(hours=2))),
        "items": [{"name": "a", "counts": [1, None]}],
    }
    block = pa.Table.from_pylist([row, {"id": 2}])
    block = block.append_column("kind", pa.array(["a", None]).dictionary_encode())
    block = block.append_column("byte", pa.array([255, None], pa.uint8()))
    ready(table).write(data.from_arrow(block))
    assert by_id(table.read().take_all()) == block.to_pylist()
    assert by_id(table.rows())[0] == block.to_pylist()[0]  # PyIceberg reads the null list of the other row as empty.


def test_arrays_keep_their_shapes(table):
    def add(batch):
        return {**batch, "vector": np.ones((1, 3), np.float32), "image": np.arange(4, dtype=np.uint8).reshape(1, 2, 2)}

    for _ in range(2):
        (table if _ else ready(table)).write(data.range(1).map_batches(add))
    rows = table.read().take_all()
    assert [(list(row["vector"]), np.array(row["image"]).tolist()) for row in rows] == [([1] * 3, [[0, 1], [2, 3]])] * 2


def test_blocks_with_different_columns_and_types_get_one_schema(table):
    def row(given):
        return given | [{"a": None}, {"a": 1}, {"a": 0.5, "b": "late"}][given["id"]]

    ready(table).write(data.range(3, override_num_blocks=3).map(row))
    assert [(each["a"], each["b"]) for each in by_id(table.rows())] == [(None, None), (1.0, None), (0.5, "late")]


def test_an_append_converts_to_the_types_of_the_table(table):
    filled(table, numbers(1, small=pa.array([1], pa.int32()), absent=["a"], point=[{"x": 1.0, "y": 2.0}]))
    table.write(data.from_items([{"point": {"y": 3}, "small": 2, "id": 2}]))
    assert by_id(table.rows())[1] == {"id": 2, "small": 2, "absent": None, "point": {"x": None, "y": 3.0}}


@pytest.mark.parametrize("value", ["1", 0.5, 2**40, True, datetime.date(2024, 1, 1)])
def test_a_value_that_the_table_cannot_hold_is_refused(table, value):
    version = filled(table, numbers(1, small=pa.array([1], pa.int32()))).version()
    with pytest.raises(ValueError, match=r"column 'small' is .* but int32 in the table"):
        table.write(data.from_items([{"id": 2, "small": value}]))
    assert table.version() == version


@pytest.mark.parametrize("mode", ["append", "overwrite"])
def test_a_failed_write_commits_nothing(table, mode, tmp_path):
    version = filled(table, numbers(100)).version()
    added = {} if isinstance(table, Lance) else {"new": 1}

    def row(given):
        return given | added | ({"surprise": 1} if given["id"] == 399 else {})

    with pytest.raises(ValueError, match=r"no column 'surprise'.*materialize"):
        table.write(in_small_blocks(400).map(row), mode=mode, concurrency=1)
    assert len([path for path in tmp_path.rglob("*") if path.suffix in (".parquet", ".lance")]) > 1
    assert (table.rows(), table.version()) == ([{"id": 100}], version)


def die_once(marker, write, blocks, context):
    written = write(blocks, context)
    if context.task_idx == 1 and not marker.exists():
        marker.touch()
        os._exit(1)
    return written


def test_a_task_that_dies_after_writing_its_files_adds_no_row_twice(table, tmp_path, monkeypatch):
    begin = TableSink.begin

    def begin_and_die(sink, schema):
        begin(sink, schema)
        sink._writer = partial(die_once, tmp_path / "died", sink._writer)

    monkeypatch.setattr(TableSink, "begin", begin_and_die)
    ready(table).write(data.range(40, override_num_blocks=4))
    assert (tmp_path / "died").exists() and ids(table.rows()) == list(range(40))


@pytest.mark.parametrize("limit", ["max_errored_rows", "max_errored_blocks"])
@pytest.mark.parametrize("mistake", [lambda ds: ds.filter(col("idd") > 0), lambda ds: ds.map(lambda row: row["idd"])])
def test_a_mistake_in_the_program_does_not_empty_a_table(table, limit, mistake):
    version = filled(table, numbers(1, 2)).version()
    rows = table.read()
    setattr(rows.context, limit, -1)
    with pytest.raises((ValueError, data.TooManyErroredRowsError), match=r"no column 'idd'|no row is left"):
        table.write(mistake(rows), mode="overwrite")
    assert (ids(table.rows()), table.version()) == ([1, 2], version)


@pytest.mark.parametrize(("value", "message"), [(None, "values are missing"), (range(1), "Python objects")])
def test_a_column_without_a_type_is_refused(table, value, message):
    with pytest.raises(ValueError, match=message):
        ready(table).write(data.from_items([{"id": 1, "odd": value}]))


def test_a_write_with_a_checkpoint_is_refused_by_its_name(table, tmp_path):
    rows = data.range(1)
    rows.context.checkpoint_config = CheckpointConfig("id", str(tmp_path / "checkpoint"))
    with pytest.raises(InvalidCheckpointingOperators, match=f"the writer write_{type(table).__name__.lower()}"):
        ready(table).write(rows)


def test_write_delta_names_its_option_for_partitions(tmp_path):
    with pytest.raises(TypeError, match="give the columns as partition_by"):
        Delta(tmp_path).write(data.range(1), partition_cols=["id"])


def test_write_iceberg_says_to_create_a_missing_table(tmp_path):
    with pytest.raises(NoSuchTableError, match=r"no table 'shop.sales'. Create it first"):
        Iceberg(tmp_path).write(data.range(1))


def test_the_options_of_tasks_are_handed_on(table):
    filled(table, numbers(1))
    for operator in (
        lambda **options: table.read(**options).take_all(),
        lambda **options: table.write(data.range(1), **options),
    ):
        with pytest.raises(ValueError, match="which no node of the cluster has"):
            operator(resources={"absent": 1})
        with pytest.raises(TypeError, match="has no option 'absent'"):
            operator(absent=1)
    with pytest.raises(ValueError, match="the mode of write_"):
        table.write(data.range(1), mode="ignore")
