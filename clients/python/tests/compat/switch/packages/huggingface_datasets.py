"""Hugging Face Datasets: from_huggingface."""
# requires: datasets==5.2.0 ray[data,default]

import datasets
import ray

texts = ray.data.from_huggingface(datasets.Dataset.from_dict({"text": ["a", "bb", "ccc"]}))
assert sorted(row["length"] for row in texts.map(lambda row: {"length": len(row["text"])}).take_all()) == [1, 2, 3]
print("OK")
