"""Files as people save them are read right or refused with the cause, and what is written can be read."""

import datetime
import gzip
import json
import sqlite3
from contextlib import closing

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
from PIL import Image
from pyarrow import csv, fs

from mobula import data
from mobula.data.datasource import BlockAccessor, BlockMetadata, PathPartitionFilter

pytestmark = pytest.mark.usefixtures("node")

ROWS = [{"name": "Zoë", "count": 1, "price": 2.5}, {"name": "Al", "count": 20, "price": 0.25}]
CSV = "name,count,price\nZoë,1,2.5\nAl,20,0.25\n"
LINES = "\n".join(json.dumps(row, ensure_ascii=False) for row in ROWS)


@pytest.fixture
def save(tmp_path):
    def save(name, contents):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(contents.encode() if isinstance(contents, str) else contents)
        return path

    return save


SAVED = {
    "marked.csv": CSV.encode("utf-8-sig"),
    "windows.csv": CSV.replace("\n", "\r\n"),
    "mac.csv": CSV.replace("\n", "\r"),
    "unicode text.csv": CSV.replace(",", "\t").encode("utf-16"),
    "european.csv": CSV.replace(",", ";").replace(".", ","),
    "hint.csv": "sep=|\n" + CSV.replace(",", "|"),
    "titled.csv": "Sales of May\n\n" + CSV,
    "titled sheet.csv": "Sales,,\n,,\n" + CSV,
    "commented.csv": "# made by a tool, version 2\n" + CSV,
    "blank lines.csv": "\n" + CSV.replace("\n", "\n\n") + "  \n",
    "packed.csv.gz": gzip.compress(CSV.encode()),
    "lines.json": (LINES + "\n\n").replace("\n", "\r\n").encode("utf-8-sig"),
    "array.json": json.dumps(ROWS, indent=2).encode("utf-16"),
    "objects.json": "".join(json.dumps(row, indent=2) for row in ROWS),
    "PACKED.JSON.GZ": gzip.compress(LINES.encode()),
}


@pytest.mark.parametrize("name", SAVED)
def test_the_same_rows_however_they_were_saved(name, save, tmp_path):
    save(name, SAVED[name])
    for other, contents in {".DS_Store": b"\0\1", "_SUCCESS": "ok", "empty.json": ""}.items():
        save(other, contents)
    assert (data.read_csv if ".csv" in name else data.read_json)(tmp_path).take_all() == ROWS


@pytest.mark.parametrize(
    ("text", "rows"),
    [
        ("tags\na|b\nc|d\ne|f\n", [{"tags": "a|b"}, {"tags": "c|d"}, {"tags": "e|f"}]),
        ('a,a\n"x\ny",1\n', [{"a": "x\ny", "a.1": 1}]),
        ("#,b\n1,2\n", [{"#": 1, "b": 2}]),
        (",b\n0,x\n", [{"": 0, "b": "x"}]),
        ("a;b\n1,500;x\n", [{"a": "1,500", "b": "x"}]),
        ("a;b\n1.500;1.234,5\n", [{"a": "1.500", "b": "1.234,5"}]),
        ("a,b", []),
    ],
)
def test_what_only_looks_like_another_layout_is_left_alone(text, rows, save):
    assert data.read_csv(save("a.csv", text)).take_all() == rows


@pytest.mark.parametrize(
    ("read", "contents", "words"),
    [
        (data.read_csv, CSV.encode("cp1252"), 'is not UTF-8: .*encoding="cp1252"'),
        (data.read_csv, CSV + "Bo,1\n", "line 4: Expected 3 columns, got 2: Bo,1"),
        (data.read_csv, b"PK\x03\x04....", "Excel workbook"),
        (data.read_json, LINES + "\n{'a': 1}", "line 3, column 2 is not valid JSON"),
        (data.read_json, "[1, 2]", "rows must be JSON objects"),
        (data.read_parquet, CSV, "not a parquet file"),
        (data.read_images, CSV, "not an image"),
    ],
)
def test_a_bad_file_is_named_with_the_cause(read, contents, words, save):
    with pytest.raises(ValueError, match=f"cannot read .*/bad: .*{words}"):
        read(save("bad", contents)).take_all()


