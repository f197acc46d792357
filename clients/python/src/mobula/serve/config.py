"""The options of deployments and of the HTTP proxy.

You can pass a dict of its fields in place of any of these classes. A number may also be given as text, and a whole
number as a float. The classes have the common methods of pydantic's models, such as ``model_dump`` and ``model_copy``.
"""

from __future__ import annotations

import dataclasses
import enum
import logging
import math
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, TypeVar

from mobula._library_api.calls import check_actor, check_selectors
from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.serve._model import Model, to_bool, to_number

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

__all__ = [
    "AggregationFunction",
    "AutoscalingConfig",
    "AutoscalingContext",
    "AutoscalingPolicy",
    "DeploymentConfig",
    "HTTPOptions",
    "LoggingConfig",
    "ProxyLocation",
]

C = TypeVar("C", bound="DataclassInstance")

DEFAULT_POLICY = "ray.serve.autoscaling_policy:default_autoscaling_policy"
"""The name of the built-in autoscaling policy in Ray's configuration files."""

_ACTOR_OPTIONS = (
    "accelerator_type",
    "fallback_strategy",
    "label_selector",
    "memory",
    "memory_limit",
    "num_cpus",
    "num_gpus",
    "resources",
    "runtime_env",
)


def parse(cls: type[C], given: C | Mapping[str, object]) -> C:
    """Converts options to an instance of their class. Raises TypeError for an unknown option."""
    if isinstance(given, cls):
        return given.model_copy() if isinstance(given, Model) else given
    if not isinstance(given, Mapping):
        raise TypeError(f"a {cls.__name__} or a dict is needed, not {given!r}")
    known = [f.name for f in dataclasses.fields(cls)]
    if (keywords := getattr(cls.__init__, "__ray_keywords__", None)) is not None:
        given = dict(keywords.filter(given))
    for name in given:
        if name not in known:
            raise TypeError(f"Mobula's {cls.__name__} has no option {name!r}; it has {', '.join(known)}")
    return cls(**given)


def check_numbers(options: object, names: str, *, least: float, whole: bool = False) -> None:
    """Converts each of the named attributes to a number of the required kind, or raises TypeError or ValueError.

    An attribute whose default is None may also be None.
    """
    for name in names.split():
        value = getattr(options, name)
        if value is None and getattr(type(options), name, 0) is None:
            continue
        if (number := to_number(value, whole=whole)) is None:
            raise TypeError(f"{name} must be {'a whole' if whole else 'a'} number, not {value!r}")
        if not least <= number < (2**53 if whole else math.inf):
            raise ValueError(f"{name} must be at least {least} and finite, not {value!r}")
        object.__setattr__(options, name, number)


@dataclass(frozen=True, kw_only=True)
class AutoscalingContext:
    """The argument of a custom autoscaling policy.

    Attributes:
        running_replicas: the ids of the replicas that take requests.
        total_num_requests: the running and waiting requests, combined over ``look_back_period_s``.
        total_queued_requests: the requests that wait for a replica now; ``total_running_requests`` are those at
            replicas.
        aggregated_metrics: what ``record_autoscaling_stats`` of the replicas returned, by name and replica, combined
            over ``look_back_period_s``.
        raw_metrics: the same as lists of samples, each with a ``timestamp`` and a ``value``.
        policy_state: what the policy returned as its state last time. It is empty after a restart of the application's
            launcher.
        current_time: seconds since the Unix epoch, like ``last_scale_up_time`` and ``last_scale_down_time``.
    """

    deployment_id: str
    deployment_name: str
    app_name: str
    current_num_replicas: int
    target_num_replicas: int
    running_replicas: list[str]
    total_num_requests: float
    total_queued_requests: float
    total_running_requests: float
    aggregated_metrics: dict[str, dict[str, float]]
    raw_metrics: dict[str, dict[str, list[Any]]]
    capacity_adjusted_min_replicas: int
    capacity_adjusted_max_replicas: int
    policy_state: dict[str, Any]
    last_scale_up_time: float | None
    last_scale_down_time: float | None
    current_time: float
    config: AutoscalingConfig


