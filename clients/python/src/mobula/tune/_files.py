"""The files in the directory of a trial. The driver writes them."""

from __future__ import annotations

import contextlib
import csv
import json
import os
import pickle
import socket
import time
from collections.abc import Iterable
from pathlib import Path
from typing import TextIO

import cloudpickle

from mobula.air._metrics import Metrics, flatten, number
from mobula.air._result import RESULT_FILE, read_lines
from mobula.air._storage import write_whole
from mobula.tune import _tensorboard
from mobula.tune._errors import TuneError
from mobula.tune._text import to_json
from mobula.tune._trial import ERROR_FILE, Trial, scalars

PARAMS_FILE = "params.json"
_PARAMS_PICKLE = "params.pkl"
_ERROR_PICKLE = "error.pkl"
_TABLE_FILE = "progress.csv"
_FORMULA = ("=", "+", "-", "@", "\t", "\r")


def write_config(trial: Trial) -> None:
    """Makes the directory of a trial, with its configuration."""
    os.makedirs(trial.path, exist_ok=True)
    write_whole(os.path.join(trial.path, _PARAMS_PICKLE), cloudpickle.dumps(trial.config))
    write_whole(os.path.join(trial.path, PARAMS_FILE), to_json(trial.config).encode() + b"\n")


def read_config(directory: str) -> Metrics:
    """Returns the configuration of a trial; its JSON form where this program lacks the classes in it."""
    try:
        return dict(pickle.loads(Path(directory, _PARAMS_PICKLE).read_bytes()))
    except Exception:  # unpickling runs the user's code
        return dict(json.loads(Path(directory, PARAMS_FILE).read_bytes()))


def write_error(trial: Trial, error: BaseException) -> None:
    """Adds a failure to the trial's list of them."""
    with _open(os.path.join(trial.path, ERROR_FILE), "a") as file:
        file.write(f"Failure {trial.num_failures} at {time.strftime('%Y-%m-%d %H:%M:%S')}, with {to_json(trial.config)}\n")
        file.write(f"{getattr(error, 'traceback_str', None) or error}\n")
    write_whole(os.path.join(trial.path, _ERROR_PICKLE), cloudpickle.dumps(error))


def read_error(directory: str) -> BaseException:
    """Returns the latest failure of a trial."""
    try:
        error: BaseException = pickle.loads(Path(directory, _ERROR_PICKLE).read_bytes())
    except Exception:  # unpickling runs the user's code
        return TuneError(f"the trial failed: see {os.path.join(directory, ERROR_FILE)}")
    return error


def remove_logs(trial: Trial) -> None:
    """Removes the results of a trial that starts from the beginning."""
    for pattern in (RESULT_FILE, _TABLE_FILE, "events.out.tfevents.*"):
        for path in Path(trial.path).glob(pattern):
            path.unlink()


def drop_cut_line(path: str) -> None:
    """Removes a last line that a killed program did not finish, so that more can be appended."""
    with contextlib.suppress(FileNotFoundError), open(path, "rb+") as file:
        file.seek(max(0, file.seek(0, os.SEEK_END) - 1))
        if file.read() not in (b"", b"\n"):
            file.seek(0)
            file.truncate(sum(len(line) for line in file if line.endswith(b"\n")))


def _open(path: str, mode: str) -> TextIO:
    return open(path, mode, newline="", encoding="utf-8", errors="backslashreplace")  # type: ignore[return-value]


def _cells(values: Iterable[object]) -> list[object]:
    """Returns a row in which no text is a formula to a spreadsheet."""
    return [f"'{value}" if isinstance(value, str) and value.startswith(_FORMULA) else value for value in values]


class Logs:
    """result.json, progress.csv and the TensorBoard events of a trial, open while it runs."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self._ending = f', "config": {to_json(trial.config)}}}\n'
        self._lines_path, self._table_path = os.path.join(trial.path, RESULT_FILE), os.path.join(trial.path, _TABLE_FILE)
        drop_cut_line(self._lines_path)
        drop_cut_line(self._table_path)
        with contextlib.ExitStack() as opened:
            self._lines = opened.enter_context(_open(self._lines_path, "a"))
            self._table = opened.enter_context(_open(self._table_path, "a+"))
            self._events = opened.enter_context(Path(trial.path, f"events.out.tfevents.{int(time.time())}.{socket.gethostname()}").open("ab"))
            self._opened = opened.pop_all()
        if not self._events.tell():
            self._events.write(_tensorboard.opening(time.time()))
        self._table.seek(0)
        self._columns = dict.fromkeys(next(csv.reader(self._table), ()))
        self._table.seek(0, os.SEEK_END)
        self._rows = csv.writer(self._table)
        self._too_narrow = False

    def add(self, result: Metrics) -> None:
        """Writes a result, and notes it in the trial."""
        own = result.copy()
        own.pop("config", None)
        self._lines.write(to_json(own)[:-1] + self._ending)
        flat = flatten(own) if dict in map(type, own.values()) else own
        if not self._columns:
            self._columns = dict.fromkeys(flat)
            self._rows.writerow(_cells(flat))
        self._too_narrow |= not flat.keys() <= self._columns.keys()
        self._rows.writerow(_cells(map(flat.get, self._columns)))
        numbers = scalars(flat)
        step = number(flat, "timesteps_total" if "timesteps_total" in numbers else "training_iteration")
        self._events.write(_tensorboard.scalars(time.time(), int(step or 0), numbers))
        self._trial.note(result, numbers)

    def flush(self) -> None:
        """Makes what was added visible to readers, and safe from the end of this process."""
        for file in (self._lines, self._table, self._events):
            file.flush()

    def close(self) -> None:
        """Closes the files. The table is written anew if metrics have appeared that its first row lacked."""
        self._opened.close()
        if not self._too_narrow:
            return
        columns = {name: None for row in read_lines(self._lines_path) for name in flatten({**row, "config": {}})}
        with _open(self._table_path + ".partial", "w") as file:
            rows = csv.writer(file)
            rows.writerow(_cells(columns))
            rows.writerows(_cells(map(flatten(row).get, columns)) for row in read_lines(self._lines_path))
        os.replace(file.name, self._table_path)
