"""The result of a trial or a training run, and the files that store it."""

from __future__ import annotations

import functools
import json
import pickle
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from mobula._library_api import pickling
from mobula._library_api.ray_options import ray_keywords
from mobula.air._checkpoint import Checkpoint, checkpoint_at
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics, flatten, number, sign
from mobula.air._storage import StrPath

if TYPE_CHECKING:
    import pandas

RESULT_FILE = "result.json"
"""The file in a run's directory that has the reports, with one JSON object on each line."""
ERROR_PICKLE = "error.pkl"
"""The file in a failed run's directory that has its exception."""
PARAMS_FILE = "params.json"
"""The file in a trial's directory that has its configuration."""
JOURNAL_FILE = "journal.jsonl"
"""The file that has the events of an experiment. It is next to the directories of the trials."""


def pickled_error(error: BaseException) -> bytes:
    """Returns the content of ERROR_PICKLE. An exception that cannot be pickled is stored as its text."""
    try:
        return pickling.dumps(error)
    except Exception:  # Pickling runs the user's code, which may raise anything.
        return pickle.dumps(RuntimeError(repr(error)))


def read_error(directory: Location, fallback: BaseException) -> BaseException:
    """Returns the exception of a run that has failed, or fallback if it cannot be read."""
    try:
        error: BaseException = pickle.loads((directory / ERROR_PICKLE).read())
    except Exception:  # Unpickling runs the user's code, which may raise anything.
        return fallback
    return error


def _has_failed(directory: Location) -> bool:
    """Reports whether a run ended with an error.

    Experiments of earlier versions kept ERROR_PICKLE after a retry, so the journal is checked too.
    """
    if not (directory / ERROR_PICKLE).is_file():
        return False
    trial_id = None
    status = "ERROR"
    for event in read_lines(directory.parent / JOURNAL_FILE):
        if event.get("directory") == directory.name:
            trial_id = event.get("id")
        elif trial_id and event.get("id") == trial_id:
            status = event.get("status", status)
    return status != "TERMINATED"


def read_lines(location: Location) -> Iterator[Metrics]:
    """Yields the JSON objects of a file that has one on each line.

    A missing file gives no objects, and a truncated line is skipped.
    """
    if not location.is_file():
        return
    with location.open() as file:
        for line in file:
            try:
                row = json.loads(line)
            except ValueError:
                continue
            if isinstance(row, dict):
                yield row


@ray_keywords(refused={"metrics_dataframe": None})
@dataclass
class Result:
    """The outcome of a trial or of a training run.

    Attributes:
        metrics: the last report. For a trial of Tune, it has added columns such as ``training_iteration``.
        checkpoint: the latest checkpoint, or None if none was reported.
        error: the exception if the run has failed, or else None.
        path: the directory of the run.
        best_checkpoints: the checkpoints that are kept, each with the metrics that were reported with it.
        return_value: what the training function of rank 0 returned. It is None for a trial.

    Examples:
        >>> from mobula import train
        >>> def overfit():
        ...     for epoch, loss in enumerate([0.9, 0.2, 0.5]):
        ...         train.report({"loss": loss}, checkpoint=train.Checkpoint.from_dict({"epoch": epoch}))
        >>> result = train.DataParallelTrainer(overfit).fit()
        >>> result.metrics["loss"], result.checkpoint.to_dict()
        (0.5, {'epoch': 2})
        >>> result.get_best_checkpoint("loss", "min").to_dict()
        {'epoch': 1}
        >>> train.Result.from_path(result.path).metrics["loss"]
        0.5
    """

    metrics: Metrics
    checkpoint: Checkpoint | None = None
    error: BaseException | None = None
    path: str = ""
    best_checkpoints: list[tuple[Checkpoint, Metrics]] = field(default_factory=list, repr=False)
    return_value: object = field(default=None, repr=False)
    _storage_filesystem: Any = field(default=None, repr=False, compare=False)

    @classmethod
    def from_path(cls, path: StrPath, storage_filesystem: object = None) -> Result:
        """Reads the directory of a run.

        It may read a pickle, so the directory must be trusted. Raises FileNotFoundError if it has no results and no
        error.
        """
        location = locate(path, storage_filesystem)
        rows = list(read_lines(location / RESULT_FILE))
        failed = _has_failed(location)
        if not (rows or failed):
            raise FileNotFoundError(f"{location} is not the directory of a run: it has no results in {RESULT_FILE}")
        error = (
            read_error(location, RuntimeError(f"the run in {location} has failed, and its exception cannot be read"))
            if failed
            else None
        )
        saved = {row["checkpoint_dir_name"]: row for row in rows if row.get("checkpoint_dir_name")}
        present = location.entries()
        kept = [(checkpoint_at(location / name), row) for name, row in saved.items() if name in present]
        latest = next(
            (row["checkpoint_dir_name"] for row in reversed(rows) if row.get("checkpoint_dir_name") in present), None
        )
        metrics = rows[-1] if rows else {"config": next(read_lines(location / PARAMS_FILE), {})}
        return cls(
            metrics,
            checkpoint_at(location / latest) if latest else None,
            error,
            location.path,
            kept,
            None,
            location.filesystem,
        )

    @property
    def filesystem(self) -> Any:
        """The ``pyarrow.fs.FileSystem`` that contains ``path``, or None if pyarrow is not installed."""
        return locate(self.path, self._storage_filesystem).arrow_filesystem()

    @property
    def config(self) -> Metrics:
        """The configuration of the trial."""
        config: Metrics = (self.metrics or {}).get("config", {})
        return config

    @functools.cached_property
    def metrics_dataframe(self) -> pandas.DataFrame:
        """All reported metrics, with one row per report. They are read from the run's directory, which needs pandas."""
        import pandas

        return pandas.DataFrame(
            [flatten(row) for row in read_lines(locate(self.path, self._storage_filesystem) / RESULT_FILE)]
        )

    def get_best_checkpoint(self, metric: str, mode: str) -> Checkpoint:
        """Returns the kept checkpoint with the best value of a metric.

        Args:
            metric: the name of a metric that was reported with the checkpoints.
            mode: "min" or "max".

        Raises:
            RuntimeError: no kept checkpoint has that metric.
        """
        factor = sign(mode)
        scores = {
            checkpoint: factor * value
            for checkpoint, metrics in self.best_checkpoints
            if (value := number(metrics, metric)) is not None
        }
        if not scores:
            raise RuntimeError(
                f"none of the {len(self.best_checkpoints)} checkpoints in {self.path} was reported with the "
                f"metric {metric!r}"
            )
        return max(scores, key=scores.__getitem__)
