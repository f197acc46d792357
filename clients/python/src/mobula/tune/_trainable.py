"""The class form of what is tuned."""

from __future__ import annotations

import json
import os
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from mobula._library_api import pickling
from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula._library_api.signatures import read_signature
from mobula.air import Checkpoint, PlacementGroupFactory, get_context
from mobula.air._checkpoint import DICT_FILE, checkpoint_at
from mobula.air._location import Location, locate
from mobula.air._metrics import Metrics
from mobula.air._storage import StrPath, write_whole
from mobula.tune._progress import Progress

_STATE_FILE = ".trainable.json"
_OLD_NAMES = {
    "_setup": "setup",
    "_train": "step",
    "_save": "save_checkpoint",
    "_restore": "load_checkpoint",
    "_stop": "cleanup",
}


@dataclass(frozen=True, slots=True)
class Saved:
    """What ``Trainable.save`` returns. It can be used as the path of the checkpoint."""

    checkpoint: Checkpoint
    metrics: Metrics

    @property
    def location(self) -> Location:
        """Where the checkpoint is."""
        return self.checkpoint.location

    def __fspath__(self) -> str:
        return os.fspath(self.checkpoint)


@refuse_attributes(
    "export_model get_auto_filled_metrics get_current_ip_pid get_state is_actor resource_help train_buffered"
)
class Trainable:
    """The base class for training that runs in steps, and can be saved between steps.

    A subclass defines ``setup`` and ``step``. For checkpoints, it also defines ``save_checkpoint`` and
    ``load_checkpoint``. Tune or your own code calls ``train``, ``save``, ``restore`` and ``stop``.

    Args:
        config: the configuration, which is passed to ``setup``. The default is an empty dict.

    Examples:
        >>> from mobula import tune
        >>> class Counter(tune.Trainable):
        ...     def setup(self, config):
        ...         self.total = 0
        ...
        ...     def step(self):
        ...         self.total += self.config["increment"]
        ...         return {"total": self.total}
        ...
        ...     def save_checkpoint(self, checkpoint_dir):
        ...         return {"total": self.total}
        ...
        ...     def load_checkpoint(self, checkpoint):
        ...         self.total = checkpoint["total"]
        >>> run_config = tune.RunConfig(stop={"training_iteration": 3}, verbose=0)
        >>> result = tune.Tuner(Counter, param_space={"increment": 2}, run_config=run_config).fit()[0]
        >>> counter = Counter({"increment": 10})
        >>> counter.restore(result.checkpoint)
        >>> counter.train()["total"]
        16
    """

    def __init_subclass__(cls, **options: object) -> None:
        super().__init_subclass__(**options)
        if "_train" in vars(cls) and cls.step is Trainable.step:  # a class of the first generation
            for old, new in _OLD_NAMES.items():
                if old in vars(cls) and new not in vars(cls):
                    setattr(cls, new, vars(cls)[old])

    @ray_keywords(refused={"logger_creator": None, "storage": None})
    def __init__(self, config: Metrics | None = None) -> None:
        self.config: Any = {} if config is None else config
        self._trial_context = get_context()
        self._logdir = self._trial_context.trial_dir
        self._trial_progress = Progress()
        self._last_result: Metrics = {}
        setup: Any = self.setup
        if read_signature(setup).parameters:
            setup(self.config)
        else:
            setup()  # of the first generation

    def setup(self, config: Any) -> None:
        """Prepares the training. It is called once, before any step or checkpoint."""

    def step(self) -> Metrics:
        """Runs one iteration and returns its metrics. If they include ``"done": True``, the trial finishes."""
        raise NotImplementedError(f"{type(self).__name__} must define step()")

    def save_checkpoint(self, checkpoint_dir: str) -> Metrics | str | None:
        """Writes the state into the directory, or returns it as a dict."""
        raise NotImplementedError(f"{type(self).__name__} must define save_checkpoint() to be saved or paused")

    def load_checkpoint(self, checkpoint: Any) -> None:
        """Restores the state from the dict or the path that ``save_checkpoint`` returned.

        Without either, it uses the checkpoint's directory.
        """
        raise NotImplementedError(f"{type(self).__name__} must define load_checkpoint() to be restored")

    def reset_config(self, new_config: Metrics) -> bool:
        """Prepares this object for another trial, and reports whether it succeeded.

        With ``reuse_actors``, that avoids a call of ``setup``.
        """
        return False

    def log_result(self, result: Metrics) -> None:
        """Is called in the trial's process with the result of each step."""

    def cleanup(self) -> None:
        """Releases the resources that ``setup`` acquired."""

    @classmethod
    def default_resource_request(cls, config: Metrics) -> PlacementGroupFactory | Mapping[str, float] | None:
        """Returns the resources of a trial with this configuration. None means one CPU."""
        return None

    def train(self) -> Metrics:
        """Runs one step, and returns its metrics with the count of iterations, the times and the configuration."""
        start = time.perf_counter()
        metrics = self.step()
        if not isinstance(metrics, dict):
            raise TypeError(f"{type(self).__name__}.step() must return a dict of metrics, not {type(metrics).__name__}")
        self._last_result = self._trial_progress.stamp(metrics, time.perf_counter() - start, self.trial_id)
        self._last_result.setdefault("config", self.config)
        self.log_result(self._last_result)
        return self._last_result

    def save(self, checkpoint_dir: StrPath | None = None) -> Saved:
        """Writes a checkpoint into the directory, which may be a URI, or into a new one below ``logdir``."""
        target = locate(checkpoint_dir or os.path.join(self.logdir, f"checkpoint_{self.iteration:06d}"))
        with target.writing() as directory:
            self._write_checkpoint(directory)
        return Saved(checkpoint_at(target), self._last_result)

    def _write_checkpoint(self, directory: str) -> None:
        state = self._trial_progress.counts()
        saved = self.save_checkpoint(directory)
        if isinstance(saved, dict):
            write_whole(os.path.join(directory, DICT_FILE), pickling.dumps(saved))
        elif isinstance(saved, str | os.PathLike) and Path(directory, saved).is_relative_to(directory):
            state["file"] = os.path.relpath(Path(directory, saved), directory)
        elif saved is not None:
            raise ValueError(f"save_checkpoint() must return None, a dict or a path within {directory}, not {saved!r}")
        write_whole(os.path.join(directory, _STATE_FILE), json.dumps(state, default=float).encode())

    def restore(self, checkpoint_path: StrPath) -> None:
        """Restores a checkpoint, given as a path, a Checkpoint, or the result of ``save``."""
        with Checkpoint(checkpoint_path).as_directory() as directory:
            file = Path(directory, _STATE_FILE)
            try:
                state = json.loads(file.read_bytes()) if file.exists() else {}
            except ValueError as e:
                raise ValueError(f"the checkpoint {directory} is truncated or corrupt: {e}") from e
            self._trial_progress = Progress.after(state)
            self.load_checkpoint(
                Checkpoint(directory).to_dict()
                if Path(directory, DICT_FILE).exists()
                else str(Path(directory, state.get("file", "")))
            )

    @ray_keywords(refused={"logger_creator": None, "storage": None})
    def reset(self, new_config: Metrics) -> bool:
        """Starts over with another configuration, if ``reset_config`` succeeds."""
        self.config = new_config
        self._trial_context = get_context()
        self._logdir = self._trial_context.trial_dir or self._logdir
        if not self.reset_config(new_config):
            return False
        self._trial_progress = Progress()
        return True

    def stop(self) -> None:
        """Stops the training."""
        self.cleanup()

    def get_config(self) -> Any:
        """Returns the configuration."""
        return self.config

    @property
    def iteration(self) -> int:
        """The number of steps done, those before a checkpoint included."""
        return self._trial_progress.iteration

    @property
    def training_iteration(self) -> int:
        """Another name of ``iteration``."""
        return self._trial_progress.iteration

    @property
    def logdir(self) -> str:
        """The directory of the trial. Outside Tune, it is a temporary directory that is created on first use."""
        if self._logdir is None:
            self._logdir = tempfile.mkdtemp(prefix=f"{type(self).__name__}_")
        return self._logdir

    @property
    def trial_id(self) -> str:
        """The id of the trial; "default" outside Tune."""
        return self._trial_context.trial_id or "default"

    @property
    def trial_name(self) -> str:
        """The name of the trial; "default" outside Tune."""
        return self._trial_context.trial_name or "default"

    @property
    def trial_resources(self) -> PlacementGroupFactory | None:
        """The resources of the trial."""
        return self._trial_context.trial_resources
