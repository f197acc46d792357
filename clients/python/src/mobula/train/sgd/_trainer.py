"""The trainer that a program drives epoch by epoch."""

from __future__ import annotations

import contextlib
import copy
import io
import os
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any, Literal, TypeVar

import mobula
from mobula._library_api.calls import call_soon
from mobula._library_api.deaths import is_lost
from mobula._library_api.ray_options import unsupported
from mobula._library_api.runtime import session
from mobula.air import Context, ScalingConfig
from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath, write_whole
from mobula.train._deadline import say
from mobula.train._errors import WorkerGroupError
from mobula.train._group import WorkerGroup
from mobula.train._reservation import Demand, Reservation
from mobula.train.sgd._operator import BATCH_SIZE, Settings, TrainingOperator, mean
from mobula.train.torch import TorchConfig
from mobula.util.writable_copy import WritableCopy

T = TypeVar("T")

_operator: TrainingOperator  # It is set only in a worker's process.


def _set_up(make: Callable[[], TrainingOperator]) -> None:
    global _operator
    _operator = make()


def _apply(function: Callable[..., T], *args: object) -> T:
    return function(_operator, *args)


class TorchTrainer:
    """Starts workers, each with an operator, and keeps them until ``shutdown``.

    Args:
        training_operator_cls: a subclass of TrainingOperator. The arguments of its ``from_creators`` may be given here
            instead.
        initialization_hook: is called on each worker first.
        config: is given to the operator.
        use_gpu: "auto" takes GPUs if the cluster has any.
        backend: "gloo" or "nccl"; "auto" chooses by the device.
        scheduler_step_freq: schedulers step after each "batch" or "epoch", or, with "manual", in ``update_scheduler``.
    """

    def __init__(
        self,
        *,
        training_operator_cls: type[TrainingOperator] = TrainingOperator,
        initialization_hook: Callable[[], object] | None = None,
        config: Metrics | None = None,
        num_workers: int = 1,
        num_cpus_per_worker: float = 1,
        use_gpu: bool | Literal["auto"] = "auto",
        backend: str = "auto",
        wrap_ddp: bool = True,
        timeout_s: float = 1800,
        use_fp16: bool = False,
        use_tqdm: bool = False,
        add_dist_sampler: bool = True,
        scheduler_step_freq: str | None = None,
        _reservation: Reservation | None = None,
        **creators: Any,
    ) -> None:
        if use_fp16:
            raise unsupported("use_fp16", "use torch.autocast in the operator's train_batch")
        if scheduler_step_freq not in (None, "batch", "epoch", "manual"):
            raise ValueError(f'scheduler_step_freq is "batch", "epoch" or "manual", not {scheduler_step_freq!r}')
        operator = training_operator_cls.from_creators(**creators) if creators else training_operator_cls
        session()  # This starts a node if the program has not started one.
        gpus = "GPU" in mobula.cluster_resources() if use_gpu == "auto" else use_gpu
        self._demand = Demand.of(ScalingConfig(num_workers, gpus, {"CPU": num_cpus_per_worker}))
        self._demand.check()
        self.config = config or {}
        divided = {BATCH_SIZE: max(1, self.config[BATCH_SIZE] // num_workers)} if BATCH_SIZE in self.config else {}
        self._make = WritableCopy(
            partial(
                operator,
                {**self.config, **divided},
                Settings(wrap_ddp, add_dist_sampler, use_tqdm, scheduler_step_freq),
            )
        )
        self._reservation = _reservation  # It is set if a Tune trial holds the resources.
        self._hook = initialization_hook
        self._torch = TorchConfig(None if backend == "auto" else backend, timeout_s=timeout_s)
        self._state: Metrics | None = None  # The state from which a new group resumes.
        self._group: WorkerGroup | None = None
        self._ended = False
        self._held = contextlib.ExitStack()
        # A finalizer may run while this thread is inside a call of the session, so another thread releases the
        # resources.
        call_soon(lambda: None)
        weakref.finalize(self, call_soon, self._held.close).atexit = False
        self._on_workers(len)

    def _start(self) -> WorkerGroup:
        reservation = self._reservation or self._held.enter_context(self._demand.reserve(self._demand.most))
        group = self._held.enter_context(WorkerGroup.start(reservation, self._torch, Context()))
        if self._hook:
            group.execute(self._hook)
        group.execute(_set_up, self._make)
        if self._state is not None:
            group.execute(_apply, TrainingOperator._load, WritableCopy(self._state))
        return group

    def _on_workers(self, action: Callable[[WorkerGroup], T]) -> T:
        """Calls ``action`` with the group, which is started if necessary.

        After any failure some ranks may be stuck in a collective, so the next action gets a new group.
        """
        if self._ended:
            raise RuntimeError("this trainer was shut down")
        try:
            self._group = self._group or self._start()
            return action(self._group)
        except BaseException:
            self._group = None
            self._held.close()
            raise

    def train(
        self,
        num_steps: int | None = None,
        *,
        reduce_results: bool = True,
        max_retries: int = 3,
        info: Metrics | None = None,
    ) -> Any:
        """Trains for an epoch, or for ``num_steps`` batches.

        Returns the mean metrics. If ``reduce_results`` is false, it returns a list with each worker's metrics. If a
        worker dies, a new group repeats the epoch, up to ``max_retries`` times. Raises WorkerGroupError.
        """
        while True:
            try:
                rows = self.apply_all_operators(lambda operator: operator._train(num_steps, info or {}))
                self._state = self.state_dict()
                return mean(rows) if reduce_results else rows
            except WorkerGroupError as error:
                max_retries -= 1
                if max_retries < 0 or not any(map(is_lost, error.worker_failures.values())):
                    raise
                say(f"the epoch is repeated: {str(error).splitlines()[0]}")

    def validate(
        self, num_steps: int | None = None, *, reduce_results: bool = True, info: Metrics | None = None
    ) -> Any:
        """Evaluates the model on the validation data, and returns metrics as ``train`` does."""
        rows = self.apply_all_operators(
            lambda operator: operator.validate(operator._batches("validation_loader", num_steps), info or {})
        )
        return mean(rows) if reduce_results else rows

    def update_scheduler(self, metric: float) -> None:
        """Steps the schedulers with a metric, as ReduceLROnPlateau requires."""
        self.apply_all_operators(lambda operator: [scheduler.step(metric) for scheduler in operator.schedulers])
        self._state = self.state_dict()

    def apply_all_workers(self, fn: Callable[[], T]) -> list[T]:
        """Calls a function on every worker."""
        return self._on_workers(lambda group: group.execute(fn))

    def apply_all_operators(self, fn: Callable[[Any], T]) -> list[T]:
        """Calls a function with every operator."""
        return self._on_workers(lambda group: group.execute(_apply, fn))

    def _of_first(self, function: Callable[[TrainingOperator], object]) -> Any:
        return self._on_workers(
            lambda group: group.execute_single(0, _apply, lambda operator: WritableCopy(function(operator)))
        )

    def get_model(self) -> Any:
        """Returns a copy of the model on the CPU, or a list if there are several."""
        models = self._of_first(lambda operator: [copy.deepcopy(model).cpu() for model in operator._parts["models"]])
        return models[0] if len(models) == 1 else models

    def state_dict(self) -> Metrics:
        """Returns the states of the models, the optimizers, the schedulers and the operator."""
        return dict(self._of_first(TrainingOperator._state))

    def load_state_dict(self, state_dict: Metrics, blocking: bool = True) -> None:
        """Loads a state into every worker. It always waits for the workers, regardless of ``blocking``."""
        self._on_workers(lambda group: group.execute(_apply, TrainingOperator._load, WritableCopy(state_dict)))
        self._state = state_dict

    def save(self, checkpoint: StrPath) -> StrPath:
        """Writes the state to a file, and returns its path."""
        import torch

        data = io.BytesIO()
        torch.save(self.state_dict(), data)
        write_whole(os.fspath(checkpoint), data.getvalue())
        return checkpoint

    def load(self, checkpoint: StrPath) -> None:
        """Restores the state from a file that ``save`` wrote. Like any pickle, the file must be trusted."""
        import torch

        self.load_state_dict(torch.load(checkpoint, weights_only=False))

    restore = load

    def shutdown(self, force: bool = False) -> None:
        """Stops the workers and frees their resources. With ``force``, it does not close their process group first."""
        group, self._group, self._ended = self._group, None, True
        with self._held, contextlib.suppress(WorkerGroupError):
            if group and not force:
                group.finish()

    @classmethod
    def as_trainable(cls, **options: Any) -> type:
        """Returns a class for Tune. Each of its steps trains for an epoch and then validates.

        The config of a trial is merged into the given config.
        """
        from mobula.train.sgd import _trial

        return _trial.trainable(cls, options)
