"""The directory of a training: its reports, its checkpoints, and the snapshot from which a later run goes on.

A checkpoint is gathered in a hidden directory, gets its name by a rename, and is then entered in the snapshot. Older ones are deleted
only after that. Whenever a process is killed, the snapshot therefore names a checkpoint that is whole.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import os
import shutil
import socket
import tempfile
import time
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any

from mobula.air import Checkpoint, CheckpointConfig, Result
from mobula.air._keeper import Keeper
from mobula.air._metrics import Metrics
from mobula.air._result import RESULT_FILE, read_lines
from mobula.air._storage import write_whole
from mobula.train._errors import TrainingFailedError

SNAPSHOT_FILE = "checkpoint_manager_snapshot.json"
_GATHERING = ".gathering-"
_REPLACED = ".replaced-"


def stored(directory: str) -> list[tuple[Checkpoint, Metrics]]:
    """Returns the checkpoints that the snapshot in a directory names, from the oldest to the latest."""
    file = Path(directory, SNAPSHOT_FILE)
    if not file.exists():
        return []
    try:
        snapshot = json.loads(file.read_bytes())
        metrics = {entry["checkpoint_dir_name"]: entry["metrics"] for entry in snapshot["checkpoint_results"]}
        if latest := snapshot["latest_checkpoint_result"]:  # Ray lists by score
            metrics[latest["checkpoint_dir_name"]] = metrics.pop(latest["checkpoint_dir_name"], latest["metrics"])
    except (ValueError, KeyError, TypeError) as error:
        raise TrainingFailedError(f"{file} is damaged ({error!r}): remove it, or give the run another name, to start anew") from error
    present = set(os.listdir(directory))
    return [(Checkpoint(Path(directory, name)), reported) for name, reported in metrics.items() if name in present]


def contribute(source: str, gathering: str, rank: int) -> None:
    """Copies the files of one rank into the gathering. It runs in that rank's worker."""
    if not os.path.isdir(gathering):
        raise OSError(f"{socket.gethostname()} does not share {os.path.dirname(gathering)} with the driver: all nodes must mount the storage_path")
    if Path(gathering).is_relative_to(source):
        raise ValueError(f"the checkpoint {source} contains the directory of the run: write it to a directory of its own")
    shutil.copytree(source, os.path.join(gathering, str(rank)))


@contextlib.contextmanager
def gathering(directory: str) -> Iterator[str]:
    """Gives a place in a directory to which the ranks contribute."""
    with tempfile.TemporaryDirectory(prefix=_GATHERING, dir=directory, ignore_cleanup_errors=True) as place:
        yield place


def merge(place: str) -> str:
    """Moves the files of all ranks into one directory, the lowest rank last, and returns it."""
    merged, *others = sorted(Path(place).iterdir(), key=lambda part: -int(part.name))
    for part in others:
        shutil.copytree(part, merged, copy_function=os.replace, dirs_exist_ok=True)
    return str(merged)


def _jsonable(value: Any) -> object:
    return value.tolist() if hasattr(value, "tolist") else str(value)


def _json(value: object) -> bytes:
    return json.dumps(value, default=_jsonable, skipkeys=True).encode()


class Store:
    """The directory of a run, which one driver at a time may have open."""

    def __init__(self, directory: str, config: CheckpointConfig) -> None:
        self.directory = directory
        self._rows = open(os.path.join(directory, RESULT_FILE), "a+b", buffering=0)
        try:
            self._lock()
            self._recover()
            self._keeper = Keeper(config, stored(directory))
        except BaseException:
            self._rows.close()
            raise
        self._metrics = self._keeper.kept[-1][1] if self._keeper.kept else {}
        self._iteration = 0
        self._began = time.monotonic()

    def _lock(self) -> None:
        try:
            fcntl.flock(self._rows, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise TrainingFailedError(f"another training is running in {self.directory}: give this one another name") from None
        except OSError:
            pass  # a network file system without locks

    def _recover(self) -> None:
        """Clears away what a killed run has left."""
        for left in Path(self.directory).iterdir():
            if left.name.startswith(_REPLACED) and not (former := left.with_name(left.name.removeprefix(_REPLACED))).exists():
                left.rename(former)
            elif left.name.startswith((_GATHERING, _REPLACED)):
                shutil.rmtree(left, ignore_errors=True)
        size = self._rows.tell()
        if size and os.pread(self._rows.fileno(), 1, size - 1) != b"\n":
            self._rows.write(b"\n")

    def close(self) -> None:
        """Lets another run open the directory."""
        with self._rows, contextlib.suppress(OSError):
            fcntl.flock(self._rows, fcntl.LOCK_UN)  # a forked child may have the file open too

    def resume(self) -> Checkpoint | None:
        """Returns the latest checkpoint, and counts iterations on from there."""
        latest, self._iteration = self._keeper.latest, 0
        for row in read_lines(self._rows.name):
            if latest and row.get("checkpoint_dir_name") == os.path.basename(latest.path):
                self._iteration = row.get("training_iteration", 0)
        return latest

    def add(self, metrics: Metrics, merged: str | None, name: str | None) -> tuple[Metrics, Checkpoint | None]:
        """Records a report, and takes over the merged directory as its checkpoint. Returns the row that was written, and the checkpoint."""
        name = name or f"checkpoint_{datetime.now():%Y-%m-%d_%H-%M-%S.%f}"
        self._metrics = metrics
        self._iteration += 1
        counts = {"training_iteration": self._iteration, "timestamp": int(time.time()), "time_total_s": time.monotonic() - self._began}
        row = {**counts, **metrics, "checkpoint_dir_name": name if merged else None}
        self._rows.write(_json(row) + b"\n")
        return row, self._keep(merged, name, metrics) if merged else None

    def _keep(self, merged: str, name: str, metrics: Metrics) -> Checkpoint:
        target, aside = Path(self.directory, name), Path(self.directory, _REPLACED + name)
        if target.is_dir():
            target.rename(aside)
        os.rename(merged, target)
        checkpoint = Checkpoint(target)
        kept = [*(entry for entry in self._keeper.kept if entry[0] != checkpoint), (checkpoint, metrics)]
        self._snapshot(kept)
        shutil.rmtree(aside, ignore_errors=True)
        self._keeper.add(checkpoint, metrics)
        if len(self._keeper.kept) < len(kept):
            self._snapshot(self._keeper.kept)
        return checkpoint

    def _snapshot(self, kept: list[tuple[Checkpoint, Metrics]]) -> None:
        entries = [{"checkpoint_dir_name": os.path.basename(checkpoint.path), "metrics": metrics} for checkpoint, metrics in kept]
        write_whole(os.path.join(self.directory, SNAPSHOT_FILE), _json({"checkpoint_results": entries, "latest_checkpoint_result": entries[-1]}))

    def result(self, return_value: object) -> Result:
        """Returns the result of the run."""
        return Result(self._metrics, self._keeper.latest, None, self.directory, self._keeper.best, return_value)
