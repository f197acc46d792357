"""The epoch-by-epoch trainer as a trial of Tune."""

from __future__ import annotations

from mobula.air import PlacementGroupFactory, ScalingConfig
from mobula.air._metrics import Metrics
from mobula.train._reservation import Reservation
from mobula.train.sgd._trainer import TorchTrainer
from mobula.tune import Trainable
from mobula.util.placement_group import get_current_placement_group


def trainable(trainer: type[TorchTrainer], options: Metrics) -> type[Trainable]:
    """Returns the class of trials that each make a trainer with these options."""
    scaling = ScalingConfig(
        options.get("num_workers", 1), options.get("use_gpu") is True, {"CPU": options.get("num_cpus_per_worker", 1)}
    )

    class TorchTrainable(Trainable):
        @classmethod
        def default_resource_request(cls, config: Metrics) -> PlacementGroupFactory:
            return scaling.as_placement_group_factory()

        def setup(self, config: Metrics) -> None:
            group = get_current_placement_group()
            own = {**options, "use_gpu": scaling.use_gpu, "config": {**(options.get("config") or {}), **config}}
            self.trainer = trainer(**own, _reservation=Reservation(group, scaling.max_workers) if group else None)
            self._validates = all(
                self.trainer.apply_all_operators(lambda operator: "validation_loader" in operator._loaders)
            )

        def step(self) -> Metrics:
            return {**self.trainer.train(), **(self.trainer.validate() if self._validates else {})}

        def save_checkpoint(self, checkpoint_dir: str) -> Metrics:
            return self.trainer.state_dict()

        def load_checkpoint(self, checkpoint: Metrics) -> None:
            self.trainer.load_state_dict(checkpoint)

        def cleanup(self) -> None:
            self.trainer.shutdown()

    return TorchTrainable
