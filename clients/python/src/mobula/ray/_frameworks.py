"""The private names of Ray that frameworks for language models use, and the packages that need each.

| Name below ``ray`` | Needed by |
|---|---|
| ``_private.runtime_env.constants.RAY_JOB_CONFIG_JSON_ENV_VAR`` | verl |
| ``_private.runtime_env.plugin``, ``_private.runtime_env.context`` | plugins of runtime environments |
| ``_private.worker.global_worker.gcs_client``, a property in ``_program/global_worker.py`` | OpenRLHF |
| ``scripts.scripts.memory_summary`` | NeMo-RL |
| ``scripts.scripts.main``, ``serve.scripts.cli`` | the scripts ``ray`` and ``serve`` that Ray installs |
| ``util.client`` | packages that test for Ray Client |
| ``_private.accelerators``, ``_private.ray_logging`` | RLinf |
| ``_private.log_monitor``, ``_private.profiling``, ``util.timer`` | ROLL |
| ``state`` | cosmos-xenna, NeMo Curator |
| ``dashboard.modules.metrics.install_and_start_prometheus`` | NeMo Curator |
| ``util.accelerators.accelerators`` | ray.serve.llm |
| ``util.collective.collective.get_address_and_port``, in ``mobula.util.collective`` | ray.serve.llm |
| ``_common.usage.usage_lib.get_hardware_usages_to_report`` | ray.serve.llm |
| ``experimental.internal_kv.internal_kv_get_gcs_client`` | ray.serve.llm |

``_hook`` asks this module for the modules that have no file in the drop-in. The last two names exist only with the
bridge, which adds them.
"""

from __future__ import annotations

import logging
import os
import platform
import shutil
from collections.abc import Mapping
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType, SimpleNamespace
from typing import Any

import mobula
from mobula.ray import _commands, _hook

_PROMETHEUS_VERSION = "3.5.0"
_DOWNLOAD_TIMEOUT_S = 60


def memory_summary(*args: Any, **kwargs: Any) -> str:
    """Returns the table of ``ray memory``."""
    from mobula.ray._private import internal_api

    return internal_api.memory_summary(*args, **kwargs)


def get_hardware_usages_to_report(gcs_client: object) -> list[str]:
    """Returns the types of the accelerators on the live nodes. Mobula reports them to nobody."""
    return sorted(
        {kind for node in mobula.nodes() if node["Alive"] and (kind := node["Labels"].get("ray.io/accelerator-type"))}
    )


def internal_kv_get_gcs_client() -> object:
    """Returns the client of the cluster's key-value table, or None before ``init``."""
    from mobula.ray._private.worker import global_worker

    return global_worker.gcs_client if global_worker.connected else None


def get_prometheus_filename(
    os_type: str | None = None, architecture: str | None = None, prometheus_version: str | None = None
) -> tuple[str, str]:
    """Returns the name of a Prometheus archive, by default for this machine, and its version.

    Unlike in Ray, the default version is fixed.
    """
    version = prometheus_version or _PROMETHEUS_VERSION
    machine = platform.machine()
    architecture = architecture or {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    return f"prometheus-{version}.{os_type or platform.system().lower()}-{architecture}.tar.gz", version


def get_prometheus_download_url(
    os_type: str | None = None, architecture: str | None = None, prometheus_version: str | None = None
) -> str:
    """Returns the address at which Prometheus publishes that archive."""
    name, version = get_prometheus_filename(os_type, architecture, prometheus_version)
    return f"https://github.com/prometheus/prometheus/releases/download/v{version}/{name}"


def download_file(url: str, filename: str) -> bool:
    """Saves a URL as a file, and reports whether that succeeded. A failure is logged, and leaves no file."""
    from http.client import HTTPException, IncompleteRead
    from urllib.request import urlopen

    partial = f"{filename}.partial"
    try:
        with urlopen(url, timeout=_DOWNLOAD_TIMEOUT_S) as response, open(partial, "wb") as file:
            shutil.copyfileobj(response, file)
            if missing := int(response.headers.get("Content-Length", file.tell())) - file.tell():
                raise IncompleteRead(b"", missing)
        os.replace(partial, filename)
    except (OSError, HTTPException) as error:
        logging.getLogger("ray").error("cannot download %s: %s", url, error)
        if os.path.exists(partial):
            os.remove(partial)
        return False
    return True


MODULES: Mapping[str, Mapping[str, object]] = {
    "ray._private.runtime_env.constants": {"RAY_JOB_CONFIG_JSON_ENV_VAR": "RAY_JOB_CONFIG_JSON_ENV_VAR"},
    "ray.dashboard.modules.metrics.install_and_start_prometheus": {
        "download_file": download_file,
        "get_prometheus_download_url": get_prometheus_download_url,
        "get_prometheus_filename": get_prometheus_filename,
    },
    "ray.scripts.scripts": {"main": _commands.ray, "memory_summary": memory_summary},
    "ray.serve.scripts": {"cli": _commands.serve},
    "ray.util.client": {
        "num_connected_contexts": lambda: 0,
        "ray": SimpleNamespace(is_connected=lambda: False, disconnect=lambda: None),
    },
}
"""Modules with all their names. The packages above them exist too."""

ALIASES = {
    "ray._private.runtime_env.context": "mobula._runtime_env.plugins",
    "ray._private.runtime_env.plugin": "mobula._runtime_env.plugins",
    "ray.runtime_env.runtime_env": "mobula.ray.runtime_env",
    "ray.state": "mobula.ray._private.state",
    "ray.util.accelerators.accelerators": "mobula.ray.util.accelerators",
}

SUBSTITUTES = {
    **{
        f"ray._private.accelerators{vendor}": "accelerators"
        for vendor in ("", ".amd_gpu", ".intel_gpu", ".npu", ".nvidia_gpu")
    },
    "ray._private.log_monitor": "logs",
    "ray._private.profiling": "profiling",
    "ray._private.ray_logging": "logs",
    "ray.util.timer": "timer",
}
"""The module of ``_substitutes`` that stands for each of these, unless the bridge has Ray's own."""

PARTIAL = frozenset(name for name, home in SUBSTITUTES.items() if home == "accelerators") | {"ray._private.log_monitor"}
"""The substitutes that may fail at their use. An import statement with a fallback does not find them."""


def find(name: str) -> ModuleSpec | None:
    """Returns the spec of ``mobula.NAME`` if ``name`` is one of these modules or a package above one.

    An example is "ray.scripts".
    """
    if name in ALIASES:
        return ModuleSpec(f"mobula.{name}", _hook.Alias(ALIASES[name]))
    if name in SUBSTITUTES:
        return ModuleSpec(f"mobula.{name}", _hook.Alias(f"mobula.ray._substitutes.{SUBSTITUTES[name]}"))
    if any(f"{module}.".startswith(f"{name}.") for module in MODULES):
        return ModuleSpec(f"mobula.{name}", _TableLoader(), is_package=True)
    return None


class _TableLoader(Loader):
    """Fills a module from ``MODULES``."""

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__.removeprefix("mobula.")
        vars(module).update(MODULES.get(name, {}), __getattr__=lambda attribute: _hook.fall_back(f"{name}.{attribute}"))
