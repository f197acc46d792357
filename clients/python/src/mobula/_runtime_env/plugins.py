"""Applies the plugins that RAY_RUNTIME_ENV_PLUGINS lists. A plugin gives a meaning to a field of its own name."""

from __future__ import annotations

import importlib
import json
import logging
import os
import sys
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field
from typing import Any

from mobula._runtime_env import answers
from mobula._runtime_env.environment import RuntimeEnv

VARIABLE = "RAY_RUNTIME_ENV_PLUGINS"
"""The variable with a JSON list such as ``[{"class": "site.Plugin", "priority": 10}]``."""

_logger = logging.getLogger("mobula.runtime_env")


@dataclass
class RuntimeEnvContext:
    """How the workers of an environment start. Plugins change it.

    ``command_prefix`` and ``py_executable`` are text for the shell. The prefix stands before the worker's command, as
    in ``["cd", "/data", "&&"]``.
    """

    command_prefix: list[str] = field(default_factory=list)
    env_vars: dict[str, str] = field(default_factory=dict)
    py_executable: str = ""


class RuntimeEnvPlugin:
    """The base class of a plugin. Plugins with a lower ``priority`` run first."""

    name: str = ""
    priority: int = 10

    @staticmethod
    def validate(runtime_env_dict: dict[str, Any]) -> None:
        """Raises an exception if the plugin's field is invalid."""

    def get_uris(self, runtime_env: RuntimeEnv) -> list[str]:
        """Returns the names of what `create` installs. A node installs each of them once for a job."""
        return []

    async def create(
        self, uri: str | None, runtime_env: RuntimeEnv, context: RuntimeEnvContext, logger: logging.Logger
    ) -> float:
        """Installs what a URI names. If the plugin has no URIs, it is called once with None."""
        return 0

    def modify_context(
        self, uris: list[str], runtime_env: RuntimeEnv, context: RuntimeEnvContext, logger: logging.Logger
    ) -> None:
        """Changes how the workers start."""


def apply(env: Mapping[str, Any], py_executable: str) -> RuntimeEnvContext:
    """Runs the plugins of an environment once for its job on this node, and returns the context that they have left."""

    def run_all() -> str:
        context = RuntimeEnvContext(env_vars=dict(env.get("env_vars") or {}), py_executable=py_executable)
        for plugin in _load():
            if env.get(plugin.name) is not None:
                _run(plugin, RuntimeEnv(_validate=False, **env), context)
        return json.dumps(asdict(context))

    return RuntimeEnvContext(**json.loads(answers.once(f"plugins {json.dumps(env, sort_keys=True)}", run_all)))


def _load() -> list[RuntimeEnvPlugin]:
    # A plugin imports its base class from ``ray``. This process runs no other code of the user.
    sys.path.insert(0, os.path.join(os.path.dirname(os.path.dirname(__file__)), "ray", "_path"))
    plugins = []
    try:
        for entry in json.loads(os.environ[VARIABLE]):
            module, _, name = entry["class"].replace(":", ".").rpartition(".")
            plugin = getattr(importlib.import_module(module), name)()
            plugins.append((entry.get("priority", plugin.priority), plugin))
    except Exception as e:  # A plugin's module may raise anything.
        raise ValueError(f"the plugins of {VARIABLE} could not be loaded: {type(e).__name__}: {e}") from e
    return [plugin for _, plugin in sorted(plugins, key=lambda pair: pair[0])]


def _run(plugin: RuntimeEnvPlugin, env: RuntimeEnv, context: RuntimeEnvContext) -> None:
    import asyncio
    from functools import partial

    def create(uri: str | None) -> str:
        asyncio.run(plugin.create(uri, env, context, logger=_logger))
        return "created"

    plugin.validate(env)
    uris = plugin.get_uris(env)
    if not uris:
        create(None)
    for uri in uris:
        answers.once(f"plugin {plugin.name} {uri}", partial(create, uri))
    plugin.modify_context(uris, env, context, _logger)
