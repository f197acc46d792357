"""lance-ray: writes a table, adds a column, and reads with a filter."""
# requires: lance-ray==0.5.0 pylance<10

import os

import pyarrow as pa
import pyarrow.compute as pc
import ray
from lance_ray import add_columns, read_lance, write_lance


def square(batch):
    return pa.record_batch({"square": pc.multiply(batch["id"], batch["id"])})


ray.init()
path = os.path.abspath("numbers.lance")
write_lance(ray.data.range(100, override_num_blocks=4), path)
assert read_lance(path).count() == 100
add_columns(path, transform=square, concurrency=2)
rows = read_lance(path, columns=["square"], filter="id >= 97").take_all()
assert sorted(row["square"] for row in rows) == [97**2, 98**2, 99**2]
print("OK")
