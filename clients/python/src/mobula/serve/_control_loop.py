"""The loop of the controller. Each round decides, stores the state in the control plane, and only then acts."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import sys
import time
import traceback
from collections.abc import Callable, Collection, Mapping

from mobula._library_api.capacity import Capacity, Machine, NodeGroup, is_removable, node_groups
from mobula._library_api.listings import drain_limits, live_nodes
from mobula._library_api.node_demand import Need, NodeDemand, launch_failure
from mobula._library_api.status.traffic import History
from mobula.serve import _actors, _applications, _ray_metrics, _store
from mobula.serve._controller_state import Deployment, Phase, State, decode, encode, snapshot
from mobula.serve._failures import FAILURES
from mobula.serve._growth import need_of
from mobula.serve._placement import Node
from mobula.serve._proxy_set import ProxySet
from mobula.serve._reconcile import Decision, reconcile
from mobula.serve._replica_set import ReplicaSet, spawn
from mobula.serve._scaling import Scaling
from mobula.serve._specs import AppSpec, Table, new_replica_id
from mobula.serve._status import status_publisher
from mobula.serve.exceptions import RayServeException

_ROUND_S = 0.1
"""The longest time between two rounds."""
_NODES_EVERY_S = 1
_SWEEP_EVERY_S = 10
_LAUNCHER_UNUSED_S = 3600
"""How long an unknown launcher may live.

