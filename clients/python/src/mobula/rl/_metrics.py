"""Collects the runners' reports of their episodes, and computes the results of an iteration."""

from __future__ import annotations

import math
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import asdict, dataclass, field
from statistics import fmean
from typing import Any, NamedTuple, TypeAlias

from mobula.rl._settings import check_choice
from mobula.rl._types import AgentID, PolicyID, ResultDict, State

Key: TypeAlias = str | tuple[str, ...]

_SUMMARIES: dict[str, Callable[[Any], Any]] = {"mean": fmean, "min": min, "max": max}
_REDUCTIONS: dict[str, Callable[[Any], Any]] = {
    **_SUMMARIES,
    "sum": sum,
    "lifetime_sum": sum,
    "item": lambda values: values[-1],
    "item_series": list,
}


class _Series(NamedTuple):
    reduce: str
    values: deque[object]
    clears: bool
    """Whether the values are dropped at the end of an iteration."""


class MetricsLogger:
    """Collects metrics from callbacks.

    Runners' metrics appear in the result under "env_runners", and the algorithm's at the top level.
    """

    def __init__(self) -> None:
        self._series: dict[tuple[str, ...], _Series] = {}

    def log_value(
        self, key: Key, value: object, *, reduce: str = "mean", window: int | None = None, clear_on_reduce: bool = False
    ) -> None:
        """Adds a value to a metric.

        Args:
            key: the metric's name in the result, or a tuple of names for nested dicts.
            value: the value to add.
            reduce: how the values are combined: "mean", which is the default, "min", "max" or "sum". "item" gives the
                last value, and "item_series" gives a list. "lifetime_sum" adds up the values of all iterations.
            window: the number of latest values that are combined. By default, those of the iteration are combined.
            clear_on_reduce: with True, the window has no values of earlier iterations. The default is False.
        """
        check_choice("reduce", reduce, *_REDUCTIONS)
        series = _Series(
            reduce, deque(maxlen=None if reduce == "lifetime_sum" else window), clear_on_reduce or window is None
        )
        self._series.setdefault(_path(key), series).values.append(value)

    def log_dict(
        self, values: Mapping[str, object], *, key: Key = (), reduce: str = "mean", window: int | None = None
    ) -> None:
        """Adds a value to each of several metrics below a key."""
        for name, value in values.items():
            self.log_value((*_path(key), name), value, reduce=reduce, window=window)

    def merge(self, other: MetricsLogger) -> None:
        """Adds the values of another logger."""
        for path, (reduce, values, clears) in other._series.items():
            self._series.setdefault(path, _Series(reduce, deque(maxlen=values.maxlen), clears)).values.extend(values)

    def reduce(self, result: ResultDict) -> None:
        """Writes the metrics into a result, and ends the iteration."""
        for path, (reduce, values, clears) in list(self._series.items()):
            place = result
            for name in path[:-1]:
                place = place.setdefault(name, {})
            reduced = place[path[-1]] = _REDUCTIONS[reduce](values)
            if reduce == "lifetime_sum":
                self._series[path] = _Series(reduce, deque([reduced]), clears)
            elif clears:
                del self._series[path]

    def get_state(self) -> State:
        """Returns the values that later results still depend on."""
        return {
            "series": {path: (reduce, values.copy(), clears) for path, (reduce, values, clears) in self._series.items()}
        }

    def set_state(self, state: State) -> None:
        """Replaces all values."""
        self._series = {
            path: _Series(reduce, values.copy(), clears) for path, (reduce, values, clears) in state["series"].items()
        }


def _path(key: Key) -> tuple[str, ...]:
    return (key,) if isinstance(key, str) else tuple(key)


@dataclass(frozen=True, slots=True)
class Outcome:
    """An episode that has ended."""

    length: int
    returns: dict[AgentID, float]
    policies: dict[AgentID, PolicyID]
    custom_metrics: dict[str, float]
    hist_data: dict[str, list[float]]

    @property
    def total(self) -> float:
        """The sum of the returns of all agents."""
        return sum(self.returns.values())

    def returns_by_policy(self) -> dict[PolicyID, list[float]]:
        """Returns the returns of the agents of each policy."""
        return _grouped(
            (self.policies[agent], value) for agent, value in self.returns.items() if agent in self.policies
        )


