"""An experiment from beginning to end: its directory, what an earlier run left there, Ctrl-C, and the last words."""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import cloudpickle

from mobula.air._keeper import Keeper
from mobula.air._storage import local_path, writable_directory, write_whole
from mobula.tune import _files, _journal, _snapshot
from mobula.tune._analysis import ExperimentAnalysis
from mobula.tune._display import Display
from mobula.tune._plan import Plan, Resume
from mobula.tune._runner import Runner
from mobula.tune._supply import Supply
from mobula.tune._text import to_json, warn
from mobula.tune._trial import Trial
from mobula.tune.schedulers import TrialScheduler
from mobula.tune.search import _space
from mobula.tune.search.sample import seed_from

SETTINGS_FILE = "tuner.pkl"
_TIME = "%Y-%m-%d_%H-%M-%S"


def conduct(plan: Plan, resume: Resume | None = None) -> ExperimentAnalysis:
    """Runs an experiment, or with resume the rest of the one in its directory."""
    directory = _directory(plan)
    with contextlib.ExitStack() as stack:
        journal = stack.enter_context(contextlib.closing(_journal.Journal(directory)))
        if resume:
            past = _journal.read(directory)
        else:
            past = _journal.Past(plan.metric, plan.tune.mode, seed_from(getattr(plan.search, "random_state", None)))
        settings = None if resume else _settings(plan)  # before the searcher is told the space, which some take only once
        supply = Supply(plan, directory, past)
        snapshots = _snapshot.Snapshots(directory, plan, supply)
        display = Display(plan, directory, supply.total)
        runner = stack.enter_context(contextlib.closing(Runner(plan, directory, supply, journal, display)))
        if resume:
            known = snapshots.load(past.trials) if past.trials else []
            for trial in past.trials.values():
                _revive(trial, plan, resume, journal)
            runner.adopt(list(past.trials.values()), known)
            if not resume.unfinished:
                supply.close()
        else:
            _begin(directory, settings)
            journal.begin(past)
        for callback in plan.callbacks:
            callback.setup(stop=plan.run.stop, num_samples=plan.tune.num_samples, total_num_samples=supply.total)
        snapshots.save(runner.get_live_trials())
        with display.showing(runner.trials), _catching_interrupt() as interrupted:
            while runner.turn():
                if interrupted:
                    runner.wind_down(TrialScheduler.PAUSE)
                if snapshots.due:
                    snapshots.save(runner.get_live_trials())
                display.refresh()
        snapshots.save(runner.get_live_trials())
        _write_overview(directory, runner.trials, past.seed if supply.searcher is None else None)
    for callback in plan.callbacks:
        callback.on_experiment_end(trials=runner.trials)
    analysis = ExperimentAnalysis(directory, trials=runner.trials, default_metric=plan.metric, default_mode=plan.tune.mode)
    display.conclude(analysis)
    if interrupted:
        warn(f"interrupted; go on with Tuner.restore({directory!r}, {plan.name}).fit()")
    return analysis


def _directory(plan: Plan) -> str:
    if plan.run.name:
        return plan.run.directory(plan.name)
    path = first = os.path.join(writable_directory(local_path(plan.run.storage_path or "~/ray_results")), f"{plan.name}_{time.strftime(_TIME)}")
    for number in itertools.count(2):  # several experiments can begin within a second
        try:
            os.mkdir(path)
            break
        except FileExistsError:
            path = f"{first}_{number}"
    return path


def _settings(plan: Plan) -> bytes | None:
    """Returns what ``Tuner.restore`` reads. The space is pickled apart, because restore may be given one instead."""
    try:
        space = cloudpickle.dumps(plan.space)
    except Exception as e:
        raise TypeError(f"the search space cannot be sent to trials: {e}") from e
    try:
        return bytes(cloudpickle.dumps((space, plan.tune, plan.run)))
    except Exception as e:  # of a callback or a searcher, which stay in this process
        warn(f"the settings cannot be saved, so Tuner.restore will not work for this experiment: {e!r}")
        return None


def _begin(directory: str, settings: bytes | None) -> None:
    for earlier in (SETTINGS_FILE, _snapshot.FILE):
        Path(directory, earlier).unlink(missing_ok=True)
    if settings is not None:
        write_whole(os.path.join(directory, SETTINGS_FILE), settings)


def _revive(trial: Trial, plan: Plan, resume: Resume, journal: _journal.Journal) -> None:
    """Decides what a trial of the earlier run does in this one."""
    failed = trial.status == Trial.ERROR
    if trial.status == Trial.TERMINATED or (failed and not (resume.errored or resume.restart_errored)):
        return
    trial.checkpoints.config = plan.run.checkpoint_config
    saved = trial.checkpoints.kept[-1][1] if trial.checkpoint else {}
    if saved.get("training_iteration", 0) > trial.last_result.get("training_iteration", 0):  # the driver ended between journal and logs
        with contextlib.closing(_files.Logs(trial)) as logs:
            logs.add({**saved, "config": trial.config})
    if failed:
        trial.status, trial.error, trial.num_failures = Trial.PENDING, None, 0
        if not resume.errored:
            trial.checkpoints = Keeper(plan.run.checkpoint_config)
            trial.forget()
            _files.remove_logs(trial)
            journal.trial(trial)
    elif not resume.unfinished or (trial.last_result.get("done") and (trial.checkpoint or not plan.save_at_end)):
        trial.status = Trial.TERMINATED
    elif trial.status == Trial.RUNNING:
        trial.status = Trial.PENDING
    # Refs, handles and datasets in the configuration ended with the earlier driver.
    searched = _space.variables(plan.space)
    for path, value in _space.leaves(plan.space):
        if path not in searched and not isinstance(value, int | float | str | None):
            with contextlib.suppress(LookupError, TypeError):
                trial.config = _space.replaced(trial.config, {path: value})
    journal.status(trial)


@contextlib.contextmanager
def _catching_interrupt() -> Iterator[list[int]]:
    """Notes the first Ctrl-C in a list, unless the program handles it itself. The second is a KeyboardInterrupt."""
    caught: list[int] = []
    usual = threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if not usual or os.environ.get("TUNE_DISABLE_SIGINT_HANDLER") == "1":
        yield caught
        return

    def note(number: int, frame: object) -> None:
        caught.append(number)
        signal.signal(signal.SIGINT, signal.default_int_handler)

    signal.signal(signal.SIGINT, note)
    try:
        yield caught
    finally:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def _write_overview(directory: str, trials: list[Trial], seed: int | None) -> None:
    """Writes the files by which other tools know a directory of Tune. Nothing here reads them."""
    now = time.strftime(_TIME)
    if seed is not None:
        Path(directory, f"basic-variant-state-{now}.json").write_text(to_json({"seed": seed, "trials": len(trials)}))
    with open(os.path.join(directory, f"experiment_state-{now}.json"), "w") as file:
        file.write('{"trial_data": [')
        for index, trial in enumerate(trials):
            facts = {name: getattr(trial, name) for name in ("trainable_name", "trial_id", "config", "evaluated_params", "experiment_tag", "status")}
            facts["relative_logdir"] = os.path.basename(trial.path)
            outcome = {"last_result": trial.last_result, "metric_analysis": trial.metric_analysis, "num_failures": trial.num_failures}
            file.write(",\n" * bool(index) + to_json([to_json(facts), to_json(outcome)]))
        file.write(f'], "runner_data": {{}}, "stats": {to_json({"timestamp": time.time()})}}}\n')
