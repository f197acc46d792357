"""Measures a job that embeds texts, from the start of its program to its exit. ``jobs.py`` has the four programs."""

from __future__ import annotations

import contextlib
import subprocess
import sys
import time
from pathlib import Path

import jobs
from sample import BUILT, QUICK, main, record

TEXTS = 16 if QUICK else 1000
DIMENSIONS = 384
FILES = 8
WORDS = """
    the a of and in to with for on after before under city river market garden school engine
    letter window doctor farmer teacher child
    builds opens carries finds sells repairs watches writes old new small heavy quiet bright early
    often rarely winter morning price
"""
TOLERANCE = 1e-5
"""An embedding has length 1, and its last digits depend on the other texts in its batch."""


def write_texts(folder: Path, count: int) -> list[str]:
    """Writes and returns sentences of 8 to 24 random words."""
    import numpy as np
    import pyarrow as pa
    import pyarrow.parquet as pq

    random = np.random.default_rng(0)
    texts = [
        " ".join(random.choice(WORDS.split(), length)).capitalize() + "." for length in random.integers(8, 25, count)
    ]
    folder.mkdir()
    for n, ids in enumerate(np.array_split(np.arange(count), min(count, FILES))):
        pq.write_table(pa.table({"id": ids, "text": [texts[at] for at in ids]}), folder / f"{n}.parquet")
    return texts


def read_embeddings(folder: Path, texts: list[str]):
    """Returns the embeddings of an output in the order of the texts, and checks that it has each text once."""
    import numpy as np
    import pyarrow.parquet as pq

    rows = sorted(pq.read_table(folder).to_pylist(), key=lambda row: row["id"])
    assert [(row["id"], row["text"]) for row in rows] == list(enumerate(texts)), (
        f"{folder.name} has other rows than the input"
    )
    return np.array([row["embedding"] for row in rows]).reshape(len(texts), DIMENSIONS)


def measure(system: str, source: Path, target: Path) -> tuple[float, float]:
    """Runs a program, and returns its seconds and its peak memory in MB. The memory is sampled twice a second."""
    import psutil

    began = time.perf_counter()
    peak = 0
    program = subprocess.Popen(
        [sys.executable, jobs.__file__, jobs.JOBS[system].__name__, BUILT / "model", source, target]
    )
    root = psutil.Process(program.pid)
    processes = {root}
    while program.poll() is None:
        processes.update(root.children(recursive=True))
        peak = max(peak, sum(map(memory_bytes, processes)))
        with contextlib.suppress(subprocess.TimeoutExpired):
            program.wait(0.5)
    seconds = time.perf_counter() - began
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    if program.returncode:
        sys.exit(f"the job has failed on {system}")
    return seconds, peak / 1e6


def memory_bytes(process) -> int:
    """Returns the proportional set size of a process, or 0 if it has exited."""
    import psutil

    try:
        return process.memory_full_info().pss
    except psutil.NoSuchProcess:
        return 0


def with_peers() -> None:
    """Runs the programs in turn. Each output must have the same embeddings as the first."""
    import numpy as np

    # This fills the page cache. If this process loaded torch, a share of torch's pages would not count for the
    # programs.
    subprocess.run(
        [sys.executable, "-c", f"import jobs; jobs.load({str(BUILT / 'model')!r})"],
        cwd=Path(__file__).parent,
        check=True,
    )
    source = Path("texts").absolute()
    expected = None
    texts = write_texts(source, TEXTS)
    for system, job in jobs.JOBS.items():
        target = source.with_name(job.__name__)
        seconds, megabytes = measure(system, source, target)
        embeddings = read_embeddings(target, texts)
        expected = embeddings if expected is None else expected
        np.testing.assert_allclose(embeddings, expected, rtol=0, atol=TOLERANCE, equal_nan=False, err_msg=system)
        record("job", f"Time for {TEXTS:,} texts", "s", seconds, column=system)
        record("job", "Peak memory", "MB", megabytes, column=system)


if __name__ == "__main__":
    main(with_peers)
