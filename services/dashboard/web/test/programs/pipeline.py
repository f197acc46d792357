"""A Data run that stops after 360 of its 1,000 rows, until the file that the first argument names exists."""

import sys
import time
from pathlib import Path
from typing import Any

import mobula
import mobula.data
from mobula._library_api.status.publisher import StatusPublisher

gate = Path(sys.argv[1])


def embed(batch: dict[str, Any]) -> dict[str, Any]:
    while batch["id"][0] >= 360 and not gate.exists():
        time.sleep(0.1)
    return batch


mobula.init()
print(f"job {mobula.get_runtime_context().get_job_id()}\n", end="", flush=True)
mobula.data.range(1000, override_num_blocks=25).map_batches(embed).materialize()
# These stages have an estimated total and an unknown one.
stages = [
    {"name": "<b>guessed</b>", "rows": 999, "total_rows": 1000, "share": 0.999, "estimated": True},
    {"name": "endless", "rows": 7},
]
StatusPublisher("data", lambda: {"name": "uncertain", "operators": stages}, rows="operators").finish()
