"""An option changes only what it names, the advice of a message works as it is written, and a common type keeps the
values.
"""

import datetime
import re
import warnings
from decimal import Decimal

import pyarrow as pa
import pyarrow.json
import pytest
from pyarrow import csv, parquet

from mobula import data
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")


@pytest.fixture
def saved(tmp_path):
    def save(text, name="a.csv", encoding="utf-8"):
        (tmp_path / name).write_text(text, encoding)
        return str(tmp_path / name)

    return save


def values(dataset):
    return [list(row.values()) for row in dataset.take_all()]


def read_with_advice(path, message):
    advice = re.search(r"\w+_options=pyarrow[\w.]+\([^)]*\)|decimal_point=\S+", message)[0]
    with warnings.catch_warnings(action="error", category=UserWarning):
        return values(eval(f"data.read_csv(path, {advice})", {"data": data, "path": path, "pyarrow": pyarrow}))


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("shop;price\na;1,5\nb;2\nc;3,5;x\nd;4,5\n", [["a", 1.5], ["b", 2], ["d", 4.5]]),
        ("a\tb\n1\t2\n3\t4\t5\n", [[1, 2]]),
        ('a\tb\n1\t"x\n2\ty\n', [[1, '"x'], [2, "y"]]),
        ('a;b\n"x;1\ny;2\nz;3\n', [['"x', 1], ["y", 2], ["z", 3]]),
        ("Sales\na,b\n1,2\n3,4\n", [[1, 2], [3, 4]]),
    ],
)
def test_the_advice_of_an_error_works_as_it_is_written(saved, text, rows):
    path = saved(text)
    with pytest.raises(ValueError, match="_options=") as error:
        data.read_csv(path).take_all()
    assert read_with_advice(path, str(error.value)) == rows


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("a;b\nx;1.500\n", [["x", 1.5]]),
        ("Sales\na,b,c\n1,2,3\n4,5,6\n", [[1, 2, 3], [4, 5, 6]]),
        ("# Sales\na\n1\n", [[1]]),
    ],
)
def test_the_advice_of_a_warning_works_as_it_is_written(saved, text, rows):
    path = saved(text)
    with pytest.warns(UserWarning, match="read_csv") as caught:
        data.read_csv(path).take_all()
    assert read_with_advice(path, str(caught[0].message)) == rows


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "options",
    [
        {"read_options": csv.ReadOptions()},
        {"parse_options": csv.ParseOptions()},
        {"convert_options": csv.ConvertOptions()},
    ],
)
def test_the_defaults_of_arrow_change_nothing(saved, options, encoding):
    path = saved("Sales\n\nshop;n;price\né;1;1,5\n", encoding=encoding)
    assert data.read_csv(path, **options).take_all() == [{"shop": "é", "n": 1, "price": 1.5}]


def typed(**types):
    return {"convert_options": csv.ConvertOptions(column_types=types)}


@pytest.mark.parametrize(
    ("text", "options", "rows"),
    [
        ('"a;b\n1;2\n', {"parse_options": csv.ParseOptions(quote_char=False)}, [[1, 2]]),
        ("'a,b';c\n'x,y';z\n", {"parse_options": csv.ParseOptions(quote_char="'")}, [["x,y", "z"]]),
        ("a;b\n1;2\n", {"parse_options": csv.ParseOptions(), "delimiter": ","}, [["1;2"]]),
        ("a;b\n1;2\n", {"parse_options": csv.ParseOptions(delimiter="|")}, [["1;2"]]),
        ("zip;price\n007;1,50\n", typed(zip=pa.string()), [["007", 1.5]]),
        ("code;price\n10.20;1,50\n", typed(code=pa.string()), [["10.20", 1.5]]),
        ("tags;price\n1,2;1.500\n", typed(tags=pa.string(), price=pa.float64()), [["1,2", 1.5]]),
        ("zip;price\n007;1,50\n", typed(zip=pa.string(), price=pa.float32()), [["007", 1.5]]),
        ("zip;price\n007;1,10\n", typed(zip=pa.string(), price=pa.decimal128(5, 2)), [["007", Decimal("1.10")]]),
        ("zip;price\n007;1.50\n", typed(zip=pa.string(), price=pa.float32()), [["007", 1.5]]),
        ("zip;price\n007;1,50\n", {"decimal_point": ".", **typed(zip=pa.string())}, [["007", "1,50"]]),
        ("a;b\n1,500;1.5\n", {"decimal_point": ","}, [[1.5, "1.5"]]),
        ("a;b\n1,500;1.5\n", {"convert_options": csv.ConvertOptions(decimal_point=",")}, [[1.5, "1.5"]]),
    ],
)
def test_an_option_of_csv_sets_only_what_it_names(saved, text, options, rows):
    assert values(data.read_csv(saved(text), **options)) == rows


