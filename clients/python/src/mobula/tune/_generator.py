"""Makes the trials of an experiment, one when it is needed, and tells the searcher what became of them."""

from __future__ import annotations

import contextlib
import os
import random
import time
from collections.abc import Iterator

from mobula.air._keeper import Keeper
from mobula.air._metrics import Metrics, flatten
from mobula.air._workspace import Workspace
from mobula.tune._journal import JournalState
from mobula.tune._plan import Plan
from mobula.tune._text import file_name
from mobula.tune._trial import Trial
from mobula.tune.search import BasicVariantGenerator, Searcher, _space
from mobula.tune.search._objects import SpaceObjects
from mobula.tune.search._searcher import introduce

_NAME_MAX = 130


class TrialGenerator:
    """The trials that are still to come."""

    def __init__(self, plan: Plan, workspace: Workspace, state: JournalState) -> None:
        self._plan = plan
        self._workspace = workspace
        self._seed = state.seed
        self.objects = SpaceObjects(plan.space)
        self._made = len(state.trials)
        self._prefix = next(iter(state.trials), os.urandom(3).hex())[:5]
        self._paths = {trial.path for trial in state.trials.values()}
        self._variables = _space.variables(plan.space)
        self._variants: Iterator[Metrics] = iter(())
        self.searcher: Searcher | None = None
        self.awaited: set[str] = set()
        """The trials that the searcher has suggested and whose end it has not been told."""
        samples = plan.tune.num_samples
        self.total = None if samples < 0 else samples
        if isinstance(plan.search, BasicVariantGenerator):
            self.total = plan.search.count(plan.space, samples)
            self._variants = plan.search.configs(plan.space, samples, state.seed)
            for _ in range(self._made):
                next(self._variants, None)
            return
        self.searcher = plan.search
        if (
            introduce(plan.search, plan.metric, plan.tune.mode, _space.copied(plan.space), num_samples=samples) is False
            and self._variables
        ):
            names = ", ".join(map(_space.name_of, self._variables))
            raise ValueError(
                f"{type(plan.search).__name__} has a search space of its own, so it would not search {names}: "
                "give the space only once"
            )

    @property
    def exhausted(self) -> bool:
        """Whether no more trials will come."""
        return self.total is not None and self._made >= self.total

    @property
    def made(self) -> int:
        """The number of trials so far."""
        return self._made

    def adopt(self, trial: Trial) -> None:
        """Takes, as the next trial, one that an earlier run had made but not started."""
        next(self._variants, None)
        self._prefix = trial.trial_id[:5]
        self._place(trial)

    def close(self) -> None:
        """Makes no more trials."""
        self.total = self._made

    def next(self) -> Trial | None:
        """Returns a new trial; None if the searcher has none at the moment."""
        if self.searcher is None:
            return self._trial(f"{self._prefix}_{self._made:05d}", next(self._variants), {})
        trial_id = f"{self._prefix}{self._made:03x}"
        values = self.searcher.suggest(trial_id)
        if isinstance(values, dict):
            self.awaited.add(trial_id)
            # each trial has its own, so a restored experiment draws the same values
            rng = random.Random(self._seed + self._made)
            return self._trial(trial_id, _space.drawn(_space.merged(self._plan.space, values), rng), flatten(values))
        if values == Searcher.FINISHED:
            self.close()
        elif values is not None:
            raise TypeError(
                f"{type(self.searcher).__name__}.suggest() must return a dict, None or Searcher.FINISHED, "
                f"not {values!r}"
            )
        return None

    def on_result(self, trial: Trial, result: Metrics) -> None:
        """Tells the searcher of a result."""
        if self.searcher is not None and trial.trial_id in self.awaited:
            self.searcher.on_trial_result(trial.trial_id, {**result, **flatten(result)})

    def on_end(self, trial: Trial) -> None:
        """Tells the searcher that a trial has ended."""
        if self.searcher is not None and trial.trial_id in self.awaited:
            self.awaited.remove(trial.trial_id)
            failed = trial.status == Trial.ERROR
            result = None if failed or not trial.last_result else {**trial.last_result, **flatten(trial.last_result)}
            self.searcher.on_trial_complete(trial.trial_id, result=result, error=failed)

    def _trial(self, trial_id: str, config: Metrics, suggested: Metrics) -> Trial:
        searched = {} if self._variables else suggested
        for path in self._variables:
            with contextlib.suppress(LookupError, TypeError):  # a given point has another shape
                searched[_space.name_of(path)] = _space.at(config, path)
        values = ",".join(
            f"{file_name(name.rpartition('/')[2])}={file_name(searched[name])}" for name in sorted(searched)
        )
        trial = Trial(self._plan.name, trial_id, config, searched, f"{self._made}_{values}".rstrip("_"))
        if self._plan.tune.trial_name_creator:
            trial.custom_trial_name = str(self._plan.tune.trial_name_creator(trial))
        self._place(trial)
        return trial

    def _place(self, trial: Trial) -> None:
        name = self._directory_name(trial)
        storage = self._workspace.location
        trial.path, trial.checkpoints = (storage / name).path, Keeper(self._plan.run.checkpoint_config)
        if storage.remote:
            trial._filesystem, trial._staging = storage.filesystem, os.path.join(self._workspace.directory, name)
        self._paths.add(trial.path)
        self._made += 1

    def _directory_name(self, trial: Trial) -> str:
        creator = self._plan.tune.trial_dirname_creator
        name = (
            str(creator(trial))
            if creator
            else f"{file_name(trial)}_{trial.experiment_tag}"[:_NAME_MAX] + time.strftime("_%Y-%m-%d_%H-%M-%S")
        )
        if name != os.path.basename(name) or name in ("", ".", ".."):
            raise ValueError(f"trial_dirname_creator must return a name, not the path {name!r}")
        place = self._workspace.location / name
        return f"{name}_{trial.trial_id}" if place.path in self._paths or place.is_dir() or place.is_file() else name
