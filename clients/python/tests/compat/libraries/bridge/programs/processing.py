"""Ray's Data: tasks, a pool of actors, shuffles and files."""

import json
import os
import subprocess
import sys

import ray
from ray.util.state import list_tasks


class Double:
    def __call__(self, batch):
        return {"key": batch["id"] % 3, "value": batch["id"] * 2}


address = ray.init(num_cpus=4).address_info["address"]
assert ray.data.Dataset.__module__ == "ray.data.dataset"
assert ray.data.range(100).map(lambda row: {"id": row["id"] + 1}).sum("id") == 5050
ray.data.range(90).map_batches(Double, compute=ray.data.ActorPoolStrategy(size=1)).write_parquet(os.path.abspath("out"))
sums = ray.data.read_parquet(os.path.abspath("out")).groupby("key").sum("value").sort("key").take_all()
assert [row["sum(value)"] for row in sums] == [2 * sum(range(key, 90, 3)) for key in range(3)]
assert (
    sum(len(batch["a"]) for batch in ray.data.from_items([{"a": i} for i in range(10)]).random_shuffle().iter_batches())
    == 10
)

listing = json.loads(
    subprocess.check_output([sys.executable, "-m", "mobula", "list", "libraries", "--json", "--address", address])
)
stages = [
    stage
    for row in listing["libraries"]
    if row["status"]["state"] == "FINISHED"
    for stage in row["status"]["operators"]
]
assert [(stage["rows"], stage["share"]) for stage in stages if stage["name"].endswith("Write")] == [(90, 1)], stages
assert [stage["rows"] for stage in stages if stage["name"].endswith("Map(<lambda>)")][:1] == [100], stages
functions = {task.func_or_class_name for task in list_tasks(limit=10_000)}
assert any(name.endswith("Map(<lambda>)") for name in functions) and "_map_task" not in functions, functions
