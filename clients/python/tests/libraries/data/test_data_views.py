"""Columns of string and binary views, which writers in Rust give their Parquet files, work in every operator."""

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest

from mobula import data
from mobula.data import aggregate as agg
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")

PLANS = {
    "filter": lambda read: read().filter(col("text").is_in(["a", None]) | (col("bytes") == b"y")),
    "the reader's filter": lambda read: read(filter=pc.field("text") > "a"),
    "sort": lambda read: read().sort("text"),
    "distinct": lambda read: read().distinct(),
    "fill_null": lambda read: read().with_columns(
        {"text": col("text").fill_null(""), "tags": col("tags").fill_null([])}
    ),
    "aggregate": lambda read: read().groupby("text").aggregate(agg.Max("bytes"), agg.Unique("tags"), agg.Count()),
    "outer join": lambda read: read().join(read().limit(2), "full_outer", on="text", right_suffix="_2"),
    "semi join": lambda read: read().join(read().limit(2), "left_semi", on="text"),
    "unsorted join": lambda read: read().join(read().limit(2), "left_outer", on="n", right_suffix="_2", sort=False),
}


def write(path, text, binary):
    values = ["b" * 20, "a", None, "a"]
    rows = {
        "n": range(4),
        "text": pa.array(values, text),
        "bytes": pa.array([b"x", b"y", b"y", None], binary),
        "tags": pa.array([None if each is None else [each] for each in values], pa.list_(text)),
        "item": pa.array([{"name": each} for each in values], pa.struct({"name": text})),
    }
    pq.write_table(pa.table(rows), path)
    return lambda **options: data.read_parquet(path, **options)


@pytest.mark.quick_cases("filter", "outer join")
@pytest.mark.parametrize("name", PLANS)
def test_views_give_the_rows_of_plain_texts(tmp_path, name):
    views = write(tmp_path / "views.parquet", pa.string_view(), pa.binary_view())
    plain = write(tmp_path / "plain.parquet", pa.string(), pa.binary())
    assert views().schema().base_schema.field("text").type == pa.string_view()
    assert PLANS[name](views).take_all() == PLANS[name](plain).take_all() != []
