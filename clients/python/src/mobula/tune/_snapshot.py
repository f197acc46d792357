"""What scheduler, searcher, stopper and callbacks have learned, saved for an experiment that is restored.

The file has a line of JSON and then a pickle. The JSON has the format, and the lines of the journal that were not yet
stored when the snapshot was taken. A restore appends those that the journal lacks, so the journal is never behind the
snapshot. Format 1 was only a pickle of a tuple.

A snapshot may be older than the journal. It names the trials that were unfinished, so that they can be told afterwards
what has become of those.
"""

from __future__ import annotations

import contextlib
import importlib
import io
import json
import os
import pickle
import random
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from mobula._library_api import pickling
from mobula.air._storage import write_whole
from mobula.tune._generator import TrialGenerator
from mobula.tune._journal import Journal
from mobula.tune._plan import Plan
from mobula.tune._text import warn
from mobula.tune._trial import Trial
from mobula.tune.schedulers import FIFOScheduler
from mobula.tune.search._searcher import STATE_FILE, ConcurrencyLimiter, Searcher

FILE = "search-state.pkl"
_FORMAT = 2
_EVERY_S = 0.5
_SHARE = 0.02
"""At most this share of the driver's time goes into periodic snapshots."""


_RANDOM_MODULES = ("random", "numpy.random")
_DESCRIPTION = ("trainable_name", "config", "evaluated_params", "experiment_tag", "custom_trial_name")


@dataclass(slots=True)
class Unfinished:
    """What the runner knows of the unfinished trials, beyond what the journal says."""

    live: list[Trial] = field(default_factory=list)
    fresh: Trial | None = None
    """A trial that was made but has not started, and so is not in the journal."""
    outcomes: dict[str, str] = field(default_factory=dict)
    """PAUSE or STOP, by id, for trials that have given their last result and are cleaning up."""
    interrupted: list[str] = field(default_factory=list)
    """The ids of trials that were paused only because the experiment was interrupted."""
    exact: bool = False
    """Whether scheduler and searcher have seen exactly the results up to each trial's latest checkpoint."""
    described: bool = False
    """Whether the live trials have their configurations from the snapshot, and not from their files."""


def complete_journal(directory: str, journal: Journal) -> bool:
    """Appends the lines that only the snapshot has. Reports whether the snapshot is as recent as the journal."""
    try:
        with open(os.path.join(directory, FILE), "rb") as file:
            header = json.loads(file.readline()) if file.peek(1).startswith(b"{") else {}
    except (OSError, ValueError):
        return False
    return header.get("format") == _FORMAT and journal.complete(
        header["journal_offset"], header["journal_lines"].encode()
    )


def _global_generators() -> tuple[Any, Any]:
    """Returns the states of Python's and NumPy's global random generators.

    Users' searchers and functions often draw from them.
    """
    numpy = sys.modules.get("numpy.random")
    return random.getstate(), numpy and numpy.get_state()


def _generator_of(module: object) -> object:
    """Returns the global generator, whose methods are the functions of a module."""
    return getattr(getattr(module, "random", None), "__self__", None)


class _Writer(pickling.Pickler):  # type: ignore[misc]
    """Writes trials as their ids, since the journal has the rest.

    A function such as ``random.random`` stays bound to its global generator.
    """

    def __init__(self, file: io.BytesIO) -> None:
        super().__init__(file)
        self._generators = {
            id(owner): (name,)
            for name in _RANDOM_MODULES
            if (owner := _generator_of(sys.modules.get(name))) is not None
        }

    def persistent_id(self, obj: object) -> str | tuple[str] | None:
        return obj.trial_id if isinstance(obj, Trial) else self._generators.get(id(obj))


class _Reader(pickle.Unpickler):
    def __init__(self, data: bytes, trials: Mapping[str, Trial]) -> None:
        super().__init__(io.BytesIO(data))
        self._trials = dict(trials)

    def persistent_load(self, pid: str | tuple[str]) -> object:
        if isinstance(pid, tuple):
            return _generator_of(importlib.import_module(pid[0]))
        # one that never started is not in the journal
        return self._trials.setdefault(pid, Trial("", pid, status=Trial.ERROR))


