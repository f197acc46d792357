"""Ordered categories behave as in pandas, and pandas reads the rows that a dataset writes."""

import operator
from itertools import pairwise

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

import mobula
from mobula import data
from mobula.data.aggregate import Max, Min, Unique
from mobula.data.expressions import col
from mobula.data.preprocessors import OrdinalEncoder, SimpleImputer, StandardScaler

pytestmark = pytest.mark.usefixtures("node")

each_seed = pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 8))])
SIZES = ["tiny", "small", "unused", "medium", "large"]
ROWS = 60


def random_frame(seed):
    rng = np.random.default_rng(seed)
    named = {
        "row": np.arange(ROWS),
        "size": pd.Categorical.from_codes(rng.choice([-1, 0, 1, 3, 4], ROWS), SIZES, ordered=True),
        "grade": pd.Categorical.from_codes(rng.integers(3, size=ROWS), [3, 1, 2], ordered=True),
        "town": pd.array(rng.choice(["Bern", "Arles", "Cork"], ROWS), "string"),
        "n": pd.array(rng.choice([1, 2, 7, None], ROWS), "Int64"),
    }
    return pd.DataFrame(named)


def cuts(frame):
    """Yields a frame as one block, as blocks that lack the categories which they do not use, and as chunks of one
    table.
    """
    yield data.from_pandas(frame)
    pieces = [frame[start:stop] for start, stop in pairwise([0, 1, 2, 4, 30, ROWS])]
    pieces = [piece.assign(size=piece["size"].cat.remove_unused_categories()) for piece in pieces]
    yield data.from_pandas(pieces)
    schema = pa.Schema.from_pandas(frame, preserve_index=False)
    yield data.from_arrow(
        pa.concat_tables(pa.Table.from_pandas(piece, schema, preserve_index=False) for piece in pieces)
    )


def rows(frame):
    return frame.astype(object).where(frame.notna(), None).to_dict("records")


def sizes(values, order):
    return data.from_pandas(pd.DataFrame({"size": pd.Categorical(values, order, ordered=True)}))


@pytest.mark.long
@each_seed
def test_sorts_groups_and_extremes_follow_the_order_of_categories(seed):
    frame = random_frame(seed)
    groups = frame.groupby("size", observed=True, dropna=False).grade.agg(["min", "max"]).reset_index()
    for dataset in cuts(frame):
        expected = frame.sort_values(["size", "grade", "row"], ascending=[False, True, True])
        assert dataset.sort(["size", "grade"], [True, False]).take_all() == rows(expected)
        assert dataset.groupby("size", 2).aggregate(
            Min("grade", alias_name="min"), Max("grade", alias_name="max")
        ).take_all() == rows(groups)
        assert list(dataset.aggregate(Min("size"), Max("size")).values()) == [frame["size"].min(), frame["size"].max()]
        assert dataset.unique("size", ignore_nulls=True) == list(frame["size"].dropna().sort_values().unique())


@each_seed
def test_comparisons_follow_the_order_of_categories(seed):
    frame = random_frame(seed)
    dataset = data.from_pandas(frame, override_num_blocks=2)
    for compare in operator.lt, operator.le, operator.gt, operator.ge:
        kept = dataset.filter(compare(col("size"), "small") & compare(1, col("grade")))
        assert kept.take_all() == rows(frame[compare(frame["size"], "small") & compare(1, frame.grade)])
    with pytest.raises(TypeError, match="not one of them"):
        dataset.filter(expr="size < 'huge'").count()


def test_the_order_survives_functions_copies_and_parquet(tmp_path):
    frame = random_frame(0)[["row", "size"]]
    dataset = data.from_pandas(frame, override_num_blocks=3)
    dataset.map(dict.copy).map_batches(dict.copy).with_column("size", col("size")).write_parquet(tmp_path)
    assert data.read_parquet(tmp_path).sort("size").take_all() == rows(frame.sort_values(["size", "row"]))
    assert pd.read_parquet(tmp_path)["size"].dtype == frame["size"].dtype
    assert SimpleImputer(["size"], "constant", "small").transform_batch(frame).equals(frame.fillna({"size": "small"}))


