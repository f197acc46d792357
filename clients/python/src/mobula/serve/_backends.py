"""Starting Serve, and the client that `start` returns: backends and endpoints, as Ray 1.0 had them.

A backend is an application of one deployment, both named by its tag, without a route of its own.
"""

from __future__ import annotations

import dataclasses
import inspect
import math
import random
import secrets
import zlib
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

from mobula import ObjectRef
from mobula._library_api.ray_options import ray_keywords
from mobula.serve import _api
from mobula.serve._api import call
from mobula.serve._deployment import Deployment, check_name, flatten
from mobula.serve._specs import AppSpec, Batching, Endpoint
from mobula.serve._store import StoredValue
from mobula.serve.config import HTTPOptions, LoggingConfig, ProxyLocation, check_numbers, check_route, parse
from mobula.serve.exceptions import DeployError
from mobula.serve.handle import RayServeHandle

F = TypeVar("F", bound=Callable[..., object])

_random = random.Random()  # the program's seed is left alone


@ray_keywords(refused={"controller_options": {}, "grpc_options": {}, "tracing_config": {}}, refuse_others=True)
def start(
    proxy_location: str | None = None,
    http_options: HTTPOptions | Mapping[str, object] | None = None,
    *,
    logging_config: LoggingConfig | Mapping[str, object] | None = None,
    detached: bool = True,
    http_host: str | None = None,
    http_port: int | None = None,
) -> Client:
    """Starts Serve with the given options, unless it is already running.

    Without this call, `run` starts Serve with the defaults. If Serve is running with other HTTP options, it keeps them,
    and the call warns.

    Args:
        proxy_location: "Disabled" for no HTTP, "HeadOnly" for one proxy on a server, or "EveryNode" for a proxy on each
            node. By default, there is one proxy, on this program's node.
        http_options: the proxy's address and limits, as `HTTPOptions` or a dict of its fields. By default, the proxy
            listens at 127.0.0.1:8000.
        logging_config: the configuration for deployments that have none. By default, they log text at the level INFO.
        detached: whether Serve outlives this program. That needs a node that outlives the program too. The default is
            True.
        http_host: Ray 1.0's name for the option ``host``. By default, ``http_options`` applies.
        http_port: Ray 1.0's name for the option ``port``. By default, ``http_options`` applies.

    Returns:
        A client, whose ``root_url`` is the proxy's address.

    Raises:
        RayServeException: the port is taken, or the options ask for HTTPS and Serve is running without it.

    Examples:
        >>> from mobula import serve
        >>> client = serve.start(http_options={"port": 0, "request_timeout_s": 30})
        >>> client.root_url
        'http://127.0.0.1:...'
        >>> serve.shutdown()
    """
    given: dict[str, Any] = {"location": proxy_location, "host": http_host, "port": http_port}
    given = {name: value for name, value in given.items() if value is not None}
    http = dataclasses.replace(parse(HTTPOptions, http_options or {}), **given)
    if http.location == "NoServer" or (http.location and ProxyLocation(http.location) == ProxyLocation.Disabled):
        http = dataclasses.replace(http, host=None, location=None)
    logs = None if logging_config is None else parse(LoggingConfig, logging_config)
    _api.open_serve(http if given or http_options else None, logs, detached=detached)
    return Client()


def connect() -> Client:
    """Returns a client of the running Serve instance. Raises RayServeException if Serve is not running."""
    call("url")
    return Client()


def accept_batch(function: F) -> F:
    """Marks the function or method of a backend that takes a list of requests and returns a list of answers."""
    vars(function)["accepts_batch"] = True
    return function


@dataclasses.dataclass(kw_only=True)
class BackendConfig:
    """The options of a backend.

    Attributes:
        num_replicas: the number of replicas. The default is 1.
        max_batch_size: the most requests in one call of an `accept_batch` function. By default, there are no batches.
        batch_wait_timeout: how many seconds a batch waits for further requests. The default is 0.
        max_concurrent_queries: how many requests each replica takes at a time. The default is 8, or two full batches
            if that is more.
        user_config: a value for the method ``reconfigure``. By default, that method is not called.
    """

    num_replicas: int = 1
    max_batch_size: int | None = None
    batch_wait_timeout: float = 0
    max_concurrent_queries: int | None = None
    user_config: object = None

    def __post_init__(self) -> None:
        check_numbers(self, "num_replicas max_batch_size max_concurrent_queries", least=1, whole=True)
        check_numbers(self, "batch_wait_timeout", least=0)

    def __getitem__(self, name: str) -> object:
        return vars(self)[name]


