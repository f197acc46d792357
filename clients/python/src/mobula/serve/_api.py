"""What a program does with applications: run, look at and delete them."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import os
import secrets
import sys
import time
import warnings
from collections.abc import Mapping, Sequence
from types import EllipsisType
from typing import Any

import mobula
from mobula import ActorHandle, ObjectRef
from mobula._library_api.capacity import node_groups
from mobula._library_api.deaths import is_lost
from mobula._library_api.local_node import find_binary, long_running_address
from mobula._library_api.ray_options import ray_keywords, unsupported
from mobula._library_api.runtime import gateway, needs_init
from mobula.exceptions import RayError, RayTaskError
from mobula.serve import _actors, _local, _rays_serve, _router, _store
from mobula.serve._context import ReplicaContext
from mobula.serve._controller import NOT_RUNNING, create_controller
from mobula.serve._deployment import Application, Deployment, check_name, flatten
from mobula.serve._replica_set import ServeLauncher
from mobula.serve._specs import CALLS_MAX, Accepted, AppSpec, DeploymentSpec, Settings
from mobula.serve.config import HTTPOptions, LoggingConfig, check_route, parse
from mobula.serve.exceptions import RayServeException
from mobula.serve.handle import DeploymentHandle
from mobula.serve.schema import ServeStatus

_CONTROLLER_DEATHS_MAX = 100
"""How often one call is repeated because the controller has died or cannot be reached."""


class ServeOwner:
    """An actor that exits with its program.

    Serve shuts down when it is gone, if that program has called ``start(detached=False)``.
    """


_owners: list[ActorHandle[Any]] = []  # keeps the owner alive


def answer(ref: ObjectRef[Any]) -> Any:
    """Returns what one of Serve's actors answers. What it refuses is raised as if it had been refused here."""
    try:
        # get would warn of the event loop
        return mobula.get(ref) if ReplicaContext.current is None else ref.future().result()
    except RayTaskError as e:
        if isinstance(e.cause, (RayServeException, ValueError)):
            raise e.cause.with_traceback(None) from None
        raise


def _controller(method: str) -> ActorHandle[Any] | None:
    """Returns the controller for a call, or None if Serve does not run.

    If Serve runs and its controller is gone for good, creates a new one.
    """
    found = _actors.find(_actors.CONTROLLER) if method == "shutdown" else _actors.find_controller()
    return found or (create_controller() if _store.read(_store.STATE)[1] else None)


def call(method: str, *args: object, starts: bool = False) -> Any:
    """Calls a method of the controller, and repeats the call if the controller dies.

    Raises RayServeException if Serve does not run.
    """
    deaths = 0
    while True:
        if (controller := create_controller() if starts else _controller(method)) is None:
            raise _NotRunning(NOT_RUNNING)
        if method == "shutdown" and _actors.is_rays(controller):
            return _rays_serve.shutdown()
        try:
            return answer(getattr(controller, method).remote(*args))
        except RayError as e:
            if not is_lost(e) or (deaths := deaths + 1) > _CONTROLLER_DEATHS_MAX:
                raise
        time.sleep(0.2)


class _NotRunning(RayServeException):
    pass


def call_if_running(method: str, *args: object) -> Any:
    """Calls a method of the controller, or returns None if Serve does not run. It starts no node to find that out."""
    try:
        if needs_init():
            mobula.init(long_running_address(), ignore_reinit_error=True)
        return call(method, *args)
    except (ConnectionError, _NotRunning):
        return None


def start_serve(
    http: HTTPOptions | None, logging_config: LoggingConfig | None, *, detached: bool = True
) -> HTTPOptions:
    """Starts Serve with these options unless it runs, and returns the HTTP options in force."""
    for name in ("RAY_SERVE_CONTROLLER_CALLBACK_IMPORT_PATH", "RAY_SERVE_HTTP_PROXY_CALLBACK_IMPORT_PATH"):
        if os.environ.get(name):  # Such a callback may add the middleware that authenticates requests.
            raise unsupported(name, "put that code into the application", error=RayServeException)
    if _actors.find_controller() is None:  # That opens the session if necessary.
        create_controller()
    node = mobula.get_runtime_context().get_node_id()
    # Without a path, each proxy finds the program on its own machine.
    binary = "" if gateway() else os.path.abspath(find_binary())
    settings = Settings(http or HTTPOptions(), logging_config, binary, node, detached)
    try:
        started = None
        while started is None:
            if not detached and not _store.read(_store.STATE)[1]:
                _owners[:] = [_actors.create(ServeOwner, _actors.OWNER, {"lifetime": None, "get_if_exists": True})]
            started = call("start", settings, starts=True)
    except RayServeException:
        if not _store.read(_store.STATE)[1]:
            _actors.kill(_actors.CONTROLLER)
        raise
    in_force: Settings = started[0]
    for problem in started[1]:
        warnings.warn(problem, stacklevel=5)
    return in_force.http


