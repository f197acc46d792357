"""Decides what each trial of an earlier run does when its experiment is restored."""

from __future__ import annotations

import contextlib

from mobula.air._keeper import Keeper
from mobula.air._workspace import Workspace
from mobula.tune import _files
from mobula.tune._journal import Journal
from mobula.tune._plan import Plan, Resume
from mobula.tune._snapshot import Unfinished
from mobula.tune._trial import Trial
from mobula.tune.schedulers import TrialScheduler
from mobula.tune.search._objects import SpaceObjects


class Reviver:
    """Gives the trials that go on their new status, their files, and the new objects of the search space."""

    def __init__(
        self, plan: Plan, resume: Resume, workspace: Workspace, journal: Journal, objects: SpaceObjects
    ) -> None:
        self._plan = plan
        self._resume = resume
        self._workspace = workspace
        self._journal = journal
        self._objects = objects

    def revive(self, trials: list[Trial], unfinished: Unfinished) -> None:
        """Changes the trials, and adds those that were running to ``unfinished.interrupted``."""
        resume = self._resume
        if not resume.unfinished and unfinished.fresh is not None:
            unfinished.fresh.status = Trial.ERROR
            unfinished.fresh = None
        for trial in trials:
            failed = trial.status == Trial.ERROR
            if trial.status == Trial.TERMINATED or (failed and not (resume.errored or resume.restart_errored)):
                continue
            self._reopen(trial, from_beginning=failed and not resume.errored)
            if unfinished.described and trial in unfinished.live:
                _files.write_config(trial, self._objects.origins(trial.config))
            else:
                trial.config = self._objects.renewed(trial.config, _files.read_origins(trial))
            if failed:
                trial.status = Trial.PENDING
                trial.error = None
                trial.num_failures = 0
            else:
                self._decide(trial, unfinished)
            self._journal.status(trial)

    def _reopen(self, trial: Trial, *, from_beginning: bool) -> None:
        _files.reopen(trial, self._workspace, from_beginning=from_beginning)
        trial.checkpoints = Keeper(self._plan.run.checkpoint_config, () if from_beginning else trial.checkpoints.kept)
        saved = trial.checkpoints.kept[-1][1] if trial.checkpoint else {}
        if from_beginning:
            trial.forget()
            self._journal.trial(trial)
        elif saved.get("training_iteration", 0) > trial.last_result.get("training_iteration", 0):
            # the logs have lost their last line
            with contextlib.closing(_files.Logs(trial)) as logs:
                logs.add({**saved, "config": trial.config})

    def _decide(self, trial: Trial, unfinished: Unfinished) -> None:
        outcome = unfinished.outcomes.get(trial.trial_id)
        # With an exact snapshot, searcher and scheduler have not seen a last result that has no outcome, so the trial
        # must give it again.
        done = (
            not unfinished.exact and trial.last_result.get("done") and (trial.checkpoint or not self._plan.save_at_end)
        )
        if not self._resume.unfinished or outcome == TrialScheduler.STOP or done:
            trial.status = Trial.TERMINATED
            if trial.last_result and (outcome or done):
                trial.last_result = {**trial.last_result, "done": True, "experiment_tag": trial.experiment_tag}
        elif outcome == TrialScheduler.PAUSE:
            trial.status = Trial.PAUSED
        elif trial.status == Trial.RUNNING:
            trial.status = Trial.PENDING
            unfinished.interrupted.append(trial.trial_id)
