"""Search by Hyperopt's tree of Parzen estimators."""

from __future__ import annotations

import math
import random
from collections.abc import Sequence
from typing import Any

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics, lookup, number, sign
from mobula.tune.search import _space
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
        points_to_evaluate: configurations that are tried first; for an ``hp.choice`` they have the index of the value.
        n_initial_points: the number of initial random trials.
        random_state_seed: a seed that makes the search reproducible.
        gamma: the share of trials that count as good.
    """

    def __init__(
        self,
        space: Metrics | None = None,
        metric: str | None = None,
        mode: str | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
        n_initial_points: int = 20,
        random_state_seed: int | None = None,
        gamma: float = 0.25,
    ) -> None:
        super().__init__(metric, mode)
        self._own = space or {}
        self._axes = axes(self._own)
        self._points = list(points_to_evaluate or ())
        self._options = {"n_startup_jobs": n_initial_points, "gamma": gamma, "verbose": False}
        self._rng = random.Random(seed_from(random_state_seed))
        self._history = _hyperopt().Trials()
        self._records: dict[str, Metrics] = {}

    def set_search_properties(self, metric: str | None, mode: str | None, config: Metrics, **spec: object) -> bool:
        """Adopts the experiment's metric and mode, and its space unless the searcher has its own."""
        super().set_search_properties(metric, mode, config)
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
        (record,) = hyperopt.tpe.suggest(
            history.new_trial_ids(1), hyperopt.Domain(None, space), history, self._rng.getrandbits(31), **self._options
        )
        proposed = record["misc"]["vals"]
        point = self._points.pop(0) if self._points else {}
        for name in proposed:
            if proposed[name] and (value := lookup(point, name, point)) is not point:
                axis = self._axes.get(name)
                proposed[name] = [axis.categories.index(value) if isinstance(axis, Categorical) else value]
        history.insert_trial_docs([record])
        history.refresh()
        self._records[trial_id] = history.trials[-1]
        chosen = hyperopt.space_eval(space, {name: values[0] for name, values in proposed.items() if values})
        if not self._axes:
            return dict(chosen)
        values = {
            name: axis[chosen[name]] if isinstance(axis, Categorical) else axis.value(chosen[name])
            for name, axis in self._axes.items()
        }
        return _space.merged(self._own, values)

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