def _max_ongoing(config: BackendConfig) -> int:
    return config.max_concurrent_queries or max(8, 2 * (config.max_batch_size or 0))


def _batching(served: Callable[..., object], config: BackendConfig) -> Batching:
    functions = [f for _, f in inspect.getmembers(served, inspect.isfunction)] if inspect.isclass(served) else [served]
    if (config.max_batch_size or 1) > 1 and not any(hasattr(f, "accepts_batch") for f in functions):
        raise ValueError(
            f"max_batch_size needs a function or method with @serve.accept_batch, and {served.__name__} has none"
        )
    return Batching(config.max_batch_size, config.batch_wait_timeout)


def _backends() -> dict[str, AppSpec]:
    return {tag: app for tag, app in call("applications").items() if app.deployments[-1].backend}


def _backend(tag: str) -> AppSpec:
    if (app := _backends().get(tag)) is None:
        raise ValueError(f"there is no backend {tag!r}")
    return app


def _endpoints() -> dict[str, Endpoint]:
    return dict(call("endpoints"))


def _endpoint(name: str) -> Endpoint:
    if (endpoint := _endpoints().get(name)) is None:
        raise ValueError(f"there is no endpoint {name!r}")
    return endpoint


def _set_endpoint(name: str, endpoint: Endpoint) -> None:
    for tag in endpoint.traffic:
        _backend(tag)
    try:
        call("set_endpoint", name, endpoint)
    except DeployError as e:
        raise ValueError(str(e)) from None


@dataclasses.dataclass(frozen=True)
class EndpointHandle:
    """An endpoint, whose calls are shared out among its backends as its HTTP requests are."""

    endpoint_name: str
    method_name: str | None = None
    shard_key: str | None = None

    def options(self, method_name: str | None = None, *, shard_key: str | None = None) -> EndpointHandle:
        """Returns a handle that calls another method, or whose calls all go to the backend that a key stands for."""
        return EndpointHandle(self.endpoint_name, method_name or self.method_name, shard_key or self.shard_key)

    def __getattr__(self, name: str) -> EndpointHandle:
        if name.startswith("_"):
            raise AttributeError(name)
        return self.options(name)

    def remote(self, request_data: object = None, **kwargs: object) -> ObjectRef[Any]:
        """Makes a call and returns its ref.

        The backend finds the argument in ``request.data``, and those with names in ``request.args``.
        """
        shares = sorted((tag, share) for tag, share in _endpoint(self.endpoint_name).traffic.items() if share)
        # the proxy chooses alike
        point = zlib.crc32(self.shard_key.encode()) / 0xFFFFFFFF if self.shard_key else _random.random()
        while len(shares) > 1 and point > shares[0][1]:
            point -= shares.pop(0)[1]
        tag = shares[0][0]
        return RayServeHandle(tag, tag).options(self.method_name).remote(request_data, **kwargs)