def test_the_comma_of_parse_options_decides_an_ambiguous_file_with_a_warning(saved):
    with pytest.warns(UserWarning, match="takes the comma.*ambiguous"):
        assert values(data.read_csv(saved("a,b;c\nx,y;z\n"), parse_options=csv.ParseOptions(delimiter=","))) == [
            ["x", "y;z"]
        ]


@pytest.mark.parametrize(
    ("text", "options", "day"),
    [
        ('[{"day": "2024-01-02"}]', {}, "2024-01-02"),
        ('{\n"day": "2024-01-02"\n}', {}, "2024-01-02"),
        ('{\n"day": "2024-01-02"\n}', {"newlines_in_values": True}, datetime.datetime(2024, 1, 2)),
    ],
)
def test_the_defaults_of_arrow_do_not_turn_texts_of_json_into_times(saved, text, options, day):
    assert values(data.read_json(saved(text, "a.json"), parse_options=pyarrow.json.ParseOptions(**options))) == [[day]]


LONG = Decimal("0.12345678901234567890123")


@pytest.mark.parametrize("pair", [(LONG, 0.5), (0.5, LONG), ("a", b"b"), ([LONG], [0.5]), ({"k": b"b"}, {"k": "a"})])
def test_a_union_keeps_decimals_beside_floats_and_text_beside_bytes(pair):
    first, second = (data.from_arrow(pa.table({"v": [value]})) for value in pair)
    assert repr(values(first.union(second))) == repr([[value] for value in pair])
    with pytest.raises(ValueError, match=r"column 'v' has incompatible types.*cast"):
        first.union(second).repartition(1).take_all()


@pytest.mark.parametrize(("pair", "rows"), [((Decimal("1.5"), 0.5), [[1.5], [0.5]]), (("a", b"b"), [[b"a"], [b"b"]])])
def test_the_advice_for_a_union_works_as_it_is_written(pair, rows):
    first, second = (data.from_arrow(pa.table({"v": [value]})) for value in pair)
    with pytest.raises(ValueError, match="with_column") as error:
        first.union(second).repartition(1).take_all()
    advice = re.search(r"with_column\('v'.*\)\)", str(error.value))[0]
    assert values(eval(f"both.{advice}", {"both": first.union(second), "col": col}).repartition(1)) == rows


@pytest.mark.parametrize(
    ("value", "kind"),
    [
        (1.5, pa.int32()),
        (300, pa.int8()),
        (2**24 + 1, pa.float32()),
        (Decimal("1.005"), pa.decimal128(10, 2)),
        (1000.0, pa.decimal128(4, 2)),
        (datetime.datetime(2024, 1, 2, microsecond=1), pa.timestamp("ms")),
    ],
)
def test_the_schema_of_write_parquet_refuses_what_a_safe_cast_refuses(tmp_path, value, kind):
    with pytest.raises(ValueError, match=r"column 'v'.*cannot be converted"):
        data.from_arrow(pa.table({"v": [value]})).write_parquet(tmp_path, schema=pa.schema({"v": kind}))


def test_the_schema_of_write_parquet_rounds_floats_and_fills_missing_columns(tmp_path):
    table = pa.table(
        {
            "near": [2.0**24 + 1],
            "large": [1e300],
            "price": [1.004],
            "day": [datetime.datetime(2024, 1, 2, 3)],
            "s": [{"a": 1, "b": 2}],
        }
    )
    kinds = [pa.float32(), pa.float32(), pa.decimal128(10, 2), pa.date32(), pa.struct({"a": pa.int64()}), pa.string()]
    data.from_arrow(table).write_parquet(
        tmp_path, schema=pa.schema(zip([*table.column_names, "missing"], kinds, strict=True))
    )
    (row,) = parquet.read_table(tmp_path).to_pylist()
    assert list(row.values()) == [2**24, float("inf"), Decimal("1.00"), datetime.date(2024, 1, 2), {"a": 1}, None]


def test_a_partition_column_comes_back_as_text(tmp_path):
    data.from_items([{"month": 1, "v": 5}, {"month": None, "v": 6}]).write_parquet(tmp_path, partition_cols=["month"])
    rows = data.read_parquet(tmp_path).sort("v")
    assert values(rows) == [[5, "1"], [6, None]]
    assert values(rows.with_column("month", col("month").cast("int64"))) == [[5, 1], [6, None]]
