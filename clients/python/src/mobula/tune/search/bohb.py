"""Search by the model of BOHB (Falkner et al., 2018), with the package hpbandster."""

from __future__ import annotations

import math
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics, lookup, number
from mobula.tune.search._axes import Span
from mobula.tune.search._flat import FlatSearcher, library
from mobula.tune.search.sample import Categorical, Integer

__all__ = ["TuneBOHB"]


def _library(module: str) -> Any:
    return library(module, "TuneBOHB", "hpbandster ConfigSpace")


def _parameter(name: str, axis: Span | Categorical) -> object:
    kinds = _library("ConfigSpace")
    if isinstance(axis, Categorical):
        return kinds.CategoricalHyperparameter(name, list(range(len(axis))))
    if axis.normal:
        raise ValueError(f"{name}: BOHB has no normal distribution; use uniform")
    if isinstance(axis.domain, Integer):
        return kinds.UniformIntegerHyperparameter(name, int(axis.low), int(axis.high), log=axis.log)
    return kinds.UniformFloatHyperparameter(name, axis.low, axis.high, log=axis.log)


@refuse_attributes("convert_search_space on_pause on_unpause to_wrapper")
class TuneBOHB(FlatSearcher):
    """Draws configurations near those that did best at the latest iteration that enough trials have reached.

    Use it with the scheduler ``HyperBandScheduler``, or with any other scheduler that stops trials early.

    Args:
        space: instead of the experiment's space: Tune's domains, or a ``ConfigSpace.ConfigurationSpace``.
        bohb_config: arguments of hpbandster's generator, such as ``random_fraction`` and ``min_points_in_model``.
        metric: what is optimized.
        mode: "min" or "max".
        points_to_evaluate: configurations that are tried first.
        seed: the seed of the random configurations. The model draws from NumPy's global generator.
        max_concurrent: how many trials run at a time; 0 means as many as fit. Paused trials do not count.
    """

    _ignores_paused = True

    def __init__(
        self,
        space: Any = None,
        bohb_config: Metrics | None = None,
        metric: str | None = None,
        mode: str | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
        seed: int | None = None,
        max_concurrent: int = 0,
    ) -> None:
        self._native = space if isinstance(space, _library("ConfigSpace").ConfigurationSpace) else None
        is_native = self._native is not None
        super().__init__(None if is_native else space, metric, mode, points_to_evaluate, is_native=is_native)
        self.max_concurrent = max(0, max_concurrent)
        self._options = dict(bohb_config or {})
        self._seed = seed
        self._model: Any = None
        self._proposals: dict[str, Metrics] = {}
        self._budgets: dict[str, float] = {}  # the last iteration of each trial that the model has been told

    @property
    def bohber(self) -> Any:
        """The generator of configurations of hpbandster."""
        if self._model is None:
            free, space = self._free_axes(), self._native
            if space is None:
                space = _library("ConfigSpace").ConfigurationSpace()
                space.add([_parameter(name, axis) for name, axis in free.items()])
            if self._seed is not None:
                space.seed(self._seed)
            self._model = _library("hpbandster.optimizers.config_generators.bohb").BOHB(space, **self._options)
        return self._model

    def suggest(self, trial_id: str) -> Metrics:
        """Returns a given point, a random one, or the model's."""
        space = self.bohber.configspace
        proposal = dict(self.bohber.get_config(None)[0])
        point = self._points.pop(0) if self._points else {}
        if point:
            # A given value may switch on parameters that the proposal lacks, and switch off others.
            defaults = {name: parameter.default_value for name, parameter in space.items()}
            whole = defaults | proposal | self._proposal(point, list(space))
            proposal = dict(_library("ConfigSpace.util").deactivate_inactive_hyperparameters(whole, space))
        proposal = {name: value.item() if hasattr(value, "item") else value for name, value in proposal.items()}
        self._proposals[trial_id] = proposal
        return self._config(proposal, point)

    def on_trial_result(self, trial_id: str, result: Metrics) -> None:
        """Adds a result to the model of its ``training_iteration``. A value that is not finite counts as the worst."""
        if lookup(result, str(self._metric or "_metric")) is not None:
            self._tell(trial_id, number(result, "training_iteration") or 1, self._loss(result))

    def on_trial_complete(self, trial_id: str, result: Metrics | None = None, error: bool = False) -> None:
        """Adds the last result to the model. A failure counts as the worst result of the next iteration."""
        if error:
            self._tell(trial_id, self._budgets.get(trial_id, 0) + 1, None)
        else:
            self.on_trial_result(trial_id, result or {})
        del self._proposals[trial_id]
        self._budgets.pop(trial_id, None)

    def _tell(self, trial_id: str, budget: float, loss: float | None) -> None:
        if budget <= self._budgets.get(trial_id, 0):  # A trial that resumes from a checkpoint may repeat iterations.
            return
        self._budgets[trial_id] = budget
        job = SimpleNamespace(
            id=trial_id,
            exception=None,
            result={"loss": math.inf if loss is None else loss},
            kwargs={"budget": budget, "config": self._proposals[trial_id]},
        )
        self.bohber.new_result(job)
