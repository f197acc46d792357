"""The two clients of Ax behind one interface: ``AxClient``, which Ax 1.4 removes, and its successor ``Client``."""

from __future__ import annotations

import importlib.util
from collections.abc import Sequence
from typing import Any

from mobula.air._metrics import Metrics
from mobula.tune.search._flat import library

_RANGE_KEYS = {"name", "type", "bounds", "value_type", "log_scale"}
_CHOICE_KEYS = {"name", "type", "value", "values", "value_type", "is_ordered", "sort_values", "dependents"}


def ax(module: str) -> Any:
    """Imports a module of Ax."""
    return library(f"ax.{module}", "AxSearch", "ax-platform")


def new_client(options: Metrics) -> Any:
    """Returns an ``AxClient`` if Ax has one, because programs call its methods. Otherwise it returns a ``Client``."""
    ax("core")
    try:
        is_available = importlib.util.find_spec("ax.service.ax_client") is not None
    except ModuleNotFoundError:  # The whole package ax.service is gone.
        is_available = False
    kind = getattr(ax("service.ax_client"), "AxClient", None) if is_available else None
    return (kind or ax("api.client").Client)(**options)


def adapter(client: Any) -> ServiceAdapter | ApiAdapter:
    """Returns the adapter for a client. It has no state, so a stored searcher contains only the client."""
    return ApiAdapter(client) if hasattr(client, "configure_experiment") else ServiceAdapter(client)


class ServiceAdapter:
    """Drives an ``ax.service.ax_client.AxClient``."""

    def __init__(self, client: Any) -> None:
        self._client = client

    def experiment(self) -> Any:
        """Returns the experiment, or None if the client has none yet."""
        try:
            return self._client.experiment
        except (AssertionError, ValueError):
            return None

    def goal(self) -> tuple[str, str] | None:
        """Returns the metric and the mode, or None if the experiment has several objectives."""
        if len(self._client.objective_names) != 1:
            return None
        return self._client.objective_name, "min" if self.experiment().optimization_config.objective.minimize else "max"

    def create(self, parameters: Sequence[Metrics], metric: str, mode: str, constraints: Metrics) -> None:
        """Creates the experiment."""
        goal = ax("service.ax_client").ObjectiveProperties(minimize=mode == "min")
        self._client.create_experiment(parameters=parameters, objectives={metric: goal}, **constraints)

    def attach(self, proposal: Metrics) -> tuple[Metrics, int]:
        """Starts a trial with given values, and returns them and its number."""
        values, index = self._client.attach_trial(proposal)
        return values, index

    def propose(self) -> tuple[Metrics, int] | None:
        """Starts a trial with Ax's values. It returns None or raises if Ax needs the results of running trials."""
        values, index = self._client.get_next_trial()
        return values, index

    def fail(self, index: int) -> None:
        """Records that a trial has failed."""
        self._client.log_trial_failure(index)

    def complete(self, index: int, values: Metrics) -> None:
        """Records the metrics of a trial, whose noise is unknown."""
        self._client.complete_trial(index, {name: (value, None) for name, value in values.items()})


class ApiAdapter:
    """Drives an ``ax.api.client.Client``, with the methods of `ServiceAdapter`."""

    def __init__(self, client: Any) -> None:
        self._client = client

    def experiment(self) -> Any:
        return self._client._maybe_experiment  # Ax has no public way to read it.

    def goal(self) -> tuple[str, str] | None:
        config = self.experiment().optimization_config
        if config is None:
            raise ValueError("the experiment of ax_client has no objective: call its configure_optimization first")
        if len(config.objective.metric_names) != 1:
            return None
        return config.objective.metric_names[0], "min" if config.objective.minimize else "max"

    def create(self, parameters: Sequence[Metrics], metric: str, mode: str, constraints: Metrics) -> None:
        self._client.configure_experiment(list(map(_config_of, parameters)), constraints["parameter_constraints"])
        self._client.configure_optimization(
            f"-{metric}" if mode == "min" else metric, constraints["outcome_constraints"]
        )
        if self.goal() != (metric, mode):
            raise ValueError(f"Ax reads the metric {metric!r} as a formula: use only letters, digits and underscores")

    def attach(self, proposal: Metrics) -> tuple[Metrics, int]:
        return proposal, self._client.attach_trial(proposal)

    def propose(self) -> tuple[Metrics, int] | None:
        return next(((values, index) for index, values in self._client.get_next_trials(max_trials=1).items()), None)

    def fail(self, index: int) -> None:
        self._client.mark_trial_failed(index)

    def complete(self, index: int, values: Metrics) -> None:
        self._client.complete_trial(index, values)


def _config_of(parameter: Any) -> Any:
    """Returns a parameter in the form that ``Client`` takes. A dict is in the form of ``AxClient``."""
    if not isinstance(parameter, dict):
        return parameter
    name, is_range = parameter["name"], parameter["type"] == "range"
    if unknown := sorted(parameter.keys() - (_RANGE_KEYS if is_range else _CHOICE_KEYS)):
        raise ValueError(f"{name}: Ax's Client has no option {unknown[0]!r}; pass one of ax.api.configs instead")
    values = list(parameter["bounds"] if is_range else parameter.get("values") or [parameter["value"]])
    kind = parameter.get("value_type") or ("float" if float in map(type, values) else type(values[0]).__name__)
    configs = ax("api.configs")
    if is_range:
        return configs.RangeParameterConfig(
            name, tuple(values), kind, scaling="log" if parameter.get("log_scale") else "linear"
        )
    return configs.ChoiceParameterConfig(name, values, kind, parameter.get("is_ordered"), parameter.get("dependents"))
