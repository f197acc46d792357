"""What SQLite can show of read_sql and write_sql. The folder sources has the tests with PostgreSQL and MySQL."""

import datetime
import sqlite3
from contextlib import closing
from decimal import Decimal
from functools import partial

import pyarrow as pa
import pytest

from mobula import data
from mobula.data._blocks import columns, formats
from mobula.data._io import sql
from mobula.data._io.sql_results import ResultSpool

pytestmark = pytest.mark.usefixtures("node")


def shop(row_factory=None):
    connection = sqlite3.connect(":memory:")
    connection.execute("CREATE TABLE goods (name, price)")
    connection.executemany("INSERT INTO goods VALUES (?, ?)", [("tea", 3.5), ("jam", 4.25)])
    connection.row_factory = row_factory
    return connection


def as_dict(cursor, row):
    return {column[0]: value for column, value in zip(cursor.description, row, strict=True)}


def blocks_of(source):
    ((work, _),) = source.pieces(1, 1)
    return work.make()


@pytest.mark.parametrize(
    "row_factory",
    [
        as_dict,
        sqlite3.Row,
        lambda cursor, row: dict(reversed(as_dict(cursor, row).items())),
        lambda cursor, row: {name.upper(): value for name, value in as_dict(cursor, row).items()},
    ],
)
def test_rows_that_are_mappings_give_their_values(row_factory):
    rows = data.read_sql("SELECT * FROM goods", partial(shop, row_factory)).take_all()
    assert rows == [{"name": "tea", "price": 3.5}, {"name": "jam", "price": 4.25}]


@pytest.mark.parametrize(
    ("query", "row_factory", "message"),
    [
        ("SELECT name AS a, price AS a FROM goods", as_dict, "its own name"),
        ("SELECT 'x'", lambda cursor, row: row[0], "as a tuple or a dict, not as str"),
        ("SELECT * FROM goods", lambda cursor, row: iter(as_dict(cursor, row).items()), "as a tuple or a dict"),
    ],
)
def test_rows_without_one_value_for_each_column_are_refused(query, row_factory, message):
    with pytest.raises((TypeError, ValueError), match=message):
        data.read_sql(query, partial(shop, row_factory)).take_all()


def test_a_result_without_rows_has_its_columns():
    rows = data.read_sql("SELECT * FROM goods WHERE price < 0", shop)
    assert (rows.columns(), list(rows.to_pandas()), rows.count()) == (["name", "price"], ["name", "price"], 0)


@pytest.mark.parametrize("fetch_rows", [1, 2, 100])
def test_a_query_does_not_depend_on_how_many_rows_are_fetched_at_once(fetch_rows, monkeypatch):
    rows = [(3, None, 2**60 + 1, 1), (3, None, 1, 2), (2.5, "late", 0.5, "three")]

    def connect():
        connection = sqlite3.connect(":memory:")
        connection.execute("CREATE TABLE t (price, note, id, mixed)")
        connection.executemany("INSERT INTO t VALUES (?, ?, ?, ?)", rows)
        return connection

    monkeypatch.setattr(sql, "_FETCH_ROWS", fetch_rows)
    blocks = list(blocks_of(sql.SQLSource("SELECT * FROM t", connect, None)))
    assert all(block.schema == blocks[0].schema for block in blocks)
    assert blocks[0].schema.types[:2] == [pa.float64(), pa.string()]
    assert [tuple(row.values()) for block in blocks for row in formats.to_rows(block)] == rows


NOON = datetime.time(12, tzinfo=datetime.timezone(datetime.timedelta(hours=2)))