def test_options_go_before_what_a_file_shows(save):
    assert (
        data.read_csv(save("a", CSV.replace(",", " ").encode("cp1252")), encoding="cp1252", delimiter=" ").take_all()
        == ROWS
    )
    options = {
        "read_options": csv.ReadOptions(column_names=["zip", "n"]),
        "parse_options": csv.ParseOptions(delimiter=":", invalid_row_handler=lambda row: "skip"),
        "convert_options": csv.ConvertOptions(column_types={"zip": pa.string()}),
    }
    assert data.read_csv(save("b", "01067:1\nbad\n"), **options).take_all() == [{"zip": "01067", "n": 1}]


def test_a_row_may_be_longer_than_a_chunk(save):
    text = "x" * 5_000_000
    assert data.read_csv(save("a.csv", f"n,t\n1,{text}\n")).take_all() == [{"n": 1, "t": text}]
    assert data.read_json(save("a.json", (json.dumps({"t": text}) + "\n") * 2)).take_all() == [{"t": text}] * 2


def test_json_keeps_mixed_values_and_long_integers(save):
    for values in [1, "a"], [2**64 + 1, 1]:
        rows = [{"v": value} for value in values]
        assert data.read_json(save("a.json", "\n".join(map(json.dumps, rows)))).take_all() == rows


def test_which_files_are_read(save, tmp_path):
    paths = [str(save(f"year={year}/a.txt", f"{year}\r\n")) for year in range(2020, 2028)]
    assert data.read_text(tmp_path / "*" / "*.txt").input_files() == paths
    assert data.read_text([f"file://{paths[0]}", "missing"], ignore_missing_paths=True).take_all() == [{"text": "2020"}]
    chosen = PathPartitionFilter.of(lambda values: values["year"] == "2021")
    typed = data.read_text(
        tmp_path, partitioning=data.Partitioning("hive", field_types={"year": int}), partition_filter=chosen
    )
    assert typed.take_all() == [{"text": "2021", "year": 2021}]
    shuffled = data.read_text(tmp_path, shuffle=data.FileShuffleConfig(seed=1), include_paths=True)
    first, second = ([row["path"] for row in shuffled.take_all()] for _ in range(2))
    assert first != second and sorted(first) == paths
    with pytest.raises(ValueError, match=r"no files to read .* that end in parquet"):
        data.read_parquet(tmp_path)


def test_one_file_is_cut_for_several_tasks(save):
    path = save("a.txt", "line\n" * 100)
    assert data.read_text(path).map_batches(lambda batch: {"n": [len(batch["text"])]}).count() >= 4
    assert data.read_text(path, override_num_blocks=3).materialize().num_blocks() == 3


def test_parquet_files_of_different_schemas_are_read_as_one(tmp_path):
    pq.write_table(pa.table({"n": pa.array(range(100), pa.int32())}), tmp_path / "a.parquet", row_group_size=7)
    pd.DataFrame({"k": pd.Categorical(["x"]), "n": [0.5]}).to_parquet(tmp_path / "b.parquet")
    both = data.read_parquet(tmp_path)
    assert (both.count(), both.columns(), both.stats()) == (101, ["n", "k"], "")
    assert both.take_all() == [*({"n": n, "k": None} for n in range(100)), {"n": 0.5, "k": "x"}]
    assert both.unique("k") == ["x", None]
    assert data.read_parquet(tmp_path, columns=["k"], filter=pc.field("n") < 1).take_all() == [{"k": None}, {"k": "x"}]
    pq.write_table(pa.table({"n": ["one"]}), tmp_path / "c.parquet")
    with pytest.raises(ValueError, match=r"'n' is string in .*c.parquet, but double"):
        data.read_parquet(tmp_path)


def test_images_of_any_size_with_their_folders_as_labels(tmp_path, save):
    for name, mode, size in [("cat/1.JPG", "L", (4, 2)), ("dog/2.png", "RGBA", (3, 5))]:
        Image.new(mode, size).save(save(name, ""))
    save("cat/notes.txt", "no image")
    images = data.read_images(tmp_path, partitioning=data.Partitioning("dir", tmp_path, ["label"]))
    for blocks in 1, 2:
        images.repartition(blocks).write_parquet(tmp_path / "out", mode="overwrite")
        assert [(row["image"].shape, row["label"]) for row in data.read_parquet(tmp_path / "out").take_all()] == [
            ((2, 4), "cat"),
            ((5, 3, 4), "dog"),
        ]
    assert data.read_images(tmp_path, size=(6, 8), mode="RGB").take_batch()["image"].shape == (2, 6, 8, 3)


