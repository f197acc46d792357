"""Runs Lightning in the training function of a TorchTrainer.

Pass this module's strategy, environment and callback to Lightning's Trainer.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
from importlib.util import find_spec
from typing import TYPE_CHECKING

from mobula._library_api.ray_options import ray_keywords
from mobula.air import Checkpoint, get_context
from mobula.train._session import broadcast_from_rank_zero, report
from mobula.train.torch import get_device

if TYPE_CHECKING:
    import torch

# Lightning is published under two names, whose classes are incompatible. The package that the program has imported is
# used.
if TYPE_CHECKING or "lightning" in sys.modules or ("pytorch_lightning" not in sys.modules and find_spec("lightning")):
    import lightning.pytorch as pl
    from lightning.pytorch.plugins.environments import LightningEnvironment
else:
    import pytorch_lightning as pl
    from pytorch_lightning.plugins.environments import LightningEnvironment

__all__ = [
    "RayDDPStrategy",
    "RayDeepSpeedStrategy",
    "RayFSDPStrategy",
    "RayLightningEnvironment",
    "RayTrainReportCallback",
    "prepare_trainer",
]


class _OnWorker:
    """Makes a strategy use the device and the rank of this worker."""

    @property
    def root_device(self) -> torch.device:
        return get_device()

    @property
    def distributed_sampler_kwargs(self) -> dict[str, int]:
        return {"num_replicas": get_context().world_size, "rank": get_context().world_rank}


class RayDDPStrategy(_OnWorker, pl.strategies.DDPStrategy):
    """DDPStrategy over the workers."""


class RayFSDPStrategy(_OnWorker, pl.strategies.FSDPStrategy):
    """FSDPStrategy over the workers."""


class RayDeepSpeedStrategy(_OnWorker, pl.strategies.DeepSpeedStrategy):
    """DeepSpeedStrategy over the workers."""


class RayLightningEnvironment(LightningEnvironment):
    """Tells Lightning the ranks, which it would otherwise derive from its counts of devices and nodes."""

    def world_size(self) -> int:
        """Returns the number of workers."""
        return get_context().world_size

    def global_rank(self) -> int:
        """Returns this worker's rank."""
        return get_context().world_rank

    def set_global_rank(self, rank: int) -> None:
        """Keeps this worker's rank."""
        super().set_global_rank(self.global_rank())

    def teardown(self) -> None:
        """Leaves the environment as it is, for the next Trainer in this worker."""


class RayTrainReportCallback(pl.Callback):
    """Reports the logged metrics, ``epoch`` and ``step`` after each epoch, with a checkpoint."""

    CHECKPOINT_NAME = "checkpoint.ckpt"

    # The checkpoint is in a temporary directory, so it is stored before the next epoch with any upload mode.
    @ray_keywords(hints="checkpoint_upload_mode", refused={"checkpoint_frequency": 1, "validation": False})
    def __init__(self) -> None:
        super().__init__()

    def on_train_epoch_end(self, trainer: pl.Trainer, pl_module: pl.LightningModule) -> None:
        """Saves and reports."""
        # Strategies that save shards use rank 0's path on every rank, so the ranks of a node share one directory.
        directory = broadcast_from_rank_zero(os.path.join(tempfile.gettempdir(), f"checkpoint_{os.urandom(8).hex()}"))
        os.makedirs(directory, mode=0o700, exist_ok=True)
        first = get_context().local_rank == 0
        try:
            trainer.save_checkpoint(os.path.join(directory, self.CHECKPOINT_NAME), weights_only=False)
            metrics = {**trainer.callback_metrics, "epoch": trainer.current_epoch, "step": trainer.global_step}
            report(metrics, Checkpoint(directory) if first else None)
        finally:
            if first:
                shutil.rmtree(directory, ignore_errors=True)


def prepare_trainer(trainer: pl.Trainer) -> pl.Trainer:
    """Returns the trainer. Raises RuntimeError unless it has a strategy and the environment of this module."""
    if not isinstance(trainer.strategy, _OnWorker):
        raise RuntimeError(
            f"with {type(trainer.strategy).__name__} the workers would not train together: "
            "pass strategy=RayDDPStrategy()"
        )
    if not isinstance(getattr(trainer.strategy, "cluster_environment", None), RayLightningEnvironment):
        raise RuntimeError("Lightning does not know the ranks of the workers: pass plugins=[RayLightningEnvironment()]")
    return trainer
