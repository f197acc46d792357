"""The arguments and features that only one table format has."""

import datetime
import gc
from decimal import Decimal

import deltalake
import lance
import pyarrow as pa
import pyarrow.fs
import pyarrow.parquet as pq
import pytest
from pyiceberg import manifest, transforms
from pyiceberg.catalog import load_catalog
from pyiceberg.exceptions import NoSuchTableError
from pyiceberg.table.update.snapshot import _FastAppendFiles
from pyiceberg.typedef import Record
from support import s3
from table_kinds import Delta, Iceberg, Lance, by_id, filled, ids, numbers

from mobula import data
from mobula.data import streaming
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")


def in_order(dataset):
    return [row["id"] for row in dataset.take_all()]


def test_options_of_read_delta(tmp_path, monkeypatch):
    table = filled(Delta(tmp_path), *(numbers(n, text=[str(n)]) for n in range(8)))
    monkeypatch.chdir(tmp_path)
    assert in_order(data.read_delta("table")) == list(range(8))
    assert data.read_delta(table.path, version=1, columns=["text", "id"]).take_all() == [{"text": "0", "id": 0}]
    first = table.read(include_paths=True, columns=["id"]).take(1)[0]
    assert pq.read_table(first["path"])["id"].to_pylist() == [first["id"]]
    shuffled = [table.read(shuffle=data.FileShuffleConfig(1)) for _ in range(2)]
    assert in_order(shuffled[0]) == in_order(shuffled[1]) != list(range(8))
    assert ids(table.read(shuffle="files").take_all()) == list(range(8))
    rooted = pa.fs.SubTreeFileSystem(str(table.path), pa.fs.LocalFileSystem())
    assert in_order(table.read(filesystem=rooted)) == list(range(8))
    with pytest.raises(FileNotFoundError):
        table.read(filesystem=pa.fs.SubTreeFileSystem(str(tmp_path / "other"), pa.fs.LocalFileSystem())).take_all()
    with pytest.raises(ValueError, match="there is no column 'absent'"):
        table.read(columns=["absent"])


def test_delta_reads_the_chosen_partitions(tmp_path):
    table = Delta(tmp_path)
    deltalake.write_deltalake(table.path, numbers(1, 2, 3, 4, 5, day=[1, 2, 10, 10, None]), partition_by=["day"])
    later = table.read(partition_filters=[("day", ">=", 2)])
    assert (ids(later.take_all()), later.count()) == ([2, 3, 4], 3)
    assert ids(later.filter(expr=col("id") < 4).take_all()) == [2, 3]
    assert ids(table.read(partition_filters=[[("day", "=", 1)], [("day", "in", [10])]]).take_all()) == [1, 3, 4]
    assert ids(table.read(partition_filters=[("day", "!=", 1)]).take_all()) == [2, 3, 4]
    for wrong, message in ([("id", "=", 3)], "not one of the partition columns"), ([], "a list"), ("day", "a list"):
        with pytest.raises(ValueError, match=message):
            table.read(partition_filters=wrong)


def test_delta_leaves_out_the_rows_of_a_deletion_vector(tmp_path):
    table = Delta(tmp_path)
    table.create(numbers().schema, configuration={"delta.enableDeletionVectors": "true"})
    table.append(numbers(*range(6)))
    table.add_deletion_vector([1, 4])
    assert (ids(table.read().take_all()), table.read().count()) == ([0, 2, 3, 5], 4)
    assert ids(table.read().filter(expr=col("id") > 2).take_all()) == [3, 5]
    assert [table.read().filter(col("id") == number).count() for number in range(6)] == [1, 0, 1, 1, 0, 1]
    with pytest.raises(ValueError, match="deletion vectors"):
        table.read(include_paths=True)
    table.write(data.from_items([{"id": 9}]))
    assert ids(table.rows()) == [0, 2, 3, 5, 9]
    table.write(data.range(1), mode="overwrite")
    assert ids(table.rows()) == [0]


