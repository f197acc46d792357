"""A reader of files skips the columns, row groups and files that a query does not need, and no result changes."""

import functools
import math
import operator
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import duckdb
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
from pyarrow import fs

from mobula import data
from mobula.data._blocks import operations
from mobula.data._engine.conditions import AllOf, AnyOf, Comparison
from mobula.data._io import arrow_filters, parquet_footers
from mobula.data.expressions import col

SEEDS = [*range(2), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 30))]
BERLIN = ZoneInfo("Europe/Berlin")
NIGHT = datetime(2024, 10, 27, 0, 30)  # Berlin's clocks go back half an hour later, in UTC.
TIMES = [NIGHT + timedelta(minutes=20 * step) for step in range(6)]
LONG = "x" * 300  # DuckDB truncates such statistics, and Arrow leaves out much longer ones.
TEXTS = ["", "A", "a", "ab", LONG, LONG + "a", LONG + "b", "x" * 5000, "z", "ä", "😀"]
FLOATS = [-math.inf, -1.5, -0.0, 0.0, math.nan, 0.1, 1.0, math.nan, 2.0**24 + 2, math.inf]
DECIMALS = [Decimal(text) for text in ("-300.25", "-1.28", "-0.01", "0", "1.27", "1.28", "2", "999.99")]

# Each column has its values in order, the types that a file may give it, and further constants to compare it with.
COLUMNS = {
    "signed": ([-128, -1, 0, 1, 2, 127], [pa.int8(), pa.int32(), pa.int64()], [0.5, 1.0, 2**40, Decimal("1.5")]),
    "unsigned": ([0, 1, 2**31 - 1, 2**31, 2**32 - 1], [pa.uint32(), pa.int64()], [-1, 2.0**31]),
    "huge": ([0, 2**53 + 1, 2**63 - 1, 2**63, 2**64 - 1], [pa.uint64()], [2**53]),
    "widened": ([-3, 0, 1, 2**24 + 1], [pa.int64(), pa.float64()], [0.5, 2.0**24]),
    "single": (FLOATS, [pa.float32()], [1, 2**24 + 1]),
    "double": (FLOATS, [pa.float32(), pa.float64()], [0, 1]),
    "decimal": (DECIMALS, [pa.decimal128(5, 2), pa.decimal128(18, 4), pa.decimal128(30, 2)], [2, 1.28]),
    "text": (TEXTS, [pa.string(), pa.large_string(), pa.dictionary(pa.int32(), pa.string())], ["b", "x" * 256]),
    "ordered": (["small", "medium", "large"], [pa.dictionary(pa.int32(), pa.string(), ordered=True)], []),
    "bytes": ([b"", b"\0", b"\x7f", b"\x80", b"\xff" * 300], [pa.binary()], [b"\xff"]),
    "flag": ([False, True], [pa.bool_()], []),
    "day": ([date(1, 1, 1), date(1969, 12, 31), date(2024, 10, 27), date(9999, 12, 31)], [pa.date32()], [NIGHT]),
    "naive": (TIMES, [pa.timestamp(unit) for unit in ("s", "ms", "us", "ns")], [NIGHT.date()]),
    "zoned": (
        [time.replace(tzinfo=UTC) for time in TIMES],
        [pa.timestamp("ms", "Europe/Berlin"), pa.timestamp("ns", "UTC"), pa.timestamp("us", "+05:30")],
        [time.replace(tzinfo=UTC).astimezone(BERLIN) for time in TIMES],
    ),
    "a.b": ([1, 2, 3], [pa.int64()], []),
    "part": (["1", "2", "3"], [pa.string()], []),
}
COMPARE = {"==": operator.eq, "!=": operator.ne, "<": operator.lt, "<=": operator.le, ">": operator.gt}
COMPARE |= {">=": operator.ge}


def random_column(rng, name, rows):
    values, kinds, _ = COLUMNS[name]
    kind = rng.choice(kinds)
    chosen = []
    while len(chosen) < rows:  # Runs of neighbouring values give narrow statistics.
        start = rng.randrange(len(values))
        near = rng.choice([[None], [None, values[start]], values[start : start + 1], values[start : start + 2]])
        chosen += rng.choices(near, k=4)
    if name == "ordered":
        codes = pa.array([None if value is None else values.index(value) for value in chosen[:rows]], pa.int32())
        return pa.DictionaryArray.from_arrays(codes, values, ordered=True)
    column = pa.array(chosen[:rows]).cast(kind, safe=False) if name == "widened" else pa.array(chosen[:rows], kind)
    if pa.types.is_timestamp(kind) and kind.unit == "ns":
        return pc.add(column, pa.array(rng.choices([-1, 0, 1], k=rows), pa.duration("ns")))
    return column


