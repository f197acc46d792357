"""Redirects OpenRLHF's uses of CUDA to the CPU, on which DeepSpeed trains with gloo."""

import os
import sys
from types import SimpleNamespace

import torch
from events import record
from torch.distributed import device_mesh


class CurrentDevice(str):
    """Names the CPU, and is also valid in f"cuda:{device}"."""

    def __format__(self, spec):
        return "0"


def empty(*args, real=torch.empty, **kwargs):
    if kwargs.get("device") == "cuda":
        kwargs["device"] = "cpu"
    return real(*args, **kwargs)


def init_device_mesh(device, *args, real=device_mesh.init_device_mesh, **kwargs):
    return real("cpu", *args, **kwargs)


def deepspeed_without_extensions():
    """DeepSpeed would compile its optimizer, and an all-reduce for shared memory."""
    from deepspeed.ops import adam

    sys.modules["deepspeed.comm.torch"].build_shm_op = lambda: None
    adam.FusedAdam = lambda parameters, adam_w_mode, **options: torch.optim.AdamW(parameters, **options)


def set_device(index):
    record("train", os.environ["CUDA_VISIBLE_DEVICES"].split(",")[index])
    deepspeed_without_extensions()


torch.cuda.current_device = lambda: CurrentDevice("cpu")
torch.cuda.set_device = set_device
torch.cuda.synchronize = lambda: None
torch.empty = empty
device_mesh.init_device_mesh = init_device_mesh
# OpenRLHF always imports these names, and calls them only for packed samples.
sys.modules["flash_attn.bert_padding"] = SimpleNamespace(
    index_first_axis=None, pad_input=None, rearrange=None, unpad_input=None
)
sys.modules["flash_attn.utils.distributed"] = SimpleNamespace(all_gather=None)