def test_a_delta_overwrite_warns_that_it_cannot_guard_the_schema(tmp_path):
    with pytest.warns(UserWarning, match="guards only appends") as said:
        data.range(1).write_delta(str(tmp_path), mode="overwrite", schema_mode="error")
    assert [warning.filename for warning in said if "guards" in str(warning.message)] == [__file__]


def test_options_of_write_delta(tmp_path):
    table = Delta(tmp_path)
    rows = data.from_items([{"id": n, "kind": "ab"[n % 2]} for n in range(4)])
    rows.write_delta(table.path, partition_by=["kind"], name="sales", description="All sales")
    metadata = table.open().metadata()
    assert (metadata.partition_columns, metadata.name, metadata.description) == (["kind"], "sales", "All sales")
    wider = data.from_items([{"id": 4, "kind": "c", "point": {"x": 1}}])
    for dataset, options, message in [
        (wider, {"schema_mode": "error"}, "lacks columns"),
        (rows, {"partition_by": ["id"]}, "is partitioned by"),
        (rows.drop_columns(["kind"]), {}, "there is no column 'kind'"),
        (data.from_items([{"id": 5, "kind": ""}]), {}, "a text that is not empty"),
    ]:
        with pytest.raises(ValueError, match=message):
            table.write(dataset, **options)
    table.write(wider)
    table.write(data.from_items([{"id": 5, "kind": "c", "point": {"y": "up"}}]))
    points = [None] * 4 + [{"x": 1, "y": None}, {"x": None, "y": "up"}]
    assert [row["point"] for row in by_id(table.rows())] == points and table.version() == 2
    assert by_id(table.read().take_all()) == by_id(table.rows())
    assert not list(table.path.glob("staged*"))
    for row in {"kind": "d", "other": 1.5}, {"kind": "e", "at": datetime.datetime(2024, 1, 1)}:
        table.write(data.from_items([row]), mode="overwrite", filesystem=pa.fs.LocalFileSystem())
        assert table.rows() == [row]
    assert (table.open().metadata().id, table.open().metadata().partition_columns) == (metadata.id, ["kind"])


@pytest.mark.parametrize(
    "value", [-1, True, "a b/c%20=é:+", Decimal("-0.50"), datetime.datetime(2024, 1, 2, 3, 4, 5, 6, datetime.UTC)]
)
def test_delta_keeps_the_values_of_partitions(value, tmp_path):
    rows = [{"id": 1, "key": value}, {"id": 2, "key": None}]
    table = Delta(tmp_path)
    table.write(data.from_items(rows), partition_by=["key"])
    assert by_id(table.rows()) == by_id(table.read().take_all()) == rows


def test_delta_applies_the_rules_of_a_table(tmp_path):
    table = Delta(tmp_path)
    twice = pa.field("twice", pa.int64(), metadata={"delta.generationExpression": "id * 2"})
    table.create(pa.schema([pa.field("id", pa.int64(), nullable=False), twice]))
    table.open().alter.add_constraint({"positive": "id > 0"})
    table.write(data.from_items([{"id": 2}]))
    with pytest.raises(deltalake.exceptions.DeltaError, match=r"(?i)valid"):
        table.write(data.from_items([{"id": -1}]))
    with pytest.raises(ValueError, match="requires a value in column 'id'"):
        table.write(data.from_items([{"id": None}]))
    assert table.rows() == [{"id": 2, "twice": 4}]


def test_delta_does_not_overwrite_a_table_that_only_grows(tmp_path):
    table = Delta(tmp_path)
    table.create(numbers().schema, configuration={"delta.appendOnly": "true"})
    table.write(data.range(1))
    with pytest.raises(Exception, match=r"(?i)append.only"):
        table.write(data.range(2), mode="overwrite")
    assert ids(table.rows()) == [0]