def write_random_files(rng, folder):
    for number in range(5):
        rows = rng.choice([0, 4, 12, 12, 16])
        names = [name for name in COLUMNS if rng.random() < (0.2 if name == "part" else 0.85)]
        table = pa.table(
            {
                "row": pa.array(range(100 * number, 100 * number + rows), pa.int64()),
                "a": pa.array([{"b": 9}] * rows, pa.struct({"b": pa.int64()})),
                **{name: random_column(rng, name, rows) for name in names},
            }
        )
        file = folder / rng.choice(["", "part=1", "part=2", "part=__HIVE_DEFAULT_PARTITION__"]) / f"{number}.parquet"
        file.parent.mkdir(exist_ok=True)
        if rng.random() < 0.25:
            plain = table.drop_columns([name for name in names if name in ("ordered", "zoned")]).slice(0, 4)
            duckdb.from_arrow(plain).write_parquet(str(file))
        else:
            statistics = rng.choice([True, True, True, False, names[::2]])
            options = {"write_statistics": statistics, "store_decimal_as_integer": rng.random() < 0.5}
            pq.write_table(table, file, row_group_size=4, **options)


def random_condition(rng, names, depth=0):
    if depth < 2 and rng.random() < 0.25:
        return rng.choice([AllOf, AnyOf])(tuple(random_condition(rng, names, depth + 1) for _ in range(2)))
    name = rng.choice(names)
    values, _, others = COLUMNS[name]
    constants = [value for value in rng.choice([values, values, others or values]) if value == value]
    symbol = rng.choice([*COMPARE, "in", "is_null", "is_not_null"])
    if symbol.startswith("is_"):
        return Comparison(name, symbol)
    return Comparison(name, symbol, tuple(rng.choices(constants, k=2)) if symbol == "in" else rng.choice(constants))


def expression(condition, field, change=lambda built: built):
    """Builds an expression of Data from `col`, or one of Arrow from `pc.field`."""
    if not isinstance(condition, Comparison):
        combine = operator.and_ if isinstance(condition, AllOf) else operator.or_
        return change(functools.reduce(combine, (expression(each, field, change) for each in condition.conditions)))
    column = field(condition.column)
    if condition.operator in COMPARE:
        return change(COMPARE[condition.operator](column, condition.value))
    if condition.operator == "in":
        return change((column.is_in if field is col else column.isin)(list(condition.value)))
    return change(column.is_null() if condition.operator == "is_null" else ~column.is_null())


def source_of(dataset):
    return dataset._plan.source


def blocks_of(source):
    return [block for work, _ in source.pieces(2, 1 << 20) for block in work.make()]


def row_numbers(blocks):
    return [row for block in blocks for row in block["row"].to_pylist()]


@pytest.fixture(params=["by row groups", "by files"])
def read(request, tmp_path, monkeypatch):
    """Reads the temporary folder, in the second case as if it were a bucket with many files."""
    if request.param == "by row groups":
        return functools.partial(data.read_parquet, tmp_path)
    monkeypatch.setattr(parquet_footers, "_SAMPLED_ABOVE", 1)
    monkeypatch.setattr(parquet_footers, "_SAMPLE_FILES", 2)
    monkeypatch.setattr(parquet_footers, "evenly", lambda files, _: files[:1])
    remote = fs.SubTreeFileSystem(str(tmp_path.parent), fs.LocalFileSystem())
    return functools.partial(data.read_parquet, tmp_path.name, filesystem=remote)


