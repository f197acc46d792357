"""The session, through which a function communicates with the Tune trial or the Train worker that runs it.

A process has at most one session, which all its threads share.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._checkpoint import Checkpoint
from mobula.air._location import Location
from mobula.air._metrics import Metrics
from mobula.air._resources import PlacementGroupFactory


@refuse_attributes("get_storage")
@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """Describes where a function runs.

    Outside a trial, the trial's properties are None. Outside a training run, the function is worker 0 of 1.
    """

    experiment_name: str | None = None
    trial_id: str | None = None
    trial_name: str | None = None
    trial_dir: str | None = None
    trial_resources: PlacementGroupFactory | None = None
    metadata: Metrics = field(default_factory=dict)
    world_size: int = 1
    world_rank: int = 0
    local_world_size: int = 1
    local_rank: int = 0
    node_rank: int = 0
    # The directory of the run. If it is remote, trial_dir is a different, local directory.
    _storage: Location | None = field(default=None, repr=False)

    def get_experiment_name(self) -> str | None:
        """Returns the name of the run."""
        return self.experiment_name

    def get_trial_id(self) -> str | None:
        """Returns the id of the trial."""
        return self.trial_id

    def get_trial_name(self) -> str | None:
        """Returns the name of the trial."""
        return self.trial_name

    def get_trial_dir(self) -> str | None:
        """Returns the directory of the trial's results. With remote storage it is a temporary local directory."""
        return self.trial_dir

    def get_trial_resources(self) -> PlacementGroupFactory | None:
        """Returns the resources of the trial."""
        return self.trial_resources

    def get_metadata(self) -> Metrics:
        """Returns the metadata that the trainer was given."""
        return self.metadata

    def get_world_size(self) -> int:
        """Returns the number of workers."""
        return self.world_size

    def get_world_rank(self) -> int:
        """Returns this worker's rank among all workers."""
        return self.world_rank

    def get_local_world_size(self) -> int:
        """Returns the number of workers on this node."""
        return self.local_world_size

    def get_local_rank(self) -> int:
        """Returns this worker's rank among the workers on its node."""
        return self.local_rank

    def get_node_rank(self) -> int:
        """Returns this node's rank among the nodes that have workers."""
        return self.node_rank


class Session(Protocol):
    """The services that a Tune trial or a Train worker provides to the function that it runs.

    Any thread of that function may call the session.
    """

    context: Context
    checkpoint: Checkpoint | None
    """The checkpoint to resume from."""

    def report(self, metrics: Metrics, checkpoint: Checkpoint | None, checkpoint_dir_name: str | None) -> None:
        """Takes ownership of the metrics, and copies the checkpoint before it returns."""


_current: Session | None = None


def current() -> Session | None:
    """Returns the session of this process."""
    return _current


@contextlib.contextmanager
def using(session: Session) -> Iterator[None]:
    """Makes a session the current session of this process within a ``with`` block."""
    global _current
    before, _current = _current, session
    try:
        yield
    finally:
        _current = before


def report(
    metrics: Mapping[str, object] | float | None = None,
    checkpoint: Checkpoint | None = None,
    checkpoint_dir_name: str | None = None,
    **named: object,
) -> None:
    """Reports metrics, and optionally a checkpoint.

    If Tune has decided to stop the trial, the call does not return.

    Outside a trial or a training run it does nothing, so you can test the function by calling it directly.

    Args:
        metrics: a dict of metrics, which may be nested. A single number is reported as the metric ``_metric``.
        checkpoint: a checkpoint, which is copied before the call returns. By default, there is none.
        checkpoint_dir_name: the name of the copy. The default is ``checkpoint_`` and a counter. The copy replaces an
            earlier checkpoint with the same name.
        **named: further metrics, as in ``report(loss=0.1)``.

    Examples:
        >>> from mobula import tune
        >>> def halve(config):
        ...     for step in range(3):
        ...         tune.report({"loss": 0.5**step})
        >>> result = tune.Tuner(halve, run_config=tune.RunConfig(verbose=0)).fit()[0]
        >>> result.metrics["loss"], result.metrics["training_iteration"]
        (0.25, 3)
    """
    if checkpoint is not None and not isinstance(checkpoint, Checkpoint):
        raise TypeError(
            f"checkpoint must be a Checkpoint, such as Checkpoint.from_directory(path), not {type(checkpoint).__name__}"
        )
    if isinstance(metrics, Mapping):
        named = {**metrics, **named}
    elif hasattr(metrics, "__float__"):
        named["_metric"] = metrics
    elif metrics is not None:
        raise TypeError(f'metrics must be a dict, such as {{"loss": 0.1}}, or one number, not {type(metrics).__name__}')
    if _current is not None:
        _current.report(named, checkpoint, checkpoint_dir_name)


def get_checkpoint() -> Checkpoint | None:
    """Returns the checkpoint to resume from, or None on a first start.

    Examples:
        >>> from mobula import train
        >>> def next_epoch():
        ...     checkpoint = train.get_checkpoint()
        ...     return checkpoint.to_dict()["epoch"] + 1 if checkpoint else 0
        >>> train.DataParallelTrainer(next_epoch).fit().return_value
        0
        >>> saved = train.Checkpoint.from_dict({"epoch": 4})
        >>> train.DataParallelTrainer(next_epoch, resume_from_checkpoint=saved).fit().return_value
        5
    """
    return None if _current is None else _current.checkpoint


def get_context() -> Context:
    """Returns a description of the trial or the training worker in which the caller runs.

    Outside a training run, the caller is worker 0 of 1. So the same function also works when you call it directly.

    Examples:
        >>> from mobula import train
        >>> def describe():
        ...     context = train.get_context()
        ...     return context.get_experiment_name(), context.get_world_rank(), context.get_world_size()
        >>> train.DataParallelTrainer(describe, run_config=train.RunConfig(name="digits")).fit().return_value
        ('digits', 0, 1)
        >>> describe()
        (None, 0, 1)
    """
    return Context() if _current is None else _current.context
