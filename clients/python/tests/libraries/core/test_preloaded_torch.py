"""Real torch and transformers in a zygote, under the stand-in for CUDA."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from support import cuda

import mobula
from mobula.train import RunConfig, ScalingConfig
from mobula.train.torch import TorchTrainer

PACKAGES = {
    "asks": "import torch\nGPUS = torch.cuda.is_available() and torch.cuda.device_count()",
    "starts": "import torch\ntry: torch.cuda.init()\nexcept Exception: pass",
}

PROGRAM = """
import os, random, sys
import mobula

mobula.init(num_cpus=2, num_gpus=2)

@mobula.remote(num_gpus=1)
def look():
    assert {"torch", "transformers.modeling_utils", "asks"} <= sys.modules.keys() and "starts" not in sys.modules
    import asks, cuda_stand_in, logging, numpy, torch, weakref
    assert not any(f.atexit for f in weakref.finalize._registry if f.peek()[1].__module__ == "torch.library")
    assert cuda_stand_in.devices() is None and not torch.cuda._is_in_bad_fork()
    assert asks.GPUS == 1
    assert torch.cuda.is_available() and cuda_stand_in.devices() == "7"
    assert logging.getLogger("transformers").handlers[0].stream is sys.stderr
    assert (torch.ones(300, 300) @ torch.ones(300, 300)).mean() == 300
    return os.getppid(), torch.get_num_threads(), torch.rand(4).tolist(), numpy.random.random(), random.random()

first = mobula.get(look.options(num_cpus=2, num_gpus=0.25).remote())
second = mobula.get(look.options(num_gpus=0.25).remote())
assert first[0] == second[0] and (first[1], second[1]) == (2, 1), (first, second)
assert all(a != b for a, b in zip(first[2:], second[2:]))
"""


@pytest.mark.long
def test_workers_share_the_imports_but_not_cuda_seeds_or_thread_counts(binary, tmp_path):
    site = tmp_path / "site-packages"
    site.mkdir()
    for name, text in PACKAGES.items():
        (site / f"{name}.py").write_text(text)
    env = {**os.environ, **cuda.stand_in(tmp_path, 8), "MOBULA_BINARY": binary, "CUDA_VISIBLE_DEVICES": "7,5"}
    env.update(PYTHONPATH=str(site), MOBULA_PRELOAD="transformers,starts,asks")
    env.pop("OMP_NUM_THREADS", None)
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=tmp_path, env=env, capture_output=True, text=True, timeout=240, check=False
    )
    assert done.returncode == 0, done.stderr


def test_the_workers_of_a_torch_trainer_share_one_import(binary, tmp_path):
    def train():
        assert "libtorch_cpu" in Path(f"/proc/{os.getppid()}/maps").read_text()
        mobula.train.report({"checked": True})

    with mobula.init(num_cpus=2):
        result = TorchTrainer(
            train, scaling_config=ScalingConfig(2), run_config=RunConfig(storage_path=str(tmp_path))
        ).fit()
    assert result.metrics["checked"]