It may be installing packages for an application that has not been submitted yet.
"""
_FAILURE_GRACE_S = 5
"""How long requests still wait at a failed deployment, so that a rollback can serve them."""


def list_nodes(groups: Mapping[str, NodeGroup]) -> dict[str, Node]:
    """Returns the live nodes by their ids."""
    return {
        n.id: Node(n.id, n.total, n.free, n.labels, n.is_head, n.is_draining, is_removable(n.labels, groups))
        for n in live_nodes()
    }


def _read_cluster(used: Collection[str]) -> tuple[dict[str, Node], Capacity]:
    """Returns the live nodes. Those in ``used`` have the limits of their drains."""
    nodes = list_nodes(groups := node_groups())
    if draining := [node for node in nodes.values() if node.draining and node.id in used]:
        with contextlib.suppress(*FAILURES):  # The next round asks again.
            limits = drain_limits()
            nodes |= {n.id: dataclasses.replace(n, drain_left_s=limits[n.id]) for n in draining if n.id in limits}
    return nodes, Capacity([Machine(node.total, node.labels) for node in nodes.values() if not node.draining], groups)


class ControlLoop:
    """Brings the actors in line with the state, until Serve has shut down. All its methods run in one event loop."""

    def __init__(self, state: State) -> None:
        state.epoch += 1
        self.state = state
        self.nodes, self.capacity = _read_cluster(self._used_nodes())  # the nodes are updated in place
        self.needs: dict[str, Need] = {}  # of the replicas that lack resources, by deployment key
        self._demand = NodeDemand(key="serve")
        self.tables: dict[str, Table] = {}  # by deployment key; they reflect the stored state
        self.rounds = 0  # how many have finished
        self.ended = False
        self._due = asyncio.Event()
        self._round_finished = asyncio.Event()
        self.scaling = Scaling(state)
        self.traffic = History(time.time())
        self.ray_metrics = _ray_metrics.RayMetrics(state, time.time()) if _ray_metrics.is_enabled() else None
        self.proxies = ProxySet(state, self.nodes, self.wake)
        self._replicas = ReplicaSet(state, self.nodes, self.wake, self.published, self._released)
        self._stored = b""
        self._snapshot: list[object] = []  # of the stored state
        # these are deleted once the stored state does not use them
        self._launchers = state.launchers()
        self._values = state.stored_values()
        self._tasks = [spawn(self._run()), spawn(self._watch_nodes()), spawn(self._sweep())]

    def wake(self) -> None:
        """Starts a round soon."""
        self._due.set()

    def take_over(self, spec: AppSpec) -> None:
        """Takes over the launcher and the stored values of a submitted application.

        It does so whether or not the application is accepted.
        """
        self._launchers.add(spec.launcher)
        self._values.update(value for deployment in spec.deployments for value in deployment.stored_values())

    async def until(self, condition: Callable[[], object]) -> None:
        """Waits for a round after which a condition is true. Raises RayServeException if Serve shuts down first."""
        while not condition():
            if self.ended:
                raise RayServeException("Serve was shut down")
            await self._round_finished.wait()

    async def published(self) -> None:
        """Returns when the current state is stored and the proxies have applied it."""
        wanted = self.rounds + 2  # A round that is under way may have missed the last change.
        while self.rounds < wanted:
            self.wake()
            await self.until(lambda seen=self.rounds: self.rounds > seen)  # type: ignore[misc]
        serial = self.proxies.serial
        await self.until(lambda: self.proxies.has_applied(serial))

    async def refresh_nodes(self) -> None:
        """Reads the nodes. If the control plane does not answer, the last list stays."""
        with contextlib.suppress(*FAILURES):
            nodes, self.capacity = await asyncio.to_thread(_read_cluster, self._used_nodes())
            self.nodes.update(nodes)
            for node in self.nodes.keys() - nodes.keys():
                del self.nodes[node]

    def _used_nodes(self) -> set[str]:
        return {*self.state.proxies, *(replica.node for replica in self.state.replicas.values())}

    async def _released(self, replica_id: str) -> None:
        await self.published()
        await self.until(lambda: not self.proxies.holds(replica_id))

    async def _run(self) -> None:
        status = status_publisher(self.state, self.nodes, self.traffic, self._replicas.actor_id)
        while not self.ended:
            status.poll()
            if self.ray_metrics is not None:
                self.ray_metrics.update(time.time())
            self._due.clear()
            try:
                await self._round()
            except FAILURES as e:
                print(f"Serve's controller cannot store its state, and keeps trying: {e}", file=sys.stderr, flush=True)
                await asyncio.sleep(1)
                continue
            except Exception:  # The next controller starts from the stored state.
                traceback.print_exc()
                await asyncio.sleep(1)
                os._exit(1)
            self.rounds += 1
            self._round_finished.set()
            self._round_finished = asyncio.Event()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._due.wait(), _ROUND_S)
        status.finish()
        for task in self._tasks[1:]:
            task.cancel()

    async def _round(self) -> None:
        state = self.state
        now = time.monotonic()
        had_needs, self.needs = bool(self.needs), {}
        self._decide(now)
        if self.needs or had_needs:  # A pending placement group is demand already.
            unsubmitted = [
                need
                for key, need in self.needs.items()
                if not state.deployments[key].spec.config.placement_group_bundles
            ]
            await asyncio.to_thread(self._demand.state, unsubmitted, self.capacity)
        launchers = self._launchers - state.launchers()
        values = self._values - state.stored_values()
        if (current := snapshot(state)) != self._snapshot:
            data = encode(state)
            await asyncio.to_thread(self._store, data)
            self._stored = data
            self._snapshot = current
            self.wake()  # One step often allows the next.
        self._launchers, self._values = self._launchers - launchers, self._values - values
        self.tables = {key: self._table(key, now) for key in state.deployments}
        self.proxies.act(self.tables)
        self._replicas.act()
        for launcher in launchers:
            await asyncio.to_thread(_actors.kill, launcher)
        for value in values:
            await asyncio.to_thread(value.delete)
        if state.closing and not (state.apps or state.replicas or state.proxies):
            for name in await asyncio.to_thread(_actors.names):
                await asyncio.to_thread(_actors.kill, name)
            await asyncio.to_thread(_store.erase)
            self.ended = True

    def _decide(self, now: float) -> None:
        state = self.state
        self.scaling.decide((report.loads for report in self.proxies.reports().values()), now)
        for app in list(state.apps.values()):
            _applications.advance(state, app, self.nodes, now)
        for replica in state.replicas.values():
            if replica.key not in state.deployments:
                replica.phase = Phase.STOPPING
        for deployment in state.deployments.values():
            decision = self._reconcile(deployment, now)
            for replica in decision.stop:
                replica.phase = Phase.STOPPING
                replica.grace_s = deployment.spec.config.graceful_shutdown_timeout_s
            for replica in decision.start:
                replica.id = new_replica_id(replica.key)
                replica.launcher = deployment.launcher if deployment.spec.config.placement_group_bundles else ""
                state.replicas[replica.id] = replica
        self.proxies.decide(now)

    def _reconcile(self, deployment: Deployment, now: float) -> Decision:
        """Decides about the replicas of a deployment, and notes what they wait for."""
        replicas = list(self.state.replicas.values())
        candidates = list[Machine]()
        decision = reconcile(deployment, replicas, self.nodes, now)
        if decision.crowded and self.capacity.groups:
            need = self.needs[deployment.spec.key] = need_of(
                deployment.spec, decision.lacking, self.nodes, self.capacity
            )
            if candidates := need.candidates(self.capacity):
                decision = reconcile(deployment, replicas, self.nodes, now, may_grow=True)
        deployment.lacks_nodes = (
            decision.crowded and not candidates and _applications.lacks_nodes(self.state, deployment, self.nodes)
        )
        if deployment.lacks_nodes:
            decision = reconcile(deployment, replicas, self.nodes, now, may_grow=True)
        is_crowded = decision.crowded and not candidates and not deployment.lacks_nodes
        deployment.crowded_since = (deployment.crowded_since or now) if is_crowded else None
        deployment.growing_since = (deployment.growing_since or now) if candidates and not decision.start else None
        deployment.launch_failure = launch_failure(candidates)
        return decision

    def _store(self, data: bytes) -> None:
        before, version = _store.read(_store.STATE)
        if before and before != self._stored and decode(before).epoch > self.state.epoch:
            os._exit(1)  # Another controller has taken over, because this node was declared dead.
        _store.replace(_store.STATE, data, version)

    def _table(self, key: str, now: float) -> Table:
        deployment = self.state.deployments[key]
        running = {
            replica.id: replica.node for replica in self.state.replicas_of(key) if replica.phase == Phase.RUNNING
        }
        hopeless = not running and deployment.target > 0 and now - deployment.failing_since >= _FAILURE_GRACE_S
        failure = (
            "the target capacity is 0" if self.state.target_capacity == 0 else deployment.failure if hopeless else ""
        )
        config = deployment.spec.config
        return Table(
            tuple(running),
            config.max_ongoing_requests,
            config.max_queued_requests,
            failure,
            nodes=tuple(running.values()),
            on_trial=deployment.trial is not None and self.state.apps[deployment.spec.app].proven is not None,
        )

    def close(self) -> None:
        """Starts to shut Serve down."""
        self.state.closing = True
        self.state.endpoints.clear()
        for name in self.state.apps:
            _applications.delete(self.state, name)
        self.wake()

    async def check_owner(self) -> None:
        """Starts to shut Serve down if it is not detached and its program has exited."""
        with contextlib.suppress(*FAILURES):
            if not self.state.settings.detached and await asyncio.to_thread(_actors.find, _actors.OWNER) is None:
                self.close()

    async def _watch_nodes(self) -> None:
        while True:
            await asyncio.sleep(_NODES_EVERY_S)
            await self.refresh_nodes()
            await self.check_owner()

    async def _sweep(self) -> None:
        """Kills the actors that the state does not know.

        A start that was cancelled, or a program that was killed, can leave one behind.
        """
        unknown_since: dict[str, float] = {}
        while True:
            await asyncio.sleep(_SWEEP_EVERY_S)
            with contextlib.suppress(*FAILURES):
                names = await asyncio.to_thread(_actors.names)
                now = time.monotonic()
                state = self.state
                known = {
                    *state.launchers(),
                    *state.proxies.values(),
                    *(_actors.REPLICA + replica for replica in state.replicas),
                }
                unknown_since = {name: unknown_since.get(name, now) for name in names if name not in known}
                for name, since in unknown_since.items():
                    if not name.startswith(_actors.LAUNCHER) or now - since > _LAUNCHER_UNUSED_S:
                        await asyncio.to_thread(_actors.kill, name)