def test_tables_in_a_bucket(tmp_path):
    with s3.s3_server(tmp_path) as address:
        endpoint = f"http://{address}"
        store = pa.fs.S3FileSystem(
            access_key=s3.USER,
            secret_key=s3.SECRET,
            endpoint_override=endpoint,
            region="us-east-1",
            allow_bucket_creation=True,
        )
        store.create_dir("lake")
        storage_options = {
            "aws_access_key_id": s3.USER,
            "aws_secret_access_key": s3.SECRET,
            "aws_endpoint": endpoint,
            "aws_region": "us-east-1",
            "allow_http": "true",
        }
        rows = [{"id": 1, "key": "a b/%"}, {"id": 2, "key": "c"}]
        for row, filesystem in zip(rows, [None, store], strict=True):
            data.from_items([row]).write_delta(
                "s3://lake/delta", partition_by=["key"], storage_options=storage_options, filesystem=filesystem
            )
        for filesystem in None, store:
            read = data.read_delta("s3://lake/delta", storage_options=storage_options, filesystem=filesystem)
            assert read.take_all() == rows
        data.from_items(rows).write_lance("s3://lake/lance", storage_options=storage_options)
        assert data.read_lance("s3://lake/lance", storage_options=storage_options).take_all() == rows


def test_options_of_read_iceberg(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(1, 2, text=["a", "b"]))
    snapshot_id = table.open().current_snapshot().snapshot_id
    table.append(numbers(3, 4, text=["c", "d"]))
    read = data.read_iceberg(
        table_identifier="shop.sales", catalog_kwargs=table.catalog_kwargs, snapshot_id=snapshot_id
    )
    assert in_order(read) == [1, 2]
    chosen = table.read(row_filter="id = 3", selected_fields=("text",))
    assert (chosen.take_all(), chosen.count()) == ([{"text": "c"}], 1)
    assert table.read(selected_fields=("text", "id")).columns() == ["text", "id"]
    assert ids(table.read(row_filter="ID > 2", scan_kwargs={"case_sensitive": False}).take_all()) == [3, 4]
    assert len(table.read(scan_kwargs={"limit": 3}).take_all()) == 3
    with pytest.raises(ValueError, match="Snapshot not found"):
        table.read(snapshot_id=1)


def delete_positions(table, positions):
    """Commits a file of position deletes for the table's only data file, as Spark would. PyIceberg writes none."""
    opened = table.open()
    (task,) = opened.scan().plan_files()
    path = f"{opened.location().removeprefix('file://')}/deletes.parquet"
    pq.write_table(pa.table({"file_path": [task.file.file_path] * len(positions), "pos": positions}), path)
    deletes = manifest.DataFile.from_args(
        content=manifest.DataFileContent.POSITION_DELETES,
        file_path=path,
        file_format=manifest.FileFormat.PARQUET,
        partition=Record(),
        record_count=len(positions),
        file_size_in_bytes=1,
    )

    class DeleteManifest(manifest.ManifestWriterV2):
        def content(self):
            return manifest.ManifestContent.DELETES

    def new_writer(self, spec):
        return DeleteManifest(spec, self.schema(), self.new_manifest_output(), self.snapshot_id, "deflate")

    with pytest.MonkeyPatch.context() as patch, opened.transaction() as transaction:
        patch.setattr(_FastAppendFiles, "new_manifest_writer", new_writer)
        with transaction.update_snapshot().fast_append() as snapshot:
            snapshot.append_data_file(deletes)


def test_iceberg_leaves_out_deleted_positions(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(*range(6)))
    delete_positions(table, [1, 4])
    table.append(numbers(6, late=["a"]))
    assert (ids(table.read().take_all()), table.read().count()) == ([0, 2, 3, 5, 6], 5)
    assert ids(table.read().filter(expr=col("id") > 2).take_all()) == [3, 5, 6]
    assert len(table.read().select_columns("late").take_all()) == 5
    table.write(data.from_items([{"id": 7}]), mode="overwrite", overwrite_filter=col("id") == 2)
    assert ids(table.rows()) == [0, 3, 5, 6, 7]


