"""Deployments, and the applications that are bound together from them."""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import inspect
import json
import pkgutil
import secrets
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, NoReturn, TypedDict, Unpack, overload

import mobula
from mobula._library_api import environments
from mobula._library_api.ray_options import ray_keywords, refuse_attributes, unsupported
from mobula.serve import _batch, _ingress
from mobula.serve._specs import DeploymentSpec
from mobula.serve._store import StoredValue
from mobula.serve._substitute import Placeholder, substitute
from mobula.serve.config import (
    DEFAULT_POLICY,
    AutoscalingConfig,
    AutoscalingPolicy,
    DeploymentConfig,
    LoggingConfig,
    check_route,
    parse,
)
from mobula.serve.handle import DeploymentHandle, RayServeHandle

_AUTO = {"min_replicas": 1, "max_replicas": 100}
"""What ``num_replicas="auto"`` stands for."""

_RAY_OPTIONS = ray_keywords(
    refused={
        "backpressure_config": {},
        "deployment_actors": [],
        "gang_scheduling_config": None,
        "max_surge_percent": None,
        "request_router_config": {},
        "rolling_update_percentage": 0.2,
    }
)


class Options(TypedDict, total=False):
    """The options of a deployment, for `deployment` and `Deployment.options`. None stands for the default.

    Attributes:
        name: the deployment's name within its application. The default is the name of the class or function.
        version: a label for the code. If the version and the resources stay the same, the program's next `run` keeps
            the replicas and reconfigures them. By default, each `run` replaces the replicas.
        num_replicas: the number of replicas, or "auto" for autoscaling from 1 to 100 replicas. The default is 1.
        autoscaling_config: an `AutoscalingConfig` or a dict of its fields. It cannot be combined with a number in
            ``num_replicas``. By default, there is no autoscaling.
        ray_actor_options: the options of each replica's actor: ``num_cpus``, ``num_gpus``, ``memory``,
            ``memory_limit``, ``resources``, ``accelerator_type``, ``label_selector``, ``fallback_strategy`` and
            ``runtime_env``. By default, a replica reserves one CPU.
        placement_group_bundles: the bundles of a placement group for each replica, which runs in the first bundle. By
            default, there is no placement group.
        placement_group_strategy: the strategy of that placement group. The default is "PACK".
        placement_group_bundle_label_selector: a label selector for each bundle, or a list with one selector for all
            bundles. By default, a bundle may be on any node.
        max_replicas_per_node: how many replicas may share a node. It cannot be combined with a placement group. By
            default, there is no limit.
        user_config: a value for the method ``reconfigure``, which is called when a replica starts, and when the value
            changes. By default, that method is not called.
        max_ongoing_requests: how many requests each replica takes at a time. The default is 5, or two full batches of
            a `batch` method if that is more.
        max_concurrent_queries: the name of ``max_ongoing_requests`` in older versions of Ray.
        max_queued_requests: how many requests may wait in each proxy, and in each calling process. Further requests
            get the status 503 or BackPressureError. The default, -1, means 10,000 in a proxy and no limit at handles.
        graceful_shutdown_wait_loop_s: how often a stopping replica checks whether its requests have finished. The
            default is 0.05 seconds.
        graceful_shutdown_timeout_s: how long a stopping replica may take to finish its requests. The default is 20
            seconds.
        health_check_period_s: how often the method ``check_health`` is called. After three failures in a row, the
            replica is replaced. The default is 10 seconds.
        health_check_timeout_s: how long a health check may take. The default is 30 seconds.
        max_constructor_retry_count: how many starts in a row may fail before `run` fails. The default is 3.
        logging_config: a `LoggingConfig` or a dict of its fields. The default is the one given to `run` or `start`.
        route_prefix: the HTTP path, if the deployment is an application's ingress and `run` gets no path. The default
            is "/".
    """

    name: str | None
    version: str | None
    num_replicas: int | Literal["auto"] | None
    autoscaling_config: AutoscalingConfig | Mapping[str, object] | None
    ray_actor_options: Mapping[str, object] | None
    placement_group_bundles: Sequence[Mapping[str, float]] | None
    placement_group_strategy: str | None
    placement_group_bundle_label_selector: list[dict[str, str]] | None
    max_replicas_per_node: int | None
    user_config: object
    max_ongoing_requests: int | None
    max_concurrent_queries: int | None
    max_queued_requests: int | None
    graceful_shutdown_wait_loop_s: float | None
    graceful_shutdown_timeout_s: float | None
    health_check_period_s: float | None
    health_check_timeout_s: float | None
    max_constructor_retry_count: int | None
    logging_config: LoggingConfig | Mapping[str, object] | None
    route_prefix: str | None


