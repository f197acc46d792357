"""What needs no library of a table format. The folder sources has the tests with those libraries."""

import datetime
import math
import sys

import duckdb
import pyarrow as pa
import pytest

from mobula import data
from mobula.data._engine.conditions import AllOf, AnyOf, Comparison
from mobula.data._io.table_formats import filters, schemas


@pytest.mark.parametrize(
    ("module", "package", "use"),
    [
        ("deltalake", "deltalake", lambda: data.read_delta("table")),
        ("deltalake", "deltalake", lambda: data.range(1).write_delta("table")),
        ("pyiceberg", "'pyiceberg[pyiceberg-core]'", lambda: data.read_iceberg(table_identifier="a.b")),
        ("pyiceberg", "'pyiceberg[pyiceberg-core]'", lambda: data.range(1).write_iceberg("a.b")),
        ("lance", "pylance", lambda: data.read_lance("table")),
        ("lance", "pylance", lambda: data.range(1).write_lance("table")),
        ("webdataset", "webdataset", lambda: data.read_webdataset("a.tar")),
    ],
)
def test_the_error_names_the_package_of_a_format(module, package, use, monkeypatch):
    monkeypatch.setitem(sys.modules, module, None)
    with pytest.raises(ModuleNotFoundError) as raised:
        use()
    assert package in str(raised.value).partition("pip install ")[2].split()


@pytest.mark.parametrize(
    ("operator", "value", "kind"),
    [
        ("!=", 1.0, pa.float64()),
        (">=", 0.0, pa.float64()),
        ("<", math.inf, pa.float64()),
        (">", 0.1, pa.float32()),
        (">", 0.5, pa.int64()),
        ("<", 2**31, pa.int32()),
        ("==", True, pa.int64()),
        ("==", "1", pa.int64()),
        ("in", (), pa.int64()),
        ("==", "a\\b", pa.string()),
        ("==", datetime.datetime(2024, 1, 1), pa.date32()),
        ("==", datetime.datetime(2024, 1, 1, tzinfo=datetime.UTC), pa.timestamp("us", "Asia/Tokyo")),
    ],
)
def test_a_comparison_that_a_library_could_misread_is_not_passed_on(operator, value, kind):
    assert not filters.is_portable(Comparison("a", operator, value), kind)


def test_a_condition_keeps_its_meaning_in_sql():
    rows = pa.table({"select": ["it's", "it's", "b", None], "n": [1, 5, 1, None]})
    either = AnyOf((Comparison("select", "in", ("it's", "c")), Comparison("n", "is_null")))
    condition = AllOf((either, AnyOf((Comparison("n", "<", 2), Comparison("select", "is_null")))))
    assert duckdb.from_arrow(rows).filter(filters.to_sql(condition, '"')).fetchall() == [("it's", 1), (None, None)]


@pytest.mark.parametrize(
    ("values", "kind"),
    [
        (["1"], pa.int64()),
        ([0.5], pa.int64()),
        ([10], pa.decimal128(3, 2)),
        ([[2**40]], pa.list_(pa.int32())),
        ([{"a": 1, "b": 2}], pa.struct({"a": pa.int64()})),
        ([datetime.datetime(2024, 1, 1)], pa.timestamp("us", "UTC")),
        (pa.array([1], pa.timestamp("ns")), pa.timestamp("us")),
    ],
)
def test_a_value_is_never_changed_to_fit_a_table(values, kind):
    with pytest.raises(ValueError, match=r"column 'a' is .* in the table"):
        schemas.fitted(pa.table({"a": values}), pa.schema({"a": kind}))