@refuse_attributes(
    "from_serialized_policy_def get_policy get_serialized_policy_def is_default_policy_function serialize_policy "
    "set_serialized_policy_def"
)
@dataclass(kw_only=True, unsafe_hash=True)
class AutoscalingPolicy(Model):
    """A custom autoscaling policy. The bounds, delays and factors of the `AutoscalingConfig` apply to its decisions.

    Attributes:
        policy_function: a function, or its "module:name", that takes an `AutoscalingContext` and returns the number of
            replicas and a dict with its state. It may also be a class whose instances are such functions.
        policy_kwargs: keyword arguments for the function, or for the constructor of the class.
    """

    policy_function: str | Callable[..., object] = DEFAULT_POLICY
    policy_kwargs: Mapping[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if not isinstance(self.policy_function, str) and not callable(self.policy_function):
            raise TypeError(f"policy_function must be a function or its 'module:name', not {self.policy_function!r}")


@dataclass(kw_only=True, unsafe_hash=True)
class AutoscalingConfig(Model):
    """How the number of replicas follows the number of running and waiting requests.

    Attributes:
        min_replicas: the least number of replicas. With 0, the first request starts a replica. The default is 1.
        max_replicas: the greatest number of replicas. The default is 1, so you must raise it.
        initial_replicas: the number of replicas at the start. The default is ``min_replicas``.
        target_ongoing_requests: the desired number of running and waiting requests for each replica. The default is 2.
        target_num_ongoing_requests_per_replica: the name of ``target_ongoing_requests`` in older versions of Ray. It
            takes precedence if it is set.
        look_back_period_s: the time over which the load is averaged. The default is 30 seconds.
        upscale_delay_s: how long the load must stay high before replicas are added. The default is 30 seconds.
        downscale_delay_s: how long the load must stay low before replicas are removed. The default is 600 seconds.
        downscale_to_zero_delay_s: the same for removing the last replica. The default is ``downscale_delay_s``.
        upscaling_factor: multiplies the number of replicas that one step adds. The default is
            ``upscale_smoothing_factor``.
        downscaling_factor: multiplies the number of replicas that one step removes. The default is
            ``downscale_smoothing_factor``.
        smoothing_factor: the factor of the steps for which no other factor is set. The default is 1.
        upscale_smoothing_factor: the name of ``upscaling_factor`` in older versions of Ray. The default is
            ``smoothing_factor``.
        downscale_smoothing_factor: the name of ``downscaling_factor`` in older versions of Ray. The default is
            ``smoothing_factor``.
        metrics_interval_s: the longest time between two reports of a handle's load. Handles report four times a second
            regardless. A custom policy samples the replicas' metrics at this interval. The default is 10 seconds.
        aggregation_function: how the load within ``look_back_period_s`` is combined: "mean", "max" or "min". The
            default is "mean".
        policy: an `AutoscalingPolicy` or a dict of its fields, which chooses the number of replicas in place of
            ``target_ongoing_requests``. By default, there is no custom policy.

    Examples:
        This deployment has no replica while it is idle, and at most eight:

        >>> from mobula import serve
        >>> scaling = serve.AutoscalingConfig(min_replicas=0, max_replicas=8, target_ongoing_requests=4)
        >>> @serve.deployment(autoscaling_config=scaling)
        ... def hello():
        ...     return "Hello"
        >>> hello.autoscaling_config.max_replicas
        8
    """

    min_replicas: int = 1
    max_replicas: int = 1
    initial_replicas: int | None = None
    target_ongoing_requests: float = 2
    target_num_ongoing_requests_per_replica: float | None = None
    look_back_period_s: float = 30
    upscale_delay_s: float = 30
    downscale_delay_s: float = 600
    downscale_to_zero_delay_s: float | None = None
    upscaling_factor: float | None = None
    downscaling_factor: float | None = None
    smoothing_factor: float = 1
    upscale_smoothing_factor: float | None = None
    downscale_smoothing_factor: float | None = None
    metrics_interval_s: float = 10
    aggregation_function: str = "mean"
    policy: AutoscalingPolicy | Mapping[str, object] | None = None

    def __post_init__(self) -> None:
        if self.aggregation_function not in ("mean", "max", "min"):
            raise ValueError(f"aggregation_function must be 'mean', 'max' or 'min', not {self.aggregation_function!r}")
        object.__setattr__(self, "aggregation_function", str(self.aggregation_function))  # YAML cannot hold an enum.
        if self.policy is not None:
            object.__setattr__(self, "policy", parse(AutoscalingPolicy, self.policy))
        check_numbers(self, "min_replicas", least=0, whole=True)
        check_numbers(self, "initial_replicas", least=self.min_replicas, whole=True)
        check_numbers(self, "max_replicas", least=max(1, self.min_replicas, self.initial_replicas or 0), whole=True)
        check_numbers(self, "look_back_period_s upscale_delay_s downscale_delay_s downscale_to_zero_delay_s", least=0)
        check_numbers(
            self, "target_ongoing_requests target_num_ongoing_requests_per_replica metrics_interval_s", least=0.001
        )
        check_numbers(
            self,
            "upscaling_factor downscaling_factor smoothing_factor upscale_smoothing_factor downscale_smoothing_factor",
            least=0.001,
        )

    @classmethod
    def default(cls) -> AutoscalingConfig:
        """Returns the configuration that ``num_replicas="auto"`` stands for."""
        return cls(min_replicas=1, max_replicas=100)

    def get_target_ongoing_requests(self) -> float:
        """Returns the desired number of requests per replica, whichever option has set it."""
        return self.target_num_ongoing_requests_per_replica or self.target_ongoing_requests

    def get_upscaling_factor(self) -> float:
        """Returns the factor of a step up, whichever option has set it."""
        return self.upscaling_factor or self.upscale_smoothing_factor or self.smoothing_factor

    def get_downscaling_factor(self) -> float:
        """Returns the factor of a step down, whichever option has set it."""
        return self.downscaling_factor or self.downscale_smoothing_factor or self.smoothing_factor


@dataclass(kw_only=True, unsafe_hash=True)
class LoggingConfig(Model):
    """What the loggers "mobula.serve" and "ray.serve" of a replica write to its standard error.

    Attributes:
        log_level: a level of Python's ``logging``, as a name or a number. The default is "INFO".
        encoding: "TEXT" or "JSON". The default is "TEXT".
        enable_access_log: whether there is a line for each HTTP request. The default is False.
        logs_dir: a directory in which each replica also writes its log to a file. By default, there is no such file.
        additional_log_standard_attrs: additional attributes of ``logging.LogRecord`` to include in each line. By
            default, there are none.
    """

    log_level: int | str = "INFO"
    encoding: str = "TEXT"
    enable_access_log: bool = False
    logs_dir: str | None = None
    additional_log_standard_attrs: Sequence[str] = ()

    def __post_init__(self) -> None:
        object.__setattr__(self, "additional_log_standard_attrs", tuple(self.additional_log_standard_attrs))
        object.__setattr__(self, "enable_access_log", to_bool(self.enable_access_log))
        if unknown := set(self.additional_log_standard_attrs) - {
            *vars(logging.makeLogRecord({})),
            "asctime",
            "message",
        }:
            raise ValueError(
                f"additional_log_standard_attrs cannot have {unknown.pop()!r}, only attributes of a logging.LogRecord"
            )
        if not isinstance(self.log_level, int) and self.log_level not in logging.getLevelNamesMapping():
            raise ValueError(f"log_level must be a level of Python's logging, such as 'INFO', not {self.log_level!r}")
        if self.encoding not in ("TEXT", "JSON"):
            raise ValueError(f"encoding must be 'TEXT' or 'JSON', not {self.encoding!r}")
        object.__setattr__(self, "encoding", str(self.encoding))  # YAML cannot hold an enum.


@dataclass(frozen=True, kw_only=True)
class DeploymentConfig:
    """The options of `deployment`, checked and with their defaults. docs/reference/serve.md describes each."""

    version: str | None = None
    num_replicas: int = 1
    autoscaling_config: AutoscalingConfig | None = None
    ray_actor_options: Mapping[str, Any] = field(default_factory=dict)
    placement_group_bundles: Sequence[Mapping[str, float]] | None = None
    placement_group_strategy: str = "PACK"
    placement_group_bundle_label_selector: list[dict[str, str]] | None = None
    max_replicas_per_node: int | None = None
    user_config: object = None
    max_ongoing_requests: int = 5
    max_queued_requests: int = -1
    graceful_shutdown_wait_loop_s: float = 0.05
    graceful_shutdown_timeout_s: float = 20
    health_check_period_s: float = 10
    health_check_timeout_s: float = 30
    max_constructor_retry_count: int = 3
    logging_config: LoggingConfig | None = None

    def __post_init__(self) -> None:
        check_numbers(
            self,
            "num_replicas max_ongoing_requests max_constructor_retry_count max_replicas_per_node",
            least=1,
            whole=True,
        )
        if self.max_replicas_per_node is not None and self.placement_group_bundles:
            raise ValueError("give max_replicas_per_node or placement_group_bundles, not both")
        if selectors := self.placement_group_bundle_label_selector:
            if not self.placement_group_bundles:
                raise ValueError("placement_group_bundle_label_selector needs placement_group_bundles")
            check_selectors(
                "placement_group_bundle_label_selector",
                selectors,
                1 if len(selectors) == 1 else len(self.placement_group_bundles),
            )
        check_numbers(self, "max_queued_requests", least=-1, whole=True)
        if self.max_queued_requests != -1:
            check_numbers(self, "max_queued_requests", least=1, whole=True)
        check_numbers(self, "graceful_shutdown_wait_loop_s graceful_shutdown_timeout_s", least=0)
        check_numbers(self, "health_check_period_s health_check_timeout_s", least=0.001)
        for name in self.ray_actor_options:
            if name not in _ACTOR_OPTIONS:
                raise ValueError(f"ray_actor_options cannot have {name!r}, only {', '.join(_ACTOR_OPTIONS)}")
        check_actor(self.ray_actor_options, in_options=True)


class AggregationFunction(enum.StrEnum):
    """The values of ``AutoscalingConfig.aggregation_function``."""

    MEAN = "mean"
    MAX = "max"
    MIN = "min"


class ProxyLocation(enum.StrEnum):
    """Where HTTP is served. By default there is one proxy, on the node of the program that starts Serve."""

    Disabled = "Disabled"
    HeadOnly = "HeadOnly"
    EveryNode = "EveryNode"


@refuse_attributes("middlewares num_cpus root_url ssl_ca_certs ssl_keyfile_password")
# num_cpus only reserves CPUs for Ray's proxy, and root_url only changes the address that Ray prints.
@ray_keywords(hints="num_cpus root_url", refused={"middlewares": [], "ssl_ca_certs": "", "ssl_keyfile_password": ""})
@dataclass(kw_only=True, unsafe_hash=True)
class HTTPOptions(Model):
    """The options of the proxy, for the argument ``http_options`` of `start`.

    Attributes:
        host: the address to listen on, or None for no HTTP. The default is ``RAY_SERVE_DEFAULT_HTTP_HOST``, or else
            127.0.0.1. The proxy asks for no credentials.
        port: the port. With 0, a free port is chosen, and ``Client.root_url`` reports it. The default is 8000.
        location: the same as ``proxy_location`` of `start`. By default, there is one proxy.
        root_path: the path prefix that a reverse proxy in front of Serve removes. By default, there is none.
        request_timeout_s: how long a request may wait and run before it gets the status 408. The default, None, means
            no limit, and so does a negative number.
        keep_alive_timeout_s: how long an idle connection stays open. The default is
            ``RAY_SERVE_HTTP_KEEP_ALIVE_TIMEOUT_S``, or else 90 seconds.
        client_timeout_s: how long a client may take to send its headers, and to send or take each 64 KiB of a body.
            The default is 30 seconds.
        max_body_bytes: the longest body or WebSocket message. A longer body gets the status 413. The default is
            100 MiB.
        ssl_certfile: the PEM file with the certificate chain for HTTPS. By default, the proxy serves plain HTTP.
        ssl_keyfile: the PEM file with the private key. Set it together with ``ssl_certfile``.

    Examples:
        >>> import requests
        >>> from mobula import serve
        >>> @serve.deployment
        ... async def size(request):
        ...     return len(await request.body())
        >>> url = serve.start(http_options=serve.HTTPOptions(port=0, max_body_bytes=10)).root_url
        >>> handle = serve.run(size.bind())
        >>> requests.post(url, data="short").json()
        5
        >>> requests.post(url, data="much too long").status_code
        413
        >>> serve.shutdown()
    """

    host: str | None = os.environ.get("RAY_SERVE_DEFAULT_HTTP_HOST") or "127.0.0.1"
    port: int = 8000
    location: str | None = None
    root_path: str = ""
    request_timeout_s: float | None = None
    keep_alive_timeout_s: float = float(os.environ.get("RAY_SERVE_HTTP_KEEP_ALIVE_TIMEOUT_S") or 0) or 90
    client_timeout_s: float = 30
    max_body_bytes: int = 100 << 20
    ssl_certfile: str | None = None
    ssl_keyfile: str | None = None

    def __post_init__(self) -> None:
        check_numbers(self, "port", least=0, whole=True)
        if self.location not in (None, "NoServer", *ProxyLocation):
            raise ValueError(
                f"the location of the proxy must be one of {', '.join(ProxyLocation)}, not {self.location!r}"
            )
        check_numbers(self, "max_body_bytes", least=1, whole=True)
        if (to_number(self.request_timeout_s, whole=False) or 0) < 0:
            self.request_timeout_s = None
        check_numbers(self, "request_timeout_s keep_alive_timeout_s client_timeout_s", least=0.001)
        if self.root_path:
            check_route(self.root_path, "root_path")
        if (self.ssl_certfile is None) != (self.ssl_keyfile is None):
            raise ValueError("ssl_certfile and ssl_keyfile go together")


def check_route(path: object, option: str) -> None:
    """Raises ValueError if the value is not a valid route path."""
    if not isinstance(path, str) or not path.startswith("/") or (path != "/" and path.endswith("/")):
        raise ValueError(f"{option} must be '/', or begin with a slash and not end with one: {path!r}")
    if not path.isprintable() or set(path) & set("{}?#"):
        raise ValueError(f"{option} must be a plain path, without wildcards or a query: {path!r}")
    if f"{path}/".startswith("/-/"):
        raise ValueError(f"{option} cannot be {path!r}: the paths below /-/ are reserved for the proxy")
