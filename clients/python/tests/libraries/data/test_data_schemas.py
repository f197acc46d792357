"""A dataset has one schema, and what a reader gives does not depend on where its files and blocks begin."""

import csv as python_csv
import datetime
import decimal
import io
import json
import random
from itertools import pairwise

import arrow_values
import pyarrow as pa
import pyarrow.json
import pyarrow.parquet as pq
import pytest
from pyarrow import csv

import mobula
from mobula import data
from mobula.data._blocks import formats, tables, unify
from mobula.data._io import inference
from mobula.data._io import text as text_files
from mobula.data._io.csv import CsvFormat
from mobula.data._io.json import JsonFormat
from mobula.data._io.paths import File
from mobula.data.expressions import col

pytestmark = pytest.mark.usefixtures("node")

SEEDS = [
    pytest.param(range(30), id="few"),
    *(pytest.param(range(n, n + 200), id=f"from {n}", marks=pytest.mark.long) for n in range(30, 1000, 200)),
]

CELLS = [
    ["0", "1"],
    ["7", "-12", "300"],
    ["2.5", "-0.125", "1e3"],
    ["true", "False"],
    ["", "NA"],
    ["2024-01-02", "1999-12-31"],
    ["9999-12-31"],
    ["2024-01-02 03:04:05"],
    ["2024-01-02T03:04:05.678"],
    ["2024-01-02 03:04:05Z"],
    ["2024-01-02 03:04:05.5+01:00"],
    ["10:30:00"],
    ["9007199254740993"],
    ["89014103211118510721"],
    ["1e300"],
    ["0x1F"],
    ["007"],
    ["1,5", "20,25"],
    ["1,500"],
    ["1.500"],
    ["plain", "Zoë", 'a "quoted" word', "two\nlines", "a,b;c", "\ufeffmark"],
]
VALUES = [
    [None],
    [1, -5],
    [2.5, 1e300],
    [True],
    [2**53 + 1],
    [2**64 + 1],
    ["text", "Zoë\n}\n{"],
    ["2024-01-02T03:04:05"],
    ["2024-01-02T03:04:05.005"],
    [[], [None, None]],
    [[None, 1], [2]],
    [[0.5]],
    [["2024-01-02"]],
    [{"x": 1}, {"y": None}],
    [{"x": 0.5, "z": [None, None]}],
    [{"x": 2**60}],
    [[None, {"x": "a"}]],
]


def random_columns(rng, kinds, rows):
    """Returns columns that each have values of up to three kinds, in runs, so that a file or a block often sees only
    one kind.
    """
    chosen = {name: rng.sample(kinds, rng.randint(1, 3)) for name in "abcd"}
    return {
        name: [rng.choice(kind) for kind in sorted(rng.choices(some, k=rows), key=some.index)]
        for name, some in chosen.items()
    }


def random_cuts(rng, rows):
    bounds = [0, *sorted(rng.sample(range(1, len(rows)), rng.randint(1, 4))), len(rows)]
    return [rows[start:stop] for start, stop in pairwise(bounds)]


class InMemory:
    """Opens a text as if it were a file."""

    file = File(None, "memory", 0)

    def __init__(self, text):
        self._data = text.encode()

    def __call__(self):
        return pa.BufferReader(self._data)


def read_directly(file_format, texts):
    """Reads files as the tasks of a dataset do, with a first pass for each file. Returns the schema and the rows."""
    files = list(map(InMemory, texts))
    inferred = inference.Inferred(file_format.no_findings())
    for file in files:
        inferred = inferred.merged(inference.infer(file_format, [file]))
    blocks = [block for file in files for block in inference.read(file_format, inferred, file)]
    assert inferred.is_complete and all(block.schema == blocks[0].schema for block in blocks)
    for block in blocks:
        block.validate(full=True)
    return blocks[0].schema, [row for block in blocks for row in formats.to_rows(block)]


def csv_text(rows, **dialect):
    text = io.StringIO()
    python_csv.writer(text, **dialect).writerows([list("abcd"), *rows])
    return text.getvalue()


