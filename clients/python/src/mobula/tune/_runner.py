"""The loop of an experiment, in the driver.

It starts trials where there is room, and takes each result to those who decide and those who log.
"""

from __future__ import annotations

import contextlib
import math
import os
import shutil
import time
from dataclasses import dataclass

import mobula
from mobula._library_api.display_names import name_calls
from mobula.air import PlacementGroupFactory
from mobula.air._checkpoint import checkpoint_at
from mobula.air._metrics import Metrics, flatten, lookup
from mobula.tune import _files, _metric_check, _registry
from mobula.tune._assignment import next_checkpoint
from mobula.tune._commit import Committer
from mobula.tune._display import Display
from mobula.tune._errors import TuneError, headline
from mobula.tune._generator import TrialGenerator
from mobula.tune._journal import Journal
from mobula.tune._plan import Plan
from mobula.tune._pool import CallError, Pool, Process, Steps, imports_for
from mobula.tune._snapshot import Unfinished
from mobula.tune._text import warn
from mobula.tune._trial import Trial
from mobula.tune.schedulers import FIFOScheduler, TrialScheduler

_CONTINUE = TrialScheduler.CONTINUE
_PAUSE = TrialScheduler.PAUSE
_STOP = TrialScheduler.STOP

_TURN_S = 0.1
_LAST_RESULT_S = 2.0
"""When the experiment ends early, a trial has so long to come to its next result before it is killed."""
_UNWIND_S = 10.0  # limits.md: trialExit
"""So long a function that was stopped may take to return."""
_CLEANUP_S = 600.0
"""So long a class may take to clean up."""
_STALL_S = 60.0
"""So long searcher and scheduler may offer nothing while nothing runs."""


@dataclass(slots=True)
class _Run:
    """A trial while it has a process."""

    process: Process
    verdict: str | None = None  # PAUSE or STOP, once that is decided
    saved: bool = True  # the trial's latest checkpoint is the one to go on from
    wants_checkpoint: bool = False
    interrupted: bool = False  # the verdict is PAUSE only because the experiment is interrupted
    reported_all: bool = False  # it has given its last result, and is cleaning up


