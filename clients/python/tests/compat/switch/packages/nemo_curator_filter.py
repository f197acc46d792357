"""NeMo Curator: its client starts a cluster, and each of its executors filters documents by their length."""
# requires: nemo-curator==1.4.0 ftfy

import json
from pathlib import Path

from nemo_curator.backends.ray_actor_pool import RayActorPoolExecutor
from nemo_curator.backends.ray_data import RayDataExecutor
from nemo_curator.backends.xenna import XennaExecutor
from nemo_curator.core.client import RayClient
from nemo_curator.pipeline import Pipeline
from nemo_curator.stages.text.filters import ScoreFilter
from nemo_curator.stages.text.filters.heuristic import WordCountFilter
from nemo_curator.stages.text.io.reader import JsonlReader
from nemo_curator.stages.text.io.writer import JsonlWriter

here = Path.cwd()
(here / "input").mkdir()
for part in range(2):
    lines = [json.dumps({"text": "word " * length}) for length in range(1 + part, 9, 2)]
    (here / "input" / f"{part}.jsonl").write_text("\n".join(lines))

with RayClient(num_cpus=5):
    for executor in (XennaExecutor, RayDataExecutor, RayActorPoolExecutor):
        output = here / executor.__name__
        stages = [
            JsonlReader(str(here / "input"), files_per_partition=1),
            ScoreFilter(WordCountFilter(min_words=5), score_field="words"),
            JsonlWriter(str(output)),
        ]
        Pipeline("long texts", stages=stages).run(executor())
        rows = [json.loads(line) for file in output.glob("*.jsonl") for line in file.read_text().splitlines()]
        assert sorted(row["words"] for row in rows) == [5, 6, 7, 8], executor
print("OK")
