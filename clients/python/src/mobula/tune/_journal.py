"""journal.jsonl: what an experiment has done, one event a line, from which it is restored.

| event | says |
|---|---|
| experiment | a new experiment begins in this directory: format, metric, mode and seed. Earlier lines are of another. |
| trial | a trial starts for the first time, or from the beginning again: its names and its directory |
| checkpoint | a checkpoint is complete: its name, its size in bytes and the result that came with it |
| status | a trial has changed its status |

A line is written after the files that it speaks of, so the driver may be killed at any moment. Results are in each
trial's result.json.
"""

from __future__ import annotations

import fcntl
import os
from dataclasses import dataclass, field

from mobula.air import Checkpoint
from mobula.air._checkpoint import METADATA_FILE, checkpoint_at
from mobula.air._location import Location
from mobula.air._metrics import Metrics, flatten, lookup
from mobula.air._replace import recover
from mobula.air._result import JOURNAL_FILE, RESULT_FILE, read_error, read_lines
from mobula.tune import _files
from mobula.tune._assignment import is_numbered
from mobula.tune._errors import TuneError
from mobula.tune._text import to_json, warn
from mobula.tune._trial import ERROR_FILE, Trial, scalars

FILE = JOURNAL_FILE
_FORMAT = 1


def _size(directory: Location) -> int:
    """Returns the bytes of a checkpoint without its metadata, which a program may change later."""
    return sum(size or 0 for name, size in directory.walk().items() if os.path.basename(name) != METADATA_FILE)


class Journal:
    """The journal of a running experiment.

    Only one program at a time has it open. Events are pending until ``flush`` writes them.
    """

    def __init__(self, directory: str) -> None:
        self.pending = bytearray()
        path = self._path = os.path.join(directory, FILE)
        self._file = open(path, "ab")
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self._file.close()
            raise TuneError(f"another experiment is running in {directory}: give this one another name") from None
        except OSError:
            pass  # a file system without locks
        _files.drop_cut_line(path)
        self.size = os.path.getsize(path)

    def begin(self, state: JournalState) -> None:
        """Notes that a new experiment begins."""
        self._write(event="experiment", format=_FORMAT, metric=state.metric, mode=state.mode, seed=state.seed)

    def trial(self, trial: Trial) -> None:
        """Notes a trial whose directory has been made."""
        self._write(
            event="trial",
            id=trial.trial_id,
            trainable=trial.trainable_name,
            name=trial.custom_trial_name,
            tag=trial.experiment_tag,
            searched=trial.evaluated_params,
            directory=os.path.basename(trial.path),
        )

    def checkpoint(self, trial: Trial, checkpoint: Checkpoint, result: Metrics) -> None:
        """Notes a checkpoint in a trial's directory."""
        self._write(
            event="checkpoint",
            id=trial.trial_id,
            name=os.path.basename(checkpoint.path),
            size=_size(checkpoint.location),
            result=result,
        )

    def status(self, trial: Trial) -> None:
        """Notes a trial's status."""
        self._write(event="status", id=trial.trial_id, status=trial.status, failures=trial.num_failures)

    def flush(self) -> None:
        """Writes the pending events."""
        if self.pending:
            self._file.write(self.pending)
            self._file.flush()
            self.size += len(self.pending)
            self.pending.clear()

    def since(self, offset: int) -> bytes:
        """Returns the lines from an offset on, with the pending ones."""
        with open(self._path, "rb") as file:
            file.seek(offset)
            return file.read() + self.pending

    def complete(self, offset: int, lines: bytes) -> bool:
        """Appends what the journal lacks of lines that belong at an offset.

        Reports whether the journal then ends with them.
        """
        if not offset <= self.size <= offset + len(lines):
            return False
        self.pending += lines[self.size - offset :]
        self.flush()
        return True

    def close(self) -> None:
        """Lets another program have the experiment."""
        self._file.close()

    def _write(self, **event: object) -> None:
        self.pending += to_json(event).encode() + b"\n"


