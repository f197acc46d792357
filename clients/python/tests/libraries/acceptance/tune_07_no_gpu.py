"""A trial asks for a GPU that is not there."""
# not on Ray: it waits for ever

import sys
import tempfile

import ray
from ray import tune

ray.init(num_cpus=2, num_gpus=0)
with tempfile.TemporaryDirectory() as storage:
    try:
        tune.Tuner(
            tune.with_resources(lambda config: 1, {"gpu": 1}), run_config=tune.RunConfig(storage_path=storage)
        ).fit()
    except tune.TuneError as error:
        assert str(error) == "a trial needs 1 GPU, but this node has 0 GPU"
    else:
        sys.exit("the trial ran without its GPU")
