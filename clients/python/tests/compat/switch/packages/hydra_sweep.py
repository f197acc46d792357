"""Hydra: a sweep with the Ray launcher."""
# requires: hydra-ray-launcher==1.4.0rc3 hydra-core==1.4.0rc3 omegaconf>=2.4.0rc1

import sys
from pathlib import Path

import hydra
import ray

HERE = Path.cwd()


@hydra.main(config_path=None)
def square(config):
    assert ray.get_runtime_context().get_task_id()
    (HERE / f"{config.x}.txt").write_text(str(config.x**2))


sys.argv[1:] = ["--multirun", "hydra/launcher=ray", "+x=1,2,3"]
square()
assert [(HERE / f"{x}.txt").read_text() for x in (1, 2, 3)] == ["1", "4", "9"]
print("OK")
