"""Data-Juicer: a mapper and a filter with RayExecutor."""
# requires: py-data-juicer==1.6.1 ray[data,default] jsonargparse<5

import json
import sys
from pathlib import Path

import ray
from data_juicer.config import init_configs
from data_juicer.core.executor.ray_executor import RayExecutor

here = Path.cwd()
(here / "input.jsonl").write_text(
    "".join(json.dumps({"text": text}) + "\n" for text in ["short", "  this one is long enough  "])
)
config = {
    "executor_type": "ray",
    "dataset_path": str(here / "input.jsonl"),
    "export_path": str(here / "output/result.jsonl"),
    "process": [{"whitespace_normalization_mapper": {}}, {"text_length_filter": {"min_len": 10}}],
}
(here / "config.yaml").write_text(json.dumps(config))
ray.init(num_cpus=2)
RayExecutor(init_configs(["--config", "config.yaml"])).run()
rows = [json.loads(line) for file in here.glob("output/**/result.jsonl/*") for line in file.read_text().splitlines()]
assert [row["text"] for row in rows] == ["this one is long enough"]
print("OK", file=sys.__stdout__)
