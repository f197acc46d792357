"""An experiment from beginning to end: its directory, what an earlier run left there, Ctrl-C, and the final report."""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from mobula._library_api.status.publisher import StatusPublisher
from mobula.air._config import run_location
from mobula.air._location import Location
from mobula.air._storage import write_whole
from mobula.air._workspace import Workspace
from mobula.tune import _journal, _settings, _snapshot
from mobula.tune._analysis import ExperimentAnalysis
from mobula.tune._commit import Committer
from mobula.tune._display import Display
from mobula.tune._generator import TrialGenerator
from mobula.tune._plan import Plan, Resume
from mobula.tune._revive import Reviver
from mobula.tune._runner import Runner
from mobula.tune._status import status_publisher
from mobula.tune._text import to_json, warn
from mobula.tune._trial import Trial
from mobula.tune.schedulers import TrialScheduler
from mobula.tune.search.sample import seed_from

_TIME = "%Y-%m-%d_%H-%M-%S"


def conduct(plan: Plan, resume: Resume | None = None) -> ExperimentAnalysis:
    """Runs an experiment, or with resume the rest of the one in its directory."""
    location = _directory(plan)
    with contextlib.ExitStack() as stack:
        workspace = stack.enter_context(contextlib.closing(Workspace(location, plan.run.sync_config)))
        workspace.download(
            "", lambda name: name == _journal.FILE or (resume is not None and name.startswith((_snapshot.FILE, "pbt_")))
        )
        journal = stack.enter_context(contextlib.closing(_journal.Journal(workspace.directory)))
        # A restored experiment draws a seed too, which leaves the global random generator as it was in the first run.
        state = _journal.JournalState(
            plan.metric, plan.tune.mode, seed_from(getattr(plan.search, "random_state", None))
        )
        current = resume is not None and _snapshot.complete_journal(workspace.directory, journal)
        if resume:
            workspace.finish()
            _journal.recover_checkpoints(location)
            state = _journal.read(location)
        # before the searcher is told the space, which some take only once
        settings = None if resume else _settings.encode(plan)
        generator = TrialGenerator(plan, workspace, state)
        snapshots = _snapshot.Snapshots(workspace.directory, plan, generator)
        committer = Committer(workspace, journal, snapshots)
        display = Display(plan, str(location), generator.total)
        runner = stack.enter_context(
            contextlib.closing(Runner(plan, location.name, generator, journal, committer, display))
        )
        if resume:
            unfinished = snapshots.load(state.trials, current)
            Reviver(plan, resume, workspace, journal, generator.objects).revive(list(state.trials.values()), unfinished)
            runner.adopt(list(state.trials.values()), unfinished)
            if not resume.unfinished:
                generator.close()
        for callback in plan.callbacks:
            callback.setup(stop=plan.run.stop, num_samples=plan.tune.num_samples, total_num_samples=generator.total)
        if not resume:
            if journal.size:
                warn(
                    f"{location} has an earlier experiment, whose trials keep their files but can no longer be "
                    "restored. To continue an experiment, use Tuner.restore. To keep both, give each its own name"
                )
            _begin(workspace, settings)
            journal.begin(state)
        status = stack.enter_context(status_publisher(plan, location, runner.trials, generator))
        try:
            interrupted = _run_trials(runner, display, status)
            _write_overview(workspace.directory, runner.trials, state.seed if generator.searcher is None else None)
            for callback in plan.callbacks:
                callback.on_experiment_end(trials=runner.trials)
        except BaseException:
            runner.close()
            if not runner.exact:  # otherwise the experiment goes on from the last commit, as after a kill
                journal.flush()
            committer.try_upload()
            raise
        committer.finish()
    for trial in runner.trials:
        trial._staging = None
    analysis = ExperimentAnalysis(
        location.path,
        storage_filesystem=location.filesystem,
        trials=runner.trials,
        default_metric=plan.metric,
        default_mode=plan.tune.mode,
    )
    display.conclude(analysis)
    if interrupted:
        warn(
            f"interrupted; resume with Tuner.restore({location.path!r}, "
            f"{plan.name}{', storage_filesystem=...' * location.remote}).fit()"
        )
    return analysis


def _run_trials(runner: Runner, display: Display, status: StatusPublisher) -> bool:
    """Runs the loop to its end, and reports whether it was interrupted."""
    runner.commit(snapshot=True)
    with display.showing(runner.trials), _catching_interrupt() as interrupted:
        while runner.turn():
            if interrupted:
                runner.wind_down(TrialScheduler.PAUSE)
            display.refresh()
            status.poll()
    runner.commit(snapshot=True)
    return bool(interrupted)


def _directory(plan: Plan) -> Location:
    if plan.run.name:
        return run_location(plan.run, plan.name)
    storage = plan.run.storage
    name = f"{plan.name}_{time.strftime(_TIME)}"
    if storage.remote:  # several experiments can begin within a second, and an object store cannot reserve a name
        return run_location(plan.run, f"{name}_{os.urandom(3).hex()}")
    storage.make_writable()
    location = storage / name
    for number in itertools.count(2):
        try:
            os.mkdir(location.path)
            break
        except FileExistsError:
            location = storage / f"{name}_{number}"
    return location


def _begin(workspace: Workspace, settings: bytes | None) -> None:
    for earlier in (_settings.FILE, _snapshot.FILE):
        workspace.remove(earlier)
    if settings is not None:
        write_whole(os.path.join(workspace.directory, _settings.FILE), settings)


@contextlib.contextmanager
def _catching_interrupt() -> Iterator[list[int]]:
    """Notes the first Ctrl-C in a list, unless the program handles it itself. The second is a KeyboardInterrupt."""
    caught: list[int] = []
    usual = (
        threading.current_thread() is threading.main_thread()
        and signal.getsignal(signal.SIGINT) is signal.default_int_handler
    )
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
            facts = {
                name: getattr(trial, name)
                for name in ("trainable_name", "trial_id", "config", "evaluated_params", "experiment_tag", "status")
            }
            facts["relative_logdir"] = os.path.basename(trial.path)
            outcome = {
                "last_result": trial.last_result,
                "metric_analysis": trial.metric_analysis,
                "num_failures": trial.num_failures,
            }
            file.write(",\n" * bool(index) + to_json([to_json(facts), to_json(outcome)]))
        file.write(f'], "runner_data": {{}}, "stats": {to_json({"timestamp": time.time()})}}}\n')