@pytest.mark.parametrize("local", [True, False])
def test_modes_and_a_failed_write(local, tmp_path):
    where = (
        {"path": tmp_path / "out"}
        if local
        else {"path": "out", "filesystem": fs.SubTreeFileSystem(str(tmp_path), fs.LocalFileSystem())}
    )

    def written():
        return [row["id"] for row in data.read_parquet(where["path"], filesystem=where.get("filesystem")).take_all()]

    data.range(3).write_parquet(**where)
    data.range(2).write_parquet(**where)
    data.range(9).write_parquet(**where, mode="ignore")
    with pytest.raises(ValueError, match="already has files"):
        data.range(9).write_parquet(**where, mode=data.SaveMode.ERROR)
    with pytest.raises(ZeroDivisionError):
        data.from_items([1, 0]).map(lambda row: {"id": 1 // row["item"]}, concurrency=1).write_parquet(
            **where, mode="overwrite"
        )
    assert written() == [0, 1, 2, 0, 1]
    data.read_parquet(tmp_path / "out").filter("id > 0").write_parquet(**where, mode="overwrite")
    assert written() == [1, 2, 1]


def test_rows_of_files(tmp_path):
    def lengths(plan, **options):
        plan.write_csv(tmp_path, mode="overwrite", write_options=csv.WriteOptions(delimiter=";"), **options)
        return [len(pd.read_csv(path, sep=";")["b"]) for path in sorted(tmp_path.iterdir())]

    rows = data.from_items([{"a": n, "b": n} for n in range(10)])
    assert lengths(rows, min_rows_per_file=4) == [4, 4, 2]
    assert lengths(rows.repartition(1), max_rows_per_file=6) == [6, 4]
    assert lengths(rows.repartition(1), arrow_open_stream_args={"compression": "gzip"}) == [10]


def test_any_text_names_a_partition(tmp_path):
    rows = [{"n": n, "k": k} for n, k in enumerate(["a/b", "..", "x=1 %", None, "", *map(str, range(70))])]
    data.from_items(rows, override_num_blocks=1).write_parquet(tmp_path, partition_cols=["k"])
    assert data.read_parquet(tmp_path).sort("n").take_all() == rows


def test_what_a_format_cannot_hold(tmp_path):
    rows = data.from_items(
        [{"t": np.array([1, np.nan]), "day": datetime.date(2024, 1, 2), "x": float("inf"), "b": b"a"}]
    )
    rows.write_json(tmp_path)
    assert [path.read_text() for path in tmp_path.iterdir()] == [
        '{"t":[1.0,null],"day":"2024-01-02","x":null,"b":"YQ=="}\n'
    ]
    with pytest.raises(ValueError, match=r"column 't' .* CSV cannot hold"):
        rows.write_csv(tmp_path)
    with pytest.raises(ValueError, match="column 'item' has Python objects"):
        data.from_items([object()]).write_parquet(tmp_path)


def test_a_database(tmp_path):
    def connect():
        return sqlite3.connect(tmp_path / "shop.db")

    with closing(connect()) as connection:
        connection.execute("CREATE TABLE sales (name, count, price)")
    data.from_items(ROWS).write_sql("INSERT INTO sales VALUES (?, ?, ?)", connect, concurrency=1)
    assert data.read_sql("SELECT * FROM sales WHERE count > ?", connect, sql_params=[0]).take_all() == ROWS


def test_a_source_and_a_sink_of_ones_own():
    class Squares(data.Datasource):
        def get_read_tasks(self, parallelism):
            return [
                data.ReadTask(lambda n=n: [pd.DataFrame({"x": [n * n]})], BlockMetadata(1, None))
                for n in range(parallelism)
            ]

    class Collect(data.Datasink):
        def write(self, blocks, ctx):
            return ctx.task_idx, [row["x"] for block in blocks for row in BlockAccessor.for_block(block).iter_rows()]

        def on_write_complete(self, write_result):
            self.result = write_result

    sink = Collect()
    data.read_datasource(Squares(), override_num_blocks=3).write_datasink(sink)
    assert (sink.result.num_rows, sink.result.write_returns) == (3, [(0, [0]), (1, [1]), (2, [4])])


def test_a_file_format_of_ones_own(tmp_path):
    class Writer(data.RowBasedFileDatasink):
        def write_row_to_file(self, row, file):
            file.write(b"|" * row["id"])

    class Reader(data.FileBasedDatasource):
        def _read_stream(self, f, path):
            yield {"id": [len(f.readall())], "kind": [path.rpartition(".")[2]]}

    sink = Writer(tmp_path, file_format="tally")
    for _ in range(2):
        data.range(3, override_num_blocks=1).write_datasink(sink)
    assert data.read_datasource(Reader(tmp_path)).take_all() == [{"id": n, "kind": "tally"} for n in range(3)] * 2


def test_tensors_that_ray_wrote_have_their_shape(tmp_path):
    metadata = {"ARROW:extension:name": "ray.data.arrow_tensor_v2", "ARROW:extension:metadata": "[2, 2]"}
    schema = pa.schema([pa.field("data", pa.large_list(pa.int64()), metadata=metadata)])
    pq.write_table(pa.table({"data": [[0, 1, 2, 3]]}, schema), tmp_path / "a.parquet")
    assert data.read_parquet(tmp_path).take_batch()["data"].tolist() == [[[0, 1], [2, 3]]]


def test_a_sum_shows_the_cell_that_made_its_column_text(save):
    with pytest.raises(TypeError, match="column 'price' is of type string and has '#DIV/0!'"):
        data.read_csv(save("a.csv", CSV + "Bo,1,#DIV/0!\n")).sum("price")


def test_ids_that_are_too_long_for_an_integer_stay_apart(save):
    rows = data.read_csv(save("ids.csv", "id,n\n12345678901234567891,1\n12345678901234567892,2\n")).take_all()
    assert rows == [{"id": "12345678901234567891", "n": 1}, {"id": "12345678901234567892", "n": 2}]


def test_a_header_that_is_a_guess_is_told(save):
    with pytest.warns(
        UserWarning, match=r"takes \['name', 'count', 'price'\] for the header, and leaves out \['Sales'\]"
    ):
        assert data.read_csv(save("a.csv", f"Sales\n{CSV}")).take_all() == ROWS


@pytest.mark.parametrize("mark", ";|")
def test_one_column_keeps_its_header_and_all_its_rows(mark, save):
    values = [f"red{mark}blue", f"green{mark}4", f"small{mark}12"]
    with pytest.warns(UserWarning, match="reads one column named 'tags'.*skip_rows"):
        assert data.read_csv(save("a.csv", "\n".join(["", "tags", *values]))).take_all() == [
            {"tags": value} for value in values
        ]


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("Sales\n\nname\nAl\n", "one column named 'Sales'.*skip_rows"),
        ("# exported today\nname\nAl\n", "one column named '# exported today'.*skip_rows"),
        ("name,n\nAl,1\nTotal,1\n\n", "last row of .*a.csv begins with Total"),
        ("name;n\nAl;1.500\nBo;20\n", "1.500 in column 'n' as 1.5.*decimal_point"),
    ],
)
def test_a_valid_csv_file_that_may_mean_something_else_gives_a_warning(text, words, save):
    with pytest.warns(UserWarning, match=words):
        assert data.read_csv(save("a.csv", text)).count() == 2


