"""A filter on a table gives the rows that it gives in memory, whatever the types and whichever columns are read."""

import datetime
import itertools
import math
import operator
import zoneinfo
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from pyiceberg import expressions, manifest, transforms, types
from pyiceberg.io.pyarrow import schema_to_pyarrow as arrow_type
from pyiceberg.typedef import Record
from table_kinds import Delta, Iceberg, Lance, blocks_of, filled, numbers

from mobula.data._io.table_formats.iceberg_reading import IcebergSource
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")

DAY = datetime.date(2024, 10, 27)
MIDNIGHT = datetime.datetime(2024, 10, 27)
BERLIN = zoneinfo.ZoneInfo("Europe/Berlin")
INSTANTS = [MIDNIGHT.replace(hour=hour, minute=30, microsecond=400, tzinfo=datetime.UTC) for hour in (0, 1)]
NUMBERS = [-1, 0, 1, 255, 2**31, 2**53 + 1, 2**64 - 1, 0.1, 0.5, 19.99, 1e30, Decimal("0.1"), Decimal("19.995")]
TIMES = [DAY, MIDNIGHT, MIDNIGHT.replace(hour=12), *INSTANTS, *(each.astimezone(BERLIN) for each in INSTANTS)]
COLUMNS = {
    "int32": (pa.array([-1, 0, 2**31 - 1], pa.int32()), NUMBERS),
    "int64": (pa.array([1, 2**53, 2**53 + 1]), NUMBERS),
    "uint8": (pa.array([0, 1, 255], pa.uint8()), NUMBERS),
    "uint64": (pa.array([0, 2**63, 2**64 - 1], pa.uint64()), NUMBERS),
    "float32": (pa.array([0.1, 19.99, math.nan], pa.float32()), NUMBERS),
    "float64": (pa.array([0.1, 2.0**53, math.nan]), NUMBERS),
    "decimal": (pa.array([Decimal("0.10"), Decimal("19.99"), Decimal(2**53 + 1)], pa.decimal128(30, 2)), NUMBERS),
    "date": (pa.array([DAY - datetime.timedelta(1), DAY, DAY + datetime.timedelta(1)]), TIMES),
    "local": (pa.array([MIDNIGHT, MIDNIGHT.replace(microsecond=400), MIDNIGHT.replace(hour=12)]), TIMES),
    "instant": (pa.array([*INSTANTS, MIDNIGHT.replace(tzinfo=datetime.UTC)], pa.timestamp("us", "UTC")), TIMES),
    "zoned": (pa.array([*INSTANTS, MIDNIGHT.replace(tzinfo=BERLIN)], pa.timestamp("us", "Europe/Berlin")), TIMES),
}
OPERATORS = [operator.eq, operator.ne, operator.lt, operator.le, operator.gt, operator.ge, lambda a, b: a.is_in([b])]
ONLY_IN_LANCE = "uint8", "uint64", "zoned"


class MappedDelta(Delta):
    def create(self, schema):
        super().create(schema, configuration={"delta.columnMapping.mode": "name"})


def ids_where(source, expression):
    rows = pa.concat_tables(blocks_of(source))
    return sorted(rows.filter(expression.evaluate(rows))["id"].to_pylist())


@pytest.mark.parametrize(
    ("kind", "name"),
    [
        (kind, name)
        for kind in (Delta, MappedDelta, Iceberg, Lance)
        for name in COLUMNS
        if kind is Lance or name not in ONLY_IN_LANCE
    ],
)
def test_no_constant_makes_a_reader_skip_a_matching_row(kind, name, tmp_path):
    values, constants = COLUMNS[name]
    rows = numbers(0, 1, 2, 3, value=pa.concat_arrays([values, pa.nulls(1, values.type)]))
    source = filled(kind(tmp_path), *(rows.slice(at, 1) for at in range(4))).read()._plan.source
    compared = 0
    for compare, constant, is_negated in itertools.product(OPERATORS, constants, [False, True]):
        try:
            expression = ~compare(col("value"), constant) if is_negated else compare(col("value"), constant)
            expected = rows.filter(expression.evaluate(rows))["id"].to_pylist()
        except (TypeError, pa.ArrowException):  # A time with a zone cannot be compared with one without.
            continue
        compared += 1
        if (condition := expression._shape.if_true) is not None and source.filtered(condition) is not source:
            assert ids_where(source.filtered(condition), expression) == expected, str(expression)
    assert compared >= 28


STORED = {
    "long": (types.IntegerType(), types.LongType(), [1, 2], [1, 2, 2**40]),
    "double": (types.FloatType(), types.DoubleType(), [0.5, 0.1], [0.5, 0.1, 0.10000000149011612]),
    "decimal": (
        types.DecimalType(4, 2),
        types.DecimalType(12, 2),
        [Decimal("-0.10"), Decimal("19.99")],
        [Decimal("19.99"), Decimal("1000000.00")],
    ),
    "string": (types.StringType(), None, ["a", "b"], ["a", "b", "c"]),
    "date": (types.DateType(), None, [DAY, datetime.date(1969, 12, 31)], [DAY, datetime.date(1969, 12, 31)]),
    "instant": (types.TimestamptzType(), None, INSTANTS, INSTANTS),
}


