"""read_sql and write_sql with real servers and their usual drivers. The driver's own rows are the oracle."""

import datetime
import time
from contextlib import closing
from decimal import Decimal
from functools import partial

import database_servers
import mysql.connector
import psycopg
import psycopg.rows
import psycopg2
import psycopg2.extras
import pyarrow as pa
import pymysql
import pymysql.cursors
import pytest

from mobula import data
from mobula.data._io import sql

pytestmark = pytest.mark.usefixtures("node")

POSTGRES = {
    "psycopg": psycopg.connect,
    "psycopg-dicts": partial(psycopg.connect, row_factory=psycopg.rows.dict_row),
    "psycopg-named": partial(psycopg.connect, row_factory=psycopg.rows.namedtuple_row),
    "psycopg2": psycopg2.connect,
    "psycopg2-dicts": partial(psycopg2.connect, cursor_factory=psycopg2.extras.RealDictCursor),
    "psycopg2-lists": partial(psycopg2.connect, cursor_factory=psycopg2.extras.DictCursor),
}
MYSQL = {
    "connector": mysql.connector.connect,
    "pymysql": pymysql.connect,
    "pymysql-dicts": partial(pymysql.connect, cursorclass=pymysql.cursors.DictCursor),
    "pymysql-stream": partial(pymysql.connect, cursorclass=pymysql.cursors.SSDictCursor),
}
MANY = "WITH RECURSIVE n (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM n WHERE id < 30000) "


def drivers(*names):
    return pytest.mark.parametrize("connect", names, indirect=True)


@pytest.fixture(scope="module")
def postgres_port(tmp_path_factory):
    with database_servers.postgres(tmp_path_factory.mktemp("postgres")) as port:
        yield port


@pytest.fixture(scope="module")
def mysql_port(tmp_path_factory):
    with database_servers.mysql(tmp_path_factory.mktemp("mysql")) as port:
        yield port


@pytest.fixture
def connect(request):
    if request.param in POSTGRES:
        port = request.getfixturevalue("postgres_port")
        factory = partial(POSTGRES[request.param], host="127.0.0.1", port=port, user="tester", dbname="postgres")
    else:
        port = request.getfixturevalue("mysql_port")
        factory = partial(MYSQL[request.param], host="127.0.0.1", port=port, user="root", database="mysql")
    execute(factory, "DROP TABLE IF EXISTS goods")
    return factory


def execute(connect, statement):
    with closing(connect()) as connection:
        cursor = connection.cursor()
        cursor.execute(statement)
        rows = cursor.description and [tuple(row) for row in cursor.fetchall()]
        connection.commit()
    return rows


@drivers(*POSTGRES, *MYSQL)
def test_rows_come_back_as_they_were_written(connect):
    execute(connect, "CREATE TABLE goods (id BIGINT, name TEXT, price DECIMAL(10, 2), sold DATE)")
    assert data.read_sql("SELECT * FROM goods", connect).columns() == ["id", "name", "price", "sold"]
    rows = [
        {"id": 2**60 + 1, "name": "it's 100% tea ☕", "price": Decimal("3.50"), "sold": datetime.date(9999, 12, 31)},
        {"id": 2**60 + 2, "name": None, "price": None, "sold": None},
    ]
    data.from_items(rows[:1]).write_sql("INSERT INTO goods VALUES (%s, %s, %s, %s)", connect)
    data.from_items(rows[1:]).write_sql("INSERT INTO goods VALUES (%(id)s, %(name)s, %(price)s, %(sold)s)", connect)
    assert data.read_sql("SELECT * FROM goods WHERE id > %s ORDER BY id", connect, sql_params=[0]).take_all() == rows


@drivers("psycopg", "psycopg2-lists", "connector", "pymysql-dicts")
def test_two_columns_of_one_name_keep_their_values(connect):
    assert data.read_sql("SELECT 1 AS a, 2 AS a", connect).take_all() == [{"a": 1, "a.1": 2}]


@drivers("psycopg-dicts", "psycopg2-dicts")
def test_a_dict_that_has_lost_a_column_is_refused(connect):
    with pytest.raises(ValueError, match="its own name"):
        data.read_sql("SELECT 1 AS a, 2 AS a", connect).take_all()


@drivers("psycopg", "psycopg2")
def test_values_that_vary_keep_their_values_and_one_schema(connect):
    query = f"""
        SELECT i, '12:00+02'::timetz AS opens, ARRAY['12:00-05'::timetz] AS closes,
            CASE WHEN i < {sql._FETCH_ROWS + 9} THEN i::numeric ELSE i / 7.0 END AS amount,
            CASE WHEN i < 9000 THEN 1.5 ELSE 'Infinity'::numeric END AS bound,
            CASE WHEN i < 9000 THEN '{{"a": 1}}' ELSE '{{"b": [true]}}' END::jsonb AS keys,
            CASE WHEN i < 9000 THEN '1.5' WHEN i < 9500 THEN 'true' ELSE '"text"' END::jsonb AS scalar,
            '{{"a": [1, 2]}}'::jsonb AS uniform
        FROM generate_series(1, 10000) AS i ORDER BY i
    """
    rows = data.read_sql(query, connect)
    rows.context.target_max_block_size = 100_000
    blocks = list(rows.iter_batches(batch_size=None, batch_format="pyarrow"))
    assert len(blocks) > 1 and all(block.schema == blocks[0].schema for block in blocks)
    assert pa.types.is_decimal(blocks[0]["amount"].type) and pa.types.is_struct(blocks[0]["uniform"].type)
    read = [tuple(row.values()) for row in rows.take_all()]
    assert read == execute(connect, query)
    assert read[0][1].utcoffset() == datetime.timedelta(hours=2) and read[9100][6] is True


@drivers("connector", "pymysql-stream")
def test_mysql_keeps_the_connection_of_a_reader_that_pauses(connect):
    ((work, _),) = sql.SQLSource(f"{MANY} SELECT id, REPEAT('word ', 400) AS body FROM n", connect, None).pieces(1, 1)
    blocks = work.make()
    first = next(blocks)
    time.sleep(3 * database_servers.WRITE_TIMEOUT_SECONDS)  # The pause is the input of this test.
    assert pa.concat_tables([first, *blocks])["id"].to_pylist() == list(range(1, 30001))


@drivers("connector", "pymysql-stream")
def test_a_limit_leaves_the_rest_of_a_stream_unread(connect):
    assert data.read_sql(f"{MANY} SELECT id FROM n", connect).take(2) == [{"id": 1}, {"id": 2}]


@drivers("connector", "pymysql", "psycopg")
def test_a_block_that_is_larger_than_a_statement_is_written_whole_or_not_at_all(connect):
    execute(connect, "CREATE TABLE goods (id INTEGER PRIMARY KEY, body TEXT)")
    count = 3 * database_servers.PACKET_BYTES // 40_000

    def write(ids):
        # As categories, the texts are small in the block and large in the statement.
        block = pa.table({"id": ids, "body": pa.array(["😀'" * 8000] * count).dictionary_encode()})
        data.from_arrow(block).write_sql("INSERT INTO goods VALUES (%s, %s)", connect)

    with pytest.raises(Exception, match=r"(?i)duplicate"):
        write([*range(count - 1), 0])
    assert execute(connect, "SELECT COUNT(*) FROM goods") == [(0,)]
    write(range(count))
    assert execute(connect, "SELECT COUNT(*), MIN(CHAR_LENGTH(body)) FROM goods") == [(count, 16_000)]