@pytest.mark.parametrize("seed", SEEDS)
def test_skipping_changes_no_result(read, tmp_path, seed):
    rng = random.Random(seed)
    write_random_files(rng, tmp_path)
    source = source_of(read())
    blocks = blocks_of(source)
    names = [name for name in source.schema().names if name in COLUMNS]
    compared = narrower = 0
    for attempt in range(80):
        condition = random_condition(rng, names)
        is_arrow = attempt % 4 == 0
        try:
            if is_arrow:
                built = expression(condition, pc.field, lambda each: ~each if rng.random() < 0.3 else each)
                expected = row_numbers(block.filter(arrow_filters.fitted(built, block.schema)) for block in blocks)
            else:
                where = functools.partial(operations.where, expression(condition, col))
                expected = row_numbers(map(where, blocks))
        except (TypeError, ValueError, OverflowError, pa.ArrowException):
            continue  # Arrow cannot compare these types.
        if is_arrow:
            assert row_numbers(blocks_of(source_of(read(filter=built)).pruned(["row"]))) == expected, built
        else:
            kept = blocks_of(source.filtered(condition))
            assert row_numbers(map(where, kept)) == expected, condition
            assert kept and all(block.schema == source.schema() for block in kept)
            narrower += len(row_numbers(kept)) < len(row_numbers(blocks))
        compared += 1
    assert compared > 40 and (narrower > 10 or not blocks)


@pytest.mark.parametrize("name", [name for name in COLUMNS if name != "ordered"])
def test_the_statistics_of_each_type_skip_row_groups(tmp_path, name):
    values, kinds, _ = COLUMNS[name]
    for kind in kinds:
        column = pa.array([values[0], values[-1], None], kind)
        pq.write_table(pa.table({"row": [0, 1, 2], name: column}), tmp_path / "a.parquet", row_group_size=1)
        source = source_of(data.read_parquet(tmp_path))
        last = column[1].as_py()
        last = last.to_pydatetime() if hasattr(last, "to_pydatetime") else last
        assert row_numbers(blocks_of(source.filtered(Comparison(name, ">=", last)))) == [1]


@pytest.mark.parametrize(
    ("built", "columns", "condition"),
    [
        ((pc.field("a") > 1) & (pc.scalar("x") >= pc.field("b")), "ab", "(a > 1 and b <= 'x')"),
        (~((pc.field("a") == 1) | pc.field("b").is_null()), "ab", "(a != 1 and b is_not_null)"),
        (~(pc.field("a") < 1) & pc.field("b"), "ab", "b == True"),
        (pc.field("a").isin([1, None]), "a", "(a in (1,) or a is_null)"),
        (pc.field("a").is_null(nan_is_null=True) | (pc.field("b") > 1), "ab", "None"),
        (pc.field("a", "b") == 1, "ab", "None"),
        (pc.field("a") + 1 > pc.field("b"), "ab", "None"),
        (pc.field("a") != math.nan, "a", "None"),
        (pc.field("a\nb") == 1, None, "None"),
    ],
)
def test_a_filter_of_arrow_gives_its_columns_and_a_condition(built, columns, condition):
    found = arrow_filters.analyze(built)
    assert (found.columns, str(found.condition)) == (columns and set(columns), condition)


def destroy(file, group, column):
    """Overwrites the values of a column in a row group, so that reading them fails."""
    chunk = pq.read_metadata(file).row_group(group).column(column)
    with open(file, "r+b") as stream:
        stream.seek(chunk.dictionary_page_offset or chunk.data_page_offset)
        stream.write(b"\xff" * chunk.total_compressed_size)


@pytest.mark.usefixtures("node")
def test_the_filter_of_read_parquet_reads_only_what_it_needs(read, tmp_path):
    for year in 2023, 2024:
        (file := tmp_path / f"year={year}/a.parquet").parent.mkdir()
        pq.write_table(pa.table({"n": range(4), "day": range(4), "photo": [b"x"] * 4}), file, row_group_size=2)
        for group, column in [(0, 0), (0, 1), (0, 2), (1, 2), *([(1, 0), (1, 1)] if year == 2023 else [])]:
            destroy(file, group, column)
    recent = (pc.field("day") >= 3) & (pc.field("year") == "2024")
    assert read(columns=["n"], filter=recent, override_num_blocks=1).take_all() == [{"n": 3}]
    nothing = read(filter=pc.field("day") > 9)
    assert nothing.count() == 0 and nothing.materialize().columns() == ["n", "day", "photo", "year"]


