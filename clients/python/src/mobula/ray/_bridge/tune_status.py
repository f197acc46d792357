"""Shows the experiments of Ray's Tune on the dashboard, and names their tasks after the trainable."""

from __future__ import annotations

import contextlib
import functools
import importlib
import sys
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from mobula._library_api.display_names import name_calls, named_class
from mobula._library_api.status.curves import Curves, numbers_of
from mobula._library_api.status.publisher import Document, StatusPublisher
from mobula._library_api.status.trials import Row, describe


@dataclass(slots=True)
class _Seen:
    """What the callback knows of a trial. Asking Ray's trial for its result or its error may block."""

    curves: Curves
    numbers: dict[str, float] = field(default_factory=dict)
    iterations: object = 0
    actor: str = ""
    error: object = None


class _StatusCallback:
    """The methods of a callback that publishes the experiment."""

    def __init__(self, metric: str | None, mode: str | None) -> None:
        self._metric = metric
        self._mode = mode
        self._automatic = {
            *importlib.import_module("ray.tune.result").AUTO_RESULT_KEYS,
            "config",
            "done",
            "should_checkpoint",
        }
        self._total: object = None
        self._trials: list[Any] = []
        self._seen: dict[str, _Seen] = defaultdict(lambda: _Seen(Curves(metric)))
        self._publisher = StatusPublisher("tune", self._describe, rows="trials")

    def setup(self, total_num_samples: float | None = None, **info: object) -> None:
        self._total = total_num_samples if total_num_samples and total_num_samples < sys.maxsize else None

    def on_step_end(self, trials: list[Any], **info: object) -> None:
        self._trials = trials
        self._publisher.poll()

    def on_trial_start(self, trial: Any, **info: object) -> None:
        with contextlib.suppress(AttributeError):
            name_calls(actor := trial.temporary_state.ray_actor, str(trial))
            self._seen[trial.trial_id].actor = actor._actor_id.hex()

    def on_trial_result(self, trial: Any, result: dict[str, Any], **info: object) -> None:
        seen = self._seen[trial.trial_id]
        seen.numbers = numbers_of({name: value for name, value in result.items() if name not in self._automatic})
        seen.iterations = result.get("training_iteration", 0)
        seen.curves.add(seen.iterations, seen.numbers)

    def on_experiment_end(self, trials: list[Any], **info: object) -> None:
        self._trials = trials
        self._publisher.finish(sys.exception())

    def _describe(self) -> Document:
        if not self._trials:
            return {}
        for trial in self._trials:
            if trial.trial_id not in self._seen and trial.run_metadata.last_result:  # It was restored.
                self.on_trial_result(trial, trial.run_metadata.last_result)
        storage = self._trials[0].storage
        listed = describe(
            self._trials,
            self._metric,
            self._mode,
            lambda trial: self._seen[trial.trial_id].numbers.get(self._metric or ""),
            self._row,
        )
        return {"name": storage.experiment_dir_name, "path": storage.experiment_fs_path, "total": self._total, **listed}

    def _row(self, trial: Any) -> Row:
        seen = self._seen[trial.trial_id]
        if trial.status == "ERROR" and seen.error is None:
            seen.error = ""
            with contextlib.suppress(OSError):  # The copy in the storage is written only later.
                seen.error = Path(trial.local_path, "error.txt").read_text(errors="replace").strip().rpartition("\n")[2]
        fields = {
            "id": trial.trial_id,
            "name": str(trial),
            "actor": seen.actor,
            "iterations": seen.iterations,
            "config": trial.evaluated_params,
        }
        return Row({**fields, "error": seen.error or ""}, seen.numbers, seen.curves)


def add_callback(module: Any) -> None:
    """Adds the callback to Tune's default callbacks. It comes last, because Tune saves their state by position."""
    create = module._create_default_callbacks
    callback = type("StatusCallback", (_StatusCallback, module.Callback), {})

    @functools.wraps(create)
    def with_status(*args: object, **kwargs: Any) -> list[object]:
        return [*create(*args, **kwargs), callback(kwargs.get("metric"), kwargs.get("mode"))]

    module._create_default_callbacks = with_status


def name_trials(module: Any) -> None:
    """Names the actors of trials after the user's function or class, instead of Tune's wrapper."""
    get = module._ActorClassCache.get

    def named(cache: object, trainable: type) -> object:
        return named_class(get(cache, trainable), str(getattr(trainable, "_name", None) or trainable.__name__))

    module._ActorClassCache.get = named
