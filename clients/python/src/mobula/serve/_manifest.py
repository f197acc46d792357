"""Applications that a command line or a YAML file names. All that is wrong with those is a RayServeException."""

from __future__ import annotations

import contextlib
import functools
import importlib
import inspect
import typing
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from mobula.serve._api import RunTarget
from mobula.serve._deployment import Application, Deployment, replace_applications
from mobula.serve.config import HTTPOptions, parse
from mobula.serve.exceptions import RayServeException


@contextlib.contextmanager
def _blaming(source: str) -> Iterator[None]:
    try:
        yield
    except (OSError, TypeError, ValueError) as e:
        raise RayServeException(f"{source}: {e}") from None


@dataclass(frozen=True)
class ApplicationEntry:
    """One application of a file. ``deployments`` are options, each with the ``name`` of the deployment whose own they replace."""

    import_path: str
    name: str = "default"
    route_prefix: str | None = "/"
    args: dict[str, object] = field(default_factory=dict)
    runtime_env: dict[str, object] = field(default_factory=dict)
    logging_config: dict[str, object] | None = None
    deployments: list[dict[str, Any]] = field(default_factory=list)

    def target(self) -> RunTarget:
        """Imports and builds the application."""
        app = _find(self.import_path)
        if inspect.isfunction(app):
            declared = typing.get_type_hints(app).get(next(iter(inspect.signature(app).parameters), ""))
            app = app(getattr(declared, "model_validate", dict)(self.args))  # the parameter may be a model of pydantic
        elif self.args:
            raise RayServeException(f"{self.import_path} is no function that builds an application, so it takes no arguments")
        with _blaming(self.import_path):
            return RunTarget(self._override(app) if isinstance(app, Application) else app, self.name, self.route_prefix, self.logging_config)

    def _override(self, app: Application) -> Application:
        overrides = {dict(options).get("name"): options for options in self.deployments}
        unused = set(overrides)

        @functools.cache
        def visit(bound: Application) -> Application:
            unused.discard(bound.deployment.name)
            deployment = self._with_environment(bound.deployment.options(**overrides.get(bound.deployment.name, {})))
            return Application(deployment, *replace_applications((bound.args, bound.kwargs), visit))

        app = visit(app)
        if unused:
            raise ValueError(f"there is no deployment {unused.pop()!r}")
        return app

    def _with_environment(self, deployment: Deployment) -> Deployment:
        if not self.runtime_env:
            return deployment
        options = deployment._config.ray_actor_options
        return deployment.options(ray_actor_options={**options, "runtime_env": {**self.runtime_env, **options.get("runtime_env", {})}})


@dataclass(frozen=True)
class Manifest:
    """A whole file."""

    applications: list[dict[str, object]]
    proxy_location: str | None = None
    http_options: dict[str, object] = field(default_factory=dict)
    logging_config: dict[str, object] | None = None

    def targets(self) -> list[RunTarget]:
        """Imports and builds all applications."""
        with _blaming("applications"):
            entries = [parse(ApplicationEntry, entry) for entry in self.applications]
        return [entry.target() for entry in entries]


def read(path: str) -> Manifest:
    """Reads a YAML file."""
    try:
        import yaml
    except ImportError:
        raise RayServeException("reading YAML needs PyYAML: pip install 'mobula[serve]'") from None
    with _blaming(path), open(path, encoding="utf-8") as file:
        try:
            manifest: Manifest = parse(Manifest, yaml.safe_load(file))
        except yaml.YAMLError as e:
            raise ValueError(e) from None
        parse(HTTPOptions, manifest.http_options)
    return manifest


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