def _configure(target: object, options: Mapping[str, Any]) -> DeploymentConfig:
    given = {
        name: value for name, value in options.items() if value is not None and name not in ("name", "route_prefix")
    }
    scaling = given.get("autoscaling_config")
    if given.get("num_replicas") == "auto":
        del given["num_replicas"]
        if isinstance(scaling, AutoscalingConfig):
            scaling = {name: getattr(scaling, name) for name in scaling.model_fields_set}
        scaling = {**_AUTO, **(scaling or {})}
    if scaling is not None:
        if "num_replicas" in given:
            raise ValueError("give num_replicas or autoscaling_config, not both")
        given["autoscaling_config"] = parse(AutoscalingConfig, scaling)
    if "logging_config" in given:
        given["logging_config"] = parse(LoggingConfig, given["logging_config"])
    # Room for the batches that run, and for as many that fill meanwhile.
    room = max(DeploymentConfig.max_ongoing_requests, 2 * _batch.capacity(target))
    given.setdefault("max_ongoing_requests", given.pop("max_concurrent_queries", room))
    return parse(DeploymentConfig, given)


@refuse_attributes("backpressure_config init_args init_kwargs set_logging_config")
class Deployment:
    """A class or function with its serving options, which are available as attributes.

    The decorator `deployment` creates it.
    """

    version: str | None
    num_replicas: int
    user_config: object
    max_ongoing_requests: int
    max_queued_requests: int
    ray_actor_options: Mapping[str, Any]
    logging_config: LoggingConfig | None

    def __init__(self, func_or_class: Callable[..., object], options: Options) -> None:
        if isinstance(func_or_class, Deployment) or not (
            inspect.isclass(func_or_class) or inspect.isroutine(func_or_class)
        ):
            raise TypeError(f"a deployment needs a class or a function, not {func_or_class!r}")
        self.func_or_class: Callable[..., object] = func_or_class
        self.name: str = options.get("name") or func_or_class.__name__
        check_name(self.name, "a deployment")
        if (prefix := options.get("route_prefix")) is not None:
            check_route(prefix, "route_prefix")
        self._options = options
        self._config = _configure(func_or_class, options)

    def __getattr__(self, name: str) -> object:
        if name in vars(Deployment):
            raise unsupported(f"Deployment.{name}", error=AttributeError)
        if name not in DeploymentConfig.__dataclass_fields__:
            raise AttributeError(
                f"a Deployment has no attribute {name!r}; the class or function that it serves is its func_or_class"
            )
        return getattr(self._config, name)

    def __call__(self, *args: object, **kwargs: object) -> NoReturn:
        raise RuntimeError(
            f"{self.name} is a deployment and cannot be called: use serve.run({self.name}.bind(…)), "
            f"or {self.name}.func_or_class"
        )

    def __repr__(self) -> str:
        return f"Deployment(name={self.name})"

    @_RAY_OPTIONS
    def options(self, func_or_class: Callable[..., object] | None = None, **options: Unpack[Options]) -> Deployment:
        """Returns a copy with other options, or with another class or function under the same name.

        Args:
            func_or_class: what the copy serves. By default, it serves the same class or function.
            **options: the keys of `Options` to change. The other options keep their values.

        Examples:
            >>> from mobula import serve
            >>> @serve.deployment(max_ongoing_requests=20)
            ... def hello():
            ...     return "Hello"
            >>> larger = hello.options(num_replicas=4)
            >>> larger.num_replicas, larger.max_ongoing_requests
            (4, 20)
        """
        kept = self._options.copy()
        if options.get("autoscaling_config") is not None and kept.get("num_replicas") != "auto":
            kept.pop("num_replicas", None)
        if options.get("num_replicas") not in (None, "auto"):
            kept.pop("autoscaling_config", None)
        if func_or_class is not None:
            kept["name"] = self.name
        return Deployment(func_or_class or self.func_or_class, {**kept, **options})

    def bind(self, /, *args: object, **kwargs: object) -> Application:
        """Returns an application for `run`. The constructor runs later, once in each replica.

        Args:
            *args: the constructor's arguments. An application among them arrives as a `DeploymentHandle`.
            **kwargs: the constructor's keyword arguments, with the same rule.

        Raises:
            ValueError: the deployment is a function, and there are arguments.

        Examples:
            >>> from mobula import serve
            >>> @serve.deployment
            ... def tokenize(text):
            ...     return text.split()
            >>> @serve.deployment
            ... class Counter:
            ...     def __init__(self, tokenizer):
            ...         self.tokenizer = tokenizer
            ...
            ...     async def __call__(self, text):
            ...         return len(await self.tokenizer.remote(text))
            >>> app = Counter.bind(tokenize.bind())
            >>> serve.run(app, _local_testing_mode=True).remote("so it goes").result()
            3
        """
        if (args or kwargs) and not inspect.isclass(self.func_or_class):
            raise ValueError(f"{self.name} is a function: it has no constructor to take arguments")
        return Application(self, args, kwargs)

    def deploy(self, /, *args: object, **kwargs: object) -> None:
        """Runs the deployment as an application of its name.

        The route is its ``route_prefix`` or else ``/name``, as Ray 1 did.
        """
        from mobula.serve._api import run

        run(self.bind(*args, **kwargs), name=self.name, route_prefix=self._options.get("route_prefix", f"/{self.name}"))

    def get_handle(self) -> RayServeHandle:
        """Returns a handle of the application that `deploy` started. Its calls return refs."""
        return RayServeHandle(self.name, self.name)

    def delete(self) -> None:
        """Deletes the application that `deploy` started."""
        from mobula.serve._api import delete

        delete(self.name)


