"""The programs that ``measure.py`` measures.

Each reads a folder of Parquet files, adds the column ``embedding`` for the column ``text``, and writes a folder of
Parquet files. Each gives the model the same number of texts at a time, and imports the model's library only in the
processes that need it.
"""

from __future__ import annotations

import os
from pathlib import Path

from sample import main

BATCH_ROWS = 128
CPUS = len(os.sched_getaffinity(0))


def load(model: str):
    from sentence_transformers import SentenceTransformer

    return SentenceTransformer(model, device="cpu")


class Embed:
    def __init__(self, model: str) -> None:
        self.model = load(model)

    def __call__(self, batch):
        return {**batch, "embedding": self.model.encode(batch["text"].tolist())}


def with_dataset(data, model: str, source: str, target: str) -> None:
    """Runs a pool with one actor for each CPU.

    The actors reserve half of the CPUs, because Ray Data's reads and writes need a free one.
    """
    pool = data.ActorPoolStrategy(size=CPUS)
    # Ray Data reads small files into one block, which only one actor would get
    texts = data.read_parquet(source).repartition(4 * CPUS)
    texts.map_batches(
        Embed, fn_constructor_args=(model,), compute=pool, num_cpus=0.5, batch_size=BATCH_ROWS
    ).write_parquet(target)


def on_mobula(model: str, source: str, target: str) -> None:
    from mobula import data

    with_dataset(data, model, source, target)


def on_ray(model: str, source: str, target: str) -> None:
    import ray
    import ray.data

    ray.init(include_dashboard=False)
    with_dataset(ray.data, model, source, target)


def on_daft(model: str, source: str, target: str) -> None:
    """Uses Daft's own function for embeddings, which calls sentence-transformers, on its default runner."""
    import daft
    from daft.functions import embed_text

    embedding = embed_text(daft.col("text"), provider="transformers", model=model, batch_size=BATCH_ROWS)
    daft.read_parquet(source).with_column("embedding", embedding).write_parquet(target)


def in_a_loop(model: str, source: str, target: str) -> None:
    """Runs in one process, in which torch chooses the number of threads."""
    import pyarrow as pa
    import pyarrow.parquet as pq

    encoder = load(model)
    batches = []
    for batch in pq.read_table(source).to_batches(BATCH_ROWS):
        vectors = encoder.encode(batch["text"].to_pylist())
        batches.append(
            batch.append_column("embedding", pa.FixedSizeListArray.from_arrays(vectors.reshape(-1), vectors.shape[1]))
        )
    Path(target).mkdir()
    pq.write_table(pa.Table.from_batches(batches), Path(target, "0.parquet"))


JOBS = {"Mobula": on_mobula, "Ray": on_ray, "Daft": on_daft, "A plain loop": in_a_loop}


if __name__ == "__main__":
    main(*JOBS.values())
