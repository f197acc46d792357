"""Applies Ray's environment variables for ``init``, and warns about those that have no effect here.

A variable that cannot be used gives a warning and no error, because earlier versions ran the program without it.
Variables that only tune Ray's own processes are ignored in silence.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

T = TypeVar("T")

_UV_HOOK = "ray._private.runtime_env.uv_runtime_env_hook.hook"
"""Ray's hook for ``uv run``, whose work ``init`` does anyway."""

WITHOUT_EFFECT = {
    "RAY_AIR_LOCAL_CACHE_DIR": "use storage_path",
    "RAY_BACKEND_LOG_JSON": "a node writes its own log as text",
    "RAY_CLIENT_RECONNECT_GRACE_PERIOD": "set MOBULA_RECONNECT_GRACE_SECONDS for the node",
    "RAY_DEBUG": "use breakpoint() and `mobula debug`",
    "RAY_DEFAULT_OBJECT_STORE_MAX_MEMORY_BYTES": "use object_store_memory",
    "RAY_DEFAULT_OBJECT_STORE_MEMORY_PROPORTION": "use object_store_memory",
    "RAY_LD_PRELOAD_ON_WORKERS": "set LD_PRELOAD in env_vars",
    "RAY_LOG_TO_STDERR": "use `mobula logs`",
    "RAY_NUM_THREADS_ENV_VARS": "only OMP_NUM_THREADS follows num_cpus, so set the others in env_vars",
    "RAY_ROTATION_BACKUP_COUNT": "a node rotates its logs at fixed limits",
    "RAY_ROTATION_MAX_BYTES": "a node rotates its logs at fixed limits",
    "RAY_USE_MULTIPROCESSING_CPU_COUNT": "use num_cpus",
    "RAY_enable_export_api_write": "use the state API or history_dir",
    "RAY_enable_export_api_write_config": "use the state API or history_dir",
    "RAY_scheduler_spread_threshold": 'use scheduling_strategy="SPREAD" or a placement group',
    "RAY_worker_niceness": "use enable_resource_isolation",
}
"""The variables of Ray whose effect a user would miss, with advice."""

OF_LIBRARIES = (
    "RAY_DATA_ENABLE_TENSOR_EXTENSION_CASTING", "RAY_DATA_LOGGING_CONFIG", "RAY_DATA_LOG_ENCODING",
    "RAY_SERVE_ENABLE_DIRECT_INGRESS", "RAY_SERVE_ENABLE_HA_PROXY", "RAY_SERVE_TRACING_EXPORTER_IMPORT_PATH",
    "RAY_TRAIN_COUNT_PREEMPTION_AS_FAILURE", "RAY_TRAIN_ENABLE_NCCL_HANG_DETECTOR",
)  # fmt: skip
"""Such variables of Ray's libraries. They work if the program uses those libraries."""

ON_BY_DEFAULT = frozenset({"RAY_DATA_ENABLE_TENSOR_EXTENSION_CASTING", "RAY_TRAIN_COUNT_PREEMPTION_AS_FAILURE"})
"""Of both kinds, the switches that ask for something only when they are turned off."""

_NUMBERS = frozenset({
    "RAY_CLIENT_RECONNECT_GRACE_PERIOD", "RAY_ROTATION_BACKUP_COUNT", "RAY_ROTATION_MAX_BYTES",
    "RAY_scheduler_spread_threshold",
})  # fmt: skip
"""Those for which 0 asks for something too."""

_warned: set[str] = set()


def _warn(name: str, reason: str) -> None:
    if name not in _warned:
        import logging

        _warned.add(name)
        logging.getLogger("mobula").warning("%s has no effect: %s.", name, reason)


def is_on(name: str, variables: Mapping[str, str] = os.environ) -> bool:
    """Reports whether a variable has a value that does not turn it off."""
    return variables.get(name, "").lower() not in ("", "0", "false")


def read(name: str, parse: Callable[[str], T]) -> T | None:
    """Returns the parsed value of a variable, or None if it is empty or cannot be parsed."""
    if not (text := os.environ.get(name)):
        return None
    try:
        return parse(text)
    except Exception as e:  # A hook's module may raise anything.
        _warn(name, f"its value cannot be used ({type(e).__name__}: {e})")
        return None


