"""Search by Optuna's samplers."""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Callable, Sequence
from typing import Any

from mobula._library_api.ray_options import refuse_attributes, unsupported
from mobula.air._metrics import Metrics, flatten, lookup, number, sign
from mobula.tune._text import warn
from mobula.tune.search import _points, _space
from mobula.tune.search._axes import Span, axes
from mobula.tune.search._searcher import Searcher
from mobula.tune.search.sample import Categorical, Integer

__all__ = ["OptunaSearch"]

_POINT = "point_to_evaluate"
"""The attribute of an enqueued trial that has the index of its starting point."""


def _optuna() -> Any:
    try:
        import optuna
    except ImportError as e:
        raise ImportError("OptunaSearch needs Optuna: pip install optuna") from e
    return optuna


def _labels(axis: Categorical) -> list[object]:
    """Returns what stands for the values in a study, which can store plain ones only."""
    plain = all(value is None or isinstance(value, int | float | str) for value in axis)
    return axis.categories if plain else list(range(len(axis)))


def _distribution(name: str, axis: Span | Categorical) -> object:
    kinds = _optuna().distributions
    if isinstance(axis, Categorical):
        return kinds.CategoricalDistribution(_labels(axis))
    if axis.normal:
        raise ValueError(f"{name}: Optuna has no normal distribution; use uniform")
    step = None if axis.log else axis.step
    if isinstance(axis.domain, Integer):
        return kinds.IntDistribution(int(axis.low), int(axis.high), log=axis.log, step=int(step or 1))
    return kinds.FloatDistribution(axis.low, axis.high, log=axis.log, step=step)


def _is_unseeded(sampler: object) -> bool:
    """Reports whether a sampler certainly has no seed.

    Optuna's own samplers create their generator at once only if they get one.
    """
    return getattr(getattr(sampler, "_rng", None), "_rng", "unknown") is None


def _listed(value: Any) -> list[Any]:
    return list(value) if isinstance(value, list | tuple) else [value]