class Runner:
    """Runs the trials of a plan. It is the Controller that schedulers see. One thread uses it."""

    def __init__(
        self, plan: Plan, name: str, generator: TrialGenerator, journal: Journal, committer: Committer, display: Display
    ) -> None:
        self._plan = plan
        self._name = name
        self._generator = generator
        self._journal = journal
        self._display = display
        self._committer = committer
        self._pool = Pool(plan.name, plan.concurrency, plan.run.worker_runtime_env, imports_for(plan.trainable))
        self._trainable = mobula.put(plan.trainable)
        self.trials: list[Trial] = []
        self._live: dict[Trial, None] = {}
        self._fresh: Trial | None = None  # made, but never started: it has no directory and is not in the journal
        self._runs: dict[Trial, _Run] = {}
        self._spare: list[Process] = []  # with reuse_actors
        self._usual: PlacementGroupFactory | None = None  # what the latest trial needed
        self._interrupted: list[Trial] = []  # they go on before any other trial is made or started
        self.exact = plan.adaptive
        """Whether the experiment is adaptive and has run one trial at a time so far.

        ``_commit`` says what follows from that.
        """
        self._snapshot_wanted = False
        self._warned: set[str] = set()
        self._raised: BaseException | None = None  # with fail_fast="raise"
        self._turns = 0
        self._checked = self._ending = False
        self._fill_at = 0.0  # when to look for room again, by the monotonic clock
        self._active_at = time.monotonic()

    def get_trials(self) -> list[Trial]:
        """Returns all trials so far."""
        return self.trials

    def get_live_trials(self) -> list[Trial]:
        """Returns the trials that have not ended."""
        return list(self._live)

    def stop_trial(self, trial: Trial) -> None:
        """Ends a trial: at once if it waits, else at its next result."""
        if trial in self._runs:
            self._runs[trial].verdict = _STOP
            self._runs[trial].interrupted = False
        elif trial in self._live:
            self._enter(trial)
            self._plan.scheduler.on_trial_remove(self, trial)
            self._end(trial, Trial.TERMINATED)

    def request_checkpoint(self, trial: Trial) -> bool:
        """Has a Trainable class saved before its next step, and reports whether the trial will have a checkpoint."""
        if self._plan.can_save and trial in self._runs:
            self._runs[trial].wants_checkpoint = True
            return True
        return trial.checkpoint is not None

    def clone(self, trial: Trial, donor: Trial, config: Metrics) -> None:
        """Gives a trial a new configuration and a copy of another's latest checkpoint.

        The other trial may soon delete the original.
        """
        checkpoint, result = donor.checkpoints.kept[-1]
        target = next_checkpoint(trial.location)
        checkpoint.location.copy_to(target, copy_local=_link)
        trial.config = config
        trial.placement_group_factory = None
        trial.evaluated_params = {name: lookup(config, name, value) for name, value in donor.evaluated_params.items()}
        _files.write_config(trial, self._generator.objects.origins(config))
        self._keep(trial, {**result, "trial_id": trial.trial_id, "checkpoint_dir_name": target.name})

    def adopt(self, trials: list[Trial], unfinished: Unfinished) -> None:
        """Takes the trials of an earlier run.

        It tells the scheduler and the searcher what has happened since their snapshot.
        """
        self._fresh = unfinished.fresh
        self.trials += [*trials, *filter(None, [self._fresh])]
        self._live = {trial: None for trial in self.trials if not trial.is_finished()}
        self._interrupted = [trial for trial in self._live if trial.trial_id in unfinished.interrupted]
        self._checked = any(trial.last_result for trial in trials)
        for trial in filter(Trial.is_finished, unfinished.live):
            if trial.error is not None:
                self._plan.scheduler.on_trial_error(self, trial)
            elif unfinished.outcomes.get(trial.trial_id) == _STOP:
                self._plan.scheduler.on_trial_complete(self, trial, trial.last_result)
            else:
                self._plan.scheduler.on_trial_remove(self, trial)
            self._generator.on_end(trial)
        for trial in self._live:
            if trial not in unfinished.live:
                self._plan.scheduler.on_trial_add(self, trial)

    def turn(self) -> bool:
        """Does the next thing, or waits a moment for it. Reports whether there is more to do."""
        self._tell("on_step_begin")
        if not self._ending and self._plan.stopper.stop_all():
            self.wind_down(_STOP)
        if not self._ending and time.monotonic() >= self._fill_at:
            self._fill()
        while self._spare:
            process = self._spare.pop()
            self._pool.run(process, self._finish(process, reuse=False))
        more = self._pool.busy or not (self._ending or (self._generator.exhausted and not self._live))
        if self._pool.busy:
            self._pool.turn(_TURN_S)
            self._active_at = time.monotonic()
        elif more:
            self._idle()
        self._tell("on_step_end")
        self._turns += 1
        self.commit()
        if self._raised is not None:
            raise self._raised
        return more

    def wind_down(self, verdict: str) -> None:
        """Ends the experiment early. With STOP its trials count as ended; with PAUSE they go on when it is restored."""
        if self._ending:
            return
        self._ending = True
        if (fresh := self._fresh) is not None:
            self.trials.remove(fresh)
            del self._live[fresh]
            if verdict == _STOP:  # otherwise the snapshot keeps it for the restored experiment
                self._fresh = None
                fresh.status = Trial.ERROR
                self._plan.scheduler.on_trial_remove(self, fresh)
                self._generator.on_end(fresh)
        for run in self._runs.values():
            if run.verdict is None:
                run.verdict = verdict
                run.interrupted = verdict == _PAUSE
                run.process.allow(_LAST_RESULT_S)
        for trial in list(self._live) if verdict == _STOP else ():
            self.stop_trial(trial)

    def commit(self, *, snapshot: bool = False) -> None:
        """Stores what has happened so far."""
        snapshot, self._snapshot_wanted = snapshot or self._snapshot_wanted, False
        self._committer.commit(self._unfinished, exact=self.exact, snapshot=snapshot)

    def _unfinished(self) -> Unfinished:
        outcomes = {
            trial.trial_id: str(run.verdict)
            for trial, run in self._runs.items()
            if run.reported_all and not run.interrupted
        }
        live = list(dict.fromkeys([*self._live, *filter(None, [self._fresh])]))
        return Unfinished(live, self._fresh, outcomes, [trial.trial_id for trial in self._interrupted], self.exact)

    def close(self) -> None:
        """Kills what still runs."""
        self._pool.close()

    def _idle(self) -> None:
        if self._pool.refused is not None:  # The trial waits for the autoscaler.
            self._active_at = time.monotonic()
            time.sleep(_TURN_S)
        if time.monotonic() - self._active_at > _STALL_S:
            who = (
                f"the scheduler starts none of {len(self._live)} waiting trials"
                if self._live
                else "the searcher suggests nothing"
            )
            raise TuneError(f"no trial has run for {_STALL_S:.0f} s: {who}")
        time.sleep(_TURN_S / 10)
        self._fill_at = 0.0

    def _fill(self) -> None:
        """Starts trials until there is no room, or nothing to start."""
        unmade = math.inf if self._generator.total is None else self._generator.total - self._generator.made
        self._pool.ask_for_nodes(unmade + len(self._live) - len(self._runs))
        while self._interrupted and (self._interrupted[0].is_finished() or self._launch(self._interrupted[0])):
            del self._interrupted[0]
        while not self._interrupted:
            # A searcher is asked as late as possible, when it knows the most.
            wanted = (
                self._generator.searcher is None
                or self._usual is None
                or self._spare
                or self._pool.has_room(self._usual)
            )
            if (
                wanted
                and self._fresh is None
                and not self._generator.exhausted
                and (trial := self._generator.next()) is not None
            ):
                self._fresh = trial
                self._live[trial] = None
                self.trials.append(trial)
                self._plan.scheduler.on_trial_add(self, trial)
            trial = self._plan.scheduler.choose_trial_to_run(self)
            if trial is None or trial in self._runs or not self._launch(trial):
                break
        self._fill_at = time.monotonic() + _TURN_S

    def _launch(self, trial: Trial) -> bool:
        resources = trial.placement_group_factory or _registry.resources_of(self._plan.trainable, trial.config)
        self._usual = trial.placement_group_factory = resources
        reuse = bool(self._spare) and self._spare[-1].resources == resources
        if not reuse and not self._pool.has_room(resources):
            return False
        process = self._spare.pop() if reuse else self._pool.open(resources)
        self._enter(trial)
        self._runs[trial] = _Run(process)
        self._set(trial, Trial.RUNNING)
        self.exact = self.exact and len(self._runs) == 1
        self.commit()
        self._pool.run(process, self._attend(trial, self._runs[trial]))
        return True

    def _enter(self, trial: Trial) -> None:
        if trial is self._fresh:
            self._fresh = None
            _files.write_config(trial, self._generator.objects.origins(trial.config))
            self._journal.trial(trial)
            self._snapshot_wanted |= self._generator.searcher is not None

    def _attend(self, trial: Trial, run: _Run) -> Steps:
        """Follows a trial from its start until its process is free again."""
        error = None
        try:
            yield from self._train(trial, run)
        except CallError as e:
            error = None if run.process.killed else e.error
        run.verdict = run.verdict or _STOP
        yield from self._finish(
            run.process, reuse=self._plan.tune.reuse_actors and error is None, failed=error is not None
        )
        del self._runs[trial]
        if error is not None:
            self._fail(trial, error)
        elif run.verdict == _PAUSE:
            self._set(trial, Trial.PAUSED)
            self._interrupted += [trial] * run.interrupted
        else:
            self._plan.scheduler.on_trial_complete(self, trial, trial.last_result)
            self._end(trial, Trial.TERMINATED)

    def _train(self, trial: Trial, run: _Run) -> Steps:
        host = run.process.host
        assignment = self._plan.assignment(trial, self._name)
        name_calls(host, str(trial))
        trial._curves.goal = self._plan.metric
        started = host.start.remote(self._trainable, assignment)
        self._tell("on_trial_start", trial=trial)
        with contextlib.closing(_files.Logs(trial)) as logs:
            yield started
            if assignment.checkpoint is not None:
                self._tell("on_trial_restore", trial=trial)
            while run.verdict is None:
                if self._committer.surplus:
                    self.commit()
                results, ended = yield host.advance.remote()
                for result in results:
                    self._take(trial, run, result)
                    try:
                        if self._plan.can_save:  # the row is written after the checkpoint, so that it has its name
                            yield from self._save_if_wanted(trial, run, result)
                    finally:
                        logs.add(result)
                    if result.get("checkpoint_dir_name"):
                        self._tell_saved(trial)
                logs.flush()
                if ended:
                    run.verdict = _STOP
                    run.interrupted = False
        run.reported_all = True
        self._snapshot_wanted |= self.exact

    def _save_if_wanted(self, trial: Trial, run: _Run, result: Metrics) -> Steps:
        wanted = run.wants_checkpoint or run.verdict == _PAUSE or (run.verdict == _STOP and self._plan.save_at_end)
        if wanted and not run.saved:
            run.process.deadline = math.inf
            result["checkpoint_dir_name"] = yield run.process.host.save.remote()
            self._keep(trial, result)
        run.wants_checkpoint = False

    def _take(self, trial: Trial, run: _Run, result: Metrics) -> None:
        """Decides what follows a result."""
        plan = self._plan
        result["config"] = trial.config
        if not self._checked:
            _metric_check.check_first(plan, trial, result)
            self._checked = True
        trial.last_result = result
        run.saved = False
        if result.get("checkpoint_dir_name"):
            self._keep(trial, result)
        if plan.stopper(trial.trial_id, result) or result.get("done"):
            run.verdict = _STOP
            run.interrupted = False
        elif (run.verdict is None or run.interrupted) and type(plan.scheduler) is not FIFOScheduler:
            self._ask_scheduler(trial, run, result)
        if run.verdict == _STOP:
            result["done"] = True
        else:
            self._generator.on_result(trial, result)
        self._tell("on_trial_result", trial=trial, result=result)
        if result.get("should_checkpoint") and not run.saved:
            run.wants_checkpoint = True
            if not plan.can_save:
                self._warn_once(
                    "should_checkpoint",
                    "should_checkpoint needs a class with save_checkpoint(); a function reports its checkpoints",
                )

    def _ask_scheduler(self, trial: Trial, run: _Run, result: Metrics) -> None:
        scheduler = self._plan.scheduler
        flat = {**result, **flatten(result)}
        decision = scheduler.on_trial_result(self, trial, flat)
        if decision not in (_CONTINUE, _PAUSE, _STOP):
            raise TypeError(
                f"{type(scheduler).__name__}.on_trial_result() must return CONTINUE, PAUSE or STOP, not {decision!r}"
            )
        if flat.get("should_checkpoint"):
            result["should_checkpoint"] = True
        if decision != _CONTINUE and run.verdict != _STOP:
            run.verdict = decision
            run.interrupted = False

    def _keep(self, trial: Trial, result: Metrics) -> None:
        checkpoint = checkpoint_at(trial.location / result["checkpoint_dir_name"])
        self._journal.checkpoint(trial, checkpoint, result)
        self._committer.surplus += trial.checkpoints.add(checkpoint, result)
        if "score" not in self._warned and (problem := trial.checkpoints.score_problem):
            self._warn_once("score", problem)
        if trial in self._runs:
            self._runs[trial].saved = True

    def _finish(self, process: Process, *, reuse: bool, failed: bool = False) -> Steps:
        """Lets the user's code clean up, then frees the process or keeps it for the next trial."""
        gone = failed or process.killed
        seconds = _CLEANUP_S if self._plan.is_class else _UNWIND_S
        process.allow(seconds)
        try:
            yield process.host.finish.remote(reuse)
        except CallError as e:
            reuse = False
            if not gone:
                warn(
                    f"a trial was killed {seconds:.0f} s after it was stopped"
                    if process.killed
                    else f"a trial's cleanup failed: {headline(e.error)}"
                )
        process.deadline = math.inf
        self._fill_at = 0.0
        if reuse:
            self._spare.append(process)
        else:
            self._pool.release(process)

    def _fail(self, trial: Trial, error: BaseException) -> None:
        failures = self._plan.run.failure_config
        trial.num_failures += 1
        _files.write_failure(trial, error)
        if not self._ending and (failures.max_failures < 0 or trial.num_failures <= failures.max_failures):
            self._set(trial, Trial.PENDING)
            self._display.retried(trial, error)
            self._tell("on_trial_recover", trial=trial)
            return
        trial.error = error
        _files.write_error(trial, error)
        self._plan.scheduler.on_trial_error(self, trial)
        self._end(trial, Trial.ERROR)
        if isinstance(failures.fail_fast, str):
            self._raised = error
        elif failures.fail_fast:
            self.wind_down(_PAUSE)

    def _end(self, trial: Trial, status: str) -> None:
        del self._live[trial]
        if status == Trial.TERMINATED and trial.last_result:
            trial.last_result = {**trial.last_result, "done": True, "experiment_tag": trial.experiment_tag}
        self._set(trial, status)
        self._generator.on_end(trial)
        self._display.ended(trial)
        self._tell("on_trial_error" if status == Trial.ERROR else "on_trial_complete", trial=trial)

    def _set(self, trial: Trial, status: str) -> None:
        trial.status = status
        self._journal.status(trial)

    def _warn_once(self, topic: str, text: str) -> None:
        if topic not in self._warned:
            self._warned.add(topic)
            warn(text)

    def _tell_saved(self, trial: Trial) -> None:
        self._tell("on_checkpoint", trial=trial, checkpoint=trial.checkpoint)
        self._tell("on_trial_save", trial=trial)

    def _tell(self, event: str, **about: object) -> None:
        for callback in self._plan.callbacks:
            getattr(callback, event)(iteration=self._turns, trials=self.trials, **about)


def _link(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # a file system without hard links
        shutil.copy2(source, target)
