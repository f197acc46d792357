"""A selective filter makes a reader give few rows of a large file, and loses none that match."""

import datetime
import json

import deltalake
import lance
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from table_kinds import Delta, Iceberg, Lance, blocks_of, filled, ids, numbers

from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")

START = datetime.datetime(2024, 1, 1, microsecond=400, tzinfo=datetime.UTC)
TIMES = [START + datetime.timedelta(days) for days in range(100)]
ROWS = numbers(
    *range(100),
    small=pa.array(range(100), pa.int32()),
    text=[f"{number:02}" for number in range(100)],
    flag=[number == 5 for number in range(100)],
    day=[each.date() for each in TIMES],
    at=TIMES,
    real=[number + 0.5 for number in range(100)],
)
FIFTH = [
    col("id") == 5,
    (col("id") > 4) & (col("id") <= 5),
    col("small").is_in([5, 500]),
    col("text") == "05",
    col("flag") == True,  # noqa: E712
    col("day") == TIMES[5].date(),
    col("at") == TIMES[5],
]
MAPPED = {"delta.columnMapping.mode": "name"}
WITH_VECTORS = {"delta.enableDeletionVectors": "true"}


def given(dataset, expression):
    """Returns the ids of the rows that a reader gives to the plan's filter."""
    source = dataset._plan.source.filtered(expression._shape.if_true).narrowed(["id"])
    found = ids(pa.concat_tables(blocks_of(source)).to_pylist())
    assert source.rows() in (None, len(found))
    return found


def delta(folder, configuration, rows):
    table = Delta(folder)
    table.create(rows.schema, configuration=configuration)
    table.append(rows)
    return table


def edit_log(table, version, kind, change):
    log = table.path / "_delta_log" / f"{version:020}.json"
    actions = [json.loads(line) for line in log.read_text().splitlines()]
    (action,) = [each[kind] for each in actions if kind in each]
    change(action)
    log.write_text("\n".join(map(json.dumps, actions)))


@pytest.mark.parametrize("configuration", [MAPPED, WITH_VECTORS])
def test_the_engine_of_delta_gives_only_the_selected_rows(configuration, tmp_path):
    dataset = delta(tmp_path, configuration, ROWS).read()
    for expression in FIFTH:
        assert given(dataset, expression) == [5], str(expression)


def test_a_deletion_vector_keeps_its_positions_if_row_groups_are_skipped(tmp_path):
    table = Delta(tmp_path)
    table.create(ROWS.schema, configuration=WITH_VECTORS)
    properties = deltalake.WriterProperties(max_row_group_size=10)
    deleted = [0, 1, 13, 32, 49]
    for first in 0, 50:
        deltalake.write_deltalake(table.path, ROWS.slice(first, 50), mode="append", writer_properties=properties)
        table.add_deletion_vector(deleted)
    dataset = table.read()
    for low in range(0, 100, 7):
        expected = [number for number in range(low, min(100, low + 9)) if number % 50 not in deleted]
        assert given(dataset, (col("id") >= low) & (col("id") < low + 9)) == expected


@pytest.mark.parametrize("kind", [Iceberg, Lance])
def test_a_reader_gives_only_the_selected_rows(kind, tmp_path):
    table = filled(kind(tmp_path), ROWS)
    for expression in [*FIFTH, col("real") == 5.5]:
        assert given(table.read(), expression) == [5], str(expression)
    own = {"row_filter": "id > 3"} if kind is Iceberg else {"filter": "id > 3 OR id > 4 -- a comment"}
    assert given(table.read(**own), col("id") < 6) == [4, 5]
    assert table.read().filter(col("id") < 6).count() == 6


def test_iceberg_skips_row_groups(tmp_path):
    table = Iceberg(tmp_path)
    table.create(ROWS.schema)
    table.open().transaction().set_properties({"write.parquet.row-group-limit": "10"}).commit_transaction()
    table.append(ROWS)
    (path,) = tmp_path.rglob("*.parquet")
    last = pq.read_metadata(path).row_group(9).column(0)
    with path.open("r+b") as file:
        file.seek(last.dictionary_page_offset or last.data_page_offset)
        file.write(b"\xff" * last.total_compressed_size)
    with pytest.raises(OSError):
        blocks_of(table.read()._plan.source)
    assert ids(table.read().filter(col("id") == 5).take_all()) == [5]
    assert ids(table.read(row_filter="id = 5").take_all()) == [5]


