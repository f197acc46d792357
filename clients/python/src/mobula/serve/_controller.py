"""The actor that knows the applications of a cluster, and leads each from one version to the next."""

from __future__ import annotations

import asyncio
import contextvars
import dataclasses
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import mobula
from mobula import ActorHandle
from mobula.exceptions import RayTaskError
from mobula.serve._board import Board, Wanted
from mobula.serve._fleet import describe
from mobula.serve._proxy import Proxy, State
from mobula.serve._specs import AppSpec, DeploymentSpec, Endpoint
from mobula.serve.config import HTTPOptions, LoggingConfig
from mobula.serve.exceptions import DeployError, RayServeException
from mobula.serve.schema import ApplicationStatus, ApplicationStatusOverview, DeploymentStatus, DeploymentStatusOverview, ServeStatus

_CROWDED_MAX_S = 60
"""How long a new application waits for resources that other work holds."""


@dataclasses.dataclass
class App:
    """An application, and where it stands between its versions."""

    name: str
    target: AppSpec | None = None  # what it is on its way to
    routed: AppSpec | None = None  # whose ingress gets the HTTP requests
    proven: AppSpec | None = None  # the last that ran, to which a failed update goes back
    launchers: set[ActorHandle[Any]] = dataclasses.field(default_factory=set)
    change: asyncio.Task[None] | None = None
    status: ApplicationStatus = ApplicationStatus.DEPLOYING
    message: str = ""
    deployed_at: float = 0


