"""Geneva: a job computes a new column of a Lance table."""
# requires: geneva==0.17.0 lancedb==0.37.1 pylance<11 lance-namespace<0.9

import geneva
import pyarrow as pa


@geneva.udf(data_type=pa.int64())
def length(word: str) -> int:
    return len(word)


connection = geneva.connect("./database")
words = connection.create_table("words", [{"word": "a" * n} for n in range(1, 21)])
words.add_columns({"length": length})
with connection.local_ray_context():
    words.backfill("length")
words.checkout_latest()
assert sorted(words.to_arrow()["length"].to_pylist()) == list(range(1, 21))
print("OK")
