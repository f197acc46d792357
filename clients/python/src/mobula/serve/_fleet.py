"""The life of a replica as the controller sees it. The proxy says when each step is due."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import time
from typing import Any

import mobula
from mobula import ActorHandle
from mobula._calls.placement_group import PlacementGroup, placement_group, remove_placement_group
from mobula.exceptions import RayActorError, RayError, RayTaskError
from mobula.serve._replica import ServeReplica
from mobula.serve._specs import CALLS_MAX, DeploymentSpec
from mobula.serve.exceptions import RayServeException
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

_PLACED_POLL_S = 0.2
_PROCESS_START_S = 10
"""An actor that waits longer although the cluster has its resources free does not find them on one node."""
_UNHEALTHY_CHECKS = 3
"""Checks that must fail in a row."""
_CLEANUP_S = 5
"""What a replica has for its destructor beyond the time for its requests."""


class ServeLauncher:
    """Makes the replicas of an application. It belongs to the job that ran the application, so they have that job's modules and environment."""

    def __init__(self, controller: ActorHandle[Any]) -> None:
        self._class = mobula.ActorClass(ServeReplica, {"num_cpus": 1, "max_concurrency": CALLS_MAX})
        threading.Thread(target=_end_with, args=(controller, mobula.get_runtime_context().current_actor), daemon=True).start()

    def launch(self, spec: DeploymentSpec, replica_id: str, rank: int) -> tuple[ActorHandle[Any], PlacementGroup | None]:
        """Returns a new actor at once, with its placement group."""
        c = spec.config
        options = dict(c.ray_actor_options)
        group = None
        if c.placement_group_bundles:
            group = placement_group([dict(bundle) for bundle in c.placement_group_bundles], c.placement_group_strategy, lifetime="detached")
            options["scheduling_strategy"] = PlacementGroupSchedulingStrategy(group, 0, placement_group_capture_child_tasks=True)
        try:
            return self._class.options(**options).remote(spec, replica_id, rank), group
        except Exception:
            if group is not None:
                remove_placement_group(group)
            raise


def _end_with(controller: ActorHandle[Any], launcher: ActorHandle[Any]) -> None:
    with contextlib.suppress(RayError):
        while not mobula.get(controller.ended.remote()):
            pass
    with contextlib.suppress(RayError):  # the node may be what has ended
        mobula.kill(launcher)


def describe(error: BaseException) -> str:
    """Returns the text of an error, with the user's exception in its first line."""
    return f"{type(error.cause).__name__}: {error.cause}\n{error}" if isinstance(error, RayTaskError) else str(error)


class Member:
    """One replica."""

    def __init__(self, spec: DeploymentSpec, actor: ActorHandle[Any], group: PlacementGroup | None) -> None:
        self.spec = spec
        self.actor = actor
        self.crowded_since: float | None = None  # while it waits for resources
        self.built = False
        self._group = group
        self._enough_since = time.monotonic()  # the cluster as a whole has had its resources free
        self._checks_health = False
        self._placed = asyncio.gather(actor.__ray_ready__.remote(), return_exceptions=True)  # `build` meets the same error

    async def placed(self) -> bool:
        """Returns True when the actor has a process, and False now and then while it waits for resources."""
        while not (await asyncio.wait([self._placed], timeout=_PLACED_POLL_S))[0]:
            if await asyncio.to_thread(self._lacks_resources):
                self.crowded_since = self.crowded_since or time.monotonic()
                return False
            self.crowded_since = None
        self.crowded_since = None
        return True

    def _lacks_resources(self) -> bool:
        from mobula.util import state

        if self._group is not None:
            return not self._group.wait(0)
        free = mobula.available_resources()
        enough = all(free.get(name, 0) >= amount for name, amount in self.spec.demand().items())
        if not enough:
            self._enough_since = time.monotonic()
        waited = time.monotonic() - self._enough_since
        if enough and waited < _PROCESS_START_S:
            return False
        creation = state.get_task(self.actor._actor_id.hex())
        if creation is None or creation.state != "PENDING_NODE_ASSIGNMENT":
            return False
        if waited > 2 * _PROCESS_START_S:  # the next attempt is placed anew
            raise RayServeException(f"no single node that it may run on has {dict(self.spec.demand())} free")
        return True

    async def build(self) -> str:
        """Runs the user's constructor, and returns why it failed, or an empty text."""
        try:
            spec = self.spec
            self._checks_health = await self.actor.build.remote(spec)
            self.built = True
            if spec is not self.spec:
                await self.configure(self.spec)
        except RayError as e:
            return describe(e)
        return ""

    async def configure(self, spec: DeploymentSpec) -> None:
        """Gives the replica other options of the same version."""
        self.spec = spec
        if self.built:
            await self.actor.configure.remote(spec)

    async def watch(self) -> None:
        """Returns when the replica is dead or unhealthy, and has said so."""
        failures: list[str] = []
        while len(failures) < _UNHEALTHY_CHECKS:
            c = self.spec.config
            try:
                async with asyncio.timeout(c.health_check_period_s + c.health_check_timeout_s if self._checks_health else None):
                    await self.actor.check_health.remote(c.health_check_period_s)
                failures.clear()
            except (RayError, TimeoutError) as e:
                if isinstance(e, RayActorError) and not isinstance(e, RayTaskError):
                    failures.append(e.error.message if e.error else str(e))
                    break
                failures.append(describe(e) or f"check_health took more than {c.health_check_timeout_s:g} s")
        print(f"A replica of {self.spec.key} is being replaced: {failures[-1]}", file=sys.stderr, flush=True)

    async def stop(self, grace_s: float) -> None:
        """Lets the replica finish its calls and clean up, and ends it."""
        try:
            if self.built:
                with contextlib.suppress(RayError, TimeoutError):  # the call ends with the actor
                    await asyncio.wait_for(self.actor.stop.remote(grace_s), grace_s + _CLEANUP_S)
        finally:
            mobula.kill(self.actor)
            if self._group is not None:
                remove_placement_group(self._group)