def test_a_file_that_is_replaced_between_runs_is_skipped_by_its_new_statistics(tmp_path):
    pq.write_table(pa.table({"row": [1]}), tmp_path / "a.parquet")
    source = source_of(data.read_parquet(tmp_path, filter=pc.field("row") > 5))
    assert row_numbers(blocks_of(source)) == []
    pq.write_table(pa.table({"row": [7]}), tmp_path / "a.parquet")
    assert row_numbers(blocks_of(source)) == [7]


def test_a_folder_is_compared_in_the_type_of_a_given_schema(tmp_path):
    for month in 9, 10:
        (tmp_path / f"month={month}").mkdir()
        pq.write_table(pa.table({"row": [month]}), tmp_path / f"month={month}/a.parquet")
    source = source_of(data.read_parquet(tmp_path, schema=pa.schema({"row": pa.int64(), "month": pa.int32()})))
    assert row_numbers(blocks_of(source.filtered(Comparison("month", ">", 9)))) == [10]


def test_columns_that_the_optimizer_chooses_have_the_types_of_all_files(read, tmp_path):
    for number, price in enumerate([1, 1.5, 2]):
        pq.write_table(pa.table({"row": [number], "price": [price]}), tmp_path / f"{number}.parquet")
    assert {block["price"].type for block in blocks_of(source_of(read()).pruned(["price"]))} == {pa.float64()}


def test_the_rows_are_counted_without_reading_a_stored_column(tmp_path):
    (file := tmp_path / "year=2024/a.parquet").parent.mkdir()
    pq.write_table(pa.table({"photo": [b"x"] * 3}), file)
    destroy(file, 0, 0)
    (block,) = blocks_of(source_of(data.read_parquet(tmp_path)).pruned([]))
    assert block.to_pydict() == {"year": ["2024"] * 3}


@pytest.mark.parametrize(
    ("reader", "name", "text"),
    [(data.read_csv, "a.csv", "row,note\n{},x\n"), (data.read_json, "a.json", '{{"row": {}, "note": "x"}}\n')],
)
def test_text_tables_are_skipped_by_their_folders_and_narrowed(tmp_path, reader, name, text):
    for number, folder in enumerate(["shop=a", "shop=b/note=y", "other"]):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / name).write_text(text.format(number))
    source = source_of(reader(tmp_path))
    narrow = source.filtered(Comparison("shop", "==", "b")).pruned(["row", "shop"])
    # The program examines such small files itself.
    narrow.prepare(SimpleNamespace(bad_rows=SimpleNamespace(limit=0)), None)
    assert pa.concat_tables(blocks_of(narrow)).to_pydict() == {"row": [1], "shop": ["b"]}
    assert row_numbers(blocks_of(source.filtered(Comparison("shop", "is_null")))) == [2]
    # A column of the file goes before one of its folder.
    assert len(row_numbers(blocks_of(source.filtered(Comparison("note", "==", "x"))))) == 3
    (nothing,) = blocks_of(source.filtered(Comparison("shop", "==", "c")))
    assert nothing.shape == (0, 3)
    assert sum(map(len, blocks_of(source.pruned(["shop"])))) == sum(map(len, blocks_of(source.pruned([])))) == 3
    assert blocks_of(source.pruned(["unknown"]))[0].column_names == ["row", "note", "shop"]


def test_whole_files_are_skipped_by_their_folders(tmp_path):
    for label in "cat", "dog":
        (tmp_path / label).mkdir()
        (tmp_path / label / "a").write_text(label)
    source = source_of(data.read_binary_files(tmp_path, partitioning=data.Partitioning("dir", None, ["label"])))
    dogs = source.filtered(Comparison("label", "==", "dog"))
    assert [block["bytes"].to_pylist() for block in blocks_of(dogs)] == [[b"dog"]] and dogs.rows() == 1
    assert blocks_of(source.filtered(Comparison("label", "==", "cow")))[0].column_names == ["bytes", "label"]


@pytest.mark.usefixtures("node")
def test_a_filter_of_the_plan_reaches_the_files(tmp_path):
    file = tmp_path / "a.parquet"
    pq.write_table(pa.table({"n": range(4), "day": range(4), "photo": [b"x"] * 4}), file, row_group_size=2)
    for group, column in (0, 0), (0, 1), (0, 2), (1, 2):
        destroy(file, group, column)
    assert data.read_parquet(file).filter(col("day") >= 3).sum("n") == 3