@dataclass(slots=True)
class Report:
    """The runners' activity since their last report."""

    steps: int = 0
    agent_steps: int = 0
    episodes: int = 0
    outcomes: list[Outcome] = field(default_factory=list)
    logged: MetricsLogger = field(default_factory=MetricsLogger)

    def merge(self, other: Report) -> None:
        """Adds another report to this one."""
        self.steps += other.steps
        self.agent_steps += other.agent_steps
        self.episodes += other.episodes
        self.outcomes += other.outcomes
        self.logged.merge(other.logged)


class MetricsAggregator:
    """Aggregates reports. If an iteration has fewer than ``window`` episodes, its returns include earlier episodes."""

    def __init__(
        self, window: int, steps: int = 0, agent_steps: int = 0, episodes: int = 0, logged: MetricsLogger | None = None
    ) -> None:
        self.steps = steps
        self.agent_steps = agent_steps
        self.episodes = episodes
        self._recent: deque[Outcome] = deque(maxlen=window)
        self._iteration = Report(logged=logged or MetricsLogger())

    def add(self, report: Report) -> None:
        """Counts a report."""
        self._iteration.merge(report)
        self._recent.extend(report.outcomes)
        self.steps += report.steps
        self.agent_steps += report.agent_steps
        self.episodes += report.episodes

    def get_state(self) -> State:
        """Returns the episodes and the logged values that later results still depend on."""
        return {"recent": [asdict(outcome) for outcome in self._recent], "logged": self._iteration.logged.get_state()}

    def set_state(self, state: State) -> None:
        """Replaces those episodes and values."""
        self._recent = deque((Outcome(**outcome) for outcome in state["recent"]), self._recent.maxlen)
        self._iteration.logged.set_state(state["logged"])

    def result(self) -> ResultDict:
        """Ends an iteration, and returns its metrics under the names of both generations of RLlib."""
        now, self._iteration = self._iteration, Report(logged=self._iteration.logged)
        outcomes = max(now.outcomes, list(self._recent), key=len)
        returns = [o.total for o in outcomes]
        lengths = [o.length for o in outcomes]
        by_agent = _grouped((str(agent), value) for o in outcomes for agent, value in o.returns.items())
        teams = [team for o in outcomes for team in o.returns_by_policy().items()]
        by_policy = _grouped((policy, value) for policy, values in teams for value in values)
        # The older "policy_reward" is what one agent earns. A module's return is what all its agents earn together.
        module_means = means({policy: sum(values)} for policy, values in teams)
        custom = _grouped(item for o in outcomes for item in o.custom_metrics.items())
        histograms = _grouped(
            (name, value) for o in outcomes for name, values in o.hist_data.items() for value in values
        )
        both: ResultDict = {
            **_summary("episode_reward", returns),
            **_summary("episode_len", lengths),
            **{
                f"policy_reward_{name}": {key: f(values) for key, values in by_policy.items()}
                for name, f in _SUMMARIES.items()
            },
            "custom_metrics": {
                key: value for name, values in custom.items() for key, value in _summary(name, values).items()
            },
            "hist_stats": {"episode_reward": returns, "episode_lengths": lengths, **histograms},
            "episodes_this_iter": now.episodes,
            "num_env_steps_sampled_lifetime": self.steps,
        }
        agent_means = {agent: fmean(values) for agent, values in by_agent.items()}
        runners = {
            **_summary("episode_return", returns),
            **both,
            **dict.fromkeys(("agent_episode_returns_mean", "agent_episode_return_mean"), agent_means),
            **dict.fromkeys(("module_episode_returns_mean", "module_episode_return_mean"), module_means),
            "num_env_steps_sampled": now.steps,
            "num_episodes": now.episodes,
            "num_episodes_lifetime": self.episodes,
        }
        now.logged.reduce(runners)
        return {
            "env_runners": runners,
            "sampler_results": _summary("episode_reward", returns) | _summary("episode_len", lengths),
            **both,
            "timesteps_this_iter": now.steps,
            "timesteps_total": self.steps,
            "num_env_steps_sampled": self.steps,
            "agent_timesteps_total": self.agent_steps,
            "episodes_total": self.episodes,
        }


def means(records: Iterable[Mapping[str, float]]) -> dict[str, float]:
    """Returns the mean of each metric."""
    return {
        name: fmean(values) for name, values in _grouped(item for record in records for item in record.items()).items()
    }


def _summary(name: str, values: list[float] | list[int]) -> dict[str, float]:
    return {f"{name}_{suffix}": f(values) if values else math.nan for suffix, f in _SUMMARIES.items()}


def _grouped(pairs: Iterable[tuple[str, float]]) -> dict[str, list[float]]:
    groups = defaultdict(list)
    for key, value in pairs:
        groups[key].append(value)
    return groups