def only_in_manifests(table, kind, values):
    """Adds files that lack their partition column, as in a table that was migrated from Hive."""
    table.create(numbers(value=pa.array([], arrow_type(kind))).schema, ["value"])
    opened = table.open()
    with opened.transaction() as transaction:
        transaction.set_properties({"schema.name-mapping.default": opened.schema().name_mapping.model_dump_json()})
        with transaction.update_snapshot().fast_append() as snapshot:
            for number, value in enumerate([*values, None]):
                pq.write_table(numbers(number), path := table.path / f"{number}.parquet")
                stored = pa.scalar(value, arrow_type(kind))
                partition = Record(stored.value if isinstance(value, datetime.date) else stored.as_py())
                file = manifest.DataFile.from_args(
                    content=manifest.DataFileContent.DATA,
                    file_path=str(path),
                    file_format=manifest.FileFormat.PARQUET,
                    partition=partition,
                    record_count=1,
                    file_size_in_bytes=path.stat().st_size,
                )
                snapshot.append_data_file(file)
    return [*values, None]


def with_default(table, kind, values):
    filled(table, numbers(0))
    with table.open().update_schema() as update:
        update.add_column("value", kind, default_value=values[0])
    table.append(numbers(1, 2, value=pa.array([values[1], None], arrow_type(kind))))
    return [*values, None]


def added_later(table, kind, values):
    filled(table, numbers(0))
    table.append(numbers(1, 2, value=pa.array(values, arrow_type(kind))))
    return [None, *values]


def in_files(table, kind, values):
    rows = numbers(0, 1, 2, value=pa.array([*values, None], arrow_type(kind)))
    filled(table, *(rows.slice(at, 1) for at in range(3)))
    return [*values, None]


def in_buckets(table, kind, values):
    rows = numbers(0, 1, 2, value=pa.array([*values, None], arrow_type(kind)))
    table.create(rows.schema)
    with table.open().update_spec() as update:
        update.add_field(
            "value", transforms.IdentityTransform() if kind == types.FloatType() else transforms.BucketTransform(2)
        )
    table.append(rows)
    return [*values, None]


def predicates(constants):
    """Yields PyIceberg's predicates, each with Mobula's form if it has one, and its truth for a value."""
    value = col("value")
    yield expressions.IsNull("value"), value.is_null(), lambda each: each is None
    yield expressions.NotNull("value"), value.is_not_null(), lambda each: each is not None
    # PyIceberg takes null for a value that is in no list.
    yield expressions.In("value", constants), None, lambda each: each in constants
    yield expressions.NotIn("value", constants), None, lambda each: each not in constants
    names = "EqualTo NotEqualTo LessThan LessThanOrEqual GreaterThan GreaterThanOrEqual".split()
    for (name, compare), constant in itertools.product(zip(names, OPERATORS, strict=False), constants):
        yield (
            getattr(expressions, name)("value", constant),
            compare(value, constant),
            lambda each, compare=compare, constant=constant: None if each is None else compare(each, constant),
        )


@pytest.mark.parametrize("fill", [only_in_manifests, with_default, added_later, in_files, in_buckets])
@pytest.mark.parametrize("name", STORED)
def test_an_iceberg_filter_gives_the_same_rows_whichever_columns_are_read(fill, name, tmp_path):
    kind, wider, values, constants = STORED[name]
    table = Iceberg(tmp_path)
    values = pa.array(fill(table, kind, values), arrow_type(kind)).to_pylist()
    if wider is not None:
        with table.open().update_schema() as update:
            update.update_column("value", wider)
    opened = table.open()
    source = IcebergSource(opened.scan())
    assert pa.concat_tables(blocks_of(source)).sort_by("id")["value"].to_pylist() == values
    for (predicate, expression, truth), wanted in itertools.product(predicates(constants), [True, False]):
        expected = [number for number, value in enumerate(values) if truth(value) is wanted]
        filtered = IcebergSource(opened.scan(predicate if wanted else expressions.Not(predicate)))
        for each in filtered, filtered.narrowed(["id"]):
            assert ids_where(each, col("id") >= 0) == expected, (predicate, wanted)
        assert sum(map(len, blocks_of(filtered.narrowed(["value"])))) == len(expected)
        if expression is not None and wanted:
            assert ids_where(source.filtered(expression._shape.if_true), expression) == expected, str(expression)


def test_a_row_filter_skips_files_and_comes_before_the_limit(tmp_path):
    price = pa.array([Decimal("0.10"), Decimal("0.20")])
    table = filled(Iceberg(tmp_path), numbers(1, 2, price=price, point=[{"x": 1, "y": 1}] * 2))
    (first,) = tmp_path.rglob("*.parquet")
    table.append(numbers(3, 4, price=pa.array([Decimal("0.30"), Decimal("0.40")]), point=[None, {"x": 4, "y": 5}]))
    first.unlink()
    for text in "id > 2 AND point.y = 5", "NOT (id <= 3)", "price = 0.40", "id IN (4, 5)":
        rows = table.read(row_filter=text, selected_fields=["id"], scan_kwargs={"limit": 1})
        assert rows.take_all() == [{"id": 4}]
        assert (table.read(row_filter=text).count(), table.read(row_filter=text).sum("id")) == (1, 4)


def test_a_row_filter_uses_the_names_of_its_snapshot(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(1, 2, a=[1, 2], b=[2, 1], c=[1, 2]))
    snapshot_id = table.open().current_snapshot().snapshot_id
    for old, new in ("a", "spare"), ("b", "a"), ("spare", "b"), ("c", "d"):
        with table.open().update_schema() as update:
            update.rename_column(old, new)
    for text in "a = 1", "c = 1", "d = 1":
        assert table.read(snapshot_id=snapshot_id, row_filter=text).take_all() == [{"id": 1, "a": 1, "b": 2, "c": 1}]
