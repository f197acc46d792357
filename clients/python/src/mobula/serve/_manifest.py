"""Configuration files, in the format of Ray Serve. Every mistake in a file is a RayServeException.

Each option of Ray's format is honoured or refused. An option that Mobula lacks is accepted only with a value that
switches nothing on.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import importlib
import inspect
import json
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from mobula._library_api.environments import FIELDS
from mobula._library_api.ray_options import unsupported
from mobula._library_api.signatures import read_signature, read_type_hints
from mobula._library_api.sources import digest_sources
from mobula.serve._deployment import Application, Options, check_name, flatten, named_deployments
from mobula.serve._specs import DeploymentSpec
from mobula.serve._substitute import substitute
from mobula.serve.config import HTTPOptions, LoggingConfig, check_numbers, check_route, parse
from mobula.serve.exceptions import RayServeException

_DEFAULT_ROUTER = {
    "request_router_class": "ray.serve._private.request_router:PowerOfTwoChoicesRequestRouter",
    "request_router_kwargs": {},
    "request_routing_stats_period_s": 10,
    "request_routing_stats_timeout_s": 30,
    "initial_backoff_s": 0.025,
    "backoff_multiplier": 2,
    "max_backoff_s": 0.5,
}
_LACKING = {
    "file": {
        "controller_options": "the controller takes no options",
        "tracing_config": "tracing is configured by the OTEL_ environment variables",
    },
    "http_options": {
        "ssl_keyfile_password": "the key file must not be encrypted",
        "ssl_ca_certs": "put the chain into ssl_certfile; client certificates are not checked",
    },
    "grpc_options": {"grpc_servicer_functions": "there is no gRPC proxy"},
    "application": {
        "host": "it belongs in http_options",
        "port": "it belongs in http_options",
        "autoscaling_policy": "give each deployment a policy in its autoscaling_config",
        "external_scaler_enabled": "deploy the file with another num_replicas to scale",
    },
    "deployment": {
        "backpressure_config": "a full queue is answered with 503",
        "deployment_actors": "create named actors in the constructor",
        "gang_scheduling_config": "replicas are scheduled one by one",
        "max_surge_percent": "an update starts a fifth of the replicas at a time",
        "request_router_config": "a request goes to the least busy replica",
        "rolling_update_percentage": "an update replaces a fifth of the replicas at a time",
    },
}
"""The options of Ray's files that Mobula lacks, by section, each with what applies instead."""

_SNAPSHOT_STORE = re.compile(r"^(file://)?/.*/runtime/(?=[0-9a-f]{32}(/|$))")
"""Matches the part of a snapshot's path that differs between nodes."""


@contextlib.contextmanager
def _blaming(source: str) -> Iterator[None]:
    try:
        yield
    except (OSError, TypeError, ValueError) as e:
        raise RayServeException(f"{source}: {e}") from None


def _supported(section: str, options: object) -> dict[str, Any]:
    """Returns the options of a section without those that Mobula lacks.

    Raises ValueError if one of those switches something on.
    """
    if not isinstance(options, Mapping):
        raise TypeError(f"a mapping of {section.removesuffix('_options')} options is needed, not {options!r}")
    for name, instead in _LACKING[section].items():
        value = options.get(name)
        if name == "request_router_config" and isinstance(value, Mapping):
            value = {key: item for key, item in value.items() if (key, item) not in _DEFAULT_ROUTER.items()}
        if value not in (None, False, [], {}) or type(value) is int:
            raise unsupported(f"the option {name!r}: {instead}")
    return {name: value for name, value in options.items() if name not in _LACKING[section]}


