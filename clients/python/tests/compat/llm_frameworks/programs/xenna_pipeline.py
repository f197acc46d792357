import os
import sys
import time
from pathlib import Path

from cosmos_xenna.pipelines import v1 as xenna
from events import record


class Double(xenna.Stage):
    required_resources = xenna.Resources(cpus=1, gpus=0)

    def process_data(self, in_data):
        return [2 * x for x in in_data]


class Increment(xenna.Stage):
    required_resources = xenna.Resources(cpus=1, gpus=1)

    def process_data(self, in_data):
        record("stage", os.environ["CUDA_VISIBLE_DEVICES"])
        # Otherwise the first worker could do all the work.
        while len(set(Path(os.environ["EVENTS"]).read_text().splitlines())) < 4:
            time.sleep(0.1)
        return [x + 1 for x in in_data]


config = xenna.PipelineConfig(
    execution_mode=xenna.ExecutionMode[sys.argv[1]], return_last_stage_outputs=True, logging_interval_s=5
)
stages = [xenna.StageSpec(Double(), num_workers=1), xenna.StageSpec(Increment(), num_workers=4)]
assert sorted(xenna.run_pipeline(xenna.PipelineSpec(list(range(40)), stages, config))) == list(range(1, 80, 2))