NO_HEADER = {"read_options": csv.ReadOptions(autogenerate_column_names=True)}
PEOPLE = "Name (last, first)\tPlace (town, country)\nBerg, Anna\tOslo, Norway\n"


@pytest.mark.parametrize(
    ("name", "text", "options", "rows"),
    [
        ("a.csv", "1,5;20,25\n3,5;21,75\n", NO_HEADER, [[1.5, 20.25], [3.5, 21.75]]),
        ("a.csv", "1,5;20,25\n", {"read_options": csv.ReadOptions(column_names=["x", "y"])}, [[1.5, 20.25]]),
        (
            "a.csv",
            "red;blue\ngreen;4\n",
            {"read_options": csv.ReadOptions(column_names=["tags"])},
            [["red;blue"], ["green;4"]],
        ),
        ("a.csv", "1,a|b\n2,c|d\n", NO_HEADER, [[1, "a|b"], [2, "c|d"]]),
        ("a.csv", "Sales,\n,\nname,price\nAl,2\n", {}, [["Al", 2]]),
        ("a.csv", "name,\nAl,x\n\nBo,y\n", {}, [["Al", "x"], ["Bo", "y"]]),
        ("a.tsv", "\t\n1\t2\n", NO_HEADER, [[None, None], [1, 2]]),
        ("a.csv", 'v\n""\n1\n2\n', {}, [[None], [1], [2]]),
        ("a.csv", "sep=;\n1;2\n", NO_HEADER, [[1, 2]]),
        ("a.csv", "name;price, net\nx;2,5\n", {}, [["x", 2.5]]),
        ("a.tsv", PEOPLE, {}, [["Berg, Anna", "Oslo, Norway"]]),
        ("a.txt", PEOPLE, {}, [["Berg, Anna", "Oslo, Norway"]]),
        ("a.csv", PEOPLE.replace("\t", ";"), {}, [["Berg, Anna", "Oslo, Norway"]]),
        ("a.tsv", "a,b\n1,2\n", {}, [[1, 2]]),
        ("a.csv", '"a";"b,c"\n"x";"y,z"\n', {}, [["x", "y,z"]]),
        ("a.csv", "this|that\nx\ny\n", {}, [["x"], ["y"]]),
        ("a.csv", 'size,n\n5" disk,1\n"Best" of all,2\n', {}, [['5" disk', 1], ["Best of all", 2]]),
        ("a.csv", 'a,b\n"open,1\n', {"parse_options": csv.ParseOptions(quote_char=False)}, [['"open', 1]]),
        ("a.csv", 'a,b\n"x\\"\ny",1\\,5\n', {"parse_options": csv.ParseOptions(escape_char="\\")}, [['x"\ny', "1,5"]]),
        (
            "a.csv",
            'junk"\na,b\n"m\nm",kg\n1,2',
            {"read_options": csv.ReadOptions(skip_rows=1, skip_rows_after_names=1, block_size=1)},
            [[1, 2]],
        ),
        (
            "a.csv",
            "a,b\n1,2\n",
            {"convert_options": csv.ConvertOptions(include_columns=["c", "a"], include_missing_columns=True)},
            [[None, 1]],
        ),
    ],
)
def test_the_layout_of_a_csv_file(name, text, options, rows, save):
    assert [list(row.values()) for row in data.read_csv(save(name, text), **options).take_all()] == rows


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('id,review\n1,fine\n2,"Best of the year\n3,fine\n', "line 3 has a quote .*not closed(.|\n)*quote_char=False"),
        ('id,review\n1,"Best\n2,fine\n3,"so so"\n4,fine\n', "line 2 has a quote .*not closed"),
        ('id,"review\n1,fine\n', "line 1 has a quote .*not closed"),
        ("```csv\nname\nAl\n```\n", "code block of Markdown"),
        ("a,b;c\nx,y;z\n", "delimiter is ambiguous.*delimiter=','"),
        ("tags\nred,blue\ngreen,4\n", "header is ambiguous.*skip_rows.*delimiter="),
        ('a,b\n"x\ny",1\n\n2\n', "line 5: Expected 2 columns, got 1(.|\n)*invalid_row_handler"),
    ],
)
def test_an_ambiguous_csv_file_is_refused_with_the_cause_and_the_option(text, words, save):
    for block_size in 1, 1 << 20:
        with pytest.raises(ValueError, match=f"a.csv: .*{words}"):
            data.read_csv(save("a.csv", text), read_options=csv.ReadOptions(block_size=block_size)).count()


