"""The training operator, which defines what one worker does in an epoch."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from numbers import Real
from typing import Any

from mobula.air import get_context
from mobula.air._metrics import Metrics
from mobula.train.torch import get_device, prepare_data_loader, prepare_model
from mobula.train.torch._devices import moved

NUM_SAMPLES = "num_samples"
BATCH_COUNT = "batch_count"
BATCH_SIZE = "*batch_size"
"""The key of a batch size in the config that is divided among the workers."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The options of the trainer that an operator acts on."""

    wrap_ddp: bool
    add_dist_sampler: bool
    use_tqdm: bool
    scheduler_step_freq: str | None


def mean(rows: list[Metrics]) -> Metrics:
    """Returns the mean of each number, weighted by ``num_samples``, and the sum of ``num_samples``.

    For a value that is not a number, the first occurrence is returned.
    """
    means: Metrics = {}
    for name in dict.fromkeys(name for row in rows for name in row):
        values = [(row[name], row.get(NUM_SAMPLES, 1)) for row in rows if name in row]
        first = values[0][0]
        weight = sum(samples for _, samples in values)
        differ = isinstance(first, Real) and any(value != first for value, _ in values)
        means[name] = sum(value * samples for value, samples in values) / weight if differ and weight else first
    return {**means, NUM_SAMPLES: sum(row.get(NUM_SAMPLES, 1) for row in rows)}


def _summary(rows: list[Metrics]) -> Metrics:
    last = {f"last_{name}": value for row in rows[-1:] for name, value in row.items() if name != NUM_SAMPLES}
    return {**mean(rows), **last, BATCH_COUNT: len(rows)}


def _listed(things: Any) -> list[Any]:
    return [] if things is None else list(things) if isinstance(things, list | tuple) else [things]