def test_iceberg_compares_the_values_that_it_gives_if_a_file_has_other_types(tmp_path):
    table = Iceberg(tmp_path)
    table.create(numbers(real=pa.array([], pa.float64())).schema)
    rows = pa.table({"id": pa.array([1, 2], pa.int32()), "real": pa.array([0.1, 0.5], pa.float32())})
    pq.write_table(rows, path := tmp_path / "narrow.parquet")
    table.open().add_files([str(path)])
    for expression in col("real") > 0.1, col("id").is_in([1, 2, 2**40]), col("id") < 2**40:
        assert ids(table.read().filter(expression).take_all()) == [1, 2], str(expression)


def test_lance_selects_rows_with_blobs(tmp_path):
    table = Lance(tmp_path)
    schema = pa.schema(
        [("id", pa.int64()), pa.field("blob", pa.large_binary(), metadata={"lance-encoding:blob": "true"})]
    )
    lance.write_dataset(pa.table([[1, 2], [b"a", b"bb"]], schema=schema), table.path, data_storage_version="2.1")
    assert table.read().filter(col("id") == 2).take_all() == [{"id": 2, "blob": b"bb"}]


def test_the_engine_of_delta_follows_renamed_and_added_columns(tmp_path):
    table = delta(tmp_path, MAPPED, numbers(1, 2, a=[1, 2], b=[20, 10]))

    def change(action):
        schema = json.loads(action["schemaString"])
        _, a, b = schema["fields"]
        a["name"], b["name"] = "b", "a"
        mapping = {"delta.columnMapping.id": 4, "delta.columnMapping.physicalName": "col-late"}
        schema["fields"].append({**a, "name": "late", "metadata": mapping})
        action["schemaString"] = json.dumps(schema)
        action["configuration"]["delta.columnMapping.maxColumnId"] = "4"

    edit_log(table, 0, "metaData", change)
    for expression, expected in (col("a") == 10, [2]), (col("b") == 1, [1]), (col("late").is_null(), [1, 2]):
        assert given(table.read(), expression) == expected, str(expression)


def test_the_engine_of_delta_follows_names_that_were_swapped_after_the_mapping_began(tmp_path):
    table = delta(tmp_path, None, numbers(1, 2, a=[1, 2], b=[20, 10]))

    def change(action):
        schema = json.loads(action["schemaString"])
        for number, (field, name) in enumerate(zip(schema["fields"], ["id", "b", "a"], strict=True), 1):
            mapping = {"delta.columnMapping.id": number, "delta.columnMapping.physicalName": field["name"]}
            field.update(name=name, metadata=mapping)
        action["schemaString"] = json.dumps(schema)
        action["configuration"] = {**MAPPED, "delta.columnMapping.maxColumnId": "3"}

    edit_log(table, 0, "metaData", change)
    edit_log(table, 0, "protocol", lambda action: action.update(minReaderVersion=2, minWriterVersion=5))
    assert table.read().sort("id").take_all() == [{"id": 1, "b": 1, "a": 20}, {"id": 2, "b": 2, "a": 10}]
    for expression, expected in (col("a") == 10, [2]), (col("b") == 1, [1]):
        assert ids(table.read().filter(expression).take_all()) == expected, str(expression)


@pytest.mark.parametrize("int96", [False, True])
def test_the_engine_of_delta_finds_times_as_spark_stores_them(int96, tmp_path):
    rows = numbers(1, at=TIMES[:1])
    table = delta(tmp_path, WITH_VECTORS, rows)
    (path,) = table.path.glob("*.parquet")
    pq.write_table(rows, path, use_deprecated_int96_timestamps=int96, store_schema=False)
    cut = {"at": "2024-01-01T00:00:00.000Z"}
    statistics = json.dumps({"numRecords": 1, "minValues": cut, "maxValues": cut})
    edit_log(table, 1, "add", lambda action: action.update(stats=statistics, size=path.stat().st_size))
    for expression in col("at") == START, col("at") > START.replace(microsecond=1):
        assert given(table.read(), expression) == [1], str(expression)
