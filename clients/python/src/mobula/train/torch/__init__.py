"""Training with PyTorch. torch is imported on first use, so a driver that only starts a run does not need it."""

from mobula.train.torch._devices import get_device, get_devices
from mobula.train.torch._prepare import (
    backward,
    enable_reproducibility,
    prepare_data_loader,
    prepare_model,
    prepare_optimizer,
)
from mobula.train.torch._trainer import TorchCheckpoint, TorchConfig, TorchTrainer

__all__ = [
    "TorchCheckpoint", "TorchConfig", "TorchTrainer", "backward", "enable_reproducibility", "get_device", "get_devices",
    "prepare_data_loader", "prepare_model", "prepare_optimizer",
]  # fmt: skip
