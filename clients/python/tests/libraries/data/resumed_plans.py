"""Random writes with a checkpoint, their results according to DuckDB, and file systems that crash.

As a program it runs one write: ``resumed_plans.py FOLDER SEED``. The variable CRASH has the number of a file operation
and the processes to kill.
"""

import json
import os
import random
import signal
import sys
from collections import Counter
from functools import partial
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.csv
import pyarrow.parquet as pq
from pyarrow import fs

import mobula
from mobula import data
from mobula.data.checkpoint import CheckpointConfig
from mobula.data.expressions import col


class Crash(BaseException):
    """Stops a write without running a handler of exceptions."""


def raise_crash():
    raise Crash


def crashing(is_local, number, crash=raise_crash):
    """Returns a file system that calls a function after the driver's operation with this number.

    Tasks get the plain file system.

    A file system that is not local is written to as an object store is.
    """
    base = fs.LocalFileSystem if is_local else fs.SubTreeFileSystem
    done = []

    def counted(name):
        def operation(self, *arguments, **keywords):
            result = getattr(base, name)(self, *arguments, **keywords)
            done.append(name)
            if len(done) == number:
                crash()
            return result

        return operation

    cls = type(
        "Crashing",
        (base,),
        {name: counted(name) for name in ("create_dir", "delete_dir", "delete_file", "move", "open_output_stream")},
    )
    return cls() if is_local else cls("/", fs.LocalFileSystem())


def log_call(path, row):
    with open(path, "a") as file:
        file.write(f"{row['id']}\n")
    return row


class Shift:
    def __call__(self, batch):
        return {**batch, "x": batch["x"] + 5}


OPERATORS = {
    "map": (lambda ds: ds.map(lambda row: {**row, "x": row["x"] * 3}), "SELECT id, g, x * 3 AS x FROM ({})"),
    "filter": (lambda ds: ds.filter(lambda row: row["x"] % 4 != 1), "FROM ({}) WHERE x % 4 <> 1"),
    "condition": (lambda ds: ds.filter(col("g") != "b"), "FROM ({}) WHERE g <> 'b'"),
    "expression": (lambda ds: ds.with_column("x", col("x") + 2), "SELECT id, g, x + 2 AS x FROM ({})"),
    "batches": (
        lambda ds: ds.map_batches(lambda batch: {**batch, "x": batch["x"] * 2}, batch_size=3),
        "SELECT id, g, x * 2 AS x FROM ({})",
    ),
    "actors": (lambda ds: ds.map_batches(Shift, batch_size=1, concurrency=1), "SELECT id, g, x + 5 AS x FROM ({})"),
    "repeated ids": (
        lambda ds: ds.flat_map(lambda row: [row] * int(row["x"] % 3)),
        "SELECT id, g, x FROM ({}), range(3) r(n) WHERE n < x % 3",
    ),
    "changed ids": (
        lambda ds: ds.map(lambda row: {**row, "id": row["g"]}, num_cpus=0.5),
        "SELECT g AS id, g, x FROM ({})",
    ),
    "mixed types": (
        lambda ds: ds.map(lambda row: {**row, "x": float(row["x"]) if row["g"] == "a" else row["x"]}),
        "SELECT id, g, x::DOUBLE AS x FROM ({})",
    ),
}


class Plan:
    """The write for a seed. Keywords replace its random choices."""

    def __init__(self, folder, seed, **chosen):
        draw = random.Random(seed)
        self.folder = Path(folder)
        self.seed = seed
        self.rows = draw.choice([40, 150, 400])
        self.reader = draw.choice(["parquet", "csv", "json"])
        self.writer = draw.choice(["parquet", "parquet", "csv", "json"])
        self.operators = draw.sample(sorted(OPERATORS), draw.randrange(4))
        self.mode = draw.choice(["append", "overwrite", "error", "ignore"])
        self.is_local = draw.random() < 0.6
        options = [
            {},
            {"max_rows_per_file": 2},
            {"min_rows_per_file": 7},
            {"filename_provider": data.datasource.FilenameProvider("n", self.writer)},
        ]
        self.options = draw.choice(options) | (
            {"partition_cols": ["g"]} if self.writer == "parquet" and draw.random() < 0.4 else {}
        )
        self.has_text_ids = draw.random() < 0.5
        vars(self).update(chosen)
        ids = draw.sample(range(-1000, 1000), self.rows)
        ids = [f"row {each}" for each in ids] if self.has_text_ids else ids
        self.table = pa.table(
            {"id": ids, "g": ["abc"[at % 3] for at in range(self.rows)], "x": [draw.randrange(100) for _ in ids]}
        )

    def create(self):
        for name in "in", "out":
            (self.folder / name).mkdir(parents=True)
        for number, rows in enumerate(np.array_split(np.arange(self.rows), 1 + self.seed % 3)):
            piece = self.table.take(rows)
            path = self.folder / "in" / f"{number}.{self.reader}"
            if self.reader == "json":
                path.write_text("\n".join(map(json.dumps, piece.to_pylist())))
            else:
                (pyarrow.csv.write_csv if self.reader == "csv" else partial(pq.write_table, row_group_size=30))(
                    piece, path
                )
        if self.mode in ("append", "overwrite"):
            (self.folder / "out" / "earlier").touch()
        return self

    def run(self, filesystem, cpus=None):
        ds = getattr(data, f"read_{self.reader}")(self.folder / "in").map(partial(log_call, self.folder / "calls"))
        for name in self.operators:
            ds = OPERATORS[name][0](ds)
        base = str(self.folder) if self.is_local else str(self.folder)[1:]
        ds.context.checkpoint_config = CheckpointConfig("id", f"{base}/checkpoint", override_filesystem=filesystem)
        ds.context.execution_options.resource_limits = data.ExecutionResources(cpu=cpus)
        getattr(ds, f"write_{self.writer}")(f"{base}/out", mode=self.mode, filesystem=filesystem, **self.options)

    def check(self, repeated_max):
        """Compares the output with DuckDB's as multisets, and limits the rows that were computed again."""
        import duckdb

        query = "FROM source"
        for name in self.operators:
            query = OPERATORS[name][1].format(query)
        out = self.folder / "out"
        files = [
            str(path)
            for path in out.rglob("*")
            if path.is_file() and path.name != "earlier" and "/.writing-" not in str(path)
        ]
        with duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False}) as database:
            database.register("source", self.table)
            expected = database.sql(f"SELECT id, g, x FROM ({query})").fetchall()
            found = database.sql(f"SELECT id, g, x FROM read_{self.writer}({files})").fetchall() if files else []
        assert Counter(found) == Counter(expected)
        assert self.writer != "parquet" or len({str(pq.read_schema(path).types) for path in files}) <= 1
        assert (out / "earlier").exists() == (self.mode == "append")
        assert not list(self.folder.glob("checkpoint/write-*/*"))
        calls = (self.folder / "calls").read_text().splitlines()
        assert len(set(calls)) == self.rows and len(calls) - self.rows <= repeated_max


def main(folder, seed):
    number, *victims = map(int, os.environ["CRASH"].split())

    def kill():
        for victim in victims or [os.getpid()]:
            os.kill(victim or os.getpid(), signal.SIGKILL)

    mobula.init()
    plan = Plan(folder, int(seed), rows=1000)
    plan.run(crashing(plan.is_local, number, kill))


if __name__ == "__main__":
    main(*sys.argv[1:])
