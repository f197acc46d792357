"""Search by Ax's Bayesian optimization."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

from mobula._library_api.ray_options import refuse_attributes
from mobula.air._metrics import Metrics, number
from mobula.tune.search._ax_clients import adapter, ax, new_client
from mobula.tune.search._axes import Span
from mobula.tune.search._flat import FlatSearcher
from mobula.tune.search.sample import Categorical, Integer, seed_from

__all__ = ["AxSearch"]


def _parameter(name: str, axis: Span | Categorical) -> Metrics:
    if isinstance(axis, Categorical):
        unordered = dict.fromkeys(("is_ordered", "sort_values"), len(axis) == 2)  # Ax orders two values in any case.
        return {"name": name, "type": "choice", "values": list(range(len(axis))), "value_type": "int", **unordered}
    if axis.normal:
        raise ValueError(f"{name}: Ax has no normal distribution; use uniform")
    kind = int if isinstance(axis.domain, Integer) else float
    bounds = [kind(axis.low), kind(axis.high)]
    return {"name": name, "type": "range", "bounds": bounds, "value_type": kind.__name__, "log_scale": axis.log}


@refuse_attributes("convert_search_space")
class AxSearch(FlatSearcher):
    """Asks a client of Ax for configurations. A trial without finite values of all metrics counts as failed.

    Args:
        space: instead of the experiment's space: Tune's domains, or Ax's list of parameters.
        metric: what is optimized.
        mode: "min" or "max".
        points_to_evaluate: configurations that are tried first.
        parameter_constraints: linear constraints on ranges, such as "x + y <= 2".
        outcome_constraints: constraints on other metrics that trials report, such as "size <= 3".
        ax_client: an ``ax.api.client.Client`` or an ``AxClient`` to use. If it has an experiment, that gives the space,
            the objective and the constraints.
        **ax_kwargs: arguments of a new client, such as ``random_seed``. It is an ``AxClient`` if Ax has that class.
    """

    def __init__(
        self,
        space: Metrics | list[Metrics] | None = None,
        metric: str | None = None,
        mode: str | None = None,
        points_to_evaluate: Sequence[Metrics] | None = None,
        parameter_constraints: Sequence[str] | None = None,
        outcome_constraints: Sequence[str] | None = None,
        ax_client: Any = None,
        **ax_kwargs: Any,
    ) -> None:
        if ax_client is not None and ax_kwargs:
            raise ValueError(f"{', '.join(ax_kwargs)} would be for a new client: pass them to your ax_client")
        self._ax = ax_client or new_client(ax_kwargs)
        self._adopts = adapter(self._ax).experiment() is not None
        if self._adopts:
            if space or parameter_constraints or outcome_constraints:
                raise ValueError("the experiment of ax_client has its own space and constraints: give them only once")
            if (own := adapter(self._ax).goal()) is not None:
                if (metric or own[0], mode or own[1]) != own:
                    raise ValueError(f"the experiment of ax_client has the metric {own[0]!r} and the mode {own[1]!r}")
                metric, mode = own
        self._native = space if isinstance(space, list) else None
        domains = space if isinstance(space, dict) else None
        super().__init__(domains, metric, mode, points_to_evaluate, is_native=self._adopts or bool(self._native))
        self._constraints = {
            "parameter_constraints": list(parameter_constraints or ()),
            "outcome_constraints": list(outcome_constraints or ()),
        }
        self._rng = random.Random(seed_from(ax_kwargs.get("random_seed")))
        self._indexes: dict[str, int] = {}  # Ax's numbers of the running trials

    @property
    def client(self) -> Any:
        """Ax's client, for example to ask for the best parameters. It sees a choice as the index of its value."""
        if not self._adopts and adapter(self._ax).experiment() is None:
            free = self._free_axes()
            parameters = self._native or [_parameter(name, axis) for name, axis in free.items()]
            adapter(self._ax).create(parameters, str(self._metric or "_metric"), str(self._mode), self._constraints)
        return self._ax

    def suggest(self, trial_id: str) -> Metrics | str | None:
        """Returns a given point or Ax's. Returns None while Ax needs the results of the running trials."""
        client = adapter(self.client)
        point = self._points.pop(0) if self._points else {}
        errors = ax("exceptions.core")
        started: tuple[Metrics, int] | None
        try:
            if point:
                given = self._proposal(point, list(client.experiment().parameters))
                started = client.attach(given if self._is_native else self._drawn(self._rng) | given)
            else:
                started = client.propose()
        except (errors.DataRequiredError, ax("exceptions.generation_strategy").MaxParallelismReachedException):
            if not self._indexes:
                raise
            return None
        except errors.OptimizationComplete:
            return self.FINISHED
        if started is None:
            return None if self._indexes else self.FINISHED
        proposal, self._indexes[trial_id] = started
        return self._config(proposal, point)

    def on_trial_complete(self, trial_id: str, result: Metrics | None = None, error: bool = False) -> None:
        """Passes the objective and the constrained metrics to Ax."""
        client = adapter(self._ax)
        index = self._indexes.pop(trial_id)
        values = {name: number(result or {}, name) for name in client.experiment().metrics}
        if error or None in values.values():
            client.fail(index)
        else:
            client.complete(index, values)