@pytest.mark.long
@pytest.mark.parametrize("seeds", SEEDS)
def test_csv_does_not_depend_on_files_or_block_size(seeds):
    for seed in seeds:
        rng = random.Random(seed)
        cells = random_columns(rng, CELLS, 12)
        rows = list(zip(*cells.values(), strict=True))
        dialect = {
            "delimiter": rng.choice(",;\t"),
            "lineterminator": rng.choice(["\n", "\r\n"]),
            "quoting": rng.choice([0, python_csv.QUOTE_ALL]),
        }
        schema, whole = read_directly(CsvFormat(), [csv_text(rows, **dialect)])
        for block_size, pieces in (1, [rows]), (100, [rows]), (1 << 20, random_cuts(rng, rows)):
            file_format = CsvFormat(csv.ReadOptions(block_size=block_size))
            assert read_directly(file_format, [csv_text(piece, **dialect) for piece in pieces]) == (schema, whole), seed
        for name, texts in cells.items():
            for text, row in zip(texts, whole, strict=True):
                if schema.field(name).type == pa.string():
                    assert row[name] == text, seed
                elif text.isdigit() and not isinstance(row[name], bool):
                    assert row[name] == int(text), seed


def as_json(value):
    """Returns a value in a form in which a time equals its text, and a key that is missing equals a null."""
    if isinstance(value, dict):
        return {key: as_json(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return list(map(as_json, value))
    return value.isoformat().removesuffix("T00:00:00") if isinstance(value, datetime.datetime) else value


@pytest.mark.long
@pytest.mark.parametrize("seeds", SEEDS)
def test_json_does_not_depend_on_files_or_block_size(seeds):
    forms = [
        lambda rows: "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows),
        lambda rows: "\n".join(json.dumps(row, indent=1) for row in rows),
        json.dumps,
    ]
    for seed in seeds:
        rng = random.Random(seed)
        values = random_columns(rng, VALUES, 12)
        rows = [{"n": n, **{name: each[n] for name, each in values.items() if each[n] is not None}} for n in range(12)]
        form = rng.choice(forms)
        schema, whole = read_directly(JsonFormat(), [form(rows)])
        assert as_json(whole) == as_json(rows), seed
        for block_size, pieces in (1, [rows]), (200, [rows]), (1 << 20, random_cuts(rng, rows)):
            file_format = JsonFormat(read_options=pyarrow.json.ReadOptions(block_size=block_size))
            assert read_directly(file_format, map(form, pieces)) == (schema, whole), seed


@pytest.mark.parametrize(
    ("cells", "kind"),
    [
        (["", "NA"], pa.null()),
        (["", "1"], pa.int64()),
        (["1", "true"], pa.bool_()),
        (["2", "true"], pa.string()),
        (["3", "2.5"], pa.float64()),
        (["1e300", "2"], pa.float64()),
        (["9007199254740993", "1"], pa.int64()),
        (["9007199254740993", "0.5"], pa.string()),
        (["1", "-89014103211118510720"], pa.string()),
        (["1", "0xFFFFFFFFFFFFFFFF"], pa.string()),
        (["-1", "0x1F"], pa.int64()),
        (["10001", "007"], pa.int64()),
        (["10001", '"007"'], pa.string()),
        (["2024-01-02", "2024-01-02 03:04:05.5"], pa.timestamp("ns")),
        (["9999-12-31", "2024-01-02 03:04:05.5"], pa.string()),
        (["2024-01-02 03:04:05", "2024-01-02 03:04:05Z"], pa.string()),
        (["1", "1,500", "2,5"], pa.float64()),
        (["1.5", "2,5"], pa.string()),
    ],
)
def test_the_type_of_a_csv_column(cells, kind):
    for texts in [f"v;n\n{cell};1\n" for cell in cells], ["v;n\n" + "".join(f"{cell};1\n" for cell in cells)]:
        assert read_directly(CsvFormat(), texts)[0].field("v").type == kind


MIXED = [
    {
        "id": 2**53 + 1 + n,
        "price": 3 if n < 39 else 2.5,
        "code": str(10 + n) if n % 7 else f"K{n}",
        "tip": 1 if n > 30 else None,
    }
    for n in range(40)
]


@pytest.mark.parametrize("kind", ["csv", "json", "parquet"])
def test_a_dataset_reads_back_what_it_wrote_in_any_blocks(kind, tmp_path):
    # Every block of the function has the narrowest types for its own rows.
    rows = data.range(40, override_num_blocks=20).map(lambda row, mixed=MIXED: mixed[row["id"]])
    getattr(rows, f"write_{kind}")(tmp_path)
    for blocks in None, 1, 7:
        read = getattr(data, f"read_{kind}")(tmp_path, override_num_blocks=blocks)
        assert read.schema().types == [pa.int64(), pa.float64(), pa.string(), pa.int64()]
        assert read.with_column("half", col("price") / 2).take_all() == [
            {**row, "half": row["price"] / 2} for row in MIXED
        ]


def test_parquet_keeps_the_values_of_every_type_in_any_files_and_blocks(tmp_path):
    unwritable = ("month_day_nano_interval", "run_end_encoded", "sparse_union", "dense_union", "Python objects")
    kinds = [kind for kind in arrow_values.TYPES if not str(kind).startswith(unwritable)]
    table = pa.table({str(kind): arrow_values.random_column(kind, 1, 8, 0.3) for kind in kinds})
    data.from_arrow(table).write_parquet(tmp_path, max_rows_per_file=3, row_group_size=2)
    for blocks in 1, 5:
        pieces = mobula.get(data.read_parquet(tmp_path, override_num_blocks=blocks).to_arrow_refs())
        assert all(piece.schema == pieces[0].schema for piece in pieces)
        for name, values in zip(table.column_names, pa.concat_tables(pieces).columns, strict=True):
            assert arrow_values.exactly(values)[1] == arrow_values.exactly(table[name])[1], name


@pytest.mark.parametrize("chunk_bytes", [1, 7, 1 << 20])
def test_lines_do_not_depend_on_block_size(chunk_bytes, monkeypatch):
    monkeypatch.setattr(text_files, "CHUNK", chunk_bytes)
    blocks = text_files.read_lines(None, False, InMemory("Zoë\r\n\r\nsecond line\rlast"))
    assert [line for block in blocks for line in block["text"].to_pylist()] == ["Zoë", "", "second line", "last"]


def test_write_csv_keeps_leading_zeros_and_rows_of_one_null(tmp_path):
    for name, values in {"codes": ["01067", "10115"], "numbers": [1, None, 3], "texts": ["a;b", "c;4", "d;5"]}.items():
        data.from_items(values, override_num_blocks=2).write_csv(tmp_path / name)
        assert [row["item"] for row in data.read_csv(tmp_path / name).take_all()] == values


def test_times_with_and_without_fractions_are_read_back_from_json(tmp_path):
    times = [datetime.datetime(2024, 1, 1, 0, 0, n, 0 if n % 3 else 5000) for n in range(6)]
    data.from_items(times).write_json(tmp_path)
    assert [row["item"] for row in data.read_json(tmp_path).take_all()] == [time.isoformat() for time in times]


def test_a_long_number_in_a_json_file_does_not_change_its_dates(tmp_path):
    (tmp_path / "a.json").write_text('{"id": 1, "at": "2024-01-02"}\n')
    (tmp_path / "b.json").write_text('{"id": 12345678901234567890123, "at": "2024-01-03"}\n')
    assert data.read_json(tmp_path).take_all() == [
        {"id": 1, "at": datetime.datetime(2024, 1, 2)},
        {"id": 12345678901234567890123, "at": datetime.datetime(2024, 1, 3)},
    ]


def test_a_field_that_only_some_json_files_have_is_null_in_the_others(tmp_path):
    (tmp_path / "monday.jsonl").write_text('{"fare": 10}\n{}\n')
    (tmp_path / "tuesday.jsonl").write_text('{"fare": 9, "tip": 3}\n{"fare": 7}\n')
    fares = data.read_json(tmp_path)
    assert (fares.columns(), fares.sum("tip"), fares.count()) == (["fare", "tip"], 3, 4)


def test_columns_of_csv_files_and_of_their_folders_are_matched_by_name(tmp_path):
    for name, text in {"a.csv": "low,high,year\n1,100,2023\n", "shop=x/year=2024/b.csv": "high,low\n200,2\n"}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    expected = [{"low": 1, "high": 100, "year": 2023, "shop": None}, {"low": 2, "high": 200, "year": 2024, "shop": "x"}]
    assert [list(row.items()) for row in data.read_csv(tmp_path).take_all()] == [list(row.items()) for row in expected]
    assert [row["shop"] for row in data.read_text(tmp_path, partitioning=data.Partitioning()).take_all()] == [
        None,
        None,
        "x",
        "x",
    ]


def test_the_last_row_of_a_large_csv_file_decides_the_types_of_all(tmp_path):
    (tmp_path / "a.csv").write_text(
        "price,card,note,filler\n" + f"3,1,,{'x' * 1000}\n" * 17_000 + "2.5,89014103211118510721,late,x\n"
    )
    prices = data.read_csv(tmp_path).drop_columns("filler")
    assert prices.take(1) == [{"price": 3.0, "card": "1", "note": ""}]
    assert "infer types" in prices.stats()
    assert prices.with_column("half", col("price") / 2).unique("half") == [1.25, 1.5]
    assert prices.unique("card") == ["1", "89014103211118510721"]
    assert "infer types" not in prices.stats()


@pytest.mark.parametrize(
    ("read", "first", "later"),
    [
        (data.read_csv, "v\n0.5\n", "v\n89014103211118510721\n"),
        (data.read_json, '{"v": 0.5}', '{"v": 9007199254740993}'),
    ],
)
def test_infer_bytes_limits_the_first_pass_and_a_later_misfit_is_an_error(read, first, later, tmp_path):
    (tmp_path / "a.json").write_text(first)
    (tmp_path / "b.json").write_text(later)
    limited = read(tmp_path, infer_bytes=1, override_num_blocks=1)
    assert limited.take(1) == [{"v": 0.5}]
    with pytest.raises(ValueError, match=r"b.json: column 'v' needs the type .* but is double .*infer_bytes"):
        limited.take_all()


@pytest.mark.parametrize(
    ("read", "first", "later"),
    [(data.read_csv, "a\n1\n", "a,b\n1,2\n"), (data.read_json, '{"a": 1}', '{"a": 1, "b": 2}')],
)
def test_a_column_that_is_added_after_the_first_run_is_not_dropped_silently(read, first, later, tmp_path):
    (tmp_path / "a.json").write_text(first)
    rows = read(tmp_path)
    assert rows.count() == 1
    (tmp_path / "a.json").write_text(later)
    with pytest.raises(ValueError, match=r"did not have in the first run|do not fit the schema"):
        rows.count()


def test_a_bad_file_fails_only_the_task_that_reads_it(tmp_path):
    for name, text in {"a.json": '{"v": 1}', "b.json": "{broken", "c.json": '{"v": 0.5}'}.items():
        (tmp_path / name).write_text(text)
    rows = data.read_json(tmp_path, override_num_blocks=3)
    rows.context.max_errored_blocks = 1
    assert repr(rows.take_all()) == "[{'v': 1.0}, {'v': 0.5}]"


def test_a_parquet_column_without_values_takes_the_type_of_the_other_files(tmp_path):
    pq.write_table(pa.table({"v": pa.array([None], pa.float64()), "s": [{"a": 1}]}), tmp_path / "a.parquet")
    pq.write_table(pa.table({"v": ["x"], "s": [{"b": "y", "a": 0.5}]}), tmp_path / "b.parquet")
    assert data.read_parquet(tmp_path).take_all() == [
        {"v": None, "s": {"a": 1.0, "b": None}},
        {"v": "x", "s": {"a": 0.5, "b": "y"}},
    ]


@pytest.mark.parametrize(
    ("first", "second", "kind"),
    [
        (pa.array([1], pa.int8()), pa.array([2**40]), pa.int64()),
        (pa.array([1]), pa.array([0.5], pa.float32()), pa.float64()),
        (pa.array([2**63 - 1]), pa.array([decimal.Decimal("0.25")]), pa.decimal128(22, 2)),
        (pa.array([None], pa.float64()), pa.array(["a"]), pa.string()),
        (pa.array(["a"]).dictionary_encode(), pa.array(["b"], pa.large_string()), pa.large_string()),
        (
            pa.array([0], pa.timestamp("s", "+01:00")),
            pa.array([1], pa.timestamp("us", "+02:00")),
            pa.timestamp("us", "UTC"),
        ),
        (pa.array([[1]]), pa.array([[0.5]]), pa.list_(pa.float64())),
    ],
)
def test_blocks_are_unified_without_changing_a_value(first, second, kind):
    for pieces in (first, second), (second, first):
        joined = tables.concat([pa.table({"v": piece}) for piece in pieces])
        assert (joined["v"].type, joined["v"].to_pylist()) == (
            kind,
            [value for piece in pieces for value in piece.to_pylist()],
        )


@pytest.mark.parametrize(
    ("first", "second"), [([2**53 + 1], [0.5]), ([1], ["a"]), ([[2**53 + 1]], [[0.5]]), ([True], [2])]
)
def test_blocks_that_no_type_holds_are_refused(first, second):
    with pytest.raises(ValueError, match="column 'v'"):
        unify.unified([pa.table({"v": first}), pa.table({"v": second})])


def test_categories_of_several_blocks_get_longer_codes():
    kind = pa.dictionary(pa.int8(), pa.string())
    blocks = [pa.table({"v": pa.array([str(n) for n in range(start, start + 100)], kind)}) for start in (0, 100)]
    assert tables.concat(blocks).combine_chunks()["v"].to_pylist() == [str(n) for n in range(200)]
    assert tables.concat([blocks[0], blocks[0]])["v"].type == kind