@dataclasses.dataclass(frozen=True, eq=False)
class Application(Placeholder):
    """A deployment with the arguments of its constructor. Pass it to `run`."""

    deployment: Deployment
    args: tuple[object, ...]
    kwargs: dict[str, object]


@overload
def deployment(func_or_class: Callable[..., object], /, **options: Unpack[Options]) -> Deployment: ...


@overload
def deployment(**options: Unpack[Options]) -> Callable[[Callable[..., object]], Deployment]: ...


@_RAY_OPTIONS
def deployment(func_or_class: Callable[..., object] | None = None, /, **options: Unpack[Options]) -> object:
    """Turns a class or function into a deployment, which Serve can run as replicas.

    Write ``@serve.deployment`` for the defaults, or ``@serve.deployment(...)`` with options. An HTTP request calls the
    function, or the method ``__call__`` of the class, with a Starlette ``Request``. A handle can call any method.

    Args:
        func_or_class: the class or function. Without it, the result is a decorator.
        **options: the keys of `Options`, which explains each. The most common ones are ``num_replicas`` (1 by
            default), ``ray_actor_options`` (one CPU), ``max_ongoing_requests`` (5), ``autoscaling_config`` (none) and
            ``user_config`` (none).

    Returns:
        A `Deployment`. Its method ``bind`` returns an application for `run`.

    Raises:
        TypeError: an option is unknown, or has the wrong type.
        ValueError: an option has an invalid or unsupported value.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment(num_replicas=2, ray_actor_options={"num_cpus": 0.25})
        ... class Greeter:
        ...     def __init__(self, greeting):
        ...         self.greeting = greeting
        ...
        ...     def __call__(self, name):
        ...         return f"{self.greeting}, {name}"
        >>> client = serve.start(proxy_location="Disabled")
        >>> handle = serve.run(Greeter.bind("Hello"))
        >>> handle.remote("Ann").result()
        'Hello, Ann'
        >>> serve.shutdown()
    """
    if func_or_class is None:
        return lambda target: Deployment(target, options)
    return Deployment(func_or_class, options)


def check_name(name: object, of: str) -> None:
    """Raises ValueError for what cannot be a name."""
    if not isinstance(name, str) or not name or not name.isprintable():
        raise ValueError(f"the name of {of} must be printable text, not {name!r}")


