"""Ray's Data: tasks, a pool of actors, shuffles and files."""

import os

import ray


class Double:
    def __call__(self, batch):
        return {"key": batch["id"] % 3, "value": batch["id"] * 2}


ray.init(num_cpus=4)
assert ray.data.Dataset.__module__ == "ray.data.dataset"
assert ray.data.range(100).map(lambda row: {"id": row["id"] + 1}).sum("id") == 5050
ray.data.range(90).map_batches(Double, compute=ray.data.ActorPoolStrategy(size=1)).write_parquet(os.path.abspath("out"))
sums = ray.data.read_parquet(os.path.abspath("out")).groupby("key").sum("value").sort("key").take_all()
assert [row["sum(value)"] for row in sums] == [2 * sum(range(key, 90, 3)) for key in range(3)]
assert sum(len(batch["a"]) for batch in ray.data.from_items([{"a": i} for i in range(10)]).random_shuffle().iter_batches()) == 10
