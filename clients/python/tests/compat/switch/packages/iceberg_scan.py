"""PyIceberg: a filtered scan as a dataset."""
# requires: pyiceberg[ray,sql-sqlite,pyarrow]==0.12.0

from pathlib import Path

import pyarrow as pa
from pyiceberg.catalog.sql import SqlCatalog

catalog = SqlCatalog("local", uri="sqlite:///catalog.db", warehouse=Path.cwd().as_uri())
catalog.create_namespace("shop")
rows = pa.table({"price": range(10)})
table = catalog.create_table("shop.sales", schema=rows.schema)
table.append(rows)
doubled = table.scan(row_filter="price >= 7").to_ray().map(lambda row: {"price": row["price"] * 2})
assert sorted(row["price"] for row in doubled.take_all()) == [14, 16, 18]
print("OK")
