"""Hyperparameter search: runs a function with many configurations, each in its own process, and finds the best.

```python
from mobula import tune

results = tune.Tuner(lambda config: {"loss": config["x"] ** 2}, param_space={"x": tune.grid_search([-1, 0, 1])}).fit()
results.get_best_result("loss", "min").config
```
"""

# The modules, in the order in which an experiment uses them:
#
# * `_tuner`, `_run`, `_registry` and `_plan` turn the arguments into a plan.
# * `_experiment` and `_runner` are the driver's loop. It gets trials from `_generator` and `search`, processes from
#   `_pool`, and decisions from `schedulers`.
# * `_host`, `_function` and `_trainable` run in a trial's process.
# * `_files` and `_tensorboard` write the results.
# * `_journal` and `_snapshot` write what is restored, in the order that `_commit` gives.
# * `_display`, `_reporter`, `_errors` and `_analysis` show and return the results.

from mobula.air import (
    Checkpoint,
    CheckpointConfig,
    FailureConfig,
    PlacementGroupFactory,
    Result,
    RunConfig,
    SyncConfig,
    get_checkpoint,
    get_context,
    report,
)
from mobula.tune import logger, schedulers, search, stopper
from mobula.tune._analysis import ExperimentAnalysis, ResultGrid
from mobula.tune._callback import Callback
from mobula.tune._errors import TuneError
from mobula.tune._function import checkpoint_dir
from mobula.tune._plan import TuneConfig
from mobula.tune._registry import register_env, register_trainable, with_parameters, with_resources
from mobula.tune._reporter import CLIReporter, JupyterNotebookReporter, ProgressReporter
from mobula.tune._run import Experiment, run, run_experiments
from mobula.tune._trainable import Trainable
from mobula.tune._trial import Trial
from mobula.tune._tuner import Tuner
from mobula.tune.schedulers import create_scheduler
from mobula.tune.search import create_searcher
from mobula.tune.search.sample import (
    choice,
    grid_search,
    lograndint,
    loguniform,
    qlograndint,
    qloguniform,
    qrandint,
    qrandn,
    quniform,
    randint,
    randn,
    sample_from,
    uniform,
)
from mobula.tune.stopper import Stopper

__all__ = [
    "CLIReporter", "Callback", "Checkpoint", "CheckpointConfig", "Experiment", "ExperimentAnalysis", "FailureConfig",
    "JupyterNotebookReporter", "PlacementGroupFactory", "ProgressReporter", "Result", "ResultGrid", "RunConfig",
    "Stopper", "SyncConfig", "Trainable", "Trial", "TuneConfig", "TuneError", "Tuner", "checkpoint_dir", "choice",
    "create_scheduler", "create_searcher", "get_checkpoint", "get_context", "grid_search", "logger", "lograndint",
    "loguniform", "qlograndint", "qloguniform", "qrandint", "qrandn", "quniform", "randint", "randn", "register_env",
    "register_trainable", "report", "run", "run_experiments", "sample_from", "schedulers", "search", "stopper",
    "uniform", "with_parameters", "with_resources",
]  # fmt: skip
