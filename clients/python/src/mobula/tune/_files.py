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

from mobula._library_api import pickling
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics, flatten, number
from mobula.air._result import ERROR_PICKLE, PARAMS_FILE, RESULT_FILE, pickled_error, read_lines
from mobula.air._storage import write_whole
from mobula.air._workspace import Workspace
from mobula.tune import _tensorboard
from mobula.tune._text import to_json
from mobula.tune._trial import ERROR_FILE, Trial, scalars

_PARAMS_PICKLE = "params.pkl"
_ORIGINS_FILE = ".origins.json"
_TABLE_FILE = "progress.csv"
_FORMULA = ("=", "+", "-", "@", "\t", "\r")


def write_config(trial: Trial, origins: dict[str, str] | None) -> None:
    """Makes the directory of a trial, with its configuration, and with the ``SpaceObjects.origins`` of that."""
    os.makedirs(trial.local_path, exist_ok=True)
    write_whole(os.path.join(trial.local_path, _PARAMS_PICKLE), pickling.dumps(trial.config))
    write_whole(os.path.join(trial.local_path, PARAMS_FILE), to_json(trial.config).encode() + b"\n")
    if origins is not None:
        write_whole(os.path.join(trial.local_path, _ORIGINS_FILE), to_json(origins).encode())


def read_config(directory: Location) -> Metrics:
    """Returns the configuration of a trial; its JSON form where this program lacks the classes in it."""
    try:
        return dict(pickle.loads((directory / _PARAMS_PICKLE).read()))
    except Exception:  # unpickling runs the user's code
        return dict(json.loads((directory / PARAMS_FILE).read()))


def read_origins(trial: Trial) -> dict[str, str] | None:
    """Returns the origins that ``write_config`` stored, if it did."""
    return next(read_lines(trial.location / _ORIGINS_FILE), None)


def write_failure(trial: Trial, error: BaseException) -> None:
    """Adds a failure to the trial's list of them."""
    with _open(os.path.join(trial.local_path, ERROR_FILE), "a") as file:
        file.write(
            f"Failure {trial.num_failures} at {time.strftime('%Y-%m-%d %H:%M:%S')}, with {to_json(trial.config)}\n"
        )
        file.write(f"{getattr(error, 'traceback_str', None) or error}\n")


def write_error(trial: Trial, error: BaseException) -> None:
    """Stores the exception of a trial that does not start again."""
    write_whole(os.path.join(trial.local_path, ERROR_PICKLE), pickled_error(error))


def reopen(trial: Trial, workspace: Workspace, *, from_beginning: bool) -> None:
    """Prepares the files of a trial that runs again in a restored experiment.

    It loses its error, and from_beginning also its results.
    """
    name = trial.location.name
    trial._staging = os.path.join(workspace.directory, name) if workspace.location.remote else None
    for file in trial.location.entries():
        if file == ERROR_PICKLE or (
            from_beginning and (file in (RESULT_FILE, _TABLE_FILE) or file.startswith("events.out.tfevents."))
        ):
            workspace.remove(os.path.join(name, file))
    workspace.download(name, lambda file: file in (RESULT_FILE, _TABLE_FILE, ERROR_FILE))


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
        self._lines_path = os.path.join(trial.local_path, RESULT_FILE)
        self._table_path = os.path.join(trial.local_path, _TABLE_FILE)
        drop_cut_line(self._lines_path)
        drop_cut_line(self._table_path)
        with contextlib.ExitStack() as opened:
            self._lines = opened.enter_context(_open(self._lines_path, "a"))
            self._table = opened.enter_context(_open(self._table_path, "a+"))
            self._events = opened.enter_context(
                Path(trial.local_path, f"events.out.tfevents.{int(time.time())}.{socket.gethostname()}").open("ab")
            )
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
        """Closes the files. The table is rewritten if metrics have appeared that its first row lacked."""
        self._opened.close()
        if not self._too_narrow:
            return
        columns = {
            name: None for row in read_lines(locate(self._lines_path)) for name in flatten({**row, "config": {}})
        }
        with _open(self._table_path + ".partial", "w") as file:
            rows = csv.writer(file)
            rows.writerow(_cells(columns))
            rows.writerows(_cells(map(flatten(row).get, columns)) for row in read_lines(locate(self._lines_path)))
        os.replace(file.name, self._table_path)
