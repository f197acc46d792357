"""Datasets compared with Ray Data: the same program with default settings.

Times begin after ``init``, with workers that have run nothing yet.

Memory is the peak of the summed proportional set sizes of the driver and all processes that it started, so a shared
page counts once.
"""

from __future__ import annotations

import contextlib
import multiprocessing
import shutil
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from sample import QUICK, main, record

# 64 MB
FILE_ROWS = 100_000 if QUICK else 1_000_000
COLUMNS = 8


def write_files(folder: Path, count: int) -> None:
    """Writes Parquet files of random numbers, which do not compress, with 1,000 keys."""
    import numpy as np
    import pyarrow as pa
    import pyarrow.parquet as pq

    folder.mkdir()
    values = {f"x{n}": column for n, column in enumerate(np.random.default_rng(0).random((COLUMNS, FILE_ROWS)))}
    pq.write_table(pa.table({"key": np.arange(FILE_ROWS) % 1000, **values}), folder / "0.parquet")
    for n in range(1, count):
        shutil.copy(folder / "0.parquet", folder / f"{n}.parquet")


@contextlib.contextmanager
def timed(case: str) -> Iterator[None]:
    """Records how long something takes."""
    began = time.perf_counter()
    yield
    record("pipelines", case, "s", time.perf_counter() - began)


@contextlib.contextmanager
def weighed(case: str) -> Iterator[None]:
    """Records the peak of memory, looking five times a second."""
    import psutil

    done = threading.Event()
    me = psutil.Process()
    sums = [0]

    def watch() -> None:
        while not done.wait(0.2):
            sums.append(0)
            for process in [me, *me.children(recursive=True)]:
                with contextlib.suppress(psutil.Error):
                    sums[-1] += process.memory_full_info().pss

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    yield
    done.set()
    watcher.join()
    record("pipelines", f"{case}, peak memory", "MB", max(sums) / 1e6)


def pipelines() -> None:
    """Measures a scan of 512 MB, and then other pipelines on a quarter of it."""
    folder = Path("numbers").absolute()
    count = 4 if QUICK else 8
    # whose memory is not the driver's
    writer = multiprocessing.get_context("fork").Process(target=write_files, args=(folder, count))
    writer.start()
    writer.join()
    some = [str(folder / f"{n}.parquet") for n in range(count // 4)]
    rows = len(some) * FILE_ROWS
    size = f"{64 * len(some)} MB"

    import ray
    import ray.data

    def add_total(batch):
        return {**batch, "total": sum(batch[f"x{n}"] for n in range(COLUMNS))}

    class Model:
        def __call__(self, batch):
            return add_total(batch)

    ray.init(include_dashboard=False)
    case = f"{64 * count:,} MB of Parquet, map_batches, sum"
    with weighed(case), timed(case):
        total = ray.data.read_parquet(str(folder)).map_batches(add_total).sum("total")
    assert abs(total / (count * FILE_ROWS * COLUMNS) - 0.5) < 0.001
    with timed(f"{size} through an actor into Parquet"):
        ray.data.read_parquet(some).map_batches(Model, concurrency=1, batch_size=4096).write_parquet(
            str(folder.with_name("scored"))
        )
    with timed(f"{size}, groupby and mean"):
        assert len(ray.data.read_parquet(some).groupby("key").mean("x0").take_all()) == 1000
    with timed(f"{size}, sort"):
        assert ray.data.read_parquet(some).sort("x0").materialize().count() == rows
    with timed(f"{size}, random_shuffle, iter_batches"):
        assert (
            sum(
                len(batch["key"])
                for batch in ray.data.read_parquet(some).random_shuffle().iter_batches(batch_size=1024)
            )
            == rows
        )
    with timed("map over 100,000 rows"):
        assert len(ray.data.range(100_000).map(lambda row: {"square": row["id"] ** 2}).to_pandas()) == 100_000
    ray.shutdown()


if __name__ == "__main__":
    main(pipelines)