class TrainingOperator:
    """The base class of training operators.

    A subclass defines ``setup``, which calls ``register`` and ``register_data``, and may override what is done for a
    batch or an epoch.
    """

    def __init__(self, config: Metrics, settings: Settings) -> None:
        self.config = config
        self.device = get_device()
        self.use_gpu = self.device.type == "cuda"
        self.world_rank = get_context().world_rank
        self.local_rank = get_context().local_rank
        self.global_step = 0
        self.model: Any = None
        self.optimizer: Any = None
        self.criterion: Any = None
        self.scheduler: Any = None
        self._settings = settings
        self._epochs = 0
        # The objects whose state is saved: the unwrapped models, the optimizers and the schedulers.
        self._parts: dict[str, list[Any]] = {}
        self._loaders: dict[str, Any] = {}
        self.setup(config)
        if not self._parts:
            raise RuntimeError(f"{type(self).__name__}.setup() must call self.register(models=..., optimizers=...)")

    @classmethod
    def from_creators(
        cls,
        model_creator: Callable[[Metrics], object],
        optimizer_creator: Callable[[Any, Metrics], object],
        data_creator: Callable[[Metrics], object] | None = None,
        loss_creator: Callable[..., object] | None = None,
        scheduler_creator: Callable[[Any, Metrics], object] | None = None,
        serialize_data_creation: bool = True,
    ) -> type[TrainingOperator]:
        """Returns an operator that is set up by functions of the config.

        ``data_creator`` returns a training loader, or a training loader and a validation loader. With
        ``serialize_data_creation``, the first worker on each node calls it before the other workers, so that only one
        worker downloads the data. ``loss_creator`` may also be a loss class from ``torch.nn``.
        """

        def setup(self: TrainingOperator, config: Metrics) -> None:
            from torch import distributed

            for first in (True, False):
                if data_creator and first == (self.local_rank == 0 or not serialize_data_creation):
                    train, validation, *_ = *_listed(data_creator(config)), None
                    self.register_data(train_loader=train, validation_loader=validation)
                distributed.barrier()
            models = moved(model_creator(config), self.device)
            optimizers = optimizer_creator(models, config)
            criterion = loss_creator and (loss_creator() if isinstance(loss_creator, type) else loss_creator(config))
            schedulers = scheduler_creator and scheduler_creator(optimizers, config)
            self.register(models=models, optimizers=optimizers, criterion=criterion, schedulers=schedulers)

        return type("CreatorOperator", (cls,), {"setup": setup})

    def setup(self, config: Metrics) -> None:
        """Creates and registers the model, the optimizer and the loaders."""

    def register(
        self,
        *,
        models: object,
        optimizers: object,
        criterion: object = None,
        schedulers: object = None,
        ddp_args: Metrics | None = None,
    ) -> tuple[Any, ...]:
        """Prepares models, optimizers, a criterion and schedulers for distributed training.

        It returns those that were given, in this order.
        """
        self._parts = {"models": _listed(models), "optimizers": _listed(optimizers), "schedulers": _listed(schedulers)}
        self.models = [
            prepare_model(model, True, "ddp" if self._settings.wrap_ddp else None, ddp_args)
            for model in _listed(models)
        ]
        self.optimizers, self.schedulers = _listed(optimizers), _listed(schedulers)
        self.model, self.optimizer, self.scheduler = (
            self.models[0],
            self.optimizers[0],
            next(iter(self.schedulers), None),
        )
        self.criterion = moved(criterion, self.device)
        if self.schedulers and self._settings.scheduler_step_freq is None:
            raise ValueError('a scheduler needs the trainer\'s scheduler_step_freq: "batch", "epoch" or "manual"')
        prepared = (
            self.models if isinstance(models, list | tuple) else self.model,
            optimizers,
            self.criterion,
            schedulers,
        )
        return tuple(part for part in prepared if part is not None)

    def register_data(
        self, *, train_loader: Iterable[object] | None = None, validation_loader: Iterable[object] | None = None
    ) -> None:
        """Takes the loaders, and divides them among the workers."""
        from torch.utils.data import DataLoader

        for name, loader in (("train_loader", train_loader), ("validation_loader", validation_loader)):
            if loader is not None:
                self._loaders[name] = (
                    prepare_data_loader(loader, self._settings.add_dist_sampler)
                    if isinstance(loader, DataLoader)
                    else loader
                )

    def train_epoch(self, iterator: Iterator[Any], info: Metrics) -> Metrics:
        """Trains on every batch, and returns the means of their metrics."""
        for model in self.models:
            model.train()
        rows = []
        for index, batch in enumerate(iterator):
            rows.append(self.train_batch(batch, {"batch_idx": index, "global_step": self.global_step, **info}))
            self.global_step += 1
            self._step_schedulers("batch")
        self._step_schedulers("epoch")
        return _summary(rows)

    def _step_schedulers(self, after: str) -> None:
        if self._settings.scheduler_step_freq == after:
            for scheduler in self.schedulers:
                scheduler.step()

    def _forward(self, batch: Any) -> tuple[Any, Any, Any]:
        if self.criterion is None or len(self.models) > 1:
            raise RuntimeError(
                "the default batch needs one model and a criterion: register them, "
                "or override train_batch and validate_batch"
            )
        *features, target = moved(batch, self.device)
        output = self.model(*features)
        return output, target, self.criterion(output, target)

    def train_batch(self, batch: Any, batch_info: Metrics) -> Metrics:
        """Runs one training step.

        The last element of the batch is the targets, and the other elements are the features.
        """
        _, target, loss = self._forward(batch)
        self.optimizer.zero_grad()
        loss.backward()
        self.optimizer.step()
        return {"train_loss": loss.item(), NUM_SAMPLES: len(target)}

    def validate(self, val_iterator: Iterator[Any], info: Metrics) -> Metrics:
        """Evaluates every batch, and returns the means of their metrics."""
        import torch

        for model in self.models:
            model.eval()
        with torch.no_grad():
            return _summary(
                [self.validate_batch(batch, {"batch_idx": index, **info}) for index, batch in enumerate(val_iterator)]
            )

    def validate_batch(self, batch: Any, batch_info: Metrics) -> Metrics:
        """Returns the loss and the accuracy on a batch. The accuracy is NaN unless the targets are classes."""
        output, target, loss = self._forward(batch)
        accuracy = (
            (output.argmax(1) == target).float().mean().item() if output.ndim == target.ndim + 1 else float("nan")
        )
        return {"val_loss": loss.item(), "val_accuracy": accuracy, NUM_SAMPLES: len(target)}

    def state_dict(self) -> Metrics | None:
        """Returns a subclass's additional state, which is saved together with the registered objects."""
        return None

    def load_state_dict(self, state_dict: Any) -> None:
        """Restores the result of ``state_dict``."""

    def _batches(self, name: str, steps: int | None) -> Iterator[Any]:
        if name not in self._loaders:
            raise ValueError(f"the operator has no {name}: return it from data_creator, or pass it to register_data")
        loader = self._loaders[name]
        if hasattr(getattr(loader, "sampler", None), "set_epoch"):
            loader.sampler.set_epoch(self._epochs)
        if self._settings.use_tqdm and self.world_rank == 0:
            from mobula.ray.experimental.tqdm_ray import tqdm

            loader = tqdm(loader, desc=name)
        return itertools.islice(loader, steps)

    def _train(self, steps: int | None, info: Metrics) -> Metrics:
        metrics = self.train_epoch(self._batches("train_loader", steps), {"epoch_idx": self._epochs, **info})
        self._epochs += 1
        return {"epoch": self._epochs, **(metrics or {})}

    def _state(self) -> Metrics:
        import torch

        parts = {name: [part.state_dict() for part in same] for name, same in self._parts.items()}
        return dict(
            moved(
                {"epoch": self._epochs, "global_step": self.global_step, "operator": self.state_dict(), **parts},
                torch.device("cpu"),
            )
        )

    def _load(self, state: Metrics) -> None:
        self._epochs, self.global_step = state["epoch"], state.get("global_step", 0)
        for name, same in self._parts.items():
            for part, saved in zip(same, state.get(name, ()), strict=True):
                part.load_state_dict(saved)
        self.load_state_dict(state["operator"])