def test_options_of_write_iceberg(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(1, 2, 3, a=[None, 1, None], b=[2.0, None, float("nan")]))
    with table.open().update_spec() as update:
        update.add_field("id", transforms.BucketTransform(2))
    table.append(numbers(4, 5, 6, a=[1, 5, 6], b=[0.0, 0.0, 0.0]))
    version = table.version()
    data.from_items([{"id": 7, "new": "a"}]).write_iceberg(
        "shop.sales",
        catalog_kwargs=table.catalog_kwargs,
        snapshot_properties={"source": "test"},
        mode="overwrite",
        overwrite_filter=(col("a") == 1) | (col("b") > 1),
    )
    assert (ids(table.rows()), table.version()) == ([3, 5, 6, 7], version + 1)
    assert table.open().current_snapshot().summary["source"] == "test"
    changes = data.from_items([{"id": 5, "a": 50}, {"id": 8, "a": 80}, {"id": 7, "a": 70}])
    with pytest.warns(UserWarning, match="erases"):
        table.write(changes, mode="upsert", upsert_kwargs={"join_cols": ["ID"], "case_sensitive": False})
    rows = [(row["id"], row["a"], row["new"]) for row in by_id(table.rows())]
    assert rows == [(3, None, None), (5, 50, None), (6, 6, None), (7, 70, None), (8, 80, None)]
    table.open().manage_snapshots().create_branch(table.open().current_snapshot().snapshot_id, "trial").commit()
    table.write(data.range(2), mode="overwrite", overwrite_kwargs={"branch": "trial"})
    assert ids(table.open().scan().use_ref("trial").to_arrow().to_pylist()) == [0, 1]
    version = table.version()
    for dataset, options, message in [
        (changes.union(changes), {"mode": "upsert", "upsert_kwargs": {"join_cols": ["id"]}}, "one row for each key"),
        (changes, {"mode": "upsert"}, "no identifier fields"),
        (changes, {"mode": "upsert", "upsert_kwargs": {"join_cols": ["b"]}}, "there is no column 'b'"),
        (changes, {"overwrite_filter": col("a") == 1}, 'needs mode="overwrite"'),
        (changes, {"mode": "overwrite", "overwrite_filter": col("absent") == 1}, "there is no column"),
        (changes, {"mode": "overwrite", "overwrite_filter": col("a")}, "must give booleans"),
        (changes, {"mode": "overwrite", "overwrite_kwargs": {"branch": "absent"}}, "has no branch"),
    ]:
        with pytest.raises((TypeError, ValueError), match=message):
            table.write(dataset, **options)
    assert (ids(table.rows()), table.version()) == ([3, 5, 6, 7, 8], version)


def test_an_iceberg_catalog_is_closed_when_its_table_is_no_longer_used(tmp_path, monkeypatch):
    table = filled(Iceberg(tmp_path), numbers(1))
    is_open = []

    def load_watched(name, **options):
        catalog, at = load_catalog(name, **options), len(is_open)
        is_open.append(True)
        close = catalog.close

        def close_and_note():
            close()
            is_open[at] = False

        catalog.close = close_and_note
        return catalog

    monkeypatch.setattr("pyiceberg.catalog.load_catalog", load_watched)
    sink = streaming.IcebergSink("shop.sales", table.catalog_kwargs)
    table.write(table.read())
    with pytest.raises(NoSuchTableError):
        data.read_iceberg(table_identifier="shop.absent", catalog_kwargs=table.catalog_kwargs)
    gc.collect()
    assert is_open == [True, False, False, False]
    del sink
    gc.collect()
    assert not any(is_open)