def test_quotes_are_checked_throughout_a_long_file(save):
    lines = [f'{n},"say ""{n}"",\nplease"\n' for n in range(2000)]
    options = {"read_options": csv.ReadOptions(block_size=5000)}
    rows = data.read_csv(save("a.csv", "".join(["n,text\n", *lines])), **options).take_all()
    assert rows == [{"n": n, "text": f'say "{n}",\nplease'} for n in range(2000)]
    with pytest.raises(ValueError, match="line 3002 has a quote"):
        data.read_csv(
            save("a.csv", "".join(["n,text\n", *lines[:1500], '0,"open\n', *lines[1500:]])), **options
        ).count()


def swapping(count):
    """Returns rows that have their columns in another order in every other block."""
    return data.range(count, override_num_blocks=count).map(
        lambda row: {"high": 9, "low": 1} if row["id"] % 2 else {"low": 1, "high": 9}
    )


@pytest.mark.parametrize("statement", ["t VALUES (?, ?)", "t (high, low) VALUES (:high, :low) -- :not_a_name"])
def test_write_sql_does_not_swap_columns(statement, tmp_path):
    def connect():
        return sqlite3.connect(tmp_path / "shop.db")

    with closing(connect()) as connection:
        connection.execute("CREATE TABLE t (low, high)")
        swapping(4).union(data.from_items([{"high": 9}])).write_sql(f"INSERT INTO {statement}", connect, concurrency=1)
        assert connection.execute("SELECT low, high FROM t").fetchall() == [(1, 9)] * 4 + [(None, 9)]
        with pytest.raises(ValueError, match="column 'other' appears only after the first rows"):
            swapping(1).union(data.from_items([{"low": 1, "other": 5}])).write_sql(
                f"INSERT INTO {statement}", connect, concurrency=1
            )


