"""The queries of TPC-H give DuckDB's answers on tables with real decimals."""

import subprocess
import sys
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from tpch import QUERIES, TABLES, Tables

SCALE = 0.01
"""It gives 60,175 line items."""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tpch")
    generator = Path(sys.executable).with_name("tpchgen-cli")
    # Small row groups give the larger tables several blocks, and statistics to skip by.
    arguments = ["parquet", f"--scale-factor={SCALE}", "--row-group-bytes=500000", f"--output-dir={folder}"]
    subprocess.run([generator, *arguments], check=True, capture_output=True)
    assert pq.read_schema(folder / "lineitem.parquet").field("l_discount").type == pa.decimal128(15, 2)
    assert pq.read_metadata(folder / "lineitem.parquet").num_row_groups > 1
    return folder


@pytest.mark.usefixtures("node")
@pytest.mark.quick_cases("q1", "q6", "q14")
@pytest.mark.parametrize("name", [f"q{number}" for number in range(1, 23)])
def test_a_query_gives_the_answer_of_duckdb(folder, name):
    query, sql = QUERIES[name]
    with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
        for table in TABLES:
            database.read_parquet(str(folder / f"{table}.parquet")).create_view(table)
        expected = database.sql(sql).fetchall()
    assert expected and expected[0][-1], "an answer without values would show little"
    found = [list(row.values()) for row in query(Tables(folder)).take_all()]
    # A decimal must be exact. Only means and quotients are floats.
    assert found == [
        [pytest.approx(value, rel=1e-12) if isinstance(value, float) else value for value in row] for row in expected
    ]
