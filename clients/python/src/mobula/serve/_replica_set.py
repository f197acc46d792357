"""Creates, checks and stops the actors of replicas. `_reconcile` decides when each step happens."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import sys
import time
from collections.abc import Callable, Coroutine, Mapping
from typing import TYPE_CHECKING, Any

import mobula
from mobula import ActorHandle, get_runtime_context
from mobula._library_api.deaths import is_lost
from mobula._library_api.runtime import process
from mobula.exceptions import RayError, RayTaskError
from mobula.serve import _activity, _actors, _drains, _trial, _watchdog
from mobula.serve._applications import identify, options_of
from mobula.serve._controller_state import Phase, Replica, State
from mobula.serve._failures import FAILURES, describe, is_fault_of_node
from mobula.serve._placement import Node, fits
from mobula.serve._policy import PolicyRunner
from mobula.serve._replica import ServeReplica
from mobula.serve._specs import CALLS_MAX, DeploymentSpec
from mobula.serve._trial_runner import TrialRunner
from mobula.serve.exceptions import RayServeException
from mobula.util.placement_group import (
    get_placement_group,
    placement_group,
    placement_group_table,
    remove_placement_group,
)
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

if TYPE_CHECKING:
    from mobula.serve._manifest import ApplicationEntry

_PLACED_POLL_S = 0.5
_CONFIRM_S = 2
"""How long the controller looks for a replica that seems dead before it replaces the replica."""
_UNHEALTHY_CHECKS = 3
"""A replica is unhealthy after this many consecutive failed checks."""
_CLEANUP_S = 5
"""The time that a replica gets for its destructor, in addition to the time for its requests."""
_FIRST_PAUSE_S = 0.025
_LONGEST_PAUSE_S = 10
"""After a failed start, the next one is delayed exponentially between these times."""
_LAUNCHER_WAIT_S = 30
"""How long a start waits for a launcher whose node was lost to restart on another node."""
_LAUNCHER_LOSSES_MAX = 3
"""How often in a row each replica's start may lose the launcher before that counts as a failed start."""
_GROUP_REMOVAL_S = 120

DRAINING_POLL_S = 0.5
"""The interval of the short calls that replace long polls while the controller's node drains."""


