"""A whole job on Data, Ray Data, Daft and in a plain loop: ``make bench-embedding``.

The job embeds generated sentences with all-MiniLM-L6-v2, from Parquet into Parquet. ``embedding_jobs.py`` has the four programs, which run in
turn in one Python environment. The time is from the start of a program to its exit. No node runs before it, and it has an empty home folder.
The model is downloaded and loaded once beforehand, so all programs find its files in the page cache.

Memory is the peak of the summed proportional set sizes of all of a program's processes, so a shared page counts once.
Each output must have every text once, with the same embedding as in the first output.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import platform
import statistics
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from importlib.metadata import version
from pathlib import Path

import embedding_jobs

sys.path.append(str(Path(__file__).resolve().parents[1]))

from beside_ray import ROOT, figure, install, offline

PINS = ("ray[data]==2.61.0", "daft==0.7.26", "pyarrow==25.0.1", "sentence-transformers==6.3.0", "transformers==5.27.1", "torch==2.16.0")
MODEL, DIMENSIONS, FILES = "sentence-transformers/all-MiniLM-L6-v2", 384, 8
WORDS = """
    the a of and in to with for on after before under city river market garden school engine letter window doctor farmer teacher child
    builds opens carries finds sells repairs watches writes old new small heavy quiet bright early often rarely winter morning price
"""
NO_NETWORK = {"HF_HUB_OFFLINE": "1", "DO_NOT_TRACK": "1", "DAFT_ANALYTICS_ENABLED": "0", "AWS_EC2_METADATA_DISABLED": "true"}
TOLERANCE = 1e-5
"""An embedding has length 1, and its last digits depend on the other texts in its batch."""


def write_texts(folder: Path, count: int) -> list[str]:
    """Writes and returns sentences of 8 to 24 random words."""
    import numpy as np
    import pyarrow as pa
    import pyarrow.parquet as pq

    random = np.random.default_rng(0)
    texts = [" ".join(random.choice(WORDS.split(), length)).capitalize() + "." for length in random.integers(8, 25, count)]
    folder.mkdir()
    for n, ids in enumerate(np.array_split(np.arange(count), min(count, FILES))):
        pq.write_table(pa.table({"id": ids, "text": [texts[at] for at in ids]}), folder / f"{n}.parquet")
    return texts


def read_embeddings(folder: Path, texts: list[str]):
    """Returns the embeddings of an output in the order of the texts, and checks that it has each text once."""
    import numpy as np
    import pyarrow.parquet as pq

    rows = sorted(pq.read_table(folder).to_pylist(), key=lambda row: row["id"])
    assert [(row["id"], row["text"]) for row in rows] == list(enumerate(texts)), f"{folder.name} has other rows than the input"
    return np.array([row["embedding"] for row in rows]).reshape(len(texts), DIMENSIONS)


def measure(system: str, model: Path, source: Path, target: Path, limit_s: float) -> tuple[float, float]:
    """Runs a program, and returns its seconds and its peak memory in MB. The memory is sampled twice a second."""
    import psutil

    with tempfile.TemporaryDirectory() as home, tempfile.TemporaryFile("w+") as output:
        env = {**os.environ, **offline(Path(home)), **NO_NETWORK}
        command = [sys.executable, embedding_jobs.__file__, system, model, source, target]
        began, peak = time.perf_counter(), 0
        program = subprocess.Popen(command, cwd=home, env=env, stdout=output, stderr=output)
        root = psutil.Process(program.pid)
        processes = {root}
        try:
            while program.poll() is None and time.perf_counter() - began < limit_s:
                processes.update(root.children(recursive=True))
                peak = max(peak, sum(map(memory_bytes, processes)))
                with contextlib.suppress(subprocess.TimeoutExpired):
                    program.wait(0.5)
            seconds = time.perf_counter() - began
        finally:
            for process in processes:
                with contextlib.suppress(psutil.NoSuchProcess):
                    process.kill()
        if program.wait():
            output.seek(0)
            sys.exit(f"{system} failed after {seconds:.0f} s: {output.read()[-3000:]}")
    return seconds, peak / 1e6


def memory_bytes(process) -> int:
    """Returns the proportional set size of a process, or 0 if it has exited."""
    import psutil

    try:
        return process.memory_full_info().pss
    except psutil.NoSuchProcess:
        return 0


def compare(systems: list[str], count: int, rounds: int, limit_s: float) -> dict[str, list[tuple[float, float]]]:
    """Returns the time and the memory of each round for each system."""
    import numpy as np

    runs: dict[str, list[tuple[float, float]]] = {system: [] for system in systems}
    with tempfile.TemporaryDirectory() as folder:
        model, source, expected = Path(folder, "model"), Path(folder, "texts"), None
        # If this process loaded torch, a share of torch's pages would not count for the programs.
        save = f"import embedding_jobs; embedding_jobs.load({MODEL!r}).save({str(model)!r}, create_model_card=False)"
        subprocess.run([sys.executable, "-c", save], cwd=Path(__file__).parent, check=True)
        texts = write_texts(source, count)
        for at in range(rounds):
            for system in systems:
                target = Path(folder, f"{system}-{at}")
                seconds, megabytes = measure(system, model, source, target, limit_s)
                embeddings = read_embeddings(target, texts)
                expected = embeddings if expected is None else expected
                np.testing.assert_allclose(embeddings, expected, rtol=0, atol=TOLERANCE, equal_nan=False, err_msg=system)
                runs[system].append((seconds, megabytes))
                print(f"round {at + 1}, {system}: {seconds:.1f} s, {megabytes:.0f} MB", file=sys.stderr, flush=True)
    return runs


def main() -> None:
    """Runs the programs that the arguments ask for."""
    parser = argparse.ArgumentParser(description="Embeds texts from a cold start with Data, Ray Data, Daft and a plain loop.")
    parser.add_argument("--texts", type=int, default=5000, help="how many texts are embedded (default 5000)")
    parser.add_argument("--rounds", type=int, default=1, help="print the medians of so many alternating rounds (default 1)")
    parser.add_argument("--only", action="append", choices=embedding_jobs.JOBS, help="run this program; may be repeated")
    parser.add_argument("--limit", type=float, default=600, metavar="S", help="how long a program may take (default 600 s)")
    parser.add_argument("--no-install", action="store_true", help="this Python already has Mobula and the peers")
    options = parser.parse_args()
    os.environ.setdefault("MOBULA_BINARY", str(ROOT / "bin" / "mobula"))
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # or every process may compile torch again
    if not options.no_install:
        python = install(ROOT / ".venv-ray-embedding", *PINS, "psutil", f"--editable={ROOT / 'clients' / 'python'}[data]")
        os.execv(python, [python, __file__, "--no-install", *sys.argv[1:]])
    versions = ", ".join(f"{name} {version(name)}" for name in ("ray", "daft", "sentence-transformers", "torch"))
    machine = f"{embedding_jobs.CPUS} CPUs, load {os.getloadavg()[0]:.1f}, {platform.machine()}, CPython {platform.python_version()}"
    runs = compare(options.only or list(embedding_jobs.JOBS), options.texts, options.rounds, options.limit)
    print(f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC, {machine}, {versions}\n")
    print(f"| {options.texts:,} texts | time (s) | peak memory (MB) |\n|---|--:|--:|")
    for system, rounds in runs.items():
        print("| " + " | ".join([system, *(figure(statistics.median(values)) for values in zip(*rounds, strict=True))]) + " |")


if __name__ == "__main__":
    main()
