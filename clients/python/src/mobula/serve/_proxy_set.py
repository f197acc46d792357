"""The controller's side of the proxies.

It starts and stops their actors, sends them plans, and collects their reports.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import os
import secrets
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from mobula import ActorHandle
from mobula.serve import _actors, _applications, _drains
from mobula.serve._controller_state import Phase, State
from mobula.serve._failures import FAILURES
from mobula.serve._placement import Node, proxy_nodes
from mobula.serve._proxy import Report, ServeProxy, nanoseconds
from mobula.serve._replica_set import DRAINING_POLL_S, own_node_drains, spawn
from mobula.serve._specs import CALLS_MAX, Table
from mobula.serve.config import ProxyLocation

_QUEUED_MAX = 10_000  # limits.md: serveQueue
"""HTTP requests that may wait for a deployment without ``max_queued_requests``."""
_DRAIN_S = 5
"""How long the proxy of a draining node fails its health check before it closes its port, so that a load balancer can
notice.
"""
_ACKNOWLEDGE_S = 30
"""How long the controller waits for a proxy to apply a plan."""
_RETRY_S = 1


@dataclass
class _Proxy:
    name: str
    adopted: bool  # whether an earlier controller has created its actor
    report: Report = field(default_factory=Report)
    draining_since: float | None = None
    finishing_since: float | None = None  # when it was told to close its port
    due: asyncio.Event = field(default_factory=asyncio.Event)  # set when it needs a new plan or must stop
    stopping: bool = False
    task: asyncio.Task[None] | None = None


class ProxySet:
    """Runs one task for each proxy in the state."""

    def __init__(self, state: State, nodes: Mapping[str, Node], changed: Callable[[], None]) -> None:
        self.serial = state.epoch << 32  # of the current plan; it exceeds the serials of earlier controllers
        self._state = state
        self._nodes = nodes
        self._changed = changed
        self._proxies = {node: _Proxy(name, adopted=True) for node, name in state.proxies.items()}
        self._plan: dict[str, object] = {}
        self._preferred: dict[str, str] = {}  # the node whose proxy prefers a replica, by the replica's id
        self._prefers_near = os.environ.get("RAY_SERVE_PROXY_PREFER_LOCAL_NODE_ROUTING", "1") == "1"
        self._published_at = time.monotonic()
        self._errors: dict[str, str] = {}  # the last printed error, by node

    def decide(self, now: float) -> None:
        """Adds the missing proxies to the state, and marks those that must stop."""
        state = self._state
        wanted = (
            []
            if state.closing and not state.apps
            else proxy_nodes(state.settings, self._nodes, {r.node for r in state.replicas.values()})
        )
        if wanted and wanted[0] != state.settings.node:
            state.settings = dataclasses.replace(state.settings, node=wanted[0])
        # The first proxy gets the port if several nodes share a machine.
        for node in wanted if state.started else wanted[:1]:
            if node not in self._proxies:
                name = state.proxies[node] = _actors.PROXY + secrets.token_hex(4)
                self._proxies[node] = _Proxy(name, adopted=False)
        for node, proxy in self._proxies.items():
            if proxy.stopping:
                continue
            if node in wanted and proxy.finishing_since is None:
                if proxy.draining_since is not None:  # Its node has a replica again.
                    proxy.draining_since = None
                    proxy.due.set()
            elif node not in self._nodes or state.closing or self._retire(self._nodes[node], proxy, now):
                proxy.stopping = True
                proxy.due.set()

    def _retire(self, node: Node, proxy: _Proxy, now: float) -> bool:
        """Takes the next step with a proxy that is no longer wanted, and reports whether it must stop now.

        It first fails its health check, then closes its port, and then finishes its requests.
        """
        if proxy.draining_since is None:
            proxy.draining_since = now
            proxy.due.set()
        if proxy.finishing_since is None:
            is_needed = self._state.settings.http.location != ProxyLocation.EveryNode and any(
                r.node == node.id and r.phase != Phase.STOPPING for r in self._state.replicas.values()
            )
            if now - proxy.draining_since < _DRAIN_S or is_needed:
                return False
            proxy.finishing_since = now
            proxy.due.set()
        return proxy.report.finished or not _drains.has_time(node, now - proxy.finishing_since)

    def act(self, tables: Mapping[str, Table]) -> None:
        """Starts the new proxies, and publishes a new plan if the tables or the routes have changed."""
        deployments = {
            key: {
                "Assigned": table.replicas,
                "Replicas": deployment.target,
                "Lost": deployment.lost,
                "Failure": table.failure,
                "MaxOngoing": table.max_ongoing,
                "MaxQueued": _QUEUED_MAX if table.max_queued == -1 else table.max_queued,
                "Drain": nanoseconds(deployment.spec.config.graceful_shutdown_timeout_s),
                "Metered": deployment.spec.config.autoscaling_config is not None,
            }
            for key, table in tables.items()
            if (deployment := self._state.deployments.get(key)) is not None
        }
        plan: dict[str, object] = {"Deployments": deployments, "Routes": _applications.routes(self._state)}
        preferred = {replica: node for table in tables.values() for replica, node in table.preferred_nodes().items()}
        if is_new := (plan, preferred) != (self._plan, self._preferred):
            self._plan, self._preferred = plan, preferred
            self._published_at = time.monotonic()
            self.serial += 1
        for node, proxy in self._proxies.items():
            if is_new:
                proxy.due.set()
            if proxy.task is None:
                proxy.task = spawn(self._run(node, proxy))

    def has_applied(self, serial: int) -> bool:
        """Reports whether all working proxies have applied a plan.

        A proxy that does not answer is not waited for indefinitely.
        """
        applied = all(
            proxy.report.serial >= serial or proxy.report.error or proxy.report.finished
            for proxy in self._proxies.values()
        )
        return applied or time.monotonic() - self._published_at > _ACKNOWLEDGE_S

    def holds(self, replica_id: str) -> bool:
        """Reports whether a proxy still uses a replica."""
        return any(replica_id in proxy.report.held for proxy in self._proxies.values())

    def reports(self) -> dict[str, Report]:
        """Returns the last reports by node, that of the first proxy first."""
        return {
            node: self._proxies[node].report
            for node in sorted(self._proxies, key=lambda node: node != self._state.settings.node)
        }

    def statuses(self) -> dict[str, str]:
        """Returns the statuses by node."""
        return {
            node: "DRAINING"
            if p.draining_since
            else "UNHEALTHY"
            if p.report.error
            else "HEALTHY"
            if p.report.serial
            else "STARTING"
            for node, p in self._proxies.items()
        }

    async def _run(self, node: str, proxy: _Proxy) -> None:
        """Serves one actor until it dies or must stop.

        `decide` then creates another one if the node still needs a proxy.
        """
        try:
            if not proxy.adopted:
                await _actors.create_on(
                    node, ServeProxy, proxy.name, {"max_concurrency": CALLS_MAX}, self._state.settings
                )
            if (actor := await self._find(node, proxy)) is not None:
                polling = spawn(self._poll(node, proxy, actor))
                try:
                    await self._send_plans(node, proxy, actor)
                finally:
                    polling.cancel()
        except FAILURES as e:
            self._note_report(node, proxy, Report(error=f"Serve's proxy has failed: {e}"))
            await asyncio.sleep(0 if proxy.stopping else _RETRY_S)
        if node in self._nodes:
            await asyncio.to_thread(_actors.kill, proxy.name)
        del self._proxies[node], self._state.proxies[node]
        self._changed()

    async def _find(self, node: str, proxy: _Proxy) -> ActorHandle[Any] | None:
        while node in self._nodes:
            with contextlib.suppress(*FAILURES):  # A control plane without a leader says nothing about the proxy.
                return await asyncio.to_thread(_actors.find, proxy.name, None, 5)
            await asyncio.sleep(_RETRY_S)
        return None

    async def _send_plans(self, node: str, proxy: _Proxy, actor: ActorHandle[Any]) -> None:
        while not proxy.stopping:
            proxy.due.clear()
            near = [replica for replica, at in self._preferred.items() if at == node and self._prefers_near]
            own = {"Serial": self.serial, "Draining": proxy.draining_since is not None, "Near": near}
            await actor.apply.remote(json.dumps(self._plan | own).encode())
            if proxy.finishing_since is not None:
                if not hasattr(actor, "finish"):  # An earlier version lacks it.
                    break
                await actor.finish.remote()
            await proxy.due.wait()
        await actor.stop.remote()

    async def _poll(self, node: str, proxy: _Proxy, actor: ActorHandle[Any]) -> None:
        try:
            while True:
                if draining := own_node_drains(self._nodes):
                    await asyncio.sleep(DRAINING_POLL_S)
                self._note_report(node, proxy, await actor.poll.remote(None if draining else proxy.report))
        except FAILURES:
            proxy.due.set()  # The next call fails too, and reports the error.

    def _note_report(self, node: str, proxy: _Proxy, report: Report) -> None:
        proxy.report = report
        if report.finishing and proxy.finishing_since is None:  # An earlier controller has told it.
            proxy.finishing_since = time.monotonic()
        if report.error and self._state.started and not proxy.stopping and self._errors.get(node) != report.error:
            print(
                f"Node {node} does not serve HTTP, and Serve keeps trying. {report.error}", file=sys.stderr, flush=True
            )
        self._errors[node] = report.error
        self._changed()