def test_the_intervals_of_cut_are_keys():
    frame = pd.DataFrame({"age": pd.cut([70, 5, 30, 8], [0, 18, 65, 100])})
    assert rows(data.from_pandas(frame, override_num_blocks=2).groupby("age").count().to_pandas()) == rows(
        frame.groupby("age", observed=True).size().reset_index(name="count()")
    )


@pytest.mark.parametrize("other", [["a", "b"], ["c", "a"]], ids=["opposite", "incomplete"])
def test_categories_without_one_order_cannot_be_sorted_but_match_by_value(other):
    left = sizes(["a", "b"], ["b", "a"])
    right = sizes(["a"], other)
    for use in lambda both: both.sort("size").take_all(), lambda both: both.max("size"):
        with pytest.raises(ValueError, match="do not determine one order"):
            use(left.union(right))
    assert left.union(right).groupby("size", 2).count().take_all() == [
        {"size": "a", "count()": 2},
        {"size": "b", "count()": 1},
    ]
    assert left.join(right, on="size").take_all() == [{"size": "a"}]


CHANGES = {
    "encoder": lambda rows: OrdinalEncoder(["town"]).fit_transform(rows),
    "scaler": lambda rows: StandardScaler(["row"], ["n"]).fit_transform(rows),
    "expression": lambda rows: rows.with_column("town", col("town").str.len()),
    "dropped and added": lambda rows: rows.drop_columns("town").add_column("town", lambda frame: frame.row / 4),
    "function of tables": lambda rows: rows.map_batches(
        lambda table: table.set_column(3, "town", table["row"]), batch_format="pyarrow"
    ),
    "swapped names": lambda rows: rows.rename_columns({"town": "row", "row": "town"}),
    "zip": lambda rows: rows.drop_columns("town").zip(data.range(ROWS).rename_columns(["town"])),
}


@each_seed
@pytest.mark.parametrize("change", CHANGES)
def test_pandas_reads_the_rows_that_were_written(change, seed, tmp_path):
    dataset = CHANGES[change](data.from_arrow(pa.Table.from_pandas(random_frame(seed)))).materialize()
    expected = [pytest.approx(row) for row in dataset.take_all()]
    assert rows(pd.concat(table.to_pandas() for table in mobula.get(dataset.to_arrow_refs()))) == expected
    for name, read in {
        "parquet": pd.read_parquet,
        "csv": pd.read_csv,
        "json": lambda file: pd.read_json(file, lines=True),
    }.items():
        getattr(dataset, f"write_{name}")(tmp_path / name)
        assert rows(pd.concat(map(read, sorted((tmp_path / name).iterdir())))) == expected, name


def test_an_unchanged_column_keeps_its_type_for_pandas(tmp_path):
    CHANGES["expression"](data.from_arrow(pa.Table.from_pandas(random_frame(0)))).write_parquet(tmp_path)
    assert pd.read_parquet(tmp_path).n.dtype == "Int64"


@pytest.mark.parametrize("use_dictionary", [False, ["town"]])
def test_parquet_keeps_the_order_of_categories_whatever_the_encoding(tmp_path, use_dictionary):
    data.from_pandas(random_frame(0)).write_parquet(str(tmp_path), use_dictionary=use_dictionary)
    assert list(pd.read_parquet(tmp_path)["size"].cat.categories) == SIZES


def test_a_column_that_loses_its_order_gives_a_warning(caplog):
    ordered = data.from_pandas(pd.DataFrame({"partly": pd.Categorical(["tiny"], SIZES, ordered=True)}))
    ordered.union(data.from_items([{"partly": "large"}])).to_pandas()
    assert "Only some blocks of column 'partly' have ordered categories" in caplog.text


def test_intervals_have_a_summary():
    assert len(data.from_pandas(pd.DataFrame({"bin": pd.cut([1, 5], [0, 2, 6])})).summary().to_pandas()) > 0


def test_a_block_of_missing_lists_has_no_elements():
    dataset = data.from_arrow([pa.table({"tags": [[1]]}), pa.table({"tags": [None]})]).map(
        lambda row: {"copy": row["tags"]}
    )
    assert list(dataset.aggregate(Unique("copy", encode_lists=True, alias_name="found"))["found"]) == [1]
