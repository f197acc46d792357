"""Runs a training as a Tune trial.

Tune then holds the resources, stores the checkpoints, and decides when to stop or retry.
"""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from mobula import air, tune
from mobula.air import Checkpoint, FailureConfig, PlacementGroupFactory, Result
from mobula.air._checkpoint import checkpoint_at
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics
from mobula.air._replace import Gather, gathering
from mobula.train._errors import TrainingFailedError
from mobula.train._reservation import Demand, Reservation
from mobula.train._run import Run
from mobula.util.placement_group import get_current_placement_group

if TYPE_CHECKING:
    from mobula.train._trainer import DataParallelTrainer

_TUNABLE = ("train_loop_config", "scaling_config", "datasets")


class _Trial:
    """Passes reports on to Tune."""

    def __init__(self, directory: Location) -> None:
        self._directory = directory

    def resume(self) -> Checkpoint | None:
        return air.get_checkpoint()

    def add(self, metrics: Metrics, gather: Gather | None, name: str | None) -> tuple[Metrics, Checkpoint | None]:
        if gather is None:
            air.report(metrics)
            return metrics, None
        with gathering(self._directory) as place:
            gather(place)
            air.report(metrics, checkpoint_at(place), name)
        return metrics, air.get_checkpoint()


def _merged(base: Metrics, changes: Metrics) -> Metrics:
    inner = {
        name: _merged(base[name], value)
        for name, value in changes.items()
        if isinstance(value, dict) and isinstance(base.get(name), dict)
    }
    return {**base, **changes, **inner}


def _variant(trainer: DataParallelTrainer, config: Metrics) -> DataParallelTrainer:
    own = {name: value for name, value in config.items() if name in trainer._tunable_loop_keys}
    config = {name: value for name, value in config.items() if name not in own}
    if unknown := [name for name in config if name not in _TUNABLE]:
        raise ValueError(
            f"the param_space of a trainer can only have {', '.join(_TUNABLE)}: move {unknown} into train_loop_config"
        )
    variant = copy.copy(trainer)
    scaling = config.get("scaling_config", {})
    variant.scaling_config = (
        dataclasses.replace(trainer.scaling_config, **scaling) if isinstance(scaling, Mapping) else scaling
    )
    variant.train_loop_config = _merged(trainer.train_loop_config or {}, {**own, **config.get("train_loop_config", {})})
    variant.datasets = {**trainer.datasets, **config.get("datasets", {})}
    variant.run_config = dataclasses.replace(trainer.run_config, failure_config=FailureConfig(), stop=None, verbose=0)
    return variant


def fit(trainer: DataParallelTrainer) -> Result:
    """Runs a training as the only trial of an experiment, as the first version of Ray Train does."""
    result = tune.Tuner(trainer).fit()[0]
    if isinstance(result.error, TrainingFailedError):
        raise result.error
    if result.error is not None:
        raise TrainingFailedError(f"the training has failed: {result.error}") from result.error
    return result


def trainable(trainer: DataParallelTrainer) -> Callable[[Metrics], object]:
    """Returns the function of a trial, with its resources."""

    def resources(config: Metrics) -> PlacementGroupFactory:
        variant = _variant(trainer, config)
        demand = variant._demand()
        if demand.least != demand.most:
            raise ValueError(
                "the resources of a trial are fixed, so num_workers cannot be a range: "
                "call fit() in a function that Tune runs"
            )
        own = dict(variant.scaling_config.trainer_resources or {})
        selectors = [{}, *demand.selectors] if demand.selectors else None
        return PlacementGroupFactory(
            [own, *[demand.each] * demand.most], demand.strategy, bundle_label_selector=selectors
        )

    def train(config: Metrics) -> None:
        variant = _variant(trainer, config)
        group = get_current_placement_group()
        demand = Demand.of(variant.scaling_config)
        context = dataclasses.replace(air.get_context(), metadata=trainer.metadata)
        Run(
            variant,
            demand,
            _Trial(context._storage or locate(".")),
            context,
            Reservation(group, demand.most) if group else None,
        ).complete()

    train.__name__ = type(trainer).__name__
    return tune.with_resources(train, resources)
