"""Measures what Data's checkpoints cost. Each pipeline runs in its own process, from Parquet to Parquet."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import numpy as np
import psutil
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq
from sample import QUICK, main, record

import mobula
from mobula import data

CPUS = 2
FILES = 10
ROWS, MANY_ROWS = (2_000, 1_000_000) if QUICK else (8_000, 3_000_000)
ROW_SECONDS = 0.001
KILLED_AT = 0.9
LIMIT_SECONDS = 600


def run_pipeline(folder: str, function: str, checkpoints: str) -> None:
    """Is the driver.

    Its function adds one byte for each row to the file "calls". It stores the seconds that the write took.
    """

    def count(rows: int) -> None:
        with Path(folder, "calls").open("ab", buffering=0) as file:
            file.write(bytes(rows))

    def slow(row: dict[str, Any]) -> dict[str, Any]:
        until = time.thread_time() + ROW_SECONDS
        count(1)
        while time.thread_time() < until:
            pass
        return row

    def fast(batch: pa.Table) -> pa.Table:
        count(len(batch))
        time.sleep(0.05)  # so that the kill comes before the end
        return batch

    mobula.init(address="local", num_cpus=CPUS)
    if checkpoints == "on":
        data.DataContext.get_current().checkpoint_config = data.checkpoint.CheckpointConfig(
            "id", f"{folder}/checkpoint"
        )
    began = time.monotonic()
    # With one block for each file, the run without checkpoints keeps both CPUs busy until its end.
    source = data.read_parquet(f"{folder}/in", override_num_blocks=FILES if function == "slow" else None)
    # Without a batch size, whole blocks are committed, and the kill could leave fewer than MANY_ROWS ids.
    mapped = (
        source.map(slow)
        if function == "slow"
        else source.map_batches(fast, batch_format="pyarrow", batch_size=MANY_ROWS // 100)
    )
    mapped.write_parquet(f"{folder}/out")
    Path(folder, "seconds").write_text(str(time.monotonic() - began))


class Pipeline:
    """An input with ids in random order, and the runs that process it."""

    def __init__(self, folder: Path, rows: int, function: str, *, text_ids: bool = False) -> None:
        self.folder = folder
        self.rows = rows
        self.function = function
        (folder / "in").mkdir(parents=True)
        (folder / "calls").touch()
        for index, numbers in enumerate(np.array_split(np.random.default_rng(0).permutation(rows), FILES)):
            ids = pc.utf8_lpad(pa.array(numbers).cast(pa.string()), 36, "0") if text_ids else numbers
            pq.write_table(pa.table({"id": ids, "number": numbers}), folder / "in" / f"{index}.parquet")

    def calls(self) -> int:
        """Returns how many rows the function has seen."""
        return (self.folder / "calls").stat().st_size

    def _start(self, checkpoints: str) -> psutil.Popen:
        command = [sys.executable, __file__, "run_pipeline", str(self.folder), self.function, checkpoints]
        return psutil.Popen(command, env={**os.environ, "TMPDIR": str(self.folder)})

    def kill_late(self) -> None:
        """Starts a run, and kills its driver, its node and its workers when the function has seen 90 % of the rows."""
        driver = self._start("on")
        deadline = time.monotonic() + LIMIT_SECONDS
        try:
            while self.calls() < KILLED_AT * self.rows:
                if driver.poll() is not None or time.monotonic() > deadline:
                    raise SystemExit("the pipeline did not reach the row at which it is killed")
                time.sleep(0.01)
        finally:
            kill_all(driver)

    def finish(self, checkpoints: str = "on", *, measures_memory: bool = False) -> tuple[float, int]:
        """Runs to the end, and checks the output.

        Returns the seconds of the write, and the peak bytes of all processes.
        """
        driver = self._start(checkpoints)
        deadline = time.monotonic() + LIMIT_SECONDS
        peak = 0
        try:
            while driver.poll() is None and time.monotonic() < deadline:
                with contextlib.suppress(psutil.Error):
                    processes = [driver, *driver.children(recursive=True)] if measures_memory else []
                    peak = max(peak, sum(each.memory_full_info().pss for each in processes))
                time.sleep(0.1)
        finally:
            kill_all(driver)
        if driver.returncode:
            raise subprocess.CalledProcessError(driver.returncode, driver.args)
        if not np.array_equal(
            np.sort(pq.read_table(self.folder / "out", columns=["number"])["number"]), np.arange(self.rows)
        ):
            raise SystemExit("the output does not have each row exactly once")
        shutil.rmtree(self.folder / "out")
        return float((self.folder / "seconds").read_text()), peak


def kill_all(driver: psutil.Popen) -> None:
    """Kills a driver and its descendants, unless it has exited."""
    for process in [driver, *driver.children(recursive=True)] if driver.poll() is None else []:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    driver.wait()


def cost() -> None:
    """Compares runs with and without checkpoints, in an order that cancels a steady drift of the machine's speed."""
    pipeline = Pipeline(Path.cwd(), ROWS, "slow")
    for checkpoints in ("off", "on", "on", "off"):
        record(
            "checkpoints",
            f"Time for {ROWS:,} rows, with checkpoints {checkpoints}",
            "s",
            pipeline.finish(checkpoints)[0],
        )


def repeats() -> None:
    """Counts the rows that the function sees twice."""
    pipeline = Pipeline(Path.cwd(), ROWS, "slow")
    pipeline.kill_late()
    pipeline.finish()
    record("checkpoints", "Rows repeated after a kill at 90 %", "%", 100 * (pipeline.calls() - ROWS) / ROWS)


def memory() -> None:
    """Measures a resumed run. The input is so large that MANY_ROWS rows are committed before the kill."""
    for kind in "integer", "text":
        pipeline = Pipeline(Path.cwd() / kind, MANY_ROWS * 6 // 5, "fast", text_ids=kind == "text")
        pipeline.kill_late()
        before = pipeline.calls()
        seconds, peak = pipeline.finish(measures_memory=True)
        skipped = pipeline.rows - (pipeline.calls() - before)
        if skipped < MANY_ROWS:
            raise SystemExit(
                f"the checkpoint had only {skipped:,} {kind} ids, so its memory was not measured for {MANY_ROWS:,}"
            )
        record("checkpoints", f"Memory to resume with {kind} ids", "MB", peak / 1e6)
        record("checkpoints", f"Time to resume with {kind} ids", "s", seconds)
        shutil.rmtree(pipeline.folder)


if __name__ == "__main__":
    main(cost, repeats, memory, run_pipeline)