class ServeController(Board):
    """The one controller of a cluster. All its methods run in one event loop."""

    def __init__(self, binary: str, http: HTTPOptions, logging_config: LoggingConfig | None) -> None:
        super().__init__()
        self._apps: dict[str, App] = {}
        self._endpoints: dict[str, Endpoint] = {}
        self._logging_config = logging_config
        self._closing = False
        self._proxy = Proxy(binary, http)
        self._proxying = asyncio.create_task(self._proxy.run(self._start_over), context=contextvars.Context())
        self._proxying.add_done_callback(self._proxy_ended)

    def _proxy_ended(self, task: asyncio.Task[None]) -> None:
        self._end = "Serve was shut down" if task.cancelled() else str(task.exception())
        self._notify()

    async def start(self) -> HTTPOptions:
        """Returns the options of the proxy when it runs."""
        await self._until(lambda: self._applied)
        return self._proxy.options

    async def ended(self) -> bool:
        """Returns True when Serve is shut down, and raises when it fails. After a minute it returns False, since its caller may be gone."""
        try:
            await asyncio.wait_for(self._until(lambda: self._closing and not self._apps), 60)
        except TimeoutError:
            return False
        return True

    def url(self) -> str | None:
        """Returns where the proxy listens."""
        return self._proxy.url

    async def shutdown(self) -> None:
        """Deletes all applications and ends the proxy."""
        self._closing = True
        self._endpoints.clear()
        await asyncio.gather(*map(self.delete, self._apps), return_exceptions=True)  # the rest ends with this actor
        self._notify()
        self._proxying.cancel()
        await asyncio.wait([self._proxying])

    async def deploy(self, spec: AppSpec) -> None:
        """Returns when an application runs as the spec says. Raises DeployError."""
        try:
            if self._closing:
                raise DeployError("Serve is shutting down")
            self._check_route(spec.route_prefix, f"application {spec.name!r}")
            self._check_room(spec)
        except DeployError:
            if not any(spec.launcher in app.launchers for app in self._apps.values()):
                mobula.kill(spec.launcher)
            raise
        app = self._apps.setdefault(spec.name, App(spec.name))
        app.launchers.add(spec.launcher)
        app.target, app.status, app.message, app.deployed_at = spec, ApplicationStatus.DEPLOYING, "", time.time()
        if not await self._change(app, self._update):
            raise DeployError(f"application {spec.name!r} was deployed again or deleted before it was ready")

    async def delete(self, name: str) -> None:
        """Returns when an application is gone, or was deployed again."""
        for endpoint, e in self._endpoints.items():
            if name in e.traffic:
                raise ValueError(f"{name!r} cannot be deleted while endpoint {endpoint!r} uses it")
        if (app := self._apps.get(name)) is not None:
            app.target, app.proven, app.status = None, None, ApplicationStatus.DELETING
            await self._change(app, self._remove)

    async def _change(self, app: App, how: Callable[[App], Awaitable[None]]) -> bool:
        """Begins a change in place of the one that is under way, and reports whether it came to its end. It goes on when its caller leaves."""
        if app.change is not None:
            app.change.cancel()
        change = app.change = contextvars.Context().run(asyncio.ensure_future, how(app))
        await asyncio.wait([change])
        if not change.cancelled():
            change.result()
        return not change.cancelled()

    async def _update(self, app: App) -> None:
        failure = await self._move(app)
        if not failure:
            app.proven, app.status = app.target, ApplicationStatus.RUNNING
            return
        app.target = app.proven
        await self._move(app)
        app.status, app.message = ApplicationStatus.DEPLOY_FAILED, failure
        raise DeployError(f"Deploying application {app.name} failed: {failure}")

    async def _remove(self, app: App) -> None:
        await self._move(app)
        del self._apps[app.name]

    async def _move(self, app: App) -> str:
        """Brings an application to its target, and returns why that failed, or an empty text.

        What the target no longer has serves until the new deployments are ready, unless they need its resources.
        """
        target = app.target
        keys = [spec.key for spec in target.deployments] if target else []
        if target is not None and (failure := await self._want(target)):
            return failure

        def failed() -> str:
            return next(filter(None, map(self._failure, keys)), "")

        def done() -> bool:
            return bool(failed()) or all(self._states.get(key, State()).settled for key in keys)

        await self._until(lambda: done() or any(map(self._crowded_for, keys)))
        if not failed():
            app.routed = target
            await self._publish()
            for key in [key for key in reversed(self._wanted) if self._wanted[key].spec.app == app.name and key not in keys]:
                del self._wanted[key]  # callers first: their last requests need those that they call
                await self._publish()
                await self._until(partial(self._is_gone, key))
            await self._until(done)
        if not failed():
            for launcher in app.launchers - ({target.launcher} if target else set()):
                app.launchers.remove(launcher)
                mobula.kill(launcher)
        return failed()

    def _is_gone(self, key: str) -> bool:
        return key not in self._states

    async def _want(self, app: AppSpec) -> str:
        """Enters the deployments of an application, and reconfigures the replicas that stay. Returns what that raised, or an empty text."""
        for spec in app.deployments:
            config = dataclasses.replace(spec.config, logging_config=spec.config.logging_config or self._logging_config)
            self._wanted.pop(spec.key, None)
            self._wanted[spec.key] = Wanted(dataclasses.replace(spec, config=config), app.launcher)
        await self._publish()
        versions = {(spec.key, spec.version) for spec in app.deployments}
        staying = [m for m in self._members.values() if (m.spec.key, m.spec.version) in versions and m.spec is not self._wanted[m.spec.key].spec]
        outcomes = await asyncio.gather(*(m.configure(self._wanted[m.spec.key].spec) for m in staying), return_exceptions=True)
        return next((describe(outcome) for outcome in outcomes if isinstance(outcome, RayTaskError)), "")

    def _failure(self, key: str) -> str:
        spec = self._wanted[key].spec
        if self._crowded_for(key) > _CROWDED_MAX_S:
            return f"a replica of {spec.name} has waited {_CROWDED_MAX_S} s for a node with {dict(spec.demand())} free"
        failure = self._states.get(key, State()).failure
        return failure and f"{spec.name} did not start: {failure}"

    def _check_room(self, new: AppSpec) -> None:
        """Refuses an application for which the cluster is too small."""
        others = [spec for app in self._apps.values() if app.target and app.name != new.name for spec in app.target.deployments]
        total = mobula.cluster_resources()
        for resource in {name for spec in new.deployments for name in spec.demand()}:
            needs = {spec.key: spec.demand()[resource] * spec.initial_replicas for spec in (*new.deployments, *others)}
            need = max(sum(needs.values()), *(spec.demand()[resource] for spec in new.deployments))
            if round(need, 4) > total.get(resource, 0):
                users = ", ".join(f"{key}: {amount:g}" for key, amount in needs.items() if amount) or "one replica"
                raise DeployError(
                    f"Deploying application {new.name} failed: replicas need {need:g} {resource} ({users}), and the cluster has "
                    f"{total.get(resource, 0):g}. Ask for fewer replicas, or for less in ray_actor_options, where num_cpus is 1 by default."
                )

    def _check_route(self, path: str | None, owner: str) -> None:
        specs = [spec for app in self._apps.values() for spec in (app.target, app.routed, app.proven) if spec]
        owners = {spec.route_prefix: f"application {spec.name!r}" for spec in specs}
        owners |= {e.route: f"endpoint {name!r}" for name, e in self._endpoints.items()}
        if path is not None and owners.get(path, owner) != owner:
            raise DeployError(f"{owner} cannot have the route {path}: {owners[path]} has it")

    def _routes(self) -> dict[str, object]:
        routed = {name: app.routed for name, app in self._apps.items() if app.routed}
        routes: dict[str | None, object] = {a.route_prefix: {"Name": a.name, "Traffic": {a.deployments[-1].key: 1}} for a in routed.values()}
        for name, e in self._endpoints.items():
            traffic = {routed[app].deployments[-1].key: share for app, share in e.traffic.items() if app in routed}
            routes[e.route] = {"Name": name, "Exact": True, "Methods": e.methods, "Traffic": traffic}
        return {path: route for path, route in routes.items() if path is not None}

    def applications(self) -> dict[str, AppSpec]:
        """Returns all applications by their names."""
        return {name: app.target for name, app in self._apps.items() if app.target}

    def application(self, name: str) -> AppSpec:
        """Returns one application. Raises RayServeException when there is none of that name."""
        if (spec := self.applications().get(name)) is None:
            raise RayServeException(f"Application '{name}' does not exist.")
        return spec

    def endpoints(self) -> dict[str, Endpoint]:
        """Returns all endpoints by their names."""
        return dict(self._endpoints)

    async def set_endpoint(self, name: str, endpoint: Endpoint | None) -> None:
        """Adds, replaces or, with None, deletes an endpoint."""
        if endpoint is None:
            self._endpoints.pop(name, None)
        else:
            self._check_route(endpoint.route, f"endpoint {name!r}")
            self._endpoints[name] = endpoint
        await self._publish()

    def status(self) -> ServeStatus:
        """Returns the state of everything."""
        applications = {}
        for name, app in self._apps.items():
            deployments = {w.spec.name: self._overview(app, w.spec) for w in self._wanted.values() if w.spec.app == name}
            ailing = app.status == ApplicationStatus.RUNNING and any(d.status == DeploymentStatus.UNHEALTHY for d in deployments.values())
            status = ApplicationStatus.UNHEALTHY if ailing else app.status
            applications[name] = ApplicationStatusOverview(status, app.message, app.deployed_at, deployments)
        proxy = {mobula.get_runtime_context().get_node_id(): "HEALTHY" if self._applied and not self._end else "UNHEALTHY"}
        return ServeStatus(proxy if self._proxy.url else {}, applications)

    def _overview(self, app: App, spec: DeploymentSpec) -> DeploymentStatusOverview:
        state = self._states.get(spec.key, State())
        if state.settled:
            status = DeploymentStatus.HEALTHY
        elif app.status in (ApplicationStatus.DEPLOYING, ApplicationStatus.DELETING):
            status = DeploymentStatus.UPDATING
        elif state.failure or spec.config.autoscaling_config is None:
            status = DeploymentStatus.UNHEALTHY
        else:
            status = DeploymentStatus.UPSCALING if len(state.running) < state.target else DeploymentStatus.DOWNSCALING
        message = f"a replica waits for a node with {dict(spec.demand())} free" if self._crowded_for(spec.key) else state.failure
        return DeploymentStatusOverview(status, dict(+Counter(STARTING=state.starting, RUNNING=len(state.running), STOPPING=state.stopping)), message)