class Snapshots:
    """Writes and reads the snapshot of an experiment."""

    def __init__(self, directory: str, plan: Plan, generator: TrialGenerator) -> None:
        self._plan = plan
        self._generator = generator
        self._file = Path(directory, FILE)
        self._searcher_file = Path(directory, STATE_FILE)
        self._due = 0.0
        self._warned = False

    @property
    def due(self) -> bool:
        """Whether it is time for the next snapshot."""
        return time.monotonic() >= self._due

    def save(self, unfinished: Unfinished, journal_offset: int, journal_lines: bytes) -> None:
        """Writes a snapshot. If the user's objects cannot be pickled, it says so once and the experiment goes on."""
        began = time.monotonic()
        data = io.BytesIO()
        data.write(
            json.dumps(
                {"format": _FORMAT, "journal_offset": journal_offset, "journal_lines": journal_lines.decode()}
            ).encode()
            + b"\n"
        )
        try:
            _Writer(data).dump(self._state(unfinished))
            write_whole(str(self._file), data.getvalue())
        except Exception as e:
            if not self._warned:
                warn(
                    "the state of the search cannot be saved, so a restored experiment would have only its trials: "
                    f"{e!r}"
                )
            self._warned = True
        self._due = began + max(_EVERY_S, (time.monotonic() - began) / _SHARE)

    def _state(self, unfinished: Unfinished) -> dict[str, object]:
        plan = self._plan
        generator = self._generator
        fresh = unfinished.fresh
        state: dict[str, object] = {
            "live": unfinished.live,
            "scheduler": plan.scheduler,
            "stopper": plan.stopper,
            "callbacks": [callback.get_state() for callback in plan.callbacks],
            "searcher": self._searcher_state(),
            "awaited": generator.awaited,
            "outcomes": unfinished.outcomes,
            "interrupted": unfinished.interrupted,
            "exact": unfinished.exact,
        }
        if plan.adaptive:
            state.update(made=generator.made, generators=_global_generators())
        if plan.adaptive and fresh is not None:  # otherwise the restored experiment makes the same trial again
            state["fresh"] = fresh, self._described([fresh])
        # it may change a configuration, and its file, before the next commit
        if unfinished.exact and type(plan.scheduler) is not FIFOScheduler:
            state["configs"] = self._described(unfinished.live)
        if isinstance(generator.searcher, ConcurrencyLimiter):
            state["limiter"] = generator.searcher.live_trials, generator.searcher._in_batch
        return state

    def _described(self, trials: list[Trial]) -> bytes:
        """Returns the names and configurations of trials.

        They are pickled apart, since they may hold objects that a later program cannot load.
        """
        origins = self._generator.objects.origins
        return pickling.dumps(
            [({name: getattr(trial, name) for name in _DESCRIPTION}, origins(trial.config)) for trial in trials]
        )

    def _describe(self, trials: list[Trial], described: bytes) -> bool:
        """Gives trials what ``_described`` returned for them, and reports whether it could."""
        try:
            loaded = pickle.loads(described)
        except Exception:  # unpickling runs the user's code
            return False
        for trial, (fields, origins) in zip(trials, loaded, strict=True):
            vars(trial).update(fields, config=self._generator.objects.renewed(fields["config"], origins))
        return True

    def _searcher_state(self) -> bytes | None:
        if self._generator.searcher is not None:
            with contextlib.suppress(NotImplementedError, FileNotFoundError):  # it saves nothing
                self._generator.searcher.save(f"{self._searcher_file}.partial")
                os.replace(f"{self._searcher_file}.partial", self._searcher_file)
                return self._searcher_file.read_bytes()
        return None

    def load(self, trials: Mapping[str, Trial], current: bool) -> Unfinished:
        """Puts the saved state into the plan, and returns the trials that were unfinished.

        The argument current is what ``complete_journal`` returned.
        """
        plan = self._plan
        try:
            state = self._read(trials)
        except Exception as e:  # unpickling runs the user's code
            if trials:
                warn(f"the state of the search cannot be read, so the scheduler and the searcher restart: {e!r}")
            return Unfinished()
        plan.scheduler = state["scheduler"]
        plan.stopper = state["stopper"]
        for callback, own in zip(plan.callbacks, state["callbacks"], strict=False):
            if own is not None:
                callback.set_state(own)
        self._restore_searcher(state)
        unfinished = Unfinished(list(state["live"]))
        if "fresh" in state and state["fresh"][0].trial_id not in trials and state["made"] == len(trials) + 1:
            fresh, described = state["fresh"]
            if self._describe([fresh], described):  # otherwise it counts as failed, and another trial takes its place
                unfinished.fresh = fresh
                fresh.status = Trial.PENDING
                self._generator.adopt(fresh)
        if state.get("made") == self._generator.made:
            python, numpy = state["generators"]
            random.setstate(python)
            if numpy is not None:
                sys.modules["numpy.random"].set_state(numpy)
        if current:
            unfinished.outcomes = state["outcomes"]
            unfinished.interrupted = state["interrupted"]
            unfinished.exact = state["exact"]
            unfinished.described = "configs" in state and self._describe(unfinished.live, state["configs"])
        return unfinished

    def _read(self, trials: Mapping[str, Trial]) -> dict[str, Any]:
        data = self._file.read_bytes()
        if not data.startswith(b"{"):
            return dict(
                zip(
                    ("live", "scheduler", "stopper", "callbacks", "searcher", "awaited"),
                    _Reader(data, trials).load(),
                    strict=True,
                )
            )
        header, _, data = data.partition(b"\n")
        if (found := json.loads(header)["format"]) != _FORMAT:
            raise ValueError(f"it has format {found}, and this version of Mobula reads formats 1 and {_FORMAT}")
        state = dict(_Reader(data, trials).load())
        if state.get("generators", (None, None))[1] is not None:
            importlib.import_module("numpy.random")
        return state

    def _restore_searcher(self, state: dict[str, Any]) -> None:
        searcher = self._generator.searcher
        if searcher is None:
            return
        if state["searcher"] is None:
            warn(
                f"{type(searcher).__name__} saves no state, so it restarts and may repeat configurations: "
                "define save() and restore()"
            )
            return
        write_whole(str(self._searcher_file), state["searcher"])
        searcher.restore(str(self._searcher_file))
        if isinstance(searcher, Searcher):
            searcher._renew_space(self._plan.space)
        if isinstance(searcher, ConcurrencyLimiter) and "limiter" in state:
            searcher.live_trials, searcher._in_batch = state["limiter"]
        self._generator.awaited = state["awaited"]