def named_deployments(target: Application) -> dict[Application, str]:
    """Returns the bound deployments of an application with their unique names, each after those that it calls."""
    names: dict[Application, str] = {}
    seen: set[Application] = set()

    def visit(bound: Application) -> Application:
        if bound not in seen:
            seen.add(bound)
            substitute((bound.args, bound.kwargs), visit)
            name = bound.deployment.name
            taken = set(names.values())
            names[bound] = next(
                free for n in range(len(taken) + 1) if (free := f"{name}_{n}" if n else name) not in taken
            )
        return bound

    visit(target)
    return names


def flatten(
    target: Application, app: str, logging_config: LoggingConfig | None, *, routed: bool, code_version: str = ""
) -> list[DeploymentSpec]:
    """Returns the deployments of an application, each after those that it calls.

    Their code is stored in the control plane.

    If ``code_version`` is given, replicas that were started with the same one are kept.
    """
    names = named_deployments(target)
    specs = []
    undo = contextlib.ExitStack()

    def store(value: object, what: str) -> StoredValue:
        stored = StoredValue.of(value, what)
        undo.callback(stored.delete)
        return stored

    with undo:
        for bound, name in names.items():
            args, kwargs = substitute((bound.args, bound.kwargs), lambda inner: DeploymentHandle(names[inner], app))
            served = bound.deployment.func_or_class
            config = bound.deployment._config
            try:
                with _ingress.picklable(served):
                    code = store((served, args, kwargs), f"Deployment {name} with its arguments")
            except TypeError as e:
                raise TypeError(f"deployment {name} or an argument of it cannot be sent to its replicas: {e}") from e
            plain = _plain(config, logging_config)
            user_config = (
                None if config.user_config is None else store(config.user_config, f"The user_config of {name}")
            )
            policy = None if (function := _policy(config)) is None else store(function, "The autoscaling policy")
            version = _version(plain, code_version)
            specs.append(
                DeploymentSpec(app, name, version, plain, code, user_config, routed and bound is target, policy=policy)
            )
        undo.pop_all()
    return specs


def _plain(config: DeploymentConfig, logging_config: LoggingConfig | None) -> DeploymentConfig:
    """Returns the options that the controller needs, as data that JSON can hold."""
    options = dict(config.ray_actor_options)
    if options.get("runtime_env"):
        options["runtime_env"] = json.loads(environments.encode(environments.check_task(options["runtime_env"])))
    options, bundles = json.loads(json.dumps([options, config.placement_group_bundles], default=float, sort_keys=True))
    return dataclasses.replace(
        config,
        user_config=None,
        ray_actor_options=options,
        placement_group_bundles=bundles,
        autoscaling_config=config.autoscaling_config and dataclasses.replace(config.autoscaling_config, policy=None),
        logging_config=config.logging_config or logging_config,
    )


def _policy(config: DeploymentConfig) -> tuple[object, dict[str, Any]] | None:
    """Returns the function and the arguments of a custom autoscaling policy."""
    policy = config.autoscaling_config and config.autoscaling_config.policy
    if not isinstance(policy, AutoscalingPolicy) or policy.policy_function == DEFAULT_POLICY:
        return None
    function = policy.policy_function
    try:
        function = pkgutil.resolve_name(function) if isinstance(function, str) else function
    except (ImportError, AttributeError) as e:
        raise ValueError(f"the autoscaling policy {function!r} cannot be imported: {e}") from e
    return function, dict(policy.policy_kwargs)


def _version(config: DeploymentConfig, code_version: str) -> str:
    """Returns a digest of all that a running replica cannot change. Code without a version is taken to be new."""
    if config.version is None and not code_version:
        return secrets.token_hex(8)
    placement: tuple[object, ...]
    placement = (
        config.ray_actor_options,
        config.placement_group_bundles,
        config.placement_group_strategy,
        config.max_replicas_per_node,
    )
    placement += tuple(sorted(selector.items()) for selector in config.placement_group_bundle_label_selector or ())
    return hashlib.sha256(
        repr((config.version, code_version or mobula.get_runtime_context().get_job_id(), placement)).encode()
    ).hexdigest()[:16]
