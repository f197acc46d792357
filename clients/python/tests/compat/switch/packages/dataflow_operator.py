"""DataFlow: two replicas of an operator process a file. It uses Ray through RayOrch."""
# requires: open-dataflow[ray]==1.0.13

import json
from pathlib import Path

from dataflow.core import OperatorABC
from dataflow.rayorch import RayAcceleratedOperator
from dataflow.utils.storage import FileStorage


class Length(OperatorABC):
    def __init__(self):
        pass

    def run(self, storage, input_key):
        table = storage.read("dataframe")
        storage.write(table.assign(length=table[input_key].str.len()))


Path("input.jsonl").write_text("\n".join(json.dumps({"text": "a" * length}) for length in range(1, 9)))
storage = FileStorage("input.jsonl", cache_path="cache", cache_type="jsonl")
RayAcceleratedOperator(Length, replicas=2).run(storage.step(), input_key="text")
assert storage.step().read("dataframe")["length"].tolist() == list(range(1, 9))
print("OK")