def open_serve(
    http: HTTPOptions | None = None, logging_config: LoggingConfig | None = None, *, detached: bool = True
) -> None:
    """Starts Serve with these options unless it runs. If it runs with other HTTP options, warns."""
    in_force = start_serve(http, logging_config, detached=detached)
    if http is not None and http.ssl_certfile and not in_force.ssl_certfile:
        raise RayServeException("Serve is already running, without TLS: call serve.shutdown() first to serve HTTPS")
    if http is not None and http != in_force:
        warnings.warn(
            f"Serve is already running, and keeps its {in_force}: call serve.shutdown() first to change them",
            stacklevel=4,
        )


def create_launcher(runtime_env: Mapping[str, Any] | None = None) -> tuple[str, ActorHandle[Any]]:
    """Creates the launcher of an application, and returns its name and its handle."""
    name = _actors.LAUNCHER + secrets.token_hex(4)
    return name, _actors.create_helper(
        ServeLauncher, name, {"max_restarts": -1, "max_concurrency": CALLS_MAX, "runtime_env": runtime_env}
    )


def with_launcher(name: str, route_prefix: str | None, deployments: list[DeploymentSpec]) -> AppSpec:
    """Returns the spec of an application of this program, with a new launcher."""
    launcher_name, launcher = create_launcher()
    if any(value.refs for spec in deployments for value in spec.stored_values()):
        answer(launcher.hold.remote(deployments))
    return AppSpec(name, route_prefix, deployments, launcher_name, secrets.token_hex(8))


def deploy(specs: list[AppSpec], config: dict[str, Any] | None = None) -> None:
    """Gives applications to the controller, and returns when they run.

    ``config`` is the configuration file that they come from, if any.
    """
    accepted: Accepted = call("submit", specs, config)
    # The controller of an earlier version lacks the method.
    if (
        node_groups()
        and hasattr(_actors.find_controller(), "node_notice")
        and (notice := call("node_notice", list(accepted.deploying)))
    ):
        print(f"mobula.serve: {notice}", file=sys.stderr, flush=True)
    for name, submission in accepted.deploying.items():
        call("wait", name, submission)
    for name in accepted.deleting:
        delete(name)


@ray_keywords(refused={"external_scaler_enabled": False})
@dataclasses.dataclass(frozen=True)
class RunTarget:
    """An application for `run_many`, with the arguments of `run`.

    Attributes:
        target: the application, as ``Deployment.bind`` returns it.
        name: the application's name. The default is "default".
        route_prefix: its HTTP path, or None for no HTTP. The default is "/".
        logging_config: the configuration for deployments that have none. The default is the one given to `start`.
    """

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


@ray_keywords(refused={"controller_options": {}, "external_scaler_enabled": False})
def run(
    target: Application,
    blocking: bool = False,
    name: str = "default",
    route_prefix: str | EllipsisType | None = ...,
    logging_config: LoggingConfig | Mapping[str, object] | None = None,
    *,
    host: str | None = None,
    port: int | None = None,
    _local_testing_mode: bool = False,
) -> DeploymentHandle:
    """Runs an application, or updates the running application of that name.

    It starts Serve if necessary, and returns when all replicas are ready.

    Args:
        target: the application, as ``Deployment.bind`` returns it.
        blocking: whether to keep waiting until Ctrl-C, or until Serve is shut down. The default is False.
        name: the application's name. The default is "default".
        route_prefix: its HTTP path, or None for no HTTP. The default is the deployment's option of that name, or "/".
        logging_config: the configuration for deployments that have none. The default is the one given to `start`.
        host: the proxy's address, if this call starts the proxy. The default is 127.0.0.1.
        port: the proxy's port, if this call starts the proxy. The default is 8000.
        _local_testing_mode: whether to run one instance of each deployment in this process, without a cluster and
            without HTTP. The default is False.

    Returns:
        A handle of the application's ingress, which is its outermost deployment.

    Raises:
        DeployError: a constructor raised, the route is taken, or the cluster has no room. The previous version of the
            application keeps serving.

    Examples:
        >>> import requests
        >>> from mobula import serve
        >>> @serve.deployment
        ... def hello():
        ...     return "Hello"
        >>> url = serve.start(http_options={"port": 0}).root_url
        >>> handle = serve.run(hello.bind(), name="greeter", route_prefix="/hello")
        >>> requests.get(f"{url}/hello").text
        'Hello'
        >>> handle.remote().result()
        'Hello'
        >>> serve.shutdown()
    """
    default = target.deployment._options.get("route_prefix", "/") if isinstance(target, Application) else "/"
    checked = RunTarget(
        target, name, default if isinstance(route_prefix, EllipsisType) else route_prefix, logging_config
    )
    if _local_testing_mode or _is_local_mode_forced():
        return _local.run(checked.target, name)
    if address := {option: value for option, value in (("host", host), ("port", port)) if value is not None}:
        open_serve(parse(HTTPOptions, address))
    return run_many([checked], blocking)[0]


