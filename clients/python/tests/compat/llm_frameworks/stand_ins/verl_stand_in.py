"""A platform plugin for verl that asks the cluster for GPUs, and runs FSDP on the CPU with gloo."""

import contextlib
import os
from types import SimpleNamespace

import torch
from events import record
from verl.plugin.platform.platform_cuda import PlatformCUDA
from verl.plugin.platform.platform_manager import set_platform

_IGNORED = (
    "empty_cache ipc_collect max_memory_allocated max_memory_reserved memory_allocated memory_reserved set_device "
    "synchronize manual_seed"
)
_DEVICE = SimpleNamespace(
    **dict.fromkeys(_IGNORED.split(), lambda *args: 0),
    is_available=lambda: False,
    current_device=lambda: "cpu",
    get_device_name=lambda: "CPU",
    mem_get_info=lambda: (1 << 30, 1 << 30),
)


class StandInPlatform(PlatformCUDA):
    device_name = "cpu"
    device_module = _DEVICE
    current_device = staticmethod(_DEVICE.current_device)
    nvtx_range = contextlib.nullcontext

    def communication_backend_name(self):
        return "gloo"

    def is_ipc_supported(self):
        return False

    def set_allocator_settings(self, settings):
        pass


def init_process_group(backend=None, *args, real=torch.distributed.init_process_group, **kwargs):
    # A trainer names one backend for the CPU and one for the device, and torch refuses the repetition.
    if backend == "cpu:gloo,cpu:gloo":
        backend = "gloo"
        record("train", os.environ["CUDA_VISIBLE_DEVICES"])
    real(backend, *args, **kwargs)


torch.distributed.init_process_group = init_process_group
set_platform(StandInPlatform())
