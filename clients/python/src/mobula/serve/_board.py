"""The controller's half of its talk with the proxy and with handles: what there shall be, and what there is."""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from mobula import ActorHandle
from mobula.serve._fleet import Member
from mobula.serve._proxy import State, pool_config
from mobula.serve._specs import DeploymentSpec, Table
from mobula.serve.exceptions import RayServeException

_FOLLOW_S = 30
"""How long a handle's question is held back when nothing changes."""
_LOAD_EVERY_S = 0.25
_LOAD_COUNTS_S = 2
"""How long the load of a handle counts that reports no more."""


@dataclass
class Wanted:
    """A deployment that there shall be."""

    spec: DeploymentSpec
    launcher: ActorHandle[Any]
    loads: dict[str, tuple[float, asyncio.TimerHandle]] = field(default_factory=dict)  # by router, with what makes it lapse


class Board:
    """The base of the controller. Its public methods are for the proxy (serve/serve.go), but `follow`, which is for routers."""

    def __init__(self) -> None:
        self._wanted: dict[str, Wanted] = {}  # by key, as are the states
        self._states: dict[str, State] = {}
        self._members: dict[str, Member] = {}  # by id
        self._serial = 1  # of the plan
        self._applied = 0  # the serial of the plan that the states follow
        self._end: str | None = None  # why Serve has ended
        self._news = asyncio.Event()

    def _routes(self) -> dict[str, object]:
        raise NotImplementedError

    def _notify(self) -> None:
        self._news.set()
        self._news = asyncio.Event()

    async def _until(self, condition: Callable[[], object]) -> None:
        """Waits for a condition of the fields. Raises RayServeException when Serve ends first."""
        while self._end is None:
            if condition():
                return
            await self._news.wait()
        raise RayServeException(self._end)

    def _replan(self) -> None:
        self._serial += 1
        self._notify()

    async def _publish(self) -> None:
        """Returns when the proxy follows what is wanted now."""
        self._replan()
        serial = self._serial
        await self._until(lambda: self._applied >= serial)

    async def _start_over(self) -> None:
        """Stops the replicas of a proxy that has ended: the next one starts its own."""
        if self._applied:
            print("Serve's proxy has ended. It is started again, with new replicas.", file=sys.stderr, flush=True)
        self._states, self._applied = {}, 0
        self._notify()
        await asyncio.gather(*(self.stop(replica_id, m.spec.config.graceful_shutdown_timeout_s) for replica_id, m in self._members.items()))

    async def plan(self, serial: int) -> bytes:
        """Returns the plan when it is newer than that."""
        await self._until(lambda: self._serial > serial)
        deployments = {key: {**pool_config(w.spec), "Load": sum(load for load, _ in w.loads.values())} for key, w in self._wanted.items()}
        return json.dumps({"Serial": self._serial, "Deployments": deployments, "Routes": self._routes()}).encode()

    def report(self, serial: int, states: bytes) -> None:
        """Takes note of what the proxy has made of a plan."""
        self._applied, self._states = serial, {key: State(**state) for key, state in json.loads(states).items()}
        self._notify()

    async def create(self, replica_id: str, key: str, version: str, rank: int) -> ActorHandle[Any]:
        """Makes the actor of a replica."""
        wanted = self._wanted.get(key)
        if wanted is None or wanted.spec.version != version:
            raise RayServeException(f"this version of {key} is no longer wanted")
        actor, group = await wanted.launcher.launch.remote(wanted.spec, replica_id, rank)
        latest = self._wanted.get(key, wanted).spec
        member = self._members[replica_id] = Member(latest if latest.version == version else wanted.spec, actor, group)
        return member.actor

    async def placed(self, replica_id: str) -> bool:
        """See `Member.placed`."""
        placed = await self._members[replica_id].placed()
        self._notify()
        return placed

    async def build(self, replica_id: str) -> str:
        """See `Member.build`."""
        return await self._members[replica_id].build()

    async def watch(self, replica_id: str) -> None:
        """See `Member.watch`."""
        await self._members[replica_id].watch()

    async def stop(self, replica_id: str, grace_s: float) -> None:
        """See `Member.stop`."""
        if (member := self._members.pop(replica_id, None)) is not None:
            self._notify()
            await member.stop(grace_s)

    async def follow(self, key: str, known: Table | None, router: str, load: float) -> Table | bool:
        """Returns the table of a deployment when it is not the known one; False when it is gone, True when the router shall ask again."""
        wanted = self._wanted.get(key)
        patience: float = _FOLLOW_S
        if wanted is not None and wanted.spec.config.autoscaling_config is not None:
            patience = min(_LOAD_EVERY_S, wanted.spec.config.autoscaling_config.metrics_interval_s)
            self._note_load(wanted, router, load)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(patience):
                await self._until(lambda: wanted is None or self._wanted.get(key) is not wanted or self._table(key) != known)
        table = self._table(key)
        return table is not None and (table == known or table)

    def _table(self, key: str) -> Table | None:
        if key not in self._wanted:
            return None
        config, state = self._wanted[key].spec.config, self._states.get(key, State())
        replicas = tuple(self._members[replica_id].actor for replica_id in state.running if replica_id in self._members)
        return Table(replicas, config.max_ongoing_requests, config.max_queued_requests, state.failure if state.refuses else "")

    def _note_load(self, wanted: Wanted, router: str, load: float) -> None:
        before, lapse = wanted.loads.pop(router, (0, None))
        if lapse is not None:
            lapse.cancel()
        if load:
            wanted.loads[router] = (load, asyncio.get_running_loop().call_later(_LOAD_COUNTS_S, self._note_load, wanted, router, 0))
        if load != before:
            self._replan()

    def _crowded_for(self, key: str) -> float:
        """Returns for how many seconds a replica of a deployment has waited for resources; 0 when none does."""
        now = time.monotonic()
        return max((now - m.crowded_since for m in self._members.values() if m.crowded_since and m.spec.key == key), default=0)
