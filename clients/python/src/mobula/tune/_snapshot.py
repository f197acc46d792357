"""What scheduler, searcher, stopper and callbacks have learned, saved now and then for an experiment that is restored.

A snapshot may be older than the journal. It names the trials that were unfinished, so that they can be told afterwards what has become of those.
"""

from __future__ import annotations

import contextlib
import io
import os
import pickle
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

import cloudpickle

from mobula.air._storage import write_whole
from mobula.tune._plan import Plan
from mobula.tune._supply import Supply
from mobula.tune._text import warn
from mobula.tune._trial import Trial
from mobula.tune.search._searcher import STATE_FILE

FILE = "search-state.pkl"
_EVERY_S = 0.5
_SHARE = 0.02
"""At most this share of the driver's time goes into snapshots."""


class _Writer(cloudpickle.Pickler):  # type: ignore[misc]
    """Writes trials as their ids: the journal has the rest."""

    def persistent_id(self, obj: object) -> str | None:
        return obj.trial_id if isinstance(obj, Trial) else None


class _Reader(pickle.Unpickler):
    def __init__(self, data: bytes, trials: Mapping[str, Trial]) -> None:
        super().__init__(io.BytesIO(data))
        self._trials = dict(trials)

    def persistent_load(self, pid: str) -> Trial:
        return self._trials.setdefault(pid, Trial("", pid, status=Trial.ERROR))  # one that never started is not in the journal


class Snapshots:
    """Writes and reads the snapshot of an experiment."""

    def __init__(self, directory: str, plan: Plan, supply: Supply) -> None:
        self._plan, self._supply = plan, supply
        self._file, self._searcher_file = Path(directory, FILE), Path(directory, STATE_FILE)
        self._due = 0.0
        self._warned = False

    @property
    def due(self) -> bool:
        """Whether it is time for another."""
        return time.monotonic() >= self._due

    def save(self, live: Iterable[Trial]) -> None:
        """Writes a snapshot. If the user's objects cannot be pickled, it says so once and the experiment goes on."""
        began, plan, data = time.monotonic(), self._plan, io.BytesIO()
        try:
            states = [callback.get_state() for callback in plan.callbacks]
            _Writer(data).dump((list(live), plan.scheduler, plan.stopper, states, self._searcher_state(), self._supply.awaited))
            write_whole(str(self._file), data.getvalue())
        except Exception as e:
            if not self._warned:
                warn(f"the state of the search cannot be saved, so a restored experiment would have only its trials: {e!r}")
            self._warned = True
        self._due = began + max(_EVERY_S, (time.monotonic() - began) / _SHARE)

    def _searcher_state(self) -> bytes | None:
        if self._supply.searcher is not None:
            with contextlib.suppress(NotImplementedError, FileNotFoundError):  # it saves nothing
                self._supply.searcher.save(f"{self._searcher_file}.partial")
                os.replace(f"{self._searcher_file}.partial", self._searcher_file)
                return self._searcher_file.read_bytes()
        return None

    def load(self, trials: Mapping[str, Trial]) -> list[Trial]:
        """Puts the saved state into the plan, and returns the trials that were unfinished when it was saved."""
        plan = self._plan
        try:
            live, plan.scheduler, plan.stopper, states, searcher, awaited = _Reader(self._file.read_bytes(), trials).load()
        except Exception as e:  # unpickling runs the user's code
            warn(f"the state of the search cannot be read, so scheduler and searcher begin anew: {e!r}")
            return []
        for callback, state in zip(plan.callbacks, states, strict=False):
            if state is not None:
                callback.set_state(state)
        if searcher is not None and self._supply.searcher is not None:
            write_whole(str(self._searcher_file), searcher)
            self._supply.searcher.restore(str(self._searcher_file))
            self._supply.awaited = awaited
        return list(live)