def spawn(work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Starts a task whose calls are not cancelled with the call in which it was started."""
    return asyncio.create_task(work, context=contextvars.Context())


def own_node_drains(nodes: Mapping[str, Node]) -> bool:
    """Reports whether the controller's node drains.

    A drain waits for all calls from and to the controller, so no call may then stay pending.
    """
    node = nodes.get(get_runtime_context().get_node_id())
    return node is not None and node.draining


class ServeLauncher:
    """Runs what needs the modules of an application.

    That is its import, the creation of its replicas, and its autoscaling policies.

    It belongs to the job that ran the application and has the application's runtime environment, so the replicas
    inherit both.
    """

    def __init__(self) -> None:
        self._refs: object = None
        self._policies: dict[str, PolicyRunner] = {}  # by deployment key

    async def hold(self, deployments: list[DeploymentSpec]) -> None:
        """Keeps the objects and actors alive that the deployments refer to."""
        self._refs = [value.refs for spec in deployments for value in spec.stored_values()]

    async def build(self, entry: ApplicationEntry, revision: str) -> tuple[list[DeploymentSpec], str]:
        """Runs `ApplicationEntry.build` in a worker of its own.

        There the application's modules can run an event loop, and what they load is freed when the worker exits.
        """
        deployments, fingerprint = await mobula.remote(num_cpus=0, max_calls=1, max_retries=0)(_build).remote(
            entry, revision
        )
        await self.hold(deployments)
        return deployments, fingerprint

    async def launch(self, spec: DeploymentSpec, replica_id: str, node_id: str) -> str:
        """Creates a replica's actor on a node, without waiting for its process. Returns the id of the job.

        If it has a placement group, that node has the first bundle.
        """
        c = spec.config
        name = _actors.REPLICA + replica_id
        options = {"num_cpus": 1, "max_concurrency": CALLS_MAX, **c.ray_actor_options}
        if c.placement_group_bundles:
            options["scheduling_strategy"] = PlacementGroupSchedulingStrategy(
                get_placement_group(name), 0, placement_group_capture_child_tasks=True
            )
        else:
            options |= {"label_selector": None, "fallback_strategy": None}  # The controller has applied them.
        await _actors.create_on(node_id, ServeReplica, name, options, spec, replica_id, self._refs)
        return get_runtime_context().get_job_id()

    async def create_group(self, spec: DeploymentSpec, replica_id: str) -> None:
        """Creates a replica's placement group, which has the name of its actor."""
        bundles = [dict(bundle) for bundle in spec.config.placement_group_bundles or ()]
        selectors = spec.config.placement_group_bundle_label_selector or []
        if len(selectors) == 1:
            selectors = selectors * len(bundles)
        placement_group(
            bundles,
            spec.config.placement_group_strategy,
            name=_actors.REPLICA + replica_id,
            lifetime="detached",
            bundle_label_selector=selectors,
        )

    async def node_of_group(self, replica_id: str) -> str:
        """Returns the node with the first bundle of a replica's placement group.

        Returns "" if the group still lacks resources after a moment.
        """
        group = get_placement_group(_actors.REPLICA + replica_id)
        deadline = time.monotonic() + _PLACED_POLL_S
        while (table := placement_group_table(group))["state"] != "CREATED":
            if time.monotonic() > deadline:
                return ""
            await asyncio.sleep(_PLACED_POLL_S / 10)
        return str(table["bundles_to_node_id"][0])

    async def remove_group(self, replica_id: str) -> None:
        """Removes a replica's placement group, if it has one.

        The controller may belong to a job that cannot see the group.
        """
        with contextlib.suppress(ValueError):
            remove_placement_group(get_placement_group(_actors.REPLICA + replica_id))

    async def run_policy(self, spec: DeploymentSpec, facts: dict[str, Any]) -> float:
        """See `PolicyRunner.run`."""
        runner = self._policies.get(spec.key)
        if runner is None or runner.policy != spec.policy:
            runner = self._policies[spec.key] = PolicyRunner(spec)
        return await runner.run(spec, facts)


def _build(entry: ApplicationEntry, revision: str) -> tuple[list[DeploymentSpec], str]:
    process.allows_reinit = True  # This worker runs nothing else.
    return entry.build(revision)


class _LauncherLostError(RayServeException):
    """The launcher was lost while it started a replica."""


async def find_launcher(name: str) -> ActorHandle[Any]:
    """Returns a launcher. Raises RayServeException if it is gone and no node restarts it."""
    deadline = time.monotonic() + _LAUNCHER_WAIT_S
    while (launcher := await asyncio.to_thread(_actors.find, name)) is None:
        if time.monotonic() > deadline:
            raise RayServeException(
                "the actor that starts the application's replicas was lost with its node: deploy the application again"
            )
        await asyncio.sleep(0.25)
    return launcher


class ReplicaSet:
    """Runs one task for each replica in the state.

    The task takes the replica through its phases and finally removes it from the state.
    """

    def __init__(
        self,
        state: State,
        nodes: Mapping[str, Node],
        changed: Callable[[], None],
        published: Callable[[], Coroutine[Any, Any, None]],
        released: Callable[[str], Coroutine[Any, Any, None]],
    ) -> None:
        self._state = state
        self._nodes = nodes
        self._changed = changed
        self._released = released  # returns when no proxy uses a stopping replica
        # of the replicas that have been built, by id, like the fields below
        self._actors: dict[str, ActorHandle[Any]] = {}
        self._tasks: dict[str, tuple[asyncio.Task[None], bool]] = {}  # each with whether it stops the replica
        self._configuring: dict[str, asyncio.Task[None]] = {}
        self._adopted = set(state.replicas)  # an earlier controller has started these
        self._trials = TrialRunner(state, self._actors, changed, published)

    def actor_id(self, replica_id: str) -> str:
        """Returns the id of a running replica's actor in hexadecimal, or an empty string."""
        return self._actors[replica_id]._actor_id.hex() if replica_id in self._actors else ""

    def act(self) -> None:
        """Starts the work that the state asks for.

        The state must have been stored, so that no actor exists without a record.
        """
        for replica in list(self._state.replicas.values()):
            task, stops = self._tasks.get(replica.id, (None, False))
            if replica.phase == Phase.STOPPING:
                if not stops:
                    self._tasks[replica.id] = (spawn(self._stop(replica, task)), True)
            elif task is None:
                self._tasks[replica.id] = (spawn(self._run(replica)), False)
            elif replica.id in self._actors and replica.id not in self._configuring:
                options = options_of(self._state, replica)
                if options is not None and identify(options) != replica.configured:
                    self._begin_configuring(replica, options)
        self._trials.act()

    def _begin_configuring(self, replica: Replica, options: Any) -> None:
        if _trial.may_reconfigure(replica, self._state.deployments[replica.key], self._state.replicas_of(replica.key)):
            digest = _trial.config_digest(options[0])
            is_change, replica.config_digest = replica.config_digest != digest, digest
            if is_change:
                replica.changed_at = time.monotonic()
                replica.note_check("")
            self._configuring[replica.id] = spawn(self._configure(replica, options, is_change))

    async def _run(self, replica: Replica) -> None:
        """Starts or adopts a replica, and watches it until it is dead or unhealthy."""
        try:
            if (started := await self._start(replica)) is not None:
                why = await self._watch(replica, *started)
                text = f"A replica of {replica.key} is being replaced: {why}\nIts id is {replica.id}."
                print(text, file=sys.stderr, flush=True)
                self._note_loss(replica, why)
        except FAILURES as e:
            if await self._is_failed_start(replica, e):
                self._note_failed_start(replica, describe(e))
        finally:
            replica.phase = Phase.STOPPING
            self._changed()

    def _note_loss(self, replica: Replica, reason: str) -> None:
        if (deployment := self._state.deployments.get(replica.key)) is None:
            return
        deployment.lost += 1
        deployment.last_loss = (reason, time.time())
        self._trials.note_loss(replica, deployment, reason)

    async def _is_failed_start(self, replica: Replica, error: BaseException) -> bool:
        """Reports whether an error counts against a deployment. The loss of a node does not."""
        deployment = self._state.deployments.get(replica.key)
        if deployment is None or replica.phase != Phase.STARTING:
            return False
        if isinstance(error, _LauncherLostError):
            deployment.launchers_lost += 1
            is_excused = deployment.launchers_lost <= _LAUNCHER_LOSSES_MAX * deployment.target
        else:
            is_excused = await is_fault_of_node(replica.node or replica.placed_on)
        if is_excused:  # The controller needs a moment to learn that the node is gone.
            deployment.retry_at = time.monotonic() + _PLACED_POLL_S
        return not is_excused

    async def _start(self, replica: Replica) -> tuple[ActorHandle[Any], bool] | None:
        """Returns the running actor and whether its class checks its own health.

        It returns None if the replica is no longer wanted or has vanished.
        """
        options = options_of(self._state, replica)
        if options is None and replica.phase == Phase.STARTING:
            return None
        if options is not None and replica.id not in self._adopted:
            await self._launch(replica, options[0])
        if (actor := await self._find(replica)) is None:
            if replica.id in self._adopted:
                return None
            raise RayServeException("its actor died before it had a process")
        # An adopted replica may be stuck, and then cannot say which settings its watchdog has.
        async with asyncio.timeout(_watchdog.patience_s() if replica.phase == Phase.RUNNING else None):
            with _activity.expecting_answer(replica) if replica.phase == Phase.RUNNING else contextlib.nullcontext():
                await self._wait_for_process(replica, actor)
            options = options_of(self._state, replica) or options
            if options is not None and replica.id not in self._adopted:
                replica.config_digest = _trial.config_digest(options[0])
            # A running replica ignores the arguments.
            replica.node, checks_health = await actor.build.remote(*(options or (None, None, None)))
        replica.checks_health, replica.changed_at = checks_health, time.monotonic()
        if replica.phase == Phase.STARTING:
            replica.phase = Phase.RUNNING
            replica.configured = None if replica.id in self._adopted else identify(options)
            if (
                deployment := self._state.deployments.get(replica.key)
            ) is not None and deployment.spec.version == replica.version:
                deployment.failures = deployment.launchers_lost = 0
                deployment.failure = ""
        self._actors[replica.id] = actor
        self._changed()
        return actor, checks_health

    async def _launch(self, replica: Replica, spec: DeploymentSpec) -> None:
        """Creates a replica's actor. The node on which it runs must own it, so a placement group is placed first."""
        launcher = await find_launcher(replica.launcher or self._state.deployments[replica.key].launcher)
        try:
            if replica.launcher:
                await launcher.create_group.remote(spec, replica.id)
                while not (node := await launcher.node_of_group.remote(replica.id)):
                    replica.waiting = True
                replica.waiting, replica.placed_on = False, node
            job = await launcher.launch.remote(spec, replica.id, replica.placed_on or replica.node)
        except RayError as e:
            if is_lost(e):
                raise _LauncherLostError(str(e)) from e
            raise
        replica.job = job or ""  # The launcher of an earlier version returns None.
        if (app := self._state.apps.get(spec.app)) is not None and not app.message:
            app.job = replica.job

    async def _find(self, replica: Replica) -> ActorHandle[Any] | None:
        while True:
            try:
                return await asyncio.to_thread(_actors.find, _actors.REPLICA + replica.id, None, 5)
            except FAILURES:  # A control plane without a leader says nothing about the replica.
                if replica.node and replica.node not in self._nodes:
                    return None
                await asyncio.sleep(_PLACED_POLL_S)

    async def _find_alive(self, replica: Replica) -> ActorHandle[Any] | None:
        """Returns a new handle of a replica that still answers.

        A call also fails if only the connection to the replica's node was lost.
        """
        with contextlib.suppress(*FAILURES):
            if (
                actor := await asyncio.to_thread(_actors.find, _actors.REPLICA + replica.id, None, _CONFIRM_S)
            ) is not None:
                await actor.__ray_ready__.remote()
                return actor
        return None

    async def _wait_for_process(self, replica: Replica, actor: ActorHandle[Any]) -> None:
        ready = asyncio.gather(actor.__ray_ready__.remote(), return_exceptions=True)  # `build` reports the same error.
        while not (await asyncio.wait([ready], timeout=_PLACED_POLL_S))[0]:
            with contextlib.suppress(*FAILURES):
                replica.waiting = await asyncio.to_thread(self._lacks_resources, replica, actor)
        replica.waiting = False

    def _lacks_resources(self, replica: Replica, actor: ActorHandle[Any]) -> bool:
        from mobula.util import state

        node = self._nodes.get(replica.node)
        if node is None or fits(replica.demand, node.free):
            return False
        creation = state.get_task(actor._actor_id.hex())
        return creation is not None and creation.state == "PENDING_NODE_ASSIGNMENT"

    def _note_failed_start(self, replica: Replica, reason: str) -> None:
        deployment = self._state.deployments.get(replica.key)
        now = time.monotonic()
        if deployment is None or deployment.spec.version != replica.version or replica.phase != Phase.STARTING:
            return
        if not deployment.failures:
            deployment.failing_since = now
        deployment.retry_at = now + min(_FIRST_PAUSE_S * 2 ** min(deployment.failures, 20), _LONGEST_PAUSE_S)
        deployment.failures += 1
        if deployment.failures >= deployment.spec.config.max_constructor_retry_count:
            deployment.failure = reason

    async def _configure(self, replica: Replica, options: Any, is_change: bool) -> None:
        deployment = self._state.deployments.get(replica.key)
        try:
            await self._actors[replica.id].configure.remote(*options)
        except RayTaskError as e:
            if deployment is not None:
                deployment.failure = describe(e)
        except RayError:  # `_watch` reports the death.
            return
        if is_change:
            replica.changed_at = time.monotonic()
        replica.configured = identify(options)
        self._configuring.pop(replica.id, None)
        self._changed()

    async def _watch(self, replica: Replica, actor: ActorHandle[Any], checks_health: bool) -> str:
        """Returns the reason when the replica is dead, unhealthy or stuck."""
        watchers = [asyncio.create_task(self._watch_health(replica, actor, checks_health))]
        if not checks_health:  # Otherwise a stuck loop fails the health checks.
            watchers.append(
                asyncio.create_task(_watchdog.wait_until_stuck(lambda: self._actors.get(replica.id, actor)))
            )
        observer = asyncio.create_task(_activity.watch(replica, lambda: self._actors.get(replica.id, actor)))
        try:
            done, _ = await asyncio.wait(watchers, return_when=asyncio.FIRST_COMPLETED)
            return done.pop().result()
        finally:
            for watcher in (*watchers, observer):
                watcher.cancel()

    async def _watch_health(self, replica: Replica, actor: ActorHandle[Any], checks_health: bool) -> str:
        failures: list[str] = []
        period_s = 10.0
        timeout_s = 30.0
        while len(failures) < _UNHEALTHY_CHECKS:
            if (deployment := self._state.deployments.get(replica.key)) is not None:
                period_s = deployment.spec.config.health_check_period_s
                timeout_s = deployment.spec.config.health_check_timeout_s
            try:
                async with asyncio.timeout(period_s + timeout_s if checks_health else None):
                    await self._check_health(actor, period_s)
                failures.clear()
                replica.note_check("")
            except (RayError, TimeoutError) as e:
                if isinstance(e, RayError) and is_lost(e):
                    if (found := await self._find_alive(replica)) is None:
                        del self._actors[replica.id]
                        detail = e.error.detail if e.error else ""
                        return f"it has died: {detail}" if detail else e.error.message if e.error else str(e)
                    actor = self._actors[replica.id] = found
                    self._configuring.pop(replica.id, None)
                    continue
                failures.append(describe(e) or f"check_health took more than {timeout_s:g} s")
                replica.note_check(failures[-1], e)
        return f"it has failed {len(failures)} health checks in a row: {failures[-1]}"

    async def _check_health(self, actor: ActorHandle[Any], after_s: float) -> None:
        """Runs a replica's health check after a while. Raises earlier if the replica dies."""
        due = time.monotonic() + after_s
        while own_node_drains(self._nodes) and (left_s := due - time.monotonic()) > 0:
            await asyncio.sleep(min(left_s, DRAINING_POLL_S))
            await actor.__ray_ready__.remote()
        await actor.check_health.remote(max(0.0, due - time.monotonic()))

    async def _stop(self, replica: Replica, running: asyncio.Task[None] | None) -> None:
        """Lets the replica finish its requests and clean up, and then kills it."""
        for task in filter(None, (running, self._configuring.pop(replica.id, None))):
            task.cancel()
        deadline = time.monotonic() + replica.grace_s
        actor = self._actors.pop(replica.id, None)
        if actor is None and replica.id in self._adopted:
            actor = await self._find(replica)
        if actor is not None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._released(replica.id), replica.grace_s)
            await _drains.wait_for_requests(self._state, replica, self._nodes, actor)
            left_s = max(0.0, deadline - time.monotonic())
            with contextlib.suppress(*FAILURES):  # The call fails when the actor exits.
                await asyncio.wait_for(actor.stop.remote(left_s), left_s + _CLEANUP_S)
        if not replica.node or replica.node in self._nodes:
            await asyncio.to_thread(_actors.kill, _actors.REPLICA + replica.id)
        if replica.launcher:
            with contextlib.suppress(*FAILURES):
                launcher = await find_launcher(replica.launcher)
                await asyncio.wait_for(launcher.remove_group.remote(replica.id), _GROUP_REMOVAL_S)
        del self._state.replicas[replica.id], self._tasks[replica.id]
        self._adopted.discard(replica.id)
        self._changed()
