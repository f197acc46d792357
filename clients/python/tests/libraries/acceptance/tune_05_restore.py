"""The driver is killed half-way.

Restored, the experiment repeats no finished trial, and the others go on from their checkpoints.
"""

import os
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import ray
from ray import tune

os.environ["TUNE_GLOBAL_CHECKPOINT_S"] = "0"  # else Ray saves its state only every ten seconds


def objective(config):
    storage = Path(config["storage"])
    start = 0
    if checkpoint := tune.get_checkpoint():
        with checkpoint.as_directory() as directory:
            start = int(Path(directory, "step").read_text()) + 1
    for step in range(start, 4):
        if (config["n"], step) == (1, 2) and not (storage / "half-way").exists():
            (storage / "half-way").touch()
            time.sleep(600)
        with (storage / "steps").open("a") as steps:
            steps.write(f"{config['n']}.{step} ")
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "step").write_text(str(step))
            tune.report({"step": step}, checkpoint=tune.Checkpoint.from_directory(directory))


class Killer(tune.Callback):
    """Kills the first driver a few turns of its loop after the second trial has got stuck."""

    turns = 0

    def on_step_end(self, iteration, trials, **info):
        self.turns += len(sys.argv) > 1 and Path(sys.argv[1], "half-way").exists()
        if self.turns == 10:
            os.kill(os.getpid(), signal.SIGKILL)


if len(sys.argv) > 1:
    ray.init(num_cpus=1)
    space = {"n": tune.grid_search([0, 1, 2]), "storage": sys.argv[1]}
    tune.Tuner(
        objective,
        param_space=space,
        run_config=tune.RunConfig(name="run", storage_path=sys.argv[1], callbacks=[Killer()]),
    ).fit()
    sys.exit("the first driver was not killed")

with tempfile.TemporaryDirectory() as storage:
    assert subprocess.run([sys.executable, __file__, storage], check=False).returncode == -signal.SIGKILL
    ray.init(num_cpus=1)
    results = tune.Tuner.restore(os.path.join(storage, "run"), objective).fit()
    assert sorted(Path(storage, "steps").read_text().split()) == [f"{n}.{step}" for n in range(3) for step in range(4)]
    assert [result.metrics["training_iteration"] for result in results] == [4, 4, 4]
