"""Each built-in aggregation of Data compared with DuckDB, for many groups.

A time covers everything from the listing of the Parquet files to the whole result in memory. The two systems take
turns, so that both meet the same load on the machine. Data sorts its results by key, and DuckDB is not asked to.
The tests of Data compare the results. This program only checks that each group has a row.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import duckdb
import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
from sample import QUICK, main, record

from mobula import data
from mobula.data import aggregate

FILES = 16
ROWS = 40_000 if QUICK else 4_000_000
ROWS_PER_GROUP = 8
SAMPLES = 1 if QUICK else 5

EVENTS = "'events/*.parquet'"
BY_USER = f"SELECT user, {{}} FROM {EVENTS} GROUP BY user"
TOP = f"SELECT user, max_by(x, n, 3) FROM (SELECT user, x, count(*) AS n FROM {EVENTS} GROUP BY ALL) GROUP BY user"
NUMBERS = ("integers", "floats", "decimals")
LABELS = ("integers", "texts")

# Each aggregation has the columns that it is measured on, and its query, in which x stands for the column.
AGGREGATIONS: list[tuple[Callable[[str], aggregate.Aggregation], tuple[str, ...], str]] = [
    (aggregate.Count, ("integers",), BY_USER.format("count(x)")),
    (aggregate.Sum, NUMBERS, BY_USER.format("sum(x)")),
    (aggregate.Min, (*NUMBERS, "texts"), BY_USER.format("min(x)")),
    (aggregate.Max, ("floats",), BY_USER.format("max(x)")),
    (aggregate.AbsMax, ("floats",), BY_USER.format("max(abs(x))")),
    (aggregate.Mean, ("floats", "decimals"), BY_USER.format("avg(x)")),
    (aggregate.Std, ("floats",), BY_USER.format("stddev(x)")),
    (aggregate.MissingValuePercentage, ("floats",), BY_USER.format("100 * avg((x IS NULL OR isnan(x))::INT)")),
    (aggregate.ZeroPercentage, ("integers",), BY_USER.format("100 * avg((x = 0)::INT)")),
    (aggregate.AsList, LABELS, BY_USER.format("list(x)")),
    (aggregate.Unique, LABELS, BY_USER.format("list(DISTINCT x)")),
    (aggregate.CountDistinct, (*NUMBERS, "texts"), BY_USER.format("count(DISTINCT x)")),
    (aggregate.Quantile, ("floats", "decimals"), BY_USER.format("quantile_cont(x, 0.5)")),
    # DuckDB's exact functions are faster than its approximate ones for small groups.
    (
        partial(aggregate.ApproximateQuantile, quantiles=[0.5, 0.9]),
        ("floats",),
        BY_USER.format("quantile_disc(x, [0.5, 0.9])"),
    ),
    (aggregate.ValueCounter, LABELS, BY_USER.format("histogram(x)")),
    (partial(aggregate.TopKUnique, k=3), LABELS, TOP),
    (partial(aggregate.ApproximateTopK, k=3), LABELS, TOP),
]


def write_files() -> None:
    """Writes events of random users. The integers and the texts have 1,000 values, and the decimals 100,000."""
    random = np.random.default_rng(0)
    rows = ROWS // FILES
    pages = pa.array([f"/products/{number}" for number in range(1000)])
    prices = pa.array([f"{cents // 100}.{cents % 100:02}" for cents in range(100_000)]).cast(pa.decimal128(15, 2))
    Path("events").mkdir()
    for number in range(FILES):
        events = {
            "user": random.integers(ROWS // ROWS_PER_GROUP, size=rows),
            "integers": random.integers(1000, size=rows),
            "floats": random.normal(size=rows),
            "decimals": prices.take(random.integers(len(prices), size=rows)),
            "texts": pages.take(random.integers(len(pages), size=rows)),
        }
        pq.write_table(pa.table(events), f"events/{number}.parquet")


def cases() -> Iterator[tuple[str, dict[str, Callable[[], int]]]]:
    """Yields the title of each case, and for each system a function that runs it and returns the number of groups."""
    database = duckdb.connect(config={"autoinstall_known_extensions": False})

    def on_mobula(aggregation: aggregate.Aggregation) -> int:
        return data.read_parquet("events").groupby("user").aggregate(aggregation).materialize().count()

    def on_duckdb(query: str) -> int:
        return len(database.sql(query).to_arrow_table())

    for make, names, query in AGGREGATIONS:
        for name in names:
            source = f"(SELECT user, {name} AS x FROM {EVENTS})"
            yield (
                f"`{type(make(name)).__name__}` of {name}",
                {"Mobula": partial(on_mobula, make(name)), "DuckDB": partial(on_duckdb, query.replace(EVENTS, source))},
            )


def with_duckdb() -> None:
    write_files()
    data.DataContext.get_current().enable_progress_bars = False
    for title, systems in cases():
        assert len({run() for run in systems.values()}) == 1, f"{title} gives different numbers of groups"
        for _ in range(SAMPLES):
            for system, run in systems.items():
                began = time.perf_counter()
                run()
                record("groups", title, "s", time.perf_counter() - began, column=system)


if __name__ == "__main__":
    main(with_duckdb)
