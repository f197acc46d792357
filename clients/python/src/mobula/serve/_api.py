"""What a program does with applications: run, look at and delete them."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import warnings
from collections.abc import Mapping, Sequence
from types import EllipsisType
from typing import Any

import mobula
from mobula import ActorHandle, ObjectRef
from mobula._program.node import find_binary
from mobula.exceptions import RayActorError, RayTaskError
from mobula.serve import _router
from mobula.serve._context import ReplicaContext
from mobula.serve._controller import ServeController
from mobula.serve._deployment import Application, Deployment, check_name, flatten
from mobula.serve._fleet import ServeLauncher
from mobula.serve._specs import CALLS_MAX, CONTROLLER, NAMESPACE, AppSpec, DeploymentSpec
from mobula.serve.config import HTTPOptions, LoggingConfig, ProxyLocation, check_route, parse
from mobula.serve.exceptions import RayServeException
from mobula.serve.handle import DeploymentHandle
from mobula.serve.schema import ServeStatus
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy


def answer(ref: ObjectRef[Any]) -> Any:
    """Returns what the controller answers. What it refuses is raised as if it had been refused here."""
    try:
        return mobula.get(ref) if ReplicaContext.current is None else ref.future().result()  # get would warn of the event loop
    except RayTaskError as e:
        if isinstance(e.cause, (RayServeException, ValueError)):
            raise e.cause.with_traceback(None) from None
        raise


def _running() -> ActorHandle[Any] | None:
    """Returns the controller if there is one. It starts no node to find that out."""
    try:
        if not mobula.is_initialized():
            mobula.init("auto", ignore_reinit_error=True)
        return _router.find_controller()
    except (ConnectionError, RayServeException):
        return None


def _node_for(location: str | None) -> str:
    """Returns the id of the node of controller and proxy: this one, unless the head is asked for."""
    nodes = [node for node in mobula.nodes() if node["Alive"]] if location else []
    if location == ProxyLocation.EveryNode and len(nodes) > 1:
        raise ValueError("Mobula runs one proxy for a cluster, not one on every node: leave proxy_location out, or say 'HeadOnly'")
    heads = [node["NodeID"] for node in nodes if "node:__internal_head__" in node["Resources"]]
    return str(heads[0] if heads else mobula.get_runtime_context().get_node_id())


def open_controller(http: HTTPOptions | None = None, logging_config: LoggingConfig | None = None, *, detached: bool = True) -> ActorHandle[Any]:
    """Returns the controller, which is started with these options if there is none."""
    controller: ActorHandle[Any]
    try:
        controller = _router.find_controller()
    except RayServeException:
        controller = mobula.ActorClass(
            ServeController,
            {
                "name": CONTROLLER,
                "namespace": NAMESPACE,
                "get_if_exists": True,
                "lifetime": "detached" if detached else None,
                "num_cpus": 0,
                "max_concurrency": CALLS_MAX,
                "scheduling_strategy": NodeAffinitySchedulingStrategy(_node_for(http.location if http else None), soft=False),
            },
        ).remote(os.path.abspath(find_binary()), http or HTTPOptions(), logging_config)
    try:
        in_force = answer(controller.start.remote())
    except RayServeException:
        mobula.kill(controller)
        raise
    if http is not None and http.ssl_certfile and not in_force.ssl_certfile:
        raise RayServeException("Serve runs already, without TLS: call serve.shutdown() first to serve HTTPS")
    if http is not None and http != in_force:
        warnings.warn(f"Serve runs already, and keeps its {in_force}: call serve.shutdown() first to change them", stacklevel=3)
    return controller


def submit(controller: ActorHandle[Any], name: str, route_prefix: str | None, deployments: list[DeploymentSpec]) -> ObjectRef[None]:
    """Gives an application to the controller; the ref is ready when it runs."""
    options = {"lifetime": "detached", "num_cpus": 0, "max_restarts": -1, "scheduling_strategy": "DEFAULT"}
    launcher = mobula.ActorClass(ServeLauncher, options).remote(controller)
    deployed: ObjectRef[None] = controller.deploy.remote(AppSpec(name, route_prefix, deployments, launcher))
    return deployed


@dataclasses.dataclass(frozen=True)
class RunTarget:
    """An application for `run_many`, with the arguments of `run`."""

    target: Application
    name: str = "default"
    route_prefix: str | None = "/"
    logging_config: LoggingConfig | Mapping[str, object] | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.target, Application):
            hint = f"{self.target.name}.bind()" if isinstance(self.target, Deployment) else "Deployment.bind()"
            raise TypeError(f"an application is needed, as {hint} returns it, not {self.target!r}")
        check_name(self.name, "an application")
        if self.route_prefix is not None:
            check_route(self.route_prefix, "route_prefix")


def run(
    target: Application,
    blocking: bool = False,
    name: str = "default",
    route_prefix: str | EllipsisType | None = ...,
    logging_config: LoggingConfig | Mapping[str, object] | None = None,
    *,
    host: str | None = None,
    port: int | None = None,
) -> DeploymentHandle:
    """Runs an application, or updates the one of that name, and returns a handle of its ingress when all replicas are ready.

    Args:
        target: what ``Deployment.bind`` returned.
        blocking: go on waiting until Ctrl-C.
        name: the application's name.
        route_prefix: its path; None for no HTTP. By default the deployment's option of that name, or "/".
        logging_config: for the deployments that have none.
        host: the proxy's address, if this call starts it.
        port: the proxy's port, likewise.

    Raises:
        DeployError: a constructor raised, the route is taken, or the cluster has no room. A former version of the application goes on serving.
    """
    default = target.deployment._options.get("route_prefix", "/") if isinstance(target, Application) else "/"
    checked = RunTarget(target, name, default if isinstance(route_prefix, EllipsisType) else route_prefix, logging_config)
    if address := {option: value for option, value in (("host", host), ("port", port)) if value is not None}:
        open_controller(parse(HTTPOptions, address))
    return run_many([checked], blocking)[0]


def run_many(targets: Sequence[RunTarget], blocking: bool = False) -> list[DeploymentHandle]:
    """Is `run` for several applications, which start side by side."""
    controller = open_controller()
    handles, pending = [], []
    for t in targets:
        logging_config = None if t.logging_config is None else parse(LoggingConfig, t.logging_config)
        deployments = flatten(t.target, t.name, logging_config, routed=t.route_prefix is not None)
        pending.append(submit(controller, t.name, t.route_prefix, deployments))
        handles.append(DeploymentHandle(deployments[-1].name, t.name))
    for deployed in pending:
        answer(deployed)
    if blocking:
        with contextlib.suppress(KeyboardInterrupt):
            wait_for_shutdown()
    return handles


def wait_for_shutdown() -> None:
    """Returns when another program has shut Serve down."""
    controller = _router.find_controller()
    while not answer(controller.ended.remote()):
        pass


def status() -> ServeStatus:
    """Returns the state of all applications; of none when Serve does not run."""
    controller = _running()
    return ServeStatus() if controller is None else answer(controller.status.remote())


def delete(name: str, _blocking: bool = True) -> None:
    """Ends an application, if there is one of that name, once its requests are answered."""
    if (controller := _running()) is not None:
        deleted = controller.delete.remote(name)
        if _blocking:
            answer(deleted)
            _router.forget(name)


def shutdown() -> None:
    """Deletes all applications and closes the port. Does nothing when Serve does not run."""
    if (controller := _running()) is not None:
        try:
            with contextlib.suppress(RayActorError):  # another program was quicker
                answer(controller.shutdown.remote())
        finally:
            mobula.kill(controller)
            _router.forget()


async def shutdown_async() -> None:
    """Is `shutdown` for a coroutine."""
    await asyncio.to_thread(shutdown)


def get_app_handle(name: str) -> DeploymentHandle:
    """Returns a handle of an application's ingress. Raises RayServeException when there is no such application."""
    return DeploymentHandle(answer(_router.find_controller().application.remote(name)).deployments[-1].name, name)


def get_deployment_handle(deployment_name: str, app_name: str | None = None) -> DeploymentHandle:
    """Returns a handle of a deployment; in a replica ``app_name`` is by default its own. Raises KeyError when the application has no such one."""
    if app_name is None:
        if ReplicaContext.current is None:
            raise RayServeException("outside of a replica, get_deployment_handle needs app_name")
        app_name = ReplicaContext.current.app_name
    names = [spec.name for spec in answer(_router.find_controller().application.remote(app_name)).deployments]
    if deployment_name not in names:
        raise KeyError(f"application {app_name!r} has no deployment {deployment_name!r}, only {', '.join(names)}")
    return DeploymentHandle(deployment_name, app_name)
