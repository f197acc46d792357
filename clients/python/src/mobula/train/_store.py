"""The directory of a training run, with its reports, its checkpoints, and the snapshot from which it resumes.

A checkpoint is added to the snapshot once it is complete, and older checkpoints are deleted only after that. The
snapshot therefore names a complete checkpoint, no matter when a process is killed.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import socket
import time
from collections.abc import Collection
from datetime import datetime
from typing import Any

from mobula.air import Checkpoint, CheckpointConfig, Result
from mobula.air._checkpoint import checkpoint_at
from mobula.air._keeper import Keeper
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics
from mobula.air._replace import Gather, recover, replace
from mobula.air._result import ERROR_PICKLE, RESULT_FILE, pickled_error, read_lines
from mobula.air._storage import write_whole
from mobula.air._workspace import Workspace
from mobula.train._deadline import say
from mobula.train._errors import TrainingFailedError

SNAPSHOT_FILE = "checkpoint_manager_snapshot.json"


def stored(directory: Location) -> list[tuple[Checkpoint, Metrics]]:
    """Returns the checkpoints that the snapshot in a directory names, from the oldest to the latest."""
    file = directory / SNAPSHOT_FILE
    if not file.is_file():
        return []
    try:
        snapshot = json.loads(file.read())
        metrics = {entry["checkpoint_dir_name"]: entry["metrics"] for entry in snapshot["checkpoint_results"]}
        # Ray orders the list by score, so the latest is moved to the end.
        if latest := snapshot["latest_checkpoint_result"]:
            metrics[latest["checkpoint_dir_name"]] = metrics.pop(latest["checkpoint_dir_name"], latest["metrics"])
    except (ValueError, KeyError, TypeError) as error:
        raise TrainingFailedError(
            f"{file} is damaged ({error!r}): remove it, or give the run another name, to start over"
        ) from error
    present = directory.entries()
    return [(checkpoint_at(directory / name), reported) for name, reported in metrics.items() if name in present]


def files_of(source: Location, target: Location) -> list[str]:
    """Returns the relative paths of the files of one rank's checkpoint. It runs in that rank's worker."""
    _check_places(source, target)
    return [name for name, size in source.walk().items() if size is not None]


def contribute(source: Location, target: Location, skip: Collection[str]) -> None:
    """Copies the files of one rank into the target, except for those in skip, which lower ranks have.

    It runs in that rank's worker.
    """
    _check_places(source, target)
    source.copy_to(target, skip)


def _check_places(source: Location, target: Location) -> None:
    if not (target.remote or target.is_dir()):
        raise OSError(
            f"{socket.gethostname()} does not share {target.parent} with the driver: "
            "all nodes must mount the storage_path"
        )
    if source.contains(target):
        raise ValueError(
            f"the checkpoint {source} contains the directory of the run: write it to a directory of its own"
        )


def _jsonable(value: Any) -> object:
    return value.tolist() if hasattr(value, "tolist") else str(value)


def _json(value: object) -> bytes:
    return json.dumps(value, default=_jsonable, skipkeys=True).encode()


class Store:
    """The directory of a run. One driver at a time may have it open, which is checked for local storage only."""

    def __init__(self, workspace: Workspace, config: CheckpointConfig) -> None:
        self.location = workspace.location
        self._workspace = workspace
        workspace.download("", lambda name: name == RESULT_FILE)
        self._rows = open(os.path.join(workspace.directory, RESULT_FILE), "a+b", buffering=0)
        try:
            self._lock()
            self._recover()
            self._keeper = Keeper(config, stored(self.location))
        except BaseException:
            self._rows.close()
            raise
        self._metrics = self._keeper.kept[-1][1] if self._keeper.kept else {}
        workspace.checkpoint_names.update(kept.location.name for kept, _ in self._keeper.kept)
        self._iteration = 0
        self._began = time.monotonic()
        self._warned = False

    def _lock(self) -> None:
        try:
            fcntl.flock(self._rows, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise TrainingFailedError(
                f"another training is running in {self.location}: give this one another name"
            ) from None
        except OSError:
            pass  # Some network file systems have no locks.

    def _recover(self) -> None:
        """Cleans up after a run that was killed."""
        recover(self.location)
        (self.location / ERROR_PICKLE).delete()
        size = self._rows.tell()
        if size and os.pread(self._rows.fileno(), 1, size - 1) != b"\n":
            self._rows.write(b"\n")

    def close(self) -> None:
        """Lets another run open the directory."""
        with self._rows, contextlib.suppress(OSError):
            # The unlock is explicit, because a forked child may have the file open too.
            fcntl.flock(self._rows, fcntl.LOCK_UN)

    def resume(self) -> Checkpoint | None:
        """Returns the latest checkpoint, and continues the count of iterations from that checkpoint."""
        latest = self._keeper.latest
        self._iteration = 0
        for row in read_lines(locate(self._rows.name)):
            if latest and row.get("checkpoint_dir_name") == os.path.basename(latest.path):
                self._iteration = row.get("training_iteration", 0)
        return latest

    def add(self, metrics: Metrics, gather: Gather | None, name: str | None) -> tuple[Metrics, Checkpoint | None]:
        """Records a report, with a checkpoint if ``gather`` is given.

        Returns the row that was written, and the checkpoint.
        """
        name = name or f"checkpoint_{datetime.now():%Y-%m-%d_%H-%M-%S.%f}"
        if gather is not None:
            self._workspace.checkpoint_names.add(name)
            replace(self.location / name, gather)
        self._metrics = metrics
        self._iteration += 1
        counts = {
            "training_iteration": self._iteration,
            "timestamp": int(time.time()),
            "time_total_s": time.monotonic() - self._began,
        }
        row = {**counts, **metrics, "checkpoint_dir_name": name if gather else None}
        self._rows.write(_json(row) + b"\n")
        if self.location.remote and (gather or self._workspace.due(important=False)):
            self._workspace.try_upload()
        return row, self._keep(name, metrics) if gather else None

    def _keep(self, name: str, metrics: Metrics) -> Checkpoint:
        checkpoint = checkpoint_at(self.location / name)
        surplus = self._keeper.add(checkpoint, metrics)
        entries = [
            {"checkpoint_dir_name": kept.location.name, "metrics": reported} for kept, reported in self._keeper.kept
        ]
        (self.location / SNAPSHOT_FILE).write(
            _json({"checkpoint_results": entries, "latest_checkpoint_result": entries[-1]})
        )
        for worse in surplus:
            worse.location.delete()
        if not self._warned and (problem := self._keeper.score_problem):
            self._warned = True
            say(problem)
        return checkpoint

    def fail(self, error: BaseException) -> None:
        """Records why the run has ended, for ``Result.from_path``."""
        # The storage may have caused the run's error, and that error matters more than a failure here.
        with contextlib.suppress(OSError):
            write_whole(os.path.join(self._workspace.directory, ERROR_PICKLE), pickled_error(error))

    def result(self, return_value: object) -> Result:
        """Returns the result of the run."""
        return Result(
            self._metrics,
            self._keeper.latest,
            None,
            self.location.path,
            self._keeper.best,
            return_value,
            self.location.filesystem,
        )
