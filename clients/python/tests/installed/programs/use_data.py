"""Transforms, groups and joins a table, and writes and reads it in several formats."""

import os

import numpy as np

import mobula
from mobula import data
from mobula.data.expressions import col
from mobula.data.preprocessors import StandardScaler

mobula.init(num_cpus=2)
table = data.range(100, override_num_blocks=2).map(lambda row: {"id": row["id"], "kind": "ab"[row["id"] % 2]})
table = table.map_batches(lambda frame: frame.assign(twice=frame["id"] * 2), batch_format="pandas").materialize()
assert table.groupby("kind").sum("twice").sort("kind").to_pandas()["sum(twice)"].tolist() == [4900, 5000]
assert table.filter(expr=col("id") < 10).random_shuffle().count() == 10
assert (
    table.join(data.from_items([{"kind": "a", "price": 3}]), "inner", num_partitions=2, on=("kind",)).sum("price")
    == 150
)
assert abs(StandardScaler(["twice"]).fit_transform(table).mean("twice")) < 1e-9
for form in ("parquet", "csv", "json"):
    path = os.path.abspath(f"as-{form}")
    getattr(table, f"write_{form}")(path)
    assert getattr(data, f"read_{form}")(path).sort("id").take_all() == table.sort("id").take_all()

data.from_numpy(np.full((2, 4, 4, 3), 9, dtype=np.uint8)).write_images(os.path.abspath("images"), column="data")
(batch,) = data.read_images(os.path.abspath("images")).iter_batches(batch_size=2)
assert batch["image"].shape == (2, 4, 4, 3) and (batch["image"] == 9).all()