@dataclass(frozen=True)
class ApplicationEntry:
    """One application of a file.

    ``deployments`` are options, each with the ``name`` of the deployment whose own they replace.
    """

    import_path: str
    name: str = "default"
    route_prefix: str | None = "/"
    args: dict[str, object] = field(default_factory=dict)
    runtime_env: dict[str, Any] = field(default_factory=dict)
    logging_config: dict[str, object] | None = None
    deployments: list[dict[str, Any]] = field(default_factory=list)

    def __post_init__(self) -> None:
        check_name(self.name, "an application")
        if self.route_prefix is not None:
            check_route(self.route_prefix, "route_prefix")
        for name, kind in (("import_path", str), ("args", dict), ("runtime_env", dict), ("deployments", list)):
            if getattr(self, name) is None:
                object.__setattr__(self, name, kind())
            elif not isinstance(getattr(self, name), kind):
                raise TypeError(f"{name} must be a {kind.__name__}, not {getattr(self, name)!r}")
        if unknown := set(self.runtime_env) - FIELDS:
            raise ValueError(f"runtime_env has no field {unknown.pop()!r}")
        parse(LoggingConfig, self.logging_config or {})
        object.__setattr__(self, "deployments", [_deployment_options(options) for options in self.deployments])
        names = [options["name"] for options in self.deployments]
        if twice := [name for name in names if names.count(name) > 1]:
            raise ValueError(f"deployment {twice[0]!r} is listed twice")

    def application(self) -> Application:
        """Imports the application into this process, and applies the options of the entry."""
        app = _find(self.import_path)
        if inspect.isfunction(app):
            declared = read_type_hints(app).get(next(iter(read_signature(app).parameters), ""))
            app = app(getattr(declared, "model_validate", dict)(self.args))  # the parameter may be a model of pydantic
        elif self.args:
            raise RayServeException(
                f"{self.import_path} is not a function that builds an application, so it takes no arguments"
            )
        if not isinstance(app, Application):
            raise RayServeException(
                f"{self.import_path}: an application is needed, as Deployment.bind() returns it, not {app!r}"
            )
        with _blaming(self.import_path):
            return self._override(app)

    def build(self, revision: str) -> tuple[list[DeploymentSpec], str]:
        """Imports the application and stores its code. This process must have the entry's runtime environment.

        Returns the deployments, and a digest of the entry and the source files. The versions of the deployments do not
        depend on the options that a running replica can change. Another ``revision`` gives them other versions.
        """
        app = self.application()
        sources = digest_sources(self.import_path.replace(":", ".").partition(".")[0])
        code_version = _digest([self.import_path, self.args, self.runtime_env, sys.executable, sources, revision])
        logging_config = None if self.logging_config is None else parse(LoggingConfig, self.logging_config)
        with _blaming(self.import_path):
            deployments = flatten(
                app, self.name, logging_config, routed=self.route_prefix is not None, code_version=code_version
            )
        return deployments, _digest([code_version, vars(self)])

    def _override(self, app: Application) -> Application:
        overrides = {options["name"]: options for options in self.deployments}
        rebuilt: dict[Application, Application] = {}
        for bound, name in named_deployments(app).items():
            options: dict[str, Any] = {**overrides.pop(name, {}), "name": name}
            rebuilt[bound] = Application(bound.deployment.options(**options), (), {})
        # An argument may refer back to its own application, so all applications must exist first.
        for bound, new in rebuilt.items():
            vars(new).update(substitute({"args": bound.args, "kwargs": bound.kwargs}, rebuilt.__getitem__))
        if overrides:
            raise ValueError(f"there is no deployment {next(iter(overrides))!r}")
        return rebuilt[app]


def _deployment_options(given: object) -> dict[str, Any]:
    options = _supported("deployment", given)
    if "name" not in options:
        raise ValueError(f"the options of a deployment need its name: {given!r}")
    if "route_prefix" in options:
        raise ValueError("route_prefix is an option of the application, not of a deployment")
    if unknown := options.keys() - Options.__annotations__.keys():
        raise ValueError(f"a deployment has no option {unknown.pop()!r}")
    if isinstance(options.get("ray_actor_options"), Mapping):
        options["ray_actor_options"] = {
            name: value for name, value in options["ray_actor_options"].items() if value not in (None, {})
        }
    return options


def _digest(value: object) -> str:
    def canonical(item: object) -> object:
        if isinstance(item, Mapping):
            return sorted(repr((canonical(key), canonical(inner))) for key, inner in item.items())
        if isinstance(item, str):
            return repr(_SNAPSHOT_STORE.sub("", item))
        return [canonical(inner) for inner in item] if isinstance(item, list) else repr(item)

    return hashlib.sha256(repr(canonical(value)).encode()).hexdigest()[:32]


@dataclass(frozen=True)
class Manifest:
    """A whole file."""

    applications: list[dict[str, Any]]
    proxy_location: str | None = None
    http_options: dict[str, Any] = field(default_factory=dict)
    grpc_options: dict[str, Any] = field(default_factory=dict)
    logging_config: dict[str, object] | None = None
    target_capacity: float | None = None

    def __post_init__(self) -> None:
        if not isinstance(self.applications, list):
            raise TypeError(f"applications must be a list, not {self.applications!r}")
        object.__setattr__(self, "http_options", _supported("http_options", self.http_options or {}))
        parse(HTTPOptions, self.given_http_options())
        if unknown := _supported("grpc_options", self.grpc_options or {}).keys() - {
            "port",
            "request_timeout_s",
            "enable_reflection",
        }:
            # The known ones have no effect without a gRPC service.
            raise ValueError(f"grpc_options has no option {unknown.pop()!r}")
        parse(LoggingConfig, self.logging_config or {})
        check_numbers(self, "target_capacity", least=0)
        if (self.target_capacity or 0) > 100:
            raise ValueError(f"target_capacity must be a percentage from 0 to 100, not {self.target_capacity:g}")
        self.entries()

    def given_http_options(self) -> dict[str, Any]:
        """Returns the fields of `HTTPOptions` that the file sets."""
        given = {**self.http_options, **({} if self.proxy_location is None else {"location": self.proxy_location})}
        return {"host": None} if given.get("location") in ("Disabled", "NoServer") else given

    def entries(self) -> list[ApplicationEntry]:
        """Returns the applications."""
        return [parse(ApplicationEntry, _supported("application", entry)) for entry in self.applications]