# The call waits until the applications run, which includes the creation of their ingresses.
@ray_keywords(
    hints="wait_for_ingress_deployment_creation",
    refused={"controller_options": {}, "wait_for_applications_running": True},
)
def run_many(
    targets: Sequence[RunTarget], blocking: bool = False, *, _local_testing_mode: bool = False
) -> list[DeploymentHandle]:
    """Like `run`, for several applications, which start concurrently.

    Args:
        targets: the applications, with their names and routes.
        blocking: whether to keep waiting until Ctrl-C, or until Serve is shut down. The default is False.
        _local_testing_mode: the same as for `run`. The default is False.

    Returns:
        A handle of each application's ingress, in the order of ``targets``.
    """
    if _local_testing_mode or _is_local_mode_forced():
        return [_local.run(t.target, t.name) for t in targets]
    open_serve()
    specs = []
    with contextlib.ExitStack() as undo:
        for t in targets:
            logging_config = None if t.logging_config is None else parse(LoggingConfig, t.logging_config)
            deployments = flatten(t.target, t.name, logging_config, routed=t.route_prefix is not None)
            for value in (value for deployment in deployments for value in deployment.stored_values()):
                undo.callback(value.delete)
            specs.append(with_launcher(t.name, t.route_prefix, deployments))
            undo.callback(_actors.kill, specs[-1].launcher)
        undo.pop_all()
    deploy(specs)
    if blocking:
        with contextlib.suppress(KeyboardInterrupt):
            wait_for_shutdown()
    return [DeploymentHandle(spec.deployments[-1].name, spec.name) for spec in specs]


def _is_local_mode_forced() -> bool:
    return os.environ.get("RAY_SERVE_FORCE_LOCAL_TESTING_MODE") == "1"


def wait_for_shutdown() -> None:
    """Returns when another program has shut Serve down."""
    while call_if_running("ended") is False:
        pass


def status() -> ServeStatus:
    """Returns the state of all applications and proxies. The result is empty if Serve is not running.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment
        ... def hello():
        ...     return "Hello"
        >>> client = serve.start(proxy_location="Disabled")
        >>> handle = serve.run(hello.bind(), name="greeter")
        >>> application = serve.status().applications["greeter"]
        >>> print(application.status)
        RUNNING
        >>> application.deployments["hello"].replica_states
        {'RUNNING': 1}
        >>> serve.shutdown()
    """
    return call_if_running("status") or ServeStatus()


def delete(name: str, _blocking: bool = True) -> None:
    """Deletes an application after its requests have been answered. Does nothing if there is no such application.

    Args:
        name: the name that was given to `run`.
        _blocking: whether to wait until the application is gone. The default is True.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment
        ... def hello():
        ...     return "Hello"
        >>> client = serve.start(proxy_location="Disabled")
        >>> handle = serve.run(hello.bind(), name="greeter")
        >>> serve.delete("greeter")
        >>> serve.status().applications
        {}
        >>> serve.shutdown()
    """
    call_if_running("delete", name, _blocking)
    if _blocking:
        _router.forget(name)


def shutdown() -> None:
    """Deletes all applications of the cluster, and closes the port. Does nothing if Serve is not running.

    Afterwards, `start` can start Serve with other options.

    Examples:
        >>> from mobula import serve
        >>> client = serve.start(http_options={"port": 0})
        >>> serve.shutdown()
        >>> serve.status().proxies
        {}
    """
    call_if_running("shutdown")
    if mobula.is_initialized():
        _actors.kill(_actors.CONTROLLER)
        _actors.kill(_actors.OWNER)  # The next start must not find an owner that is about to exit.
    _owners.clear()
    _router.forget()


async def shutdown_async() -> None:
    """Like `shutdown`, for coroutines."""
    await asyncio.to_thread(shutdown)


def get_app_handle(name: str) -> DeploymentHandle:
    """Returns a handle of an application's ingress. Any program, task or actor of the cluster may call it.

    Args:
        name: the name that was given to `run`.

    Raises:
        RayServeException: there is no such application.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment
        ... def hello():
        ...     return "Hello"
        >>> client = serve.start(proxy_location="Disabled")
        >>> handle = serve.run(hello.bind(), name="greeter")
        >>> serve.get_app_handle("greeter").remote().result()
        'Hello'
        >>> serve.shutdown()
    """
    return DeploymentHandle(call("application", name).deployments[-1].name, name)


def get_deployment_handle(deployment_name: str, app_name: str | None = None) -> DeploymentHandle:
    """Returns a handle of any deployment of an application.

    Args:
        deployment_name: the deployment's name, which by default is that of its class or function.
        app_name: the application's name. In a replica, the default is the replica's application. Elsewhere it is
            required.

    Raises:
        KeyError: the application has no such deployment.
        RayServeException: there is no such application, or ``app_name`` is missing outside a replica.
    """
    if app_name is None:
        if ReplicaContext.current is None:
            raise RayServeException("outside of a replica, get_deployment_handle needs app_name")
        app_name = ReplicaContext.current.app_name
    names = [spec.name for spec in call("application", app_name).deployments]
    if deployment_name not in names:
        raise KeyError(f"application {app_name!r} has no deployment {deployment_name!r}, only {', '.join(names)}")
    return DeploymentHandle(deployment_name, app_name)