@pytest.mark.parametrize("at_once", [1, 10])
@pytest.mark.parametrize(
    ("values", "kind"),
    [
        ([NOON, None], None),
        ([[NOON], []], None),
        ([{"a": 1}, {"b": 2}], None),
        ([[{"a": {"b": 1}}], [{"a": {}}]], None),
        ([{"a": 2**60 + 1}, {"a": 0.5}], None),
        ([1.5, True], None),
        ([[1.5], [True]], None),
        ([1, "one", [1]], None),
        ([["a"], "bc"], None),
        ([Decimal(1), Decimal("Infinity")], None),
        ([Decimal(1), Decimal("123.456")], pa.decimal128(6, 3)),
        ([{"a": None, "b": 2**60}, None, {"a": 0.5, "b": 1}], pa.struct({"a": pa.float64(), "b": pa.int64()})),
        ([datetime.time(12)], pa.time64("us")),
    ],
)
def test_a_column_gets_a_type_of_arrow_only_if_that_keeps_its_values(values, kind, at_once):
    with closing(ResultSpool()) as spool:
        for start in range(0, len(values), at_once):
            spool.add({"v": values[start : start + at_once]})
        pieces = [block["v"] for block in spool.blocks()]
    assert [value for piece in pieces for value in columns.to_list(piece)] == values
    assert {None if columns.special(piece.type) else piece.type for piece in pieces} == {kind}


class Counter:
    """A connection to a database other than SQLite. Its query gives null for 5000 rows, and then numbers."""

    description = (("n",),)

    def __init__(self, rows_max):
        self.rows_max = rows_max
        self.fetched = 0
        self.is_closed = False
        self.calls = []

    def cursor(self):
        return self

    def execute(self, query):
        pass

    def fetchmany(self, size):
        start, self.fetched = self.fetched, min(self.fetched + size, self.rows_max)
        return [(n if n >= 5000 else None,) for n in range(start, self.fetched)]

    def executemany(self, statement, rows):
        self.calls.append(rows)

    def commit(self):
        self.calls.append("commit")

    def close(self):
        self.is_closed = True


def test_the_connection_is_closed_before_the_first_block():
    connection = Counter(20_000)
    with closing(blocks_of(sql.SQLSource("", lambda: connection, None))) as blocks:
        next(blocks)
        assert (connection.fetched, connection.is_closed) == (20_000, True)


def test_a_limit_stops_an_endless_query_once_the_types_are_known():
    rows = data.read_sql("", partial(Counter, 2**62))
    assert rows.take(2) == [{"n": None}] * 2
    assert rows.schema().base_schema.types == [pa.int64()]
    assert rows.limit(9001).max("n") == 9000


@pytest.mark.parametrize("statement", ["INSERT INTO t VALUES (%s)", "INSERT INTO t VALUES (%(text)s)"])
def test_a_block_is_sent_in_calls_of_a_bounded_size_and_in_one_transaction(statement):
    texts = ["a"] * 2500 + ["b" * 200_000] * 10 + ["c" * 900_000, "d"]
    connection = Counter(0)
    block = pa.table({"text": pa.array(texts).dictionary_encode()})
    sql.SQLDatasink(statement, lambda: connection).write([block], None)
    *calls, last = connection.calls
    sent = [[row["text"] if "(text)" in statement else row[0] for row in call] for call in calls]
    assert last == "commit" and [text for call in sent for text in call] == texts
    assert [len(call) for call in sent] == [1000, 1000, 502, 2, 2, 2, 2, 1, 1]


def test_a_connection_or_an_address_in_place_of_a_function_is_refused():
    connection = sqlite3.connect(":memory:")
    for given in "sqlite:///shop.db", connection:
        with pytest.raises(TypeError, match="a function that opens a connection"):
            data.read_sql("SELECT 1", given)
        with pytest.raises(TypeError, match="a function that opens a connection"):
            data.range(1).write_sql("INSERT INTO t VALUES (?)", given)
    connection.close()


def test_a_new_worker_writes_dates_to_sqlite(tmp_path):
    connect = partial(sqlite3.connect, str(tmp_path / "days.db"))
    with closing(connect()) as connection:
        connection.execute("create table days(day)")
        fresh = {"runtime_env": {"env_vars": {"WORKER": "without an import of sqlite3"}}}
        days = data.from_items([{"day": datetime.date(2024, 1, 1)}])
        days.write_sql("insert into days values(:day)", connect, ray_remote_args=fresh)
        assert connection.execute("select day from days").fetchall() == [("2024-01-01",)]
