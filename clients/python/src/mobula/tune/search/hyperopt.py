"""Search by Hyperopt's tree of Parzen estimators."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import Any

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics, number, sign
from mobula.tune.search import _hyperopt_space, _points, _space
from mobula.tune.search._axes import Span, axes
from mobula.tune.search._searcher import Searcher
from mobula.tune.search.sample import Categorical, seed_from

__all__ = ["HyperOptSearch"]


def _hyperopt() -> Any:
    try:
        import hyperopt
    except ImportError as e:
        raise ImportError("HyperOptSearch needs Hyperopt: pip install hyperopt") from e
    return hyperopt


def _expression(name: str, axis: Span | Categorical) -> object:
    hp = _hyperopt().hp
    if isinstance(axis, Categorical):
        return hp.choice(name, list(range(len(axis))))
    if axis.normal:
        return hp.normal(name, axis.normal.mean, axis.normal.sd)
    lower = axis.domain.lower
    upper = axis.domain.upper
    return hp.loguniform(name, math.log(lower), math.log(upper)) if axis.log else hp.uniform(name, lower, upper)


@refuse_attributes("convert_search_space")
class HyperOptSearch(Searcher):
    """Asks Hyperopt for configurations.

    Args:
        space: instead of the experiment's space: Tune's domains, or expressions of ``hyperopt.hp``.
        metric: what is optimized.
        mode: "min" or "max".
        points_to_evaluate: configurations that are tried first. For an ``hp.choice`` they have one of its values, or
            else the index of the value.
        n_initial_points: the number of initial random trials.
        random_state_seed: a seed that makes the search reproducible.
        gamma: the share of trials that count as good.
        choice_indexes: if it is True, a point's integer for an ``hp.choice`` is an index, even if the choice has that
            integer as a value. It does not apply to ``tune.choice``.
    """

    _choice_indexes = False  # A searcher that an earlier version has stored lacks it.
    _given: Metrics | None = None  # the experiment's space

    def __init__(
        self,
        space: Metrics | None = None,
        metric: str | None = None,
        mode: str | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
        n_initial_points: int = 20,
        random_state_seed: int | None = None,
        gamma: float = 0.25,
        *,
        choice_indexes: bool = False,
    ) -> None:
        super().__init__(metric, mode)
        self._choice_indexes = choice_indexes
        self._own = space or {}
        self._axes = axes(self._own)
        self._points = _points.listed(points_to_evaluate)
        self._options = {"n_startup_jobs": n_initial_points, "gamma": gamma, "verbose": False}
        self._rng = random.Random(seed_from(random_state_seed))
        self._history = _hyperopt().Trials()
        self._records: dict[str, Metrics] = {}

    def set_search_properties(self, metric: str | None, mode: str | None, config: Metrics, **spec: object) -> bool:
        """Adopts the experiment's metric and mode, and its space unless the searcher has its own."""
        super().set_search_properties(metric, mode, config)
        self._given = config
        if config and not self._own:
            self._axes = axes(config)
        return not self._own

    def _renew_space(self, space: Metrics) -> None:
        self.set_search_properties(None, None, space)

    def suggest(self, trial_id: str) -> Metrics:
        """Asks Hyperopt."""
        if not self._mode:
            raise ValueError("HyperOptSearch needs metric and mode: give them to it or to TuneConfig")
        hyperopt = _hyperopt()
        history = self._history
        space = {name: _expression(name, axis) for name, axis in self._axes.items()} or self._own
        domain = hyperopt.Domain(None, space)
        (record,) = hyperopt.tpe.suggest(
            history.new_trial_ids(1), domain, history, self._rng.getrandbits(31), **self._options
        )
        named: Metrics = {}
        others: Metrics = {}
        if self._points:
            named, others = self._start_at(self._points.pop(0), domain, record["misc"]["vals"])
            record["misc"]["idxs"] = {
                label: [record["tid"]] * len(values) for label, values in record["misc"]["vals"].items()
            }
        history.insert_trial_docs([record])
        history.refresh()
        self._records[trial_id] = history.trials[-1]
        proposed = {label: values[0] for label, values in record["misc"]["vals"].items() if values}
        chosen = hyperopt.space_eval(space, proposed)
        if not self._axes:
            return _space.merged(dict(chosen), others)
        values = {
            name: axis[chosen[name]] if isinstance(axis, Categorical) else axis.value(chosen[name])
            for name, axis in self._axes.items()
        }
        return _space.merged(self._own, values | named | others)

    def _start_at(self, point: Metrics, domain: Any, proposed: dict[str, list[Any]]) -> tuple[Metrics, Metrics]:
        """Puts a starting point into a proposal. Returns the values that Hyperopt chooses and the others, by name."""
        if self._axes:
            named, others = _points.split(point, self._axes, self._own, self._given or {})
            proposed.update({name: [value] for name, value in _points.proposal(point, named, self._axes).items()})
            _points.check(point, self._own, self._given or {})
            return named, others
        expressions = _hyperopt_space.Expressions(self._own, domain, indexes_first=self._choice_indexes)
        _points.check(point, self._own, self._given or {}, own_names=expressions.labels)
        named, others = _points.split(point, expressions.labels)
        proposed.update(expressions.proposal(named, proposed, self._rng))
        return named, others

    def on_trial_complete(self, trial_id: str, result: Metrics | None = None, error: bool = False) -> None:
        """Passes the result to Hyperopt. A result without a finite metric counts as a failure."""
        hyperopt = _hyperopt()
        record = self._records.pop(trial_id)
        value = number(result or {}, str(self._metric or "_metric"))
        if error or value is None:
            record["state"] = hyperopt.JOB_STATE_ERROR
        else:
            record.update(
                state=hyperopt.JOB_STATE_DONE, result={"status": "ok", "loss": -sign(str(self._mode)) * value}
            )
        self._history.refresh()
