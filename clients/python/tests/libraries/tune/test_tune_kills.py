"""A seeded search that runs one trial at a time gives the same trials whether or not its driver is killed and it is
restored.
"""

import contextlib
import io
import os
import random
import shutil
import signal
import subprocess
import sys

import numpy as np
import optuna
import pytest
from tuning import Counting, counting, run

from mobula import tune
from mobula.tune import _files, _journal, _snapshot
from mobula.tune.schedulers import ASHAScheduler, HyperBandScheduler, MedianStoppingRule, PopulationBasedTraining
from mobula.tune.search import BasicVariantGenerator, ConcurrencyLimiter, Repeater, Searcher
from mobula.tune.search.optuna import OptunaSearch

pytestmark = pytest.mark.usefixtures("node")


def without_checkpoints(config):
    for step in range(1, 5):
        tune.report(step=step, score=step * config["x"])


def climbing():
    class Climbing(Searcher):
        """Depends on every result that it is told, and on the global random generator."""

        total = 0.0

        def set_search_properties(self, metric, mode, config, **spec):
            return True

        def suggest(self, trial_id):
            return {"x": (self.total + random.random()) % 1}

        def on_trial_result(self, trial_id, result):
            self.total += result["score"]

        def on_trial_complete(self, trial_id, result=None, error=False):
            self.total += 2 * result["score"]

    return Climbing()


def tpe():
    return OptunaSearch(sampler=optuna.samplers.TPESampler(seed=1, n_startup_trials=2))


def bayes():
    from mobula.tune.search.bayesopt import BayesOptSearch

    return BayesOptSearch(random_search_steps=4, skip_duplicate=False)


def asha():
    return ASHAScheduler(max_t=4, reduction_factor=2)


def pbt():
    return PopulationBasedTraining(
        "step", perturbation_interval=1, hyperparam_mutations={"x": random.random, "y": [1, 2, 3]}
    )


SEARCHES = {
    "optuna-asha": lambda: (counting, tpe(), asha()),
    "own-searcher": lambda: (without_checkpoints, climbing(), None),
    "repeater-hyperband": lambda: (Counting, Repeater(tpe(), 2), HyperBandScheduler(max_t=4, reduction_factor=2)),
    "random-pbt": lambda: (Counting, BasicVariantGenerator(random_state=1), pbt()),
    "random": lambda: (counting, BasicVariantGenerator(), None),
    "random-asha": lambda: (without_checkpoints, BasicVariantGenerator(random_state=2), asha()),
    "limiter-median": lambda: (
        counting,
        ConcurrencyLimiter(climbing(), 2),
        MedianStoppingRule("step", None, None, 1, 1, hard_stop=False),
    ),
    "bayesopt": lambda: (Counting, bayes(), None),
}
OPTIONS = {
    "metric": "score",
    "mode": "max",
    "num_samples": 5,
    "max_concurrent_trials": 1,
    "reuse_actors": True,
    "stop": {"step": 4},
}


def outcome(results):
    return [(result.config, result.metrics["step"], result.metrics["score"]) for result in results]


def search(storage, name, **options):
    random.seed(0)
    trainable, searcher, scheduler = SEARCHES[name]()
    space = {"x": tune.uniform(0, 1), "drawn": tune.sample_from(lambda: random.random())}
    analysis = run(
        storage,
        trainable,
        config=space,
        search_alg=searcher,
        scheduler=scheduler,
        keep_checkpoints_num=1,
        **OPTIONS,
        **options,
    )
    return trainable, tune.ResultGrid(analysis)


