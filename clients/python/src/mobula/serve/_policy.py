"""Runs the custom autoscaling policy of a deployment, in the launcher of its application."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import math
import numbers
import time
from typing import Any, NamedTuple

from mobula.exceptions import RayError
from mobula.serve import _actors
from mobula.serve._autoscaling import aggregate
from mobula.serve._replica import resolved
from mobula.serve._specs import DeploymentSpec
from mobula.serve.config import AutoscalingConfig, AutoscalingContext

_STATS_TIMEOUT_S = 5


class Sample(NamedTuple):
    """One value of a metric of a replica."""

    timestamp: float
    value: float


class PolicyRunner:
    """A policy with its state, and the recent metrics of the replicas."""

    def __init__(self, spec: DeploymentSpec) -> None:
        assert spec.policy is not None
        self.policy = spec.policy
        function, kwargs = spec.policy.load()
        self._function: Any = function(**kwargs) if inspect.isclass(function) else functools.partial(function, **kwargs)
        self._state: dict[str, Any] = {}
        self._samples: dict[str, list[tuple[float, dict[str, float]]]] = {}  # by replica: the time and the metrics

    async def run(self, spec: DeploymentSpec, facts: dict[str, Any]) -> float:
        """Returns the number of replicas that the policy asks for.

        ``facts`` are the fields of the context that the controller knows.
        """
        config = spec.config.autoscaling_config
        now = time.time()
        assert config is not None
        self._samples = {replica: self._samples.get(replica, []) for replica in facts["running_replicas"]}
        await asyncio.gather(*(self._sample(replica, config, now) for replica in self._samples))
        raw: dict[str, dict[str, list[Sample]]] = {}
        for replica, samples in self._samples.items():
            for at, metrics in samples:
                for name, value in metrics.items():
                    raw.setdefault(name, {}).setdefault(replica, []).append(Sample(at, value))
        combined = {
            name: {r: aggregate([s.value for s in series], config) for r, series in by_replica.items()}
            for name, by_replica in raw.items()
        }
        names: dict[str, Any] = {"deployment_id": spec.key, "deployment_name": spec.name, "app_name": spec.app}
        context = AutoscalingContext(
            **names,
            **facts,
            aggregated_metrics=combined,
            raw_metrics=raw,
            policy_state=self._state,
            current_time=now,
            config=config,
        )
        result = await resolved(self._function(context))
        if not (
            isinstance(result, tuple)
            and len(result) == 2
            and isinstance(result[0], numbers.Real)
            and math.isfinite(result[0])
        ):
            raise TypeError(f"an autoscaling policy must return the number of replicas and its state, not {result!r}")
        self._state = result[1] or {}
        return float(result[0])

    async def _sample(self, replica: str, config: AutoscalingConfig, now: float) -> None:
        samples = self._samples[replica]
        if samples and now - samples[-1][0] < config.metrics_interval_s:
            return
        samples[:] = [sample for sample in samples if now - sample[0] <= config.look_back_period_s]
        with contextlib.suppress(RayError, TimeoutError):  # The policy runs without the metrics of this replica.
            if (
                actor := await asyncio.to_thread(_actors.find, _actors.REPLICA + replica, None, _STATS_TIMEOUT_S)
            ) is not None:
                samples.append((now, await asyncio.wait_for(actor.autoscaling_stats.remote(), _STATS_TIMEOUT_S)))