def warn_about_variables(variables: Mapping[str, str]) -> None:
    """Logs one warning for each of these variables that asks for something that does not happen."""

    def asks_for_something(name: str) -> bool:
        return bool(variables.get(name)) and (name in _NUMBERS or is_on(name, variables) != (name in ON_BY_DEFAULT))

    for name in filter(asks_for_something, WITHOUT_EFFECT):
        _warn(name, WITHOUT_EFFECT[name])
    if os.environ.get("MOBULA_RAY") != "libraries=ray":
        for name in filter(asks_for_something, OF_LIBRARIES):
            _warn(name, "only Ray's own libraries read it, and MOBULA_RAY_LIBRARIES=ray selects them")


def warn_about_env_vars(variables: Mapping[str, str]) -> None:
    """Logs the warnings for a job's ``env_vars``, which no node applies to itself."""
    warn_about_variables(variables)
    if variables.get(name := "RAY_task_oom_retries") not in (None, "", os.environ.get(name)):
        _warn(name, "set it for the nodes, and not in env_vars")


def warn_about_ignored(remote_address: str | None) -> None:
    """Logs the warnings for this program's own variables."""
    warn_about_variables(os.environ)
    read("RAY_CGRAPH_get_timeout", int)
    if remote_address and not remote_address.startswith("mobulas://") and is_on("RAY_USE_TLS"):
        _warn("RAY_USE_TLS", "this connection is not encrypted. Use a mobulas:// address")


def check_memory_retries(*, starts_node: bool) -> None:
    """Warns if no node gets this program's RAY_task_oom_retries. A submission inherits the variable from its node."""
    name = "RAY_task_oom_retries"
    if read(name, int) is not None and not starts_node and "MOBULA_SUBMISSION_UID" not in os.environ:
        _warn(name, "this program joins a running node, which keeps the value with which it was started")


def _object(text: str) -> dict[str, Any]:
    import json

    if not isinstance(value := json.loads(text), dict):
        raise TypeError("it must be a JSON object")
    return value


def _function(path: str) -> Callable[[Any], Any] | None:
    import importlib

    module, _, name = path.rpartition(".")
    return None if path == _UV_HOOK else getattr(importlib.import_module(module), name)


def complete_environment(environment: Mapping[str, Any] | None) -> Mapping[str, Any] | None:
    """Returns a job's runtime environment as RAY_RUNTIME_ENV_HOOK completes it."""
    if (hook := read("RAY_RUNTIME_ENV_HOOK", _function)) is None:
        return environment
    return hook(None if environment is None else dict(environment))  # type: ignore[no-any-return]


def client_defaults(
    address: str | None, namespace: str | None, environment: Mapping[str, Any] | None
) -> tuple[str | None, Mapping[str, Any] | None]:
    """Returns the namespace and the runtime environment. As in Ray, only ray:// takes their defaults from variables."""
    if not (address or "").startswith("ray://"):
        return namespace, environment
    return namespace or read("RAY_NAMESPACE", str), environment or read("RAY_RUNTIME_ENV", _object)


def logging_config() -> Any:
    """Returns the configuration that RAY_LOGGING_CONFIG_ENCODING asks for, or None."""

    def parse(encoding: str) -> Any:
        from types import SimpleNamespace

        if encoding not in ("TEXT", "JSON"):
            raise ValueError("it must be TEXT or JSON")
        return SimpleNamespace(encoding=encoding, log_level="INFO", additional_log_standard_attrs=[])

    return read("RAY_LOGGING_CONFIG_ENCODING", parse)


def override_node(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the settings of a new node, with the resources, the labels and the spill directory of the variables."""
    from mobula._program.settings import quantities, spilling

    def resources(text: str) -> dict[str, Any]:
        custom = _object(text)
        cpus, gpus, store, memory = (custom.pop(name, None) for name in ("CPU", "GPU", "object_store_memory", "memory"))
        return ({} if cpus is None else {"NoCPUs": False}) | quantities(cpus, gpus, custom, store, memory)

    defaults = read("RAY_object_spilling_directory", lambda path: spilling(path, {})) or read(
        "RAY_object_spilling_config", lambda text: spilling(None, {"object_spilling_config": text})
    )
    out: dict[str, Any] = {**(defaults or {}), **settings}
    if given := read("RAY_OVERRIDE_RESOURCES", resources):
        out |= given | {"Resources": out.get("Resources", {}) | given["Resources"]}
    if labels := read("RAY_OVERRIDE_LABELS", _object):
        out["Labels"] = out.get("Labels", {}) | {name: str(value) for name, value in labels.items()}
    return out
