"""A filter that is passed to a format's library never changes a result. The oracle is the filter on all rows."""

import datetime
import json
import math
import operator
import random
from decimal import Decimal
from functools import reduce

import pyarrow as pa
import pytest
from pyiceberg import transforms, types
from table_kinds import Delta, Iceberg, Lance, blocks_of, by_id, filled, ids, numbers

from mobula import data
from mobula.data._engine.conditions import AllOf, AnyOf, Comparison
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")

TIMES = [datetime.datetime(2024, 3, day, 23, 59, 59, micros) for day in (1, 2) for micros in (0, 400, 999_999)]
BERLIN = datetime.timezone(datetime.timedelta(hours=2))
COLUMNS = {
    "Small": (pa.int32(), [-(2**31), -1, 0, 1, 2, 2**31 - 1]),
    "big": (pa.int64(), [-(2**63), -5, 0, 2**53, 2**53 + 1, 2**63 - 1]),
    "real": (pa.float64(), [-math.inf, -1.5, -0.0, 0.0, 1e-7, 0.1, 2.0, 1e300, math.inf, math.nan]),
    "short": (pa.float32(), [0.1, 2.0, math.nan]),
    "select": (pa.string(), ["", "a", "A", "it's", 'a"b', "a\\b", "é", "😀", "z" * 80 + "a", "z" * 80 + "b", "1"]),
    "part": (pa.string(), ["a b", "a/b", "50%", "x=y", "é", "1"]),
    "flag": (pa.bool_(), [False, True]),
    "day": (pa.date32(), [datetime.date(*each) for each in [(1969, 12, 31), (2024, 2, 29), (9999, 12, 31)]]),
    "local": (pa.timestamp("us"), TIMES),
    "instant": (pa.timestamp("us", "UTC"), [each.replace(tzinfo=BERLIN) for each in TIMES]),
    "price": (pa.decimal128(30, 2), [Decimal("0.10"), Decimal("12345678901234567890.01")]),
    "two words": (pa.int64(), [1, 2]),
    "late": (pa.int64(), [1, 2, 3]),
}
OTHER_CONSTANTS = {"Small": [2**40, 0.5], "real": [2, 0], "short": [0.1], "late": [1.5], "price": [1]}
OPERATORS = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def random_parts(rng):
    """Yields small tables whose columns have few values, so that statistics can exclude them. Later ones have more."""
    for number in range(10):
        values = {"id": pa.array(range(4 * number, 4 * number + 4))}
        for name, (kind, choices) in COLUMNS.items():
            few = rng.sample([*choices, None, None], rng.randint(1, 2))
            if name != "late" or number > 3:
                values[name] = pa.array(rng.choices(few, k=4), kind)
        yield pa.table(values)


def random_condition(rng, depth):
    if depth and rng.random() < 0.4:
        return rng.choice([AllOf, AnyOf])((random_condition(rng, depth - 1), random_condition(rng, depth - 1)))
    name = rng.choice(list(COLUMNS))
    constants = [each for each in COLUMNS[name][1] if each == each]
    kind = rng.choice([*OPERATORS, "in", "is_null", "is_not_null"])
    if kind == "in":
        return Comparison(name, kind, tuple(rng.sample(constants, 2)))
    return Comparison(name, kind, rng.choice(constants + OTHER_CONSTANTS.get(name, [])) if kind in OPERATORS else None)


def expression(condition):
    if not isinstance(condition, Comparison):
        return reduce(
            operator.and_ if isinstance(condition, AllOf) else operator.or_, map(expression, condition.conditions)
        )
    column = col(condition.column)
    if condition.operator in OPERATORS:
        return OPERATORS[condition.operator](column, condition.value)
    return column.is_in(condition.value) if condition.operator == "in" else getattr(column, condition.operator)()


def matching(source, condition):
    """Returns the ids of the rows that meet a condition, and how many rows the source has given."""
    rows = pa.concat_tables(blocks_of(source))
    return rows.filter(expression(condition).evaluate(rows))["id"].to_pylist(), len(rows)


def delta_with_mapped_columns(table, schema):
    table.create(schema, ["part"], configuration={"delta.columnMapping.mode": "name"})


def iceberg_with_transforms(table, schema):
    table.create(schema)
    with table.open().update_spec() as update:
        update.add_field("instant", transforms.DayTransform())
        update.add_field("Small", transforms.BucketTransform(3))
        update.add_field("select", transforms.TruncateTransform(1))


def partitioned(table, schema):
    table.create(schema, ["part", "flag", "day"])


