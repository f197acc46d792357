"""The worker's side of a training run.

The training function runs on its own thread. Whenever it must synchronize with the other ranks, it pauses and produces
an Event. The driver's pending call of ``advance`` returns that event. The driver handles the events of all ranks
together, and passes the answer in its next call. The driver and the workers therefore move in lockstep, and nothing is
ever queued.
"""

from __future__ import annotations

import enum
import queue
import re
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeVar, cast

from mobula import air
from mobula._library_api.ray_options import unsupported
from mobula.air import Checkpoint, Context
from mobula.air import _session as sessions
from mobula.air._location import Location
from mobula.air._metrics import Metrics
from mobula.train._store import stored
from mobula.util.writable_copy import WritableCopy

if TYPE_CHECKING:
    from mobula.data import DataIterator

T = TypeVar("T")


class Event(NamedTuple):
    """The call at which the training function has paused or finished, and the value that it passed."""

    kind: Literal["report", "barrier", "broadcast_from_rank_zero", "all_gather", "the end"]
    value: Any = None


class Report(NamedTuple):
    """The report of one rank. ``directory`` is its checkpoint, which may exist only on that rank's machine."""

    metrics: Metrics
    directory: Location | None
    name: str | None


class ReportedCheckpointStatus(enum.Enum):
    """The state of a checkpoint. Mobula runs no validations, so every checkpoint is COMMITTED."""

    COMMITTED = "COMMITTED"
    PENDING_VALIDATION = "PENDING_VALIDATION"
    VALIDATED = "VALIDATED"
    VALIDATION_TIMEOUT = "VALIDATION_TIMEOUT"
    VALIDATION_FAILED = "VALIDATION_FAILED"


class CheckpointConsistencyMode(enum.Enum):
    """What ``get_all_reported_checkpoints`` waits for. Both conditions hold when ``report`` returns."""

    COMMITTED = "COMMITTED"
    VALIDATED = "VALIDATED"


@dataclass(frozen=True, slots=True)
class ReportedCheckpoint:
    """A checkpoint that is kept, with the metrics that rank 0 reported with it."""

    checkpoint: Checkpoint
    metrics: Metrics

    @property
    def status(self) -> ReportedCheckpointStatus:
        """The state of the checkpoint."""
        return ReportedCheckpointStatus.COMMITTED


class CheckpointUploadMode(enum.Enum):
    """With ASYNC the reported directory is deleted once it is stored.

    In either mode it is stored when ``report`` returns.
    """

    SYNC = "SYNC"
    ASYNC = "ASYNC"
    NO_UPLOAD = "NO_UPLOAD"
    """``report`` refuses a checkpoint with this mode."""


class Session:
    """The session of a worker."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.checkpoint: Checkpoint | None = None
        self.shards: Mapping[str, DataIterator] = {}
        self._thread: threading.Thread | None = None
        # The lock is held from an event until its answer, so each queue has at most one item.
        self._turn = threading.Lock()
        self._events: queue.SimpleQueue[Event | BaseException] = queue.SimpleQueue()
        self._answers: queue.SimpleQueue[object] = queue.SimpleQueue()

    def begin(self, function: Callable[[], object]) -> Event:
        """Starts the training function and returns its first event, or raises what it raised."""
        self._thread = threading.Thread(target=self._run, args=(function,), name="mobula-train", daemon=True)
        self._thread.start()
        return self._next()

    def advance(self, answer: object) -> Event:
        """Lets the function continue to its next event."""
        self._answers.put(answer)
        return self._next()

    def _next(self) -> Event:
        event = self._events.get()
        if isinstance(event, BaseException):
            raise event
        return event

    def _run(self, function: Callable[[], object]) -> None:
        try:
            value = function()
            self._events.put(Event("the end", WritableCopy(value) if self.context.world_rank == 0 else None))
        except Exception as error:  # The user's function raised it.
            self._events.put(error)
        # An exception such as SystemExit is wrapped, or the main thread would treat it as its own.
        except BaseException as error:
            self._events.put(
                RuntimeError(f"the training function ended with {error!r}").with_traceback(error.__traceback__)
            )

    def meet(self, event: Event) -> Any:
        """Waits until all ranks have produced an event of this kind, and returns the driver's answer."""
        if self._thread is None:
            raise RuntimeError(f"{event.kind} can only be called while the function of a trainer runs")
        with self._turn:
            self._events.put(event)
            return self._answers.get()

    def report(self, metrics: Metrics, checkpoint: Checkpoint | None, checkpoint_dir_name: str | None) -> None:
        """Waits for the reports of all ranks, and until their checkpoint is stored."""
        if checkpoint_dir_name and ("/" in checkpoint_dir_name or checkpoint_dir_name.startswith(".")):
            raise ValueError(
                f"checkpoint_dir_name must be a name without a slash or a leading dot, not {checkpoint_dir_name!r}"
            )
        directory = checkpoint._directory() if checkpoint else None
        self.checkpoint = (
            self.meet(Event("report", Report(_plain(metrics), directory, checkpoint_dir_name))) or self.checkpoint
        )


def _plain(value: Any) -> Any:
    """Returns metrics without tensors, for which the driver would need torch and perhaps a GPU."""
    if isinstance(value, dict):
        return {name: _plain(inner) for name, inner in value.items()}
    if isinstance(value, list):
        return [_plain(inner) for inner in value]
    return value.tolist() if hasattr(value, "detach") else value


def _current() -> Session | None:
    session = sessions.current()
    return session if isinstance(session, Session) else None


