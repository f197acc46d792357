"""smallpond: repartition, SQL and write. It needs older versions of its dependencies than it declares."""
# requires: smallpond==0.15.0 numpy<2 pandas<3 duckdb<1.3

import os
from pathlib import Path

import pandas as pd
import smallpond

frame = pd.DataFrame({"key": [0, 1, 2] * 10, "value": range(30)})
frame.to_parquet("input.parquet")
session = smallpond.init(data_root=os.path.abspath("data"))
parts = session.read_parquet(os.path.abspath("input.parquet")).repartition(2, hash_by="key")
session.partial_sql("select key, max(value) as value from {0} group by key", parts).write_parquet(
    os.path.abspath("output")
)
assert sorted(pd.concat(map(pd.read_parquet, Path("output").glob("*.parquet"))).value) == [27, 28, 29]
print("OK")
