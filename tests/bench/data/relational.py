"""A groupby and a join of Data compared with DuckDB, in CPU time.

Each query runs in a new process with default settings, reads Parquet files, and keeps its whole result as Arrow tables.
The CPU time is that of the process and all its descendants, so it includes the imports and the start of the node and
its workers. Data sorts its results by key, and DuckDB is not asked to. After the time is taken, the two results are
compared by a checksum of all rows.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
from pathlib import Path

from sample import QUICK, main, record

FILES = 20
ROWS_PER_KEY = 10
QUERIES = {
    "groupby": "SELECT key, sum(amount), count(*) FROM 'facts/*.parquet' GROUP BY key",
    "join": "SELECT key, amount, weight FROM 'facts/*.parquet' JOIN 'keys.parquet' USING (key)",
}


def write_files(rows: int, as_text: bool) -> None:
    """Writes rows with random keys, and a table with one row for each key.

    The amounts have the same sums in any order.
    """
    import numpy as np
    import pyarrow as pa
    import pyarrow.compute as pc
    import pyarrow.parquet as pq

    random = np.random.default_rng(0)
    count = rows // ROWS_PER_KEY
    keys = pa.array(random.permutation(count))
    if as_text:
        keys = pc.binary_join_element_wise("user", keys.cast("string"), "-")
    pq.write_table(pa.table({"key": keys, "weight": random.random(count)}), "keys.parquet")
    Path("facts").mkdir(exist_ok=True)
    for n in range(FILES):
        facts = {
            "key": keys.take(random.integers(count, size=rows // FILES)),
            "amount": random.integers(1 << 40, size=rows // FILES) / (1 << 30),
        }
        pq.write_table(pa.table(facts), f"facts/{n}.parquet")


def cpu_seconds() -> float:
    """Returns the CPU time of this process and its descendants, including those that have exited."""
    import psutil

    me = psutil.Process()
    total = 0.0
    for process in [me, *me.children(recursive=True)]:
        with contextlib.suppress(psutil.NoSuchProcess):
            times = process.cpu_times()
            total += times.user + times.system + times.children_user + times.children_system
    return total


def checksum(table) -> tuple[int, int]:
    """Returns the number of rows, and a hash of them that does not depend on their order."""
    import duckdb

    return (
        duckdb.from_arrow(table.rename_columns(["a", "b", "c"])).aggregate("count(*), sum(hash(a, b, c))").fetchall()[0]
    )


def on_mobula(query: str) -> tuple[float, tuple[int, int]]:
    """Returns the CPU time of a query, and the checksum of its result."""
    import pyarrow as pa

    from mobula import data
    from mobula.data.aggregate import Count, Sum

    facts = data.read_parquet("facts")
    plan = (
        facts.groupby("key").aggregate(Sum("amount"), Count())
        if query == "groupby"
        else facts.join(data.read_parquet("keys.parquet"), on="key")
    )
    result = plan.materialize()
    return cpu_seconds(), checksum(pa.concat_tables(result.iter_batches(batch_size=None, batch_format="pyarrow")))


def on_duckdb(query: str) -> tuple[float, tuple[int, int]]:
    """Is `on_mobula` for DuckDB."""
    import duckdb

    result = duckdb.connect(config={"autoinstall_known_extensions": False}).sql(QUERIES[query]).to_arrow_table()
    return cpu_seconds(), checksum(result)


SYSTEMS = {"Mobula": on_mobula, "DuckDB": on_duckdb}


def measure(query: str) -> tuple[float, float]:
    """Returns the CPU times of one run on Mobula and one on DuckDB."""
    outputs = [
        subprocess.check_output([sys.executable, __file__, "run_query", system, query], text=True) for system in SYSTEMS
    ]
    (ours, our_rows), (theirs, their_rows) = (json.loads(output.splitlines()[-1]) for output in outputs)
    assert our_rows == their_rows, f"the results of the {query} differ: {our_rows} and {their_rows}"
    return ours, theirs


def run_query(system: str, query: str) -> None:
    print(json.dumps(SYSTEMS[system](query)))


def with_duckdb() -> None:
    rows = 100_000 if QUICK else 10_000_000
    for kind in "integer", "text":
        write_files(rows, as_text=kind == "text")
        for query in QUERIES:
            for system, seconds in zip(SYSTEMS, measure(query), strict=True):
                record("relational", f"{query} of {rows:,} rows by {kind} keys", "s", seconds, column=system)


if __name__ == "__main__":
    main(with_duckdb, run_query)