def copy_at_each_write(patch, storage):
    """Returns a list that gets, after each write of the driver, a copy of the experiment: what a kill at that moment
    would leave.
    """
    copies = []

    def copying(write):
        def wrapper(self, *args):
            idle = isinstance(self, _journal.Journal) and not self.pending
            write(self, *args)
            if not idle:
                copies.append(storage / f"killed-{len(copies)}")
                with contextlib.suppress(shutil.Error):  # the trial is writing a checkpoint, which a kill cuts off too
                    shutil.copytree(storage / "e", copies[-1], ignore=shutil.ignore_patterns("events.*"))

        return wrapper

    for owner, method in ((_snapshot.Snapshots, "save"), (_journal.Journal, "flush"), (_files.Logs, "flush")):
        patch.setattr(owner, method, copying(getattr(owner, method)))
    return copies


@pytest.mark.quick_cases("own-searcher-4")
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("name", "points"),
    [
        *((name, 4) for name in list(SEARCHES)[:4]),
        *(pytest.param(name, None, marks=pytest.mark.long) for name in SEARCHES),
    ],
)
def test_a_search_that_is_killed_at_any_point_gives_the_same_trials(tmp_path, name, points):
    with pytest.MonkeyPatch.context() as patch:
        copies = copy_at_each_write(patch, tmp_path)
        trainable, results = search(tmp_path, name)
    assert len(results) == 5 and len(copies) > 20
    assert not tune.Tuner.can_restore(copies.pop(0)), "an experiment begins with its first commit"
    for killed in random.Random(name).sample(copies, points) if points else copies:
        random.seed(0)
        assert outcome(tune.Tuner.restore(killed, trainable).fit()) == outcome(results), killed.name


def test_a_search_that_is_interrupted_gives_the_same_trials(tmp_path):
    class Interrupt(tune.Callback):
        def on_trial_start(self, iteration, trials, trial, **info):
            if len(trials) == 3 and not trial.last_result:
                signal.raise_signal(signal.SIGINT)

    trainable, first = search(tmp_path / "interrupted", "optuna-asha", callbacks=[Interrupt()])
    assert len(first) == 3
    assert outcome(tune.Tuner.restore(first.experiment_path, trainable).fit()) == outcome(
        search(tmp_path, "optuna-asha")[1]
    )


def test_functions_of_the_global_generators_stay_bound_to_them_in_a_snapshot():
    _snapshot._Writer(file := io.BytesIO()).dump([random.random, np.random.rand])
    assert [function.__self__ for function in _snapshot._Reader(file.getvalue(), {}).load()] == [
        random.random.__self__,
        np.random.rand.__self__,
    ]


def test_a_parallel_search_repeats_no_configuration(tmp_path):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_snapshot.Snapshots, "due", False)
        copies = copy_at_each_write(patch, tmp_path)
        run(
            tmp_path,
            counting,
            config={"x": tune.uniform(0, 1), "steps": 1},
            search_alg=tpe(),
            metric="score",
            mode="max",
            num_samples=6,
        )
    results = tune.Tuner.restore(copies[len(copies) // 2], counting).fit()
    assert len({result.config["x"] for result in results}) == results.num_terminated == 6


PROGRAM = """
import os, signal, sys
import mobula
from mobula import tune
from mobula.tune.search.optuna import OptunaSearch
from tuning import counting

class Kill(tune.Callback):
    def on_trial_start(self, iteration, trials, trial, **info):
        if len(trials) == 6 and os.getpid() == self.pid:
            os.kill(self.pid, signal.SIGKILL)

mobula.init(num_cpus=1)
Kill.pid = os.getpid()
space = {"x": tune.uniform(0, 1), "steps": 1}
options = {"metric": "score", "mode": "max", "num_samples": 12, "reuse_actors": True, "callbacks": [Kill()]}
tune.run(counting, "e", config=space, storage_path=sys.argv[1], search_alg=OptunaSearch(seed=1), **options)
"""


def test_a_driver_that_is_really_killed_repeats_no_configuration(tmp_path):
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    assert (
        subprocess.run([sys.executable, "-c", PROGRAM, tmp_path], env=environment, check=False).returncode
        == -signal.SIGKILL
    )
    assert len({result.config["x"] for result in tune.Tuner.restore(tmp_path / "e", counting).fit()}) == 12