@refuse_attributes("convert_search_space")
class OptunaSearch(Searcher):
    """Asks an Optuna study for configurations.

    Args:
        space: instead of the experiment's space: Tune's domains, Optuna's distributions, or a function that calls
            ``trial.suggest_…``.
        metric: one name, or a list for several objectives.
        mode: "min" or "max" for each metric.
        points_to_evaluate: configurations that are tried first.
        sampler: by default a TPESampler with seed.
        study_name: the name of the study in storage.
        storage: where Optuna keeps the study; by default in memory.
        seed: the seed of the default sampler. It cannot be combined with an Optuna sampler that has no seed of its own.
        evaluated_rewards: the known results of points_to_evaluate, which are then not run.
    """

    _given: Metrics | None = None  # the experiment's space
    _stopped = False  # the sampler has no more points
    _keys: frozenset[str] = frozenset()  # at the top of the experiment's space

    def __init__(
        self,
        space: Metrics | Callable[..., Metrics | None] | None = None,
        metric: str | list[str] | None = None,
        mode: str | list[str] | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
        sampler: object = None,
        study_name: str | None = None,
        storage: object = None,
        seed: int | None = None,
        evaluated_rewards: Sequence[float | Sequence[float]] | None = None,
    ) -> None:
        super().__init__(metric, mode)
        self._points = _points.listed(points_to_evaluate)
        self._rewards = list(evaluated_rewards or ())
        if self._rewards and len(self._rewards) != len(self._points):
            raise ValueError(
                f"there are {len(self._rewards)} evaluated_rewards for {len(self._points)} points_to_evaluate"
            )
        if sampler is not None and seed is not None:
            if _is_unseeded(sampler):
                raise unsupported(
                    "seed together with a sampler that has no seed",
                    "the search would not repeat, so pass the seed to the sampler",
                )
            warn(
                "OptunaSearch was given a sampler, which has its own random generator: "
                "pass seed to the sampler to repeat the search"
            )
        self._options = {
            "sampler": sampler or _optuna().samplers.TPESampler(seed=seed),
            "study_name": study_name or "optuna",
            "storage": storage,
        }
        self._define = space if callable(space) else None
        self._own: Metrics = {} if callable(space) else space or {}
        self._search(self._own)
        self._ot_study: Any = None
        self._trials: dict[str, Any] = {}

    def _search(self, space: Metrics) -> None:
        self._axes = axes(space)
        base = _optuna().distributions.BaseDistribution
        self._native = {path: leaf for path, leaf in _space.leaves(self._own) if isinstance(leaf, base)}
        self._distributions = {name: _distribution(name, axis) for name, axis in self._axes.items()}
        self._distributions.update({_space.name_of(path): leaf for path, leaf in self._native.items()})

    def set_search_properties(self, metric: str | None, mode: str | None, config: Metrics, **spec: object) -> bool:
        """Adopts the experiment's metric and mode, and its space unless the searcher has its own."""
        super().set_search_properties(metric, mode, config)
        self._keys = frozenset(config or ())
        self._given = config
        if self._define or self._own:
            return False
        if config:
            self._search(config)
        return True

    def _renew_space(self, space: Metrics) -> None:
        self.set_search_properties(None, None, space)

    @property
    def study(self) -> Any:
        """The ``optuna.Study``, for its plots and importances."""
        if self._ot_study is None:
            if not self._mode:
                raise ValueError("OptunaSearch needs metric and mode: give them to it or to TuneConfig")
            optuna = _optuna()
            directions = ["maximize" if sign(mode) > 0 else "minimize" for mode in _listed(self._mode)]
            self._ot_study = optuna.create_study(directions=directions, load_if_exists=True, **self._options)
            for index, params in enumerate(map(self._params, self._points)):
                if self._rewards:
                    params = self._known_params(self._points[index])
                if not self._define:
                    _points.check(self._points[index], self._own, self._given or {}, own_names=self._distributions)
                if self._rewards:
                    known = optuna.trial.create_trial(
                        params=params, distributions=self._distributions, values=_listed(self._rewards[index])
                    )
                    self._ot_study.add_trial(known)
                else:
                    self._ot_study.enqueue_trial(params, {_POINT: index})
        return self._ot_study

    def add_evaluated_point(
        self,
        parameters: Metrics,
        value: float | Sequence[float],
        error: bool = False,
        pruned: bool = False,
        intermediate_values: Sequence[float] | None = None,
    ) -> None:
        """Adds a result from elsewhere to the study.

        Raises RuntimeError unless the searcher has its space, as a dict.
        """
        if not self._distributions:
            raise RuntimeError("add_evaluated_point needs the search space: pass it to OptunaSearch as a dict")
        trials = _optuna().trial
        known = trials.create_trial(
            state=trials.TrialState["FAIL" if error else "PRUNED" if pruned else "COMPLETE"],
            params=self._exact_params(parameters),
            distributions=self._distributions,
            values=None if error else _listed(value),
            intermediate_values=dict(enumerate(intermediate_values or ())),
        )
        self.study.add_trial(known)

    def _params(self, point: Metrics) -> Metrics:
        if self._define:  # Its names are not known yet, and may be those of lists or of their elements.
            return {_space.name_of(path): leaf for path, leaf in _space.leaves(dict(point))} | flatten(point)
        params = _points.proposal(point, self._split(point)[0], self._axes)
        for name, value in params.items():
            if isinstance(axis := self._axes.get(name), Categorical):
                params[name] = _labels(axis)[value]
        return params

    def _split(self, point: Metrics) -> tuple[Metrics, Metrics]:
        return _points.split(point, self._distributions, self._own, self._given or {})

    def _exact_params(self, point: Metrics) -> Metrics:
        """Returns the parameters of a point whose result is known, which no substitute may replace."""
        numbers = {
            name: value for name, value in self._split(point)[0].items() if isinstance(self._axes.get(name), Span)
        }
        return self._params(point) | numbers

    def _known_params(self, point: Metrics) -> Metrics:
        """Is `_exact_params` for a starting point. Raises ValueError if the study cannot store one of them."""
        params = self._exact_params(point)
        for name, distribution in self._distributions.items():
            try:
                _optuna().trial.create_trial(params={name: params[name]}, distributions={name: distribution}, value=0)
            except (KeyError, TypeError, ValueError, OverflowError):
                raise ValueError(
                    f"with evaluated_rewards, points_to_evaluate needs a value of {name} in {distribution}, "
                    f"which the point {point!r} lacks"
                ) from None
        return params

    def _point_of(self, trial: Any) -> Metrics:
        """Returns the starting point of a trial, or an empty dict."""
        index: int = trial.user_attrs.get(_POINT, len(self._points))
        # A study in a database may have waiting trials of an earlier program.
        if index < len(self._points) and self._params(self._points[index]).items() <= trial.params.items():
            return self._points[index]
        return {}

    def suggest(self, trial_id: str) -> Metrics | str:
        """Asks the study. The search is finished when a sampler such as GridSampler has stopped the study."""
        if self._stopped:
            return self.FINISHED
        trial = self._trials[trial_id] = self.study.ask(self._distributions)
        if self._define:
            constants = self._define(trial)
            defined = {**trial.params, **(constants or {})}
            self._check_names(trial, defined)
            return self._nested(defined)
        params = trial.params
        values = {
            name: axis[_labels(axis).index(params[name])] if isinstance(axis, Categorical) else axis.value(params[name])
            for name, axis in self._axes.items()
        }
        named, others = self._split(self._point_of(trial))
        values |= {_space.name_of(path): params[_space.name_of(path)] for path in self._native}
        return _space.merged(self._own, values | named | others)

    def _check_names(self, trial: Any, defined: Metrics) -> None:
        """Warns of the names of a trial's starting point that the function of the space has not used."""
        index: int = trial.user_attrs.get(_POINT, len(self._points))
        for point in self._points[index : index + 1]:
            for name in (_space.name_of(path) for path, _ in _space.leaves(dict(point))):
                if not any(f"{name}/".startswith(f"{other}/") for other in defined):
                    _points.warn_of_name(name)

    def _nested(self, values: Metrics) -> Metrics:
        """Turns names such as "optimizer/lr" into nested dicts.

        Names that the experiment's space has a place for are put there later.
        """
        nested: Metrics = {}
        for name, value in values.items():
            parts = tuple(name.split("/"))
            known = name in self._keys or parts[0] in self._keys
            clashes = any("/".join(parts[:end]) in values for end in range(1, len(parts)))
            nested = _space.replaced(nested, {(name,) if known or clashes else parts: value})
        return nested

    def on_trial_result(self, trial_id: str, result: Metrics) -> None:
        """Reports an intermediate value, at its training_iteration.

        Optuna has none for a study with several objectives.
        """
        trial = self._trials[trial_id]
        metrics = _listed(self._metric or "_metric")
        step = result.get("training_iteration")
        value = lookup(result, metrics[0])
        if len(metrics) > 1 or step is None or not hasattr(value, "__float__"):
            return
        # A trial that goes on from a checkpoint repeats steps, which Optuna warns of. A study in a database may have
        # finished the trial already.
        with (
            warnings.catch_warnings(),
            contextlib.suppress(getattr(_optuna().exceptions, "UpdateFinishedTrialError", RuntimeError)),
        ):
            warnings.filterwarnings("ignore", "The reported value is ignored")
            trial.report(float(value), int(step))

    def on_trial_complete(self, trial_id: str, result: Metrics | None = None, error: bool = False) -> None:
        """Passes the result to the study. A result without a finite metric counts as a failure."""
        self.on_trial_result(trial_id, result or {})
        trial = self._trials.pop(trial_id)
        study = self.study
        values = [number(result or {}, metric) for metric in _listed(self._metric or "_metric")]
        outcome = {"state": _optuna().trial.TrialState.FAIL} if error or None in values else {"values": values}
        # A sampler calls Study.stop after its last point, and Optuna's own method raises outside Study.optimize.
        study.stop = lambda: setattr(self, "_stopped", True)
        try:
            study.tell(trial, skip_if_finished=True, **outcome)
        finally:
            del study.stop