def test_write_csv_without_a_header_does_not_swap_columns(tmp_path):
    swapping(4).write_csv(tmp_path, write_options=csv.WriteOptions(include_header=False))
    assert "".join(path.read_text() for path in tmp_path.iterdir()) == "1,9\n" * 4


def test_write_csv_can_escape_formulas(tmp_path):
    texts = ["=1+1", "+1", "-1", "@SUM(A1)", "\t=1", " =1", "a=1\n=2", ""]
    table = pa.table(
        {
            "=text": texts,
            "category": pa.array(texts).dictionary_encode(),
            "bytes": pa.array(texts, pa.binary()),
            "n": [-1] * 8,
        }
    )
    data.from_arrow(table).write_csv(tmp_path / "escaped", escape_formulas=True)
    escaped = ["'" + text for text in texts[:6]] + texts[6:]
    assert data.read_csv(tmp_path / "escaped").take_all() == [
        {"'=text": text, "category": text, "bytes": text, "n": -1} for text in escaped
    ]
    data.from_arrow(table).write_csv(tmp_path / "plain")
    assert [row["=text"] for row in data.read_csv(tmp_path / "plain").take_all()] == texts


def test_write_parquet_gives_all_files_the_schema(tmp_path):
    rows = data.range(4, override_num_blocks=4).map(
        lambda row: {"error": "late" if row["id"] == 3 else None, "id": row["id"], "k": row["id"] % 2}
    )
    schema = pa.schema(
        [pa.field("id", pa.int32(), nullable=False), ("error", pa.string()), ("spare", pa.bool_())], {"owner": "shop"}
    )
    rows.write_parquet(tmp_path, schema=schema, partition_cols=["k"], use_dictionary=False, write_statistics=False)
    files = [pq.ParquetFile(path) for path in tmp_path.glob("k=*/*.parquet")]
    assert [file.schema_arrow.equals(schema, check_metadata=True) for file in files] == [True] * 4
    assert not any(
        chunk.has_dictionary_page or chunk.is_stats_set
        for chunk in (file.metadata.row_group(0).column(0) for file in files)
    )


@pytest.mark.parametrize(
    ("value", "field", "words"),
    [
        (2**40, pa.field("item", pa.int32()), "column 'item' .* cannot be converted to int32"),
        (0.5, pa.field("item", pa.int32()), "column 'item' .* cannot be converted to int32"),
        (None, pa.field("item", pa.int32(), nullable=False), "column 'item' has nulls"),
        (1, pa.field("other", pa.int32()), "the schema has no column 'item'"),
    ],
)
def test_write_parquet_refuses_rows_that_do_not_fit_the_schema(value, field, words, tmp_path):
    with pytest.raises(ValueError, match=words):
        data.from_items([value]).write_parquet(tmp_path, schema=pa.schema([field]))
