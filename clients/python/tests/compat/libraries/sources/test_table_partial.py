"""A write never loses data that its rows do not show: the other columns of an upsert, and the blobs of Lance."""

import datetime
import random
import uuid
import warnings
from decimal import Decimal

import lance
import pyarrow as pa
import pytest
from lance.commit import CommitConflictError
from table_kinds import Iceberg, Lance, by_id, filled, numbers

from mobula import data
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")


def upsert(table, rows, keys=("id",), **options):
    table.write(rows, mode="upsert", upsert_kwargs={"join_cols": list(keys), **options})


def test_an_upsert_warns_only_if_it_erases_values(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(1, 2, 3, name=["tea", None, "jam"], score=[0.0] * 3))
    upsert(table, data.from_items([{"id": 2, "score": 0.5}, {"id": 4, "score": 0.5}]))
    upsert(table, data.from_items([{"id": 3, "score": 0.5}]), keep_missing_columns=False)
    version, first = table.version(), data.from_items([{"id": 1, "score": 0.5}])
    with warnings.catch_warnings(action="error"), pytest.raises(UserWarning):
        upsert(table, first)
    assert table.version() == version
    with pytest.warns(UserWarning, match=r"upsert erases .*\['name'\].*keep_missing_columns"):
        upsert(table, first)
    assert by_id(table.rows()) == [{"id": number, "name": None, "score": 0.5} for number in range(1, 5)]
    with pytest.raises(TypeError, match="True or False"):
        upsert(table, first, keep_missing_columns="yes")


COLUMNS = {
    "name": (pa.string(), ["tea", "", None]),
    "shop": (pa.int32(), [1, 2, None]),
    "price": (pa.decimal128(20, 2), [Decimal("19.99"), None]),
    "big": (pa.int64(), [2**63 - 1, None]),
    "at": (pa.timestamp("us", "UTC"), [datetime.datetime(2024, 1, 1, tzinfo=datetime.UTC), None]),
    "tags": (pa.list_(pa.string()), [["a"], [], None]),
    "point": (pa.struct({"x": pa.float64()}), [{"x": 1.5}, {"x": None}, None]),
}


@pytest.mark.parametrize("seed", range(6))
def test_random_upserts_keep_the_missing_columns(seed, tmp_path):
    rng = random.Random(seed)

    def random_rows(keys, names):
        values = {name: pa.array(rng.choices(COLUMNS[name][1], k=len(keys)), COLUMNS[name][0]) for name in names}
        return pa.table({"id": [key[0] for key in keys], "kind": [key[1] for key in keys], **values})

    keys = [(number, kind) for number in range(10) for kind in "ab"]
    table, first = Iceberg(tmp_path), random_rows(keys[:12], COLUMNS)
    table.create(first.schema, ["shop"] if seed % 2 else [])
    table.append(first)
    expected = dict(zip(keys, first.to_pylist(), strict=False))
    for _ in range(4):
        chosen = rng.sample(keys, 6)
        rows = random_rows(chosen, rng.sample(list(COLUMNS), rng.randint(0, 3)))
        upsert(table, data.from_arrow([rows[:2], rows[2:]]), ["id", "kind"], keep_missing_columns=True)
        for key, row in zip(chosen, rows.to_pylist(), strict=True):
            expected[key] = expected.get(key, dict.fromkeys(COLUMNS)) | row
        assert sorted(table.read().take_all(), key=lambda row: (row["id"], row["kind"])) == [
            expected[key] for key in sorted(expected)
        ]


@pytest.mark.parametrize(
    ("stored", "given"),
    [
        (pa.array([1, 2], pa.int32()), pa.array([1.0, None])),
        (pa.array([0.1, 2], pa.float32()), pa.array([0.1, None])),
        (pa.array([Decimal("1.00"), Decimal("2.00")]), pa.array([1, None], pa.int8())),
        (pa.array(["a", None]), pa.array(["a", None]).dictionary_encode()),
        (pa.array([uuid.UUID(int=n).bytes for n in (1, 2)], pa.uuid()), pa.array([uuid.UUID(int=1).bytes, None])),
    ],
)
def test_an_upsert_keeps_the_columns_of_the_rows_that_it_replaces(stored, given, tmp_path):
    table = filled(Iceberg(tmp_path), pa.table({"id": stored, "name": ["tea", "jam"]}))
    upsert(table, data.from_arrow(pa.table({"id": given, "score": [1, 2]})), keep_missing_columns=True)
    assert {(row["name"], row["score"]) for row in table.rows()} == {("tea", 1), ("jam", None), (None, 2)}


