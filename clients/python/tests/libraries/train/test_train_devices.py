"""Real torch under the stand-in for CUDA: a process has its GPUs before torch first asks for them."""

import os
import subprocess
import sys

from support import cuda

from mobula.train._reservation import Demand

MODEL = """
import torch, cuda_stand_in
assert torch.cuda.is_available()
DEVICES = cuda_stand_in.devices()
def hook(): pass
"""

PROGRAM = """
import os
import mobula
from mobula import train

mobula.init(num_cpus=1, num_gpus=3)
env = {"worker_process_setup_hook": "model.hook"}

@mobula.remote(num_cpus=0, num_gpus=1, runtime_env=env)
class Predictor:
    def devices(self):
        import model
        return model.DEVICES

predictor = Predictor.remote()
assert mobula.get(predictor.devices.remote()) == "7"

class Sharing(train.Backend):
    share_cuda_visible_devices = True

class Config(train.BackendConfig):
    backend_cls = Sharing

def loop():
    import model
    from mobula.train.torch import get_device
    assert model.DEVICES == os.environ["CUDA_VISIBLE_DEVICES"] == "5,2", model.DEVICES
    assert get_device().index == int(os.environ["LOCAL_RANK"])

scaling = train.ScalingConfig(2, use_gpu=True, resources_per_worker={"CPU": 0.5, "GPU": 1})
run = train.RunConfig("run", os.getcwd(), worker_runtime_env=env)
train.DataParallelTrainer(loop, backend_config=Config(), scaling_config=scaling, run_config=run).fit()
"""


def test_torch_first_sees_the_gpu_of_its_actor_or_those_of_its_worker_group(binary, tmp_path):
    (tmp_path / "model.py").write_text(MODEL)
    (tmp_path / "program.py").write_text(PROGRAM)
    env = {
        **os.environ,
        **cuda.stand_in(tmp_path, 8),
        "MOBULA_BINARY": binary,
        "CUDA_VISIBLE_DEVICES": "7,5,2",
        "MOBULA_PRELOAD": "",
    }
    done = subprocess.run(
        [sys.executable, "program.py"], cwd=tmp_path, env=env, capture_output=True, text=True, timeout=240, check=False
    )
    assert done.returncode == 0, done.stderr


def test_the_remainders_of_several_gpus_hold_no_worker():
    assert Demand(1, 9, {"GPU": 0.6}, "PACK")._fit([{"GPU": 2.0}, {"GPU": 1.7}]) == 4
    assert Demand(1, 9, {"CPU": 0.6}, "PACK")._fit([{"CPU": 2.0}]) == 3
