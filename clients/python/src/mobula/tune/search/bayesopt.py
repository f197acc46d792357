"""Search by a Gaussian process, with the package bayesian-optimization."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from mobula._library_api.ray_options import refuse_attributes, unsupported
from mobula.air._metrics import Metrics, number, sign
from mobula.tune.search import _points, _space
from mobula.tune.search._axes import Span, axes
from mobula.tune.search._searcher import Searcher
from mobula.tune.search.sample import Integer, seed_from, uniform

if TYPE_CHECKING:
    from mobula.tune._analysis import ExperimentAnalysis

__all__ = ["BayesOptSearch"]

_UTILITY = {"kind": "ucb", "kappa": 2.576, "xi": 0.0}


def _bayes_opt() -> Any:
    try:
        import bayes_opt.acquisition
    except ImportError as e:
        raise ImportError(
            "BayesOptSearch needs version 2 or newer of its package: pip install -U bayesian-optimization"
        ) from e
    return bayes_opt


def _with_domains(space: Metrics) -> Metrics:
    """Returns a space with a uniform domain for each pair of bounds."""
    return {
        name: _with_domains(value)
        if isinstance(value, dict)
        else uniform(*value)
        if isinstance(value, tuple | list) and not _space.variables(value)
        else value
        for name, value in space.items()
    }


def _spans(space: Metrics) -> dict[str, Span]:
    spans = {}
    for name, axis in axes(space).items():
        if not isinstance(axis, Span) or axis.normal:
            raise ValueError(
                f"{name}: BayesOptSearch searches bounded ranges of numbers; OptunaSearch also takes choice"
            )
        spans[name] = axis
    return spans


def _scaled(span: Span, value: float) -> float:
    """Returns a value on the scale on which the optimizer sees it."""
    value = min(max(value, span.low), span.high)  # A starting point may be outside the range.
    return math.log(value) if span.log else float(value)


@refuse_attributes("convert_search_space optimizer register_analysis")
class BayesOptSearch(Searcher):
    """Asks bayesian-optimization for configurations. A trial without a finite result counts as the worst so far.

    Args:
        space: instead of the experiment's space: Tune's domains, or a pair of bounds for each name.
        metric: what is optimized.
        mode: "min" or "max".
        points_to_evaluate: configurations that are tried first.
        utility_kwargs: the acquisition function: "kind" is "ucb" with its "kappa", or "ei" or "poi" with their "xi".
        random_state: a seed that makes the search reproducible.
        random_search_steps: the number of initial random trials.
        verbose: is passed to the optimizer, which then prints each observation.
        patience: the search ends when it has suggested the same finished configuration more often than this.
        skip_duplicate: a configuration that has been suggested before is not run again.
        analysis: an earlier experiment, whose results the search starts from.
        repeat_float_precision: configurations that agree in this many significant digits count as the same.
    """

    _given: Metrics | None = None  # the experiment's space

    def __init__(
        self,
        space: Metrics | None = None,
        metric: str | None = None,
        mode: str | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
        utility_kwargs: Metrics | None = None,
        random_state: int | None = 42,
        random_search_steps: int = 10,
        verbose: int = 0,
        patience: int | None = 5,
        skip_duplicate: bool = True,
        analysis: ExperimentAnalysis | None = None,
        repeat_float_precision: int = 5,
    ) -> None:
        super().__init__(metric, mode)
        if unknown := sorted({*(utility_kwargs or ())} - {*_UTILITY}):
            raise unsupported(f"{', '.join(unknown)} in utility_kwargs", f"the keys are {', '.join(_UTILITY)}")
        self._utility = {**_UTILITY, **(utility_kwargs or {})}
        self._acquisition()
        self._own = _with_domains(space or {})
        self._axes = _spans(self._own)
        self._points = _points.listed(points_to_evaluate)
        self._rng = random.Random(seed_from(random_state))
        self._random_steps = random_search_steps
        self._verbose = verbose
        self._patience = patience
        self._skip_duplicate = skip_duplicate
        self._digits = repeat_float_precision
        self._finished = [(trial.config, trial.last_result) for trial in analysis.trials] if analysis else []
        self._running: dict[str, Metrics] = {}
        self._repeats: dict[tuple[str, ...], int] = {}
        self._waiting = False  # the optimizer has nothing new to suggest before another trial ends

    def _acquisition(self) -> object:
        kinds = _bayes_opt().acquisition
        utility = self._utility
        if utility["kind"] == "ucb":
            return kinds.UpperConfidenceBound(kappa=utility["kappa"])
        if utility["kind"] in ("ei", "poi"):
            return (kinds.ExpectedImprovement if utility["kind"] == "ei" else kinds.ProbabilityOfImprovement)(
                xi=utility["xi"]
            )
        raise ValueError(f'the kind in utility_kwargs must be "ucb", "ei" or "poi", not {utility["kind"]!r}')

    def set_search_properties(self, metric: str | None, mode: str | None, config: Metrics, **spec: object) -> bool:
        """Adopts the experiment's metric and mode, and its space unless the searcher has its own."""
        super().set_search_properties(metric, mode, config)
        self._given = config
        if config and not self._own:
            self._axes = _spans(config)
        return not self._own

    def suggest(self, trial_id: str) -> Metrics | str | None:
        """Returns a given point, a random one, or the optimizer's."""
        if not (self._mode and self._axes):
            raise ValueError("BayesOptSearch needs a search space, metric and mode: give them to it or to the Tuner")
        if self._waiting:
            return None
        given: Metrics = {}
        if self._points:
            _points.check(point := self._points.pop(0), self._own, self._given or {})
            named, others = _points.split(point, self._axes, self._own, self._given or {})
            values = self._random() | {name: value for name, value in named.items() if _points.is_number(value)}
            given = named | others
        else:
            scores = [number(result, str(self._metric or "_metric")) for _, result in self._finished]
            guided = len(scores) + len(self._running) >= self._random_steps and any(
                score is not None for score in scores
            )
            values = self._guided(scores) if guided else self._random()
        key = self._key(values)
        if self._skip_duplicate and key in map(self._key, self._running.values()):
            self._waiting = True
            return None
        if any(key == self._key(config) for config, _ in self._finished):
            self._repeats[key] = self._repeats.get(key, 0) + 1
            if self._patience is not None and self._repeats[key] > self._patience:
                return self.FINISHED
            if self._skip_duplicate:
                return None
        self._running[trial_id] = values
        return _space.merged(self._own, values | given)

    def _key(self, config: Metrics) -> tuple[str, ...]:
        return tuple(f"{value:.{self._digits}g}" for value in self._searched(config).values())

    def _searched(self, config: Metrics) -> Metrics:
        named = _points.split(config, self._axes)[0]
        return {name: named[name] for name in self._axes}

    def _random(self) -> Metrics:
        return {name: span.domain.draw(self._rng) for name, span in self._axes.items()}

    def _guided(self, scores: list[float | None]) -> Metrics:
        """Asks a new optimizer that is told all results.

        It refits its model for each suggestion anyway, and it need not be pickled.
        """
        bounds = {name: (_scaled(span, span.low), _scaled(span, span.high)) for name, span in self._axes.items()}
        options = {"random_state": self._rng.getrandbits(32), "verbose": self._verbose, "allow_duplicate_points": True}
        optimizer = _bayes_opt().BayesianOptimization(None, bounds, acquisition_function=self._acquisition(), **options)
        factor = sign(str(self._mode))
        worst = min(factor * score for score in scores if score is not None)
        for (config, _), score in zip(self._finished, scores, strict=True):
            point = {name: _scaled(self._axes[name], value) for name, value in self._searched(config).items()}
            optimizer.register(point, worst if score is None else factor * score)
        values = {}
        for name, proposed in optimizer.suggest().items():
            span = self._axes[name]
            value = min(max(math.exp(proposed) if span.log else float(proposed), span.low), span.high)
            values[name] = span.value(round(value) if isinstance(span.domain, Integer) else value)
        return values

    def on_trial_complete(self, trial_id: str, result: Metrics | None = None, error: bool = False) -> None:
        """Notes the result."""
        metric = str(self._metric or "_metric")
        self._finished.append((self._running.pop(trial_id), {metric: None if error else number(result or {}, metric)}))
        self._waiting = False