def test_an_upsert_keeps_a_required_column_of_its_branch(tmp_path):
    schema = pa.schema([("id", pa.int64()), pa.field("name", pa.string(), False), ("score", pa.int64())])
    table = filled(Iceberg(tmp_path), pa.table([[1], ["tea"], [0]], schema=schema))
    table.open().manage_snapshots().create_branch(table.open().current_snapshot().snapshot_id, "trial").commit()
    table.open().overwrite(pa.table([[1], ["jam"], [0]], schema=schema))
    upsert(table, data.from_items([{"id": 1, "score": 5}]), keep_missing_columns=True, branch="trial")
    assert table.open().scan().use_ref("trial").to_arrow().to_pylist() == [{"id": 1, "name": "tea", "score": 5}]
    with pytest.raises(ValueError, match="requires a value in column 'name'"):
        upsert(table, data.from_items([{"id": 2, "score": 5}]), keep_missing_columns=True)
    assert table.rows() == [{"id": 1, "name": "jam", "score": 0}]


VIDEOS = [b"frames", None, b"", bytes(range(256)) * 20_000]
MARKED = pa.schema([("id", pa.int64()), pa.field("video", pa.large_binary(), metadata={"lance-encoding:blob": "true"})])


def videos(path):
    """Returns the values of a column, which must be stored as blobs."""
    dataset = lance.dataset(path)
    assert pa.types.is_struct(dataset.to_table()["video"].type)
    return dataset.to_table(blob_handling="all_binary")["video"].to_pylist()


@pytest.mark.parametrize("source", ["2.0", "2.1", "2.2", "extension type"])
@pytest.mark.parametrize("target", [None, "2.1"])
def test_a_copy_of_a_lance_dataset_keeps_its_blobs(source, target, tmp_path):
    table, copy = Lance(tmp_path), tmp_path / "copy"
    if source == "extension type":
        schema = pa.schema([("id", pa.int64()), lance.blob_field("video")])
        lance.write_dataset(pa.table([pa.array(range(4)), lance.blob_array(VIDEOS)], schema=schema), table.path)
    else:
        lance.write_dataset(pa.table([range(4), VIDEOS], schema=MARKED), table.path, data_storage_version=source)
    assert table.read().filter(col("id") == 0).take_all() == [{"id": 0, "video": b"frames"}]
    table.read().write_lance(copy, data_storage_version=target)
    table.read().map(lambda row: row).write_lance(copy, mode="append")
    data.range(1).write_lance(copy, mode="append")
    assert videos(copy) == [*VIDEOS, *VIDEOS, None]
    table.write(table.read().materialize().filter(col("id") != 1), mode="overwrite")
    assert videos(table.path) == [each for each in VIDEOS if each is not None]
    described = table.read(scanner_options={"blob_handling": "blobs_descriptions"})
    assert described.take(1)[0]["video"]["size"] == 6
    with pytest.raises((ValueError, OSError), match="'video'"):
        described.write_lance(copy, mode="append")


def test_an_append_of_blobs_beside_a_dropped_column_is_a_conflict(tmp_path):
    path = str(tmp_path / "videos")
    schema = pa.schema([("id", pa.int64()), ("spare", pa.int64()), lance.blob_field("video")])
    lance.write_dataset(pa.table([[0], [0], lance.blob_array([b"old"])], schema=schema), path)

    def dropping(row):
        lance.dataset(path).drop_columns(["spare"])
        return row

    with pytest.raises(CommitConflictError, match=r"conflict: .* another schema"):
        data.from_items([{"id": 1, "video": b"new"}]).map(dropping).write_lance(path, mode="append")
    assert videos(path) == [b"old"]


@pytest.mark.parametrize("version", [None, "2.1"])
def test_a_schema_can_mark_blobs(version, tmp_path):
    rows = data.from_arrow(numbers(0, 1, 2, 3, video=VIDEOS))
    for mode in "create", "append":
        rows.write_lance(tmp_path / "videos", schema=MARKED, mode=mode, data_storage_version=version)
    assert videos(tmp_path / "videos") == VIDEOS * 2
