"""Chooses the number of replicas. Nothing here reads a clock or calls an actor."""

from __future__ import annotations

import math
from collections import deque
from typing import NamedTuple

from mobula.serve._specs import DeploymentSpec
from mobula.serve.config import AutoscalingConfig

_ROUNDING = 1e-9
"""Keeps a steady load of exactly the target from asking for one more replica."""


class Bounds(NamedTuple):
    """The least, the initial and the greatest number of replicas."""

    least: int
    initial: int
    most: int

    def clamp(self, replicas: int) -> int:
        """Returns the nearest number within the bounds."""
        return min(max(replicas, self.least), self.most)


def bounds_of(spec: DeploymentSpec, capacity: float | None) -> Bounds:
    """Returns the bounds of a deployment at a target capacity in percent.

    Only a capacity of 0 reduces a positive number to 0.
    """
    scaling = spec.config.autoscaling_config
    initial = spec.initial_replicas
    numbers = (initial, initial, initial) if scaling is None else (scaling.min_replicas, initial, scaling.max_replicas)
    if capacity is None:
        return Bounds(*numbers)
    return Bounds(
        *(max(1, math.floor(number * capacity / 100 + 0.5)) if number and capacity else 0 for number in numbers)
    )


def aggregate(values: list[float], config: AutoscalingConfig) -> float:
    """Combines samples that were taken at equal intervals."""
    return {"max": max(values), "min": min(values), "mean": sum(values) / len(values)}[config.aggregation_function]


class Autoscaler:
    """Remembers the recent load of one deployment, and for how long it has asked for more or fewer replicas."""

    def __init__(self, now: float) -> None:
        self.load = 0.0  # combined over the look-back period
        self._periods: deque[tuple[float, float, float]] = deque()  # start, end and load
        self._latest = (now, 0.0)  # the time and the load of the last observation
        self._trend = 0
        self._trend_since = now

    def observe(self, config: AutoscalingConfig, load: float, now: float) -> None:
        """Records the number of running and waiting requests, which holds until the next observation."""
        since, before = self._latest
        self._latest = (now, load)
        if self._periods and self._periods[-1][2] == before:
            since = self._periods.pop()[0]
        self._periods.append((since, now, before))
        horizon = now - config.look_back_period_s
        while self._periods and self._periods[0][1] <= horizon:
            self._periods.popleft()
        spans = [(end - max(start, horizon), value) for start, end, value in self._periods if end > start]
        if not spans:
            self.load = load
        elif config.aggregation_function == "mean":
            self.load = sum(length * value for length, value in spans) / sum(length for length, _ in spans)
        else:
            self.load = aggregate([value for _, value in spans], config)

    def by_load(self, config: AutoscalingConfig) -> float:
        """Returns the number of replicas that the built-in policy asks for."""
        return self.load / config.get_target_ongoing_requests()

    def decide(self, config: AutoscalingConfig, bounds: Bounds, replicas: int, asked: float, now: float) -> int:
        """Returns the new number of replicas.

        It applies bounds, delays and factors to the number that a policy asks for.
        """
        if replicas == 0 and self._latest[1] > 0:
            return bounds.clamp(1)  # A waiting request starts the first replica without a delay.
        wanted = bounds.clamp(math.ceil(asked - _ROUNDING))
        if replicas == 1 and self._latest[1] > 0:
            wanted = max(wanted, bounds.clamp(1))
        trend = (wanted > replicas) - (wanted < replicas)
        if trend != self._trend:
            self._trend = trend
            self._trend_since = now
        if trend > 0:
            delay = config.upscale_delay_s
            factor = config.get_upscaling_factor()
        else:
            delay = config.downscale_delay_s
            factor = config.get_downscaling_factor()
            if replicas == 1 and config.downscale_to_zero_delay_s is not None:
                delay = config.downscale_to_zero_delay_s
        if trend == 0 or now - self._trend_since < delay:
            return replicas
        self._trend_since = now
        step = math.ceil(abs(wanted - replicas) * factor)
        return bounds.clamp(max(replicas + trend * step, 1 if replicas > 1 else 0))