@pytest.mark.parametrize(
    ("kind", "create", "writer"),
    [
        (Delta, partitioned, "library"),
        (Delta, partitioned, "mobula"),
        (Delta, delta_with_mapped_columns, "library"),
        (Iceberg, partitioned, "mobula"),
        (Iceberg, iceberg_with_transforms, "library"),
        (Lance, partitioned, "library"),
        (Lance, partitioned, "indexed"),
    ],
)
def test_random_filters_keep_every_matching_row(kind, create, writer, tmp_path):
    rng = random.Random(f"{kind.__name__} {create.__name__} {writer}")
    table = kind(tmp_path)
    parts = list(random_parts(rng))
    if create is delta_with_mapped_columns:  # deltalake cannot add a column to such a table.
        parts = parts[4:]
    create(table, parts[0].schema)
    for part in parts:
        if writer == "mobula":
            table.write(data.from_arrow(part))
        else:
            table.append(part)
    if kind is Lance:
        table.delete("id = 5 OR id = 22")
    for name in ("Small", "real", "select", "instant") if writer == "indexed" else ():
        table.open().create_scalar_index(name, "BTREE")
    written = pa.concat_tables(parts, promote_options="default").to_pylist()
    kept = [row for row in written if kind is not Lance or row["id"] not in (5, 22)]
    read = pa.concat_tables(blocks_of(source := table.read()._plan.source))
    assert repr(by_id(read.select(list(kept[0])).to_pylist())) == repr(kept)
    skipping = 0
    for _ in range(150):
        condition = random_condition(rng, 2)
        try:
            expected = read.filter(expression(condition).evaluate(read))["id"].to_pylist()
        except (TypeError, pa.ArrowInvalid):  # Arrow refuses this constant for the column.
            continue
        if (filtered := source.filtered(condition)) is not source:
            found, count = matching(filtered, condition)
            assert found == expected if source.repeatable else sorted(found) == sorted(expected), str(condition)
            skipping += count < len(read)
    assert skipping > 30


@pytest.mark.parametrize("kind", [Delta, Iceberg, Lance])
def test_a_plan_reads_only_the_files_and_columns_that_it_needs(kind, tmp_path):
    table = filled(kind(tmp_path), numbers(1, 2, text=["a", "b"]))
    (first,) = [path for path in tmp_path.rglob("*") if path.suffix in (".parquet", ".lance")]
    table.append(numbers(3, 4, text=["c", "d"], late=[True, False]))
    source = table.read()._plan.source
    assert [block.column_names for block in blocks_of(source.narrowed(["late"]))] == [["late"]] * 2
    assert sum(map(len, blocks_of(source.narrowed([])))) == table.read().count() == 4
    assert sorted(map(repr, table.read().select_columns("late").to_pandas()["late"])) == [
        "False",
        "None",
        "None",
        "True",
    ]
    nothing = table.read().filter(expr=col("id") > 9)
    assert (nothing.count(), list(nothing.to_pandas())) == (0, ["id", "text", "late"])
    if kind is not Lance:  # Lance has no statistics for a whole fragment.
        first.unlink()
    assert table.read().filter(expr=col("id") > 3).select_columns("text").take_all() == [{"text": "d"}]
    assert sum(map(len, blocks_of(source.filtered(Comparison("id", ">", 2))))) == 2


def test_delta_allows_for_times_that_a_writer_has_cut_to_milliseconds(tmp_path):
    table = filled(Delta(tmp_path), numbers(1, at=pa.array([TIMES[1]], pa.timestamp("us", "UTC"))))
    log = table.path / "_delta_log" / f"{1:020}.json"
    actions = [json.loads(line) for line in log.read_text().splitlines()]
    (added,) = [action["add"] for action in actions if "add" in action]
    cut = {"at": "2024-03-01T23:59:59.000Z"}
    added["stats"] = json.dumps({"numRecords": 1, "minValues": cut, "maxValues": cut})
    log.write_text("\n".join(map(json.dumps, actions)))
    condition = Comparison("at", ">", TIMES[0].replace(microsecond=1, tzinfo=datetime.UTC))
    assert matching(table.read()._plan.source.filtered(condition), condition) == ([1], 1)


def test_lance_compares_instants_in_a_column_of_any_zone(tmp_path):
    times = [each.replace(tzinfo=datetime.UTC) for each in TIMES]
    table = filled(Lance(tmp_path), numbers(*range(6), at=pa.array(times, pa.timestamp("us", "Asia/Tokyo"))))
    condition = Comparison("at", "==", times[1].astimezone(BERLIN))
    assert matching(table.read()._plan.source.filtered(condition), condition)[0] == [1]


def test_iceberg_filters_follow_renamed_and_widened_columns(tmp_path):
    table = filled(Iceberg(tmp_path), numbers(1, a=[1], b=[2], real=pa.array([0.1], pa.float32())))
    before = table.open().current_snapshot().snapshot_id
    for old, new in ("a", "spare"), ("b", "a"), ("spare", "b"):
        with table.open().update_schema() as update:
            update.rename_column(old, new)
    with table.open().update_schema() as update:
        update.update_column("real", types.DoubleType())
    for options, condition in [
        ({}, Comparison("a", "==", 2)),
        ({"snapshot_id": before}, Comparison("a", "==", 1)),
        ({}, Comparison("real", ">", 0.1)),
    ]:
        assert matching(table.read(**options)._plan.source.filtered(condition), condition) == ([1], 1)


def test_a_limit_of_a_scan_comes_before_the_filter_of_the_plan(tmp_path):
    rows = numbers(*range(10))
    iceberg = filled(Iceberg(tmp_path), rows).read(scan_kwargs={"limit": 3})
    lance = filled(Lance(tmp_path), rows).read(scanner_options={"limit": 3})
    assert [ids(each.filter(expr=col("id") > 1).take_all()) for each in (iceberg, lance)] == [[2], [2]]