@dataclass(slots=True)
class JournalState:
    """What a journal says."""

    metric: str | None
    mode: str | None
    seed: int
    trials: dict[str, Trial] = field(default_factory=dict)


def events(directory: Location) -> list[Metrics]:
    """Returns the events of the latest experiment in a directory; none if there is none."""
    found: list[Metrics] = []
    for event in read_lines(directory / FILE):
        if event.get("event") == "experiment":
            found = [event]
        elif found:
            found.append(event)
    return found


def recover_checkpoints(directory: Location) -> None:
    """Finishes replacing the named checkpoints that trials were writing when they were killed.

    The caller must have the journal open.
    """
    found = events(directory)
    named = {
        event.get("id")
        for event in found
        if event.get("event") == "checkpoint" and not is_numbered(str(event.get("name")))
    }
    for name in {event["directory"] for event in found if "directory" in event and event.get("id") in named}:
        recover(directory / name)


def read(directory: Location) -> JournalState:
    """Returns the latest experiment of a directory, which may have been moved.

    Raises ValueError if there is none that can be read.
    """
    found = events(directory)
    if not found:
        raise ValueError(f"{directory} is not the directory of a Mobula experiment: {FILE} is missing or empty")
    if found[0].get("format") != _FORMAT:
        raise ValueError(
            f"the experiment in {directory} has format {found[0].get('format')}, "
            f"and this version of Mobula reads format {_FORMAT}"
        )
    try:
        state = JournalState(found[0]["metric"], found[0]["mode"], found[0]["seed"])
        # a name may be used again
        latest = {(event["id"], event["name"]): event for event in found if event["event"] == "checkpoint"}
        for event in found[1:]:
            if event["event"] != "checkpoint" or latest[event["id"], event["name"]] is event:
                _apply(directory, state.trials, event)
    except (KeyError, TypeError) as e:
        raise ValueError(f"{directory / FILE} is damaged: {e!r}") from e
    for trial in state.trials.values():
        trial._curves.goal = state.metric
        _read_files(trial)
    return state


def _apply(directory: Location, trials: dict[str, Trial], event: Metrics) -> None:
    if event["event"] == "trial":
        path = (directory / event["directory"]).path
        trials[event["id"]] = Trial(
            event["trainable"],
            event["id"],
            {},
            event["searched"],
            event["tag"],
            event["name"],
            path,
            _filesystem=directory.filesystem,
        )
        return
    trial = trials[event["id"]]
    if event["event"] == "status":
        trial.status = event["status"]
        trial.num_failures = event["failures"]
        return
    checkpoint = checkpoint_at(trial.location / event["name"])
    if not checkpoint.location.is_dir():
        return  # num_to_keep had no room for it
    if (size := _size(checkpoint.location)) < event["size"]:
        warn(f"the checkpoint {checkpoint.path} is truncated ({size} of {event['size']} bytes) and is not used")
        return
    trial.checkpoints.add(checkpoint, event["result"])


def _read_files(trial: Trial) -> None:
    try:
        trial.config = _files.read_config(trial.location)
    except (OSError, ValueError) as e:
        if trial.location.remote and not isinstance(e, FileNotFoundError | ValueError):
            raise  # the storage does not answer, which says nothing about the trial
        warn(f"the files of {trial} are gone or damaged, so it counts as ended: {e}")
        trial.status = Trial.TERMINATED
        return
    trial.evaluated_params = {name: lookup(trial.config, name, value) for name, value in trial.evaluated_params.items()}
    for row in read_lines(trial.location / RESULT_FILE):
        trial.note({**row, "config": trial.config}, scalars(flatten({**row, "config": {}})))
    if trial.status == Trial.ERROR:
        trial.error = read_error(trial.location, TuneError(f"the trial failed: see {trial.location / ERROR_FILE}"))
    elif trial.status == Trial.TERMINATED and trial.last_result:
        trial.last_result.update(done=True, experiment_tag=trial.experiment_tag)
