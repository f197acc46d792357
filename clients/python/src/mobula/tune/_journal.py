"""journal.jsonl: what an experiment has done, one event a line, from which it is restored.

| event | says |
|---|---|
| experiment | a new experiment begins in this directory: format, metric, mode and seed. Earlier lines are of another. |
| trial | a trial starts for the first time, or from the beginning again: its names and its directory |
| checkpoint | a checkpoint is complete: its name, its size in bytes and the result that came with it |
| status | a trial has changed its status |

A line is written after the files that it speaks of, so the driver may be killed at any moment. Results are in each trial's result.json.
"""

from __future__ import annotations

import fcntl
import os
from dataclasses import dataclass, field
from pathlib import Path

from mobula.air import Checkpoint
from mobula.air._metrics import Metrics, flatten, lookup
from mobula.air._result import RESULT_FILE, read_lines
from mobula.tune import _files
from mobula.tune._errors import TuneError
from mobula.tune._text import to_json, warn
from mobula.tune._trial import Trial, scalars

FILE = "journal.jsonl"
_FORMAT = 1


def _size(directory: str) -> int:
    """Returns the bytes of a checkpoint without its metadata, which a program may change later."""
    return sum(path.stat().st_size for path in Path(directory).rglob("*") if path.is_file() and path.name != ".metadata.json")


class Journal:
    """The journal of a running experiment. Only one program at a time has it open."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        path = os.path.join(directory, FILE)
        self._file = open(path, "ab")
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self._file.close()
            raise TuneError(f"another experiment is running in {directory}: give this one another name") from None
        except OSError:
            pass  # a file system without locks
        _files.drop_cut_line(path)

    def begin(self, past: Past) -> None:
        """Notes that a new experiment begins."""
        self._write(event="experiment", format=_FORMAT, metric=past.metric, mode=past.mode, seed=past.seed)

    def trial(self, trial: Trial) -> None:
        """Notes a trial whose directory has been made."""
        self._write(
            event="trial",
            id=trial.trial_id,
            trainable=trial.trainable_name,
            name=trial.custom_trial_name,
            tag=trial.experiment_tag,
            searched=trial.evaluated_params,
            directory=os.path.relpath(trial.path, self._directory),
        )

    def checkpoint(self, trial: Trial, checkpoint: Checkpoint, result: Metrics) -> None:
        """Notes a checkpoint in a trial's directory."""
        self._write(event="checkpoint", id=trial.trial_id, name=os.path.basename(checkpoint.path), size=_size(checkpoint.path), result=result)

    def status(self, trial: Trial) -> None:
        """Notes a trial's status."""
        self._write(event="status", id=trial.trial_id, status=trial.status, failures=trial.num_failures)

    def close(self) -> None:
        """Lets another program have the experiment."""
        self._file.close()

    def _write(self, **event: object) -> None:
        self._file.write(to_json(event).encode() + b"\n")
        self._file.flush()


@dataclass(slots=True)
class Past:
    """What a journal says."""

    metric: str | None
    mode: str | None
    seed: int
    trials: dict[str, Trial] = field(default_factory=dict)


def events(directory: str) -> list[Metrics]:
    """Returns the events of the latest experiment in a directory; none if there is none."""
    found: list[Metrics] = []
    for event in read_lines(os.path.join(directory, FILE)):
        if event.get("event") == "experiment":
            found = [event]
        elif found:
            found.append(event)
    return found


def read(directory: str) -> Past:
    """Returns the latest experiment of a directory, which may have been moved. Raises ValueError if there is none that can be read."""
    found = events(directory)
    if not found:
        raise ValueError(f"{directory} is not the directory of an experiment of Mobula: {FILE} is missing or empty")
    if found[0].get("format") != _FORMAT:
        raise ValueError(f"the experiment in {directory} has format {found[0].get('format')}, and this version of Mobula reads format {_FORMAT}")
    try:
        past = Past(found[0]["metric"], found[0]["mode"], found[0]["seed"])
        for event in found[1:]:
            _apply(directory, past.trials, event)
    except (KeyError, TypeError) as e:
        raise ValueError(f"{os.path.join(directory, FILE)} is damaged: {e!r}") from e
    for trial in past.trials.values():
        _read_files(trial)
    return past


def _apply(directory: str, trials: dict[str, Trial], event: Metrics) -> None:
    if event["event"] == "trial":
        path = os.path.join(directory, event["directory"])
        trials[event["id"]] = Trial(event["trainable"], event["id"], {}, event["searched"], event["tag"], event["name"], path)
        return
    trial = trials[event["id"]]
    if event["event"] == "status":
        trial.status, trial.num_failures = event["status"], event["failures"]
        return
    checkpoint = Checkpoint(os.path.join(trial.path, event["name"]))
    if not os.path.isdir(checkpoint.path):
        return  # num_to_keep had no room for it
    if (size := _size(checkpoint.path)) < event["size"]:
        warn(f"the checkpoint {checkpoint.path} is cut off ({size} of {event['size']} bytes) and is not used")
        return
    trial.checkpoints.add(checkpoint, event["result"])


def _read_files(trial: Trial) -> None:
    try:
        trial.config = _files.read_config(trial.path)
    except (OSError, ValueError) as e:
        warn(f"the files of {trial} are gone or damaged, so it counts as ended: {e}")
        trial.status = Trial.TERMINATED
        return
    trial.evaluated_params = {name: lookup(trial.config, name, value) for name, value in trial.evaluated_params.items()}
    for row in read_lines(os.path.join(trial.path, RESULT_FILE)):
        trial.note({**row, "config": trial.config}, scalars(flatten({**row, "config": {}})))
    if trial.status == Trial.ERROR:
        trial.error = _files.read_error(trial.path)
    elif trial.status == Trial.TERMINATED and trial.last_result:
        trial.last_result.update(done=True, experiment_tag=trial.experiment_tag)