def test_an_upsert_matches_all_identifier_fields_and_reads_only_files_with_such_keys(tmp_path):
    schema = pa.schema([pa.field("id", pa.int64(), False), pa.field("kind", pa.string(), False), ("n", pa.int64())])
    table = filled(Iceberg(tmp_path), pa.table([[9], ["a"], [0]], schema=schema))
    (unrelated,) = tmp_path.rglob("*.parquet")
    table.append(pa.table([[1, 1, 2], ["a", "b", "a"], [0, 0, 0]], schema=schema))
    with table.open().update_schema() as update:
        update.set_identifier_fields("id", "kind")
    unrelated.rename(tmp_path / "hidden")
    changes = data.from_items([{"id": 1, "kind": "b", "n": 1, "new": 1}, {"id": 2, "kind": "a", "n": 2}])
    table.write(changes, mode="upsert")
    table.write(data.from_items([{"id": 3, "kind": "c", "n": 3}]), mode="overwrite", overwrite_filter=col("id") == 2)
    (tmp_path / "hidden").rename(unrelated)
    rows = sorted((row["id"], row["kind"], row["n"]) for row in table.rows())
    assert rows == [(1, "a", 0), (1, "b", 1), (3, "c", 3), (9, "a", 0)]


def test_options_of_read_lance(tmp_path):
    table = filled(Lance(tmp_path), numbers(1, 2, point=[{"x": 1}, {"x": 2}]), numbers(3, point=[{"x": 3}]))
    table.open().tags.create("first", 2)
    assert in_order(data.read_lance(table.path, version="first")) == [1, 2]
    assert table.read(columns=["id"], filter="point.x > 1 -- comment").filter(expr=col("id") < 3).take_all() == [
        {"id": 2}
    ]
    assert table.read(columns=["point.x"]).take(1) == [{"point.x": 1}]
    computed = table.read(scanner_options={"columns": {"id": "id * 10"}, "offset": 1, "with_row_id": True})
    assert computed.filter(expr=col("id") > 20).take_all() == [{"id": 30, "_rowid": 1 << 32}]
    assert in_order(table.read(scanner_options={"fragments": table.open().get_fragments()[1:], "batch_size": 1})) == [3]
    lance.write_dataset(pa.table({"id": [0.5], "other": ["a"]}), tmp_path / "second")
    both = data.read_lance([table.path, tmp_path / "second"])
    assert both.filter(expr=col("id") < 1.5).take_all() == [
        {"id": 1.0, "point": {"x": 1}, "other": None},
        {"id": 0.5, "point": None, "other": "a"},
    ]
    assert [row["other"] for row in both.select_columns("other").take_all()] == [None, None, None, "a"]
    with pytest.raises(ValueError, match="need a single dataset"):
        data.read_lance([table.path, table.path], scanner_options={"limit": 1})
    with pytest.raises(ValueError, match="both as an argument"):
        table.read(filter="id = 1", scanner_options={"filter": "id = 2"})


def test_options_of_write_lance(tmp_path):
    table = Lance(tmp_path)
    rows = data.range(12, override_num_blocks=6).with_column("dropped", col("id"))
    schema = pa.schema({"id": pa.int16(), "absent": pa.string()})
    rows.write_lance(table.path, schema=schema, min_rows_per_file=6, max_rows_per_file=6, data_storage_version="2.0")
    opened = table.open()
    assert (opened.schema, opened.data_storage_version, opened.version) == (schema, "2.0", 1)
    assert [each.count_rows() for each in opened.get_fragments()] == [6, 6] and in_order(table.read()) == [*range(12)]
    for options, message in [
        ({"mode": "create"}, "already is a dataset"),
        ({}, "has no column 'dropped'"),
        ({"schema": numbers().schema}, "cannot change the schema"),
        ({"data_storage_version": "2.1"}, "cannot change the data_storage_version"),
    ]:
        with pytest.raises(ValueError, match=message):
            table.write(rows, **options)
    table.open().drop_columns(["id"])
    table.write(data.from_items([{"absent": "a"}]))
    assert table.rows()[-1] == {"absent": "a"}
    table.write(rows.repartition(1), mode="overwrite", max_rows_per_file=5)
    assert [each.count_rows() for each in table.open().get_fragments()] == [5, 5, 2]
    assert table.rows() == rows.take_all()
