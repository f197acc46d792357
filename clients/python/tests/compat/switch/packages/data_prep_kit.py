"""Data Prep Kit: two transforms number the documents and remove duplicates, each on a cluster of its own."""
# requires: data-prep-toolkit[ray]==1.1.8 data-prep-toolkit-transforms[doc_id,ededup]==1.1.8

from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
from dpk_doc_id.ray.runtime import DocID
from dpk_ededup.ray.runtime import Ededup

Path("input").mkdir()
for part in range(4):
    pq.write_table(pa.table({"contents": [f"text {n}" for n in range(part, part + 5)]}), f"input/{part}.parquet")

runtime = {"run_locally": True, "runtime_worker_options": {"num_cpus": 0.1}, "runtime_num_workers": 2}
status = DocID(
    input_folder="input", output_folder="numbered", doc_id_doc_column="contents", doc_id_int_column="number", **runtime
).transform()
assert status == 0
numbered = pa.concat_tables(map(pq.read_table, Path("numbered").glob("*.parquet")))
assert sorted(numbered["number"].to_pylist()) == list(range(20))

status = Ededup(
    input_folder="numbered",
    output_folder="unique",
    ededup_hash_cpu=0.1,
    ededup_num_hashes=2,
    ededup_doc_column="contents",
    ededup_doc_id_column="number",
    **runtime,
).transform()
assert status == 0
texts = [text for file in Path("unique").glob("*.parquet") for text in pq.read_table(file)["contents"].to_pylist()]
assert sorted(texts) == [f"text {n}" for n in range(8)]
print("OK")
