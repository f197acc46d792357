"""The controller's side of autoscaling.

It collects the load from handles and proxies, asks the policies, and sets the targets.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from mobula.serve._autoscaling import Autoscaler, Bounds, bounds_of
from mobula.serve._controller_state import Deployment, Phase, State
from mobula.serve._failures import FAILURES, describe
from mobula.serve._replica_set import find_launcher, spawn

_LOAD_COUNTS_S = 2
"""How long a router's load still counts after its last report."""
_POLICY_EVERY_S = 0.25
_POLICY_TIMEOUT_S = 30


@dataclass
class _Scaled:
    autoscaler: Autoscaler
    # by id: the time of its report and its load
    routers: dict[str, tuple[float, list[float]]] = field(default_factory=dict)
    queued: float = 0
    ongoing: float = 0
    asked: float | None = None  # the last decision of a custom policy
    policy: asyncio.Task[None] | None = None
    scaled_up_at: float | None = None
    scaled_down_at: float | None = None


class Scaling:
    """The autoscalers of all deployments.

    A load is a list of two numbers: the running and waiting requests, and the waiting ones.
    """

    def __init__(self, state: State) -> None:
        self._state = state
        self._scaled: dict[str, _Scaled] = {}  # by deployment key

    def note_load(self, key: str, router: str, load: list[float]) -> None:
        """Records the load of one process's handles."""
        if key in self._scaled:
            self._scaled[key].routers[router] = (time.monotonic(), load)

    def decide(self, proxy_loads: Iterable[Mapping[str, list[float]]], now: float) -> None:
        """Sets the number of replicas of each deployment."""
        proxy_loads = list(proxy_loads)
        before = self._scaled
        self._scaled = {}
        for key, deployment in self._state.deployments.items():
            bounds = bounds_of(deployment.spec, self._state.target_capacity)
            config = deployment.spec.config.autoscaling_config
            deployment.target = bounds.clamp(deployment.target)
            if config is None:
                continue
            scaled = self._scaled[key] = before.get(key) or _Scaled(Autoscaler(now))
            scaled.routers = {
                router: report for router, report in scaled.routers.items() if now - report[0] < _LOAD_COUNTS_S
            }
            loads = [
                *(load for _, load in scaled.routers.values()),
                *(loads[key] for loads in proxy_loads if key in loads),
            ]
            scaled.ongoing, scaled.queued = sum(load[0] for load in loads), sum(load[1] for load in loads)
            scaled.autoscaler.observe(config, scaled.ongoing, now)
            asked = scaled.autoscaler.by_load(config)
            if deployment.spec.policy is not None:
                asked = deployment.target if scaled.asked is None else scaled.asked
                if scaled.policy is None or scaled.policy.done():
                    scaled.policy = spawn(self._run_policy(key, scaled))
            _set_target(deployment, scaled, scaled.autoscaler.decide(config, bounds, deployment.target, asked, now))

    async def _run_policy(self, key: str, scaled: _Scaled) -> None:
        """Asks a custom policy for as long as the deployment has one.

        While the policy fails, the number of replicas stays.
        """
        printed = ""
        while (
            self._scaled.get(key) is scaled
            and (deployment := self._state.deployments.get(key))
            and deployment.spec.policy
        ):
            try:
                launcher = await find_launcher(deployment.launcher)
                while self._scaled.get(key) is scaled and self._state.deployments.get(key) is deployment:
                    facts = self._facts(deployment, scaled, bounds_of(deployment.spec, self._state.target_capacity))
                    scaled.asked = await asyncio.wait_for(
                        launcher.run_policy.remote(deployment.spec, facts), _POLICY_TIMEOUT_S
                    )
                    await asyncio.sleep(_POLICY_EVERY_S)
            except FAILURES as e:
                reason = describe(e) or f"it took more than {_POLICY_TIMEOUT_S} s"
                if reason != printed and self._state.deployments.get(key) is deployment:
                    print(
                        f"The autoscaling policy of {key} has failed: {(printed := reason)}",
                        file=sys.stderr,
                        flush=True,
                    )
            scaled.asked = None
            await asyncio.sleep(_POLICY_EVERY_S)

    def _facts(self, deployment: Deployment, scaled: _Scaled, bounds: Bounds) -> dict[str, Any]:
        running = [
            replica.id for replica in self._state.replicas_of(deployment.spec.key) if replica.phase == Phase.RUNNING
        ]
        return {
            "current_num_replicas": len(running),
            "target_num_replicas": deployment.target,
            "running_replicas": running,
            "total_num_requests": scaled.autoscaler.load,
            "total_queued_requests": scaled.queued,
            "total_running_requests": max(0, scaled.ongoing - scaled.queued),
            "capacity_adjusted_min_replicas": bounds.least,
            "capacity_adjusted_max_replicas": bounds.most,
            "last_scale_up_time": scaled.scaled_up_at,
            "last_scale_down_time": scaled.scaled_down_at,
        }


def _set_target(deployment: Deployment, scaled: _Scaled, target: int) -> None:
    if target > deployment.target:
        scaled.scaled_up_at = time.time()
    elif target < deployment.target:
        scaled.scaled_down_at = time.time()
    if deployment.target == 0 < target:
        deployment.failures = 0
        deployment.failure = ""
    deployment.target = target
