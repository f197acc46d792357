"""Writes this process's metrics to the folder from which the node serves them.

A node that serves metrics has a folder for them (services/metrics defines the file format). A process with metrics
keeps a file there, and rewrites it soon after each change. It also locks a second file while it runs, from which the
node can tell when the process has exited. If there is no such folder, nothing is written and no thread is started.
"""

from __future__ import annotations

import atexit
import json
import os
import threading
from collections.abc import Callable
from typing import Any

from mobula._session.process import process
from mobula._wire.locks import Lock

__all__: list[str] = []

_DELAY_S = 0.5
"""How long changes are collected before they are written."""


class _Report:
    """The files of this process, and the thread that writes them."""

    def __init__(self, folder: str, worker: str, metrics: Callable[[], list[dict[str, Any]]]) -> None:
        import fcntl

        self._path = os.path.join(folder, os.urandom(8).hex())
        self._lock_file = os.open(self._path, os.O_CREAT | os.O_RDWR | os.O_CLOEXEC, 0o600)
        fcntl.flock(self._lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        self._worker = worker
        self._metrics = metrics
        self._writing = Lock()
        self.news = threading.Event()
        threading.Thread(target=self._run, name="mobula-metrics", daemon=True).start()
        atexit.register(self.write)

    def is_in(self, folder: str) -> bool:
        """Reports whether this report is in the folder. A node that restarts empties its folder."""
        return os.path.dirname(self._path) == folder and os.path.exists(self._path)

    def _run(self) -> None:
        ended = threading.Event()  # never set; unlike a sleep, waiting for it is safe during interpreter shutdown
        while self.news.wait():
            ended.wait(_DELAY_S)
            self.news.clear()
            self.write()

    def write(self) -> None:
        """Writes the current metrics. If the folder is gone with its node, nothing needs to be written."""
        with self._writing:
            # The node reads only the first 16 MiB. With the shortest metrics first, a metric with very many tags hides
            # no other metric.
            metrics = sorted((json.dumps(metric, allow_nan=False) for metric in self._metrics()), key=len)
            text = f'{{"worker": "{self._worker}", "metrics": [{", ".join(metrics)}]}}'
            try:
                with open(f"{self._path}.new", "w", encoding="utf-8") as file:
                    file.write(text)
                os.replace(f"{self._path}.new", f"{self._path}.json")
            except OSError:
                return


_session: Any = None
_report: _Report | None = None
_last_report: _Report | None = None


def changed(metrics: Callable[[], list[dict[str, Any]]]) -> None:
    """Records that this process's metrics have changed. ``metrics`` returns the metrics to report."""
    if process.session is not _session:
        _open(metrics)
    if _report is not None and not _report.news.is_set():
        _report.news.set()


def _open(metrics: Callable[[], list[dict[str, Any]]]) -> None:
    """Starts reporting to the node of the current session, if that node serves metrics."""
    global _session, _report, _last_report
    session = process.session
    _session = session
    _report = None
    folder = None if session is None else metrics_folder(session.address)
    if folder is None:
        return
    # A second report to the same node would count everything twice.
    if _last_report is None or not _last_report.is_in(folder):
        worker = "" if process.worker is None else process.worker.worker_id.hex()
        _last_report = _Report(folder, worker, metrics)
    _report = _last_report


def metrics_folder(address: str) -> str | None:
    """Returns the metrics folder of the node at an address, or None if the node serves no metrics."""
    folder = os.path.join(os.path.dirname(address.removeprefix("unix:")), "metrics")
    return folder if os.path.isdir(folder) else None


def metrics_port(address: str) -> int:
    """Returns the port at which a node serves metrics, 0 for none."""
    folder = metrics_folder(address)
    if folder is None:
        return 0
    with open(os.path.join(folder, "port"), encoding="ascii") as file:
        return int(file.read())