def report(
    metrics: Mapping[str, object] | None = None,
    checkpoint: Checkpoint | None = None,
    checkpoint_dir_name: str | None = None,
    checkpoint_upload_mode: CheckpointUploadMode = CheckpointUploadMode.SYNC,
    delete_local_checkpoint_after_upload: bool | None = None,
    **named: object,
) -> None:
    """Reports metrics, and optionally a checkpoint.

    Every rank must call it the same number of times, and each call waits for the other ranks. The metrics of the run
    are those of rank 0. In a Tune trial, the function reports to Tune. Elsewhere it does nothing.

    Args:
        metrics: a dict of metrics. Tensors in it are converted to numbers or lists.
        checkpoint: this rank's checkpoint, which is copied before the call returns. By default, there is none. The
            directories of all ranks are merged into one checkpoint. If several ranks have a file with the same name,
            the lowest rank's file is kept.
        checkpoint_dir_name: the name of the stored checkpoint. The default is ``checkpoint_`` and the time.
        checkpoint_upload_mode: SYNC (the default) or ASYNC. The mode only sets the default of the next argument.
        delete_local_checkpoint_after_upload: whether the reported directory is deleted once it is stored. By default,
            it is deleted only with ASYNC.
        **named: the metrics as keywords, if ``metrics`` is not given.

    Examples:
        >>> from mobula import train
        >>> def train_func():
        ...     for epoch in range(3):
        ...         train.report({"loss": 0.5**epoch}, checkpoint=train.Checkpoint.from_dict({"epoch": epoch}))
        >>> result = train.DataParallelTrainer(train_func).fit()
        >>> result.metrics["loss"], result.checkpoint.to_dict()
        (0.25, {'epoch': 2})
    """
    if checkpoint and checkpoint_upload_mode is CheckpointUploadMode.NO_UPLOAD:
        raise unsupported("CheckpointUploadMode.NO_UPLOAD", "a checkpoint is always copied to the storage of the run")
    if metrics is not None and (
        given := [name for name, value in named.items() if name not in ("validation", "checkpoint_upload_fn") or value]
    ):
        name = given[0]
        raise unsupported(name, f"report() has no option {name!r}, and metrics belong in the dict", error=TypeError)
    resumed = air.get_checkpoint()
    air.report(named if metrics is None else metrics, checkpoint, checkpoint_dir_name)
    if delete_local_checkpoint_after_upload is None:
        delete_local_checkpoint_after_upload = checkpoint_upload_mode is CheckpointUploadMode.ASYNC
    if (
        checkpoint
        and delete_local_checkpoint_after_upload
        and air.get_checkpoint() is not None
        and checkpoint != resumed
    ):
        # A remote directory, a stored checkpoint and the directory of the run itself are not local copies.
        source = checkpoint.location
        storage = air.get_context()._storage
        is_stored = storage is not None and (
            source.contains(storage) or (source.parent == storage and _is_checkpoint_of_run(checkpoint))
        )
        if not (source.remote or is_stored):
            source.delete()  # Several ranks may share the directory.


def _is_checkpoint_of_run(checkpoint: Checkpoint) -> bool:
    """Reports whether a directory inside the run's directory is one of the run's stored checkpoints."""
    kept = [air.get_checkpoint(), *(entry.checkpoint for entry in get_all_reported_checkpoints())]
    return checkpoint in kept or re.fullmatch(r"checkpoint_\d{6}", checkpoint.location.name) is not None


def barrier() -> None:
    """Waits until every rank has called it."""
    if session := _current():
        session.meet(Event("barrier"))


def broadcast_from_rank_zero(data: T) -> T:
    """Returns on every rank what rank 0 passes. Every rank calls it."""
    session = _current()
    return (
        cast(T, session.meet(Event("broadcast_from_rank_zero", None if session.context.world_rank else data)))
        if session
        else data
    )


def all_gather(data: T) -> list[T]:
    """Returns on every rank what each rank passes. Every rank calls it."""
    session = _current()
    return cast(list[T], session.meet(Event("all_gather", data))) if session else [data]


def get_all_reported_checkpoints(
    consistency_mode: CheckpointConsistencyMode = CheckpointConsistencyMode.VALIDATED, timeout_s: float | None = None
) -> list[ReportedCheckpoint]:
    """Returns the checkpoints of this run that are kept, from the oldest to the latest.

    It never waits, so the arguments have no effect.
    """
    session = _current()
    return (
        [ReportedCheckpoint(*entry) for entry in stored(session.context._storage)]
        if session and session.context._storage
        else []
    )


def get_dataset_shard(dataset_name: str | None = None, state_dict: Mapping[str, object] | None = None) -> DataIterator:
    """Returns this worker's part of one of the trainer's ``datasets``.

    Args:
        dataset_name: the dataset's key in ``datasets``. It is optional if there is only one dataset.
        state_dict: a result of `DataIterator.state_dict`. The first pass then continues that epoch. All workers must
            give the same dict. By default, the first pass starts a new epoch.

    Returns:
        An iterator with methods such as ``iter_batches`` and ``iter_torch_batches``. Each pass over it is one epoch.

    Raises:
        KeyError: the trainer has no such dataset.

    Examples:
        >>> from mobula import data, train
        >>> def batch_sizes():
        ...     return [len(batch["id"]) for batch in train.get_dataset_shard("train").iter_batches(batch_size=4)]
        >>> train.DataParallelTrainer(batch_sizes, datasets={"train": data.range(10)}).fit().return_value
        [4, 4, 2]
    """
    shards = session.shards if (session := _current()) else {}
    if dataset_name is None and len(shards) == 1:
        (dataset_name,) = shards
    if dataset_name is None or dataset_name not in shards:
        raise KeyError(f"the trainer has no dataset {dataset_name!r}; its datasets are {list(shards)}")
    if state_dict is not None:
        shards[dataset_name].load_state_dict(state_dict)
    return shards[dataset_name]
