"""Fugue: a transformation of partitions, and a round trip through Parquet."""
# requires: fugue[ray]==0.9.9

import os

import fugue.api as fa
import pandas as pd
import ray


def total(frame: pd.DataFrame) -> pd.DataFrame:
    return frame.head(1).assign(value=frame.value.sum())


ray.init(num_cpus=2)
frame = pd.DataFrame({"key": [0, 1, 2] * 10, "value": range(30)})
with fa.engine_context("ray"):
    fa.save(fa.transform(frame, total, schema="*", partition={"by": "key"}), os.path.abspath("totals.parquet"))
    totals = fa.as_pandas(fa.load(os.path.abspath("totals.parquet")))
assert totals.sort_values("key").value.tolist() == frame.groupby("key").value.sum().tolist()
print("OK")