def parse_manifest(config: object) -> Manifest:
    """Checks the content of a file. Raises TypeError or ValueError."""
    manifest: Manifest = parse(Manifest, _supported("file", config))
    return manifest


def _yaml() -> Any:
    try:
        import yaml
    except ImportError:
        raise RayServeException("YAML needs PyYAML: pip install pyyaml") from None
    return yaml


def read_yaml(path: str) -> Any:
    """Returns the content of a YAML file."""
    yaml = _yaml()
    with _blaming(path), open(path, "rb") as file:  # PyYAML detects UTF-16
        try:
            return yaml.safe_load(file)
        except yaml.YAMLError as e:
            raise ValueError(e) from None


def read(path: str) -> dict[str, Any]:
    """Returns the checked content of a configuration file."""
    config: dict[str, Any] = read_yaml(path)
    with _blaming(path):
        parse_manifest(config)
    return config


def to_yaml(value: object) -> str:
    """Returns plain data as YAML, with its keys in their order."""
    yaml = _yaml()
    try:
        text: str = yaml.safe_dump(value, sort_keys=False)
    except yaml.YAMLError as e:
        raise RayServeException(f"an option cannot be written to a YAML file: {e.args[-1]!r}") from None
    return text


def generate(import_paths: Sequence[str]) -> dict[str, Any]:
    """Returns the content of a file for some applications, with the options that their code sets."""
    applications = []
    for number, import_path in enumerate(import_paths, 1):
        names = named_deployments(ApplicationEntry(import_path).application())
        deployments = [
            {"name": name, **_written_options(bound.deployment._options, bound.deployment._config)}
            for bound, name in names.items()
        ]
        route_prefix = "/" if len(import_paths) == 1 else f"/app{number}"
        entry = {
            "name": f"app{number}",
            "route_prefix": route_prefix,
            "import_path": import_path,
            "runtime_env": {},
            "deployments": deployments,
        }
        applications.append(entry)
    return {
        "proxy_location": "EveryNode",
        "http_options": {"host": "0.0.0.0", "port": 8000},
        "logging_config": _written(LoggingConfig()),
        "applications": applications,
    }


def _written_options(options: Options, config: object) -> dict[str, Any]:
    written = {
        name: _written(value)
        for name, value in options.items()
        if value is not None and name not in ("name", "route_prefix")
    }
    if "max_concurrent_queries" in written:
        written.setdefault("max_ongoing_requests", written.pop("max_concurrent_queries"))
    if written.get("num_replicas") == "auto":
        written |= {"num_replicas": None, "autoscaling_config": _written(getattr(config, "autoscaling_config", None))}
    return written


def _written(value: Any) -> Any:
    """Returns an option as plain data."""
    if inspect.isfunction(value) or inspect.isclass(value):  # an autoscaling policy
        return f"{value.__module__}:{value.__qualname__}"
    if dataclasses.is_dataclass(value):
        value = {name: item for name, item in vars(value).items() if item is not None}
    if isinstance(value, Mapping):
        return {name: _written(item) for name, item in value.items()}
    return [_written(item) for item in value] if isinstance(value, list | tuple) else value


def as_json(config: dict[str, Any]) -> dict[str, Any]:
    """Returns the content of a file as JSON can hold it. YAML also has dates, which become text."""
    plain: dict[str, Any] = json.loads(json.dumps(config, default=str, skipkeys=True))
    return plain


def _find(import_path: str) -> Any:
    module, _, name = import_path.rpartition(":" if ":" in import_path else ".")
    if not module or module.startswith(".") or name in ("", "py"):
        raise RayServeException(f"{import_path!r} is not of the form module:name")
    try:
        imported = importlib.import_module(module)
    except ModuleNotFoundError as e:
        if not f"{module}.".startswith(f"{e.name}."):
            raise  # the module is there, and what it imports is not
        raise RayServeException(f"there is no module {module}: --app-dir says where to look for it") from None
    if not hasattr(imported, name):
        raise RayServeException(f"module {module} has no {name!r}")
    return getattr(imported, name)