class Client:
    """Manages backends, which run code, and endpoints, which route requests to them.

    An unknown or duplicate name raises ValueError.
    """

    @property
    def root_url(self) -> str | None:
        """Where the first proxy listens, such as "http://127.0.0.1:8000"; None without HTTP."""
        url: str | None = call("url")
        return url

    def create_backend(
        self,
        backend_tag: str,
        func_or_class: Callable[..., object],
        *init_args: object,
        ray_actor_options: Mapping[str, object] | None = None,
        config: BackendConfig | Mapping[str, object] | None = None,
    ) -> None:
        """Starts the replicas of a backend, which hold no CPU unless they ask for one.

        Raises DeployError when they do not start.
        """
        c = parse(BackendConfig, config or {})
        check_name(backend_tag, "a backend")
        if backend_tag in call("applications"):
            raise ValueError(f"the backend {backend_tag!r} already exists")
        deployment = Deployment(
            func_or_class, {"name": backend_tag, "ray_actor_options": {"num_cpus": 0, **(ray_actor_options or {})}}
        )
        deployment = deployment.options(
            num_replicas=c.num_replicas, max_ongoing_requests=_max_ongoing(c), user_config=c.user_config
        )
        *others, spec = flatten(deployment.bind(*init_args), backend_tag, None, routed=True)
        _api.deploy(
            [
                _api.with_launcher(
                    backend_tag, None, [*others, dataclasses.replace(spec, backend=_batching(func_or_class, c))]
                )
            ]
        )

    def update_backend_config(self, backend_tag: str, config_options: BackendConfig | Mapping[str, object]) -> None:
        """Changes options of a backend. Its existing replicas keep running."""
        app = _backend(backend_tag)
        *others, spec = app.deployments
        if isinstance(config_options, BackendConfig):
            config_options = {
                name: value for name, value in vars(config_options).items() if value != getattr(BackendConfig, name)
            }
        c = parse(BackendConfig, {**vars(self.get_backend_config(backend_tag)), **config_options})
        spec = dataclasses.replace(
            spec,
            config=dataclasses.replace(spec.config, num_replicas=c.num_replicas, max_ongoing_requests=_max_ongoing(c)),
            user_config=None
            if c.user_config is None
            else StoredValue.of(c.user_config, f"The user_config of {backend_tag}"),
            backend=_batching(spec.code.load()[0], c) if c.max_batch_size else Batching(None, c.batch_wait_timeout),
        )
        _api.deploy([dataclasses.replace(app, deployments=[*others, spec], id=secrets.token_hex(8))])

    def get_backend_config(self, backend_tag: str) -> BackendConfig:
        """Returns the options of a backend."""
        spec = _backend(backend_tag).deployments[-1]
        assert spec.backend is not None
        c = BackendConfig(
            num_replicas=spec.config.num_replicas,
            max_batch_size=spec.backend.size,
            batch_wait_timeout=spec.backend.wait_s,
        )
        c.user_config = None if spec.user_config is None else spec.user_config.load()
        if spec.config.max_ongoing_requests != _max_ongoing(c):
            c.max_concurrent_queries = spec.config.max_ongoing_requests
        return c

    def list_backends(self) -> dict[str, BackendConfig]:
        """Returns the options of all backends by their tags."""
        return {tag: self.get_backend_config(tag) for tag in _backends()}

    def delete_backend(self, backend_tag: str) -> None:
        """Deletes a backend that no endpoint uses."""
        _api.delete(_backend(backend_tag).name)

    def create_endpoint(
        self, endpoint_name: str, *, backend: str, route: str | None = None, methods: Sequence[str] = ("GET",)
    ) -> None:
        """Creates an endpoint that sends all requests to one backend.

        Without a route, it can be called only through handles.
        """
        check_name(endpoint_name, "an endpoint")
        if route is not None:
            check_route(route, "route")
        if isinstance(methods, str) or not methods or not all(isinstance(method, str) for method in methods):
            raise TypeError(f"methods must be a list such as ['GET', 'POST'], not {methods!r}")
        if endpoint_name in _endpoints():
            raise ValueError(f"the endpoint {endpoint_name!r} already exists")
        _set_endpoint(endpoint_name, Endpoint(route, [method.upper() for method in methods], {backend: 1.0}))

    def set_traffic(self, endpoint_name: str, traffic_policy_dictionary: Mapping[str, float]) -> None:
        """Splits the requests of an endpoint between backends."""
        traffic = {tag: float(share) for tag, share in traffic_policy_dictionary.items()}
        if not math.isclose(sum(traffic.values()), 1, abs_tol=1e-6) or min(traffic.values()) < 0:
            raise ValueError(f"the shares of traffic must add up to 1, and none may be negative: {traffic}")
        _set_endpoint(endpoint_name, dataclasses.replace(_endpoint(endpoint_name), traffic=traffic))

    def list_endpoints(self) -> dict[str, dict[str, object]]:
        """Returns "route", "methods" and "traffic" of all endpoints by their names."""
        return {name: dataclasses.asdict(endpoint) for name, endpoint in _endpoints().items()}

    def delete_endpoint(self, endpoint: str) -> None:
        """Deletes an endpoint; its backends stay."""
        _endpoint(endpoint)
        call("set_endpoint", endpoint, None)

    def get_handle(self, endpoint_name: str, missing_ok: bool = False) -> EndpointHandle:
        """Returns a handle of an endpoint, which with ``missing_ok`` need not exist yet."""
        if not missing_ok:
            _endpoint(endpoint_name)
        return EndpointHandle(endpoint_name)

    def shutdown(self) -> None:
        """Shuts Serve down."""
        _api.shutdown()
