"""What a driver, or a task that submits others, sends of an environment."""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Mapping
from typing import Any

from mobula._runtime_env import supply
from mobula._runtime_env.fields import check_task, is_uri
from mobula._session.process import process

VARIABLE = "MOBULA_RUNTIME_ENV"
"""The variable that carries the environment of a worker."""

PART = VARIABLE + "_PART_"
"""With a number from 1, the variables that continue an environment that is too long for one."""

HOOK = "_setup_hook"
"""The field with a setup hook that is a function: its pickle, in base64."""

UV_PROJECT = "_uv_project"
"""The field with the project of a driver under ``uv run``."""

FETCHED = "_fetched"
"""The field with the snapshots of the archives that were downloaded for the whole job, by `prepare.uri_key`."""

_INSTALLERS = frozenset({"conda", "pip", "uv"})
_HOOK_MAX = 64 << 10
_KEEP = 10 << 30


def received() -> dict[str, Any]:
    """Returns the environment that the node has given to this process."""
    text = os.environ.get(VARIABLE) or "{}"
    part = 1
    while more := os.environ.get(f"{PART}{part}"):
        text = text + more
        part = part + 1
    # Further parts may be inherited from whoever has started the node.
    return dict(json.JSONDecoder().raw_decode(text.lstrip())[0])


def merge(parent: Mapping[str, Any], child: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the environment of a task.

    Its own fields replace those of the submitter's environment, and its variables are added to theirs.
    """
    merged = {**parent, **child}
    if "worker_process_setup_hook" in child and HOOK not in child:
        merged.pop(HOOK, None)
    if _INSTALLERS & child.keys():
        for replaced in _INSTALLERS - child.keys():
            merged.pop(replaced, None)
    for ours, theirs in (("conda", "py_executable"), ("py_executable", "conda")):
        if ours in child:
            merged.pop(theirs, None)
    variables = {**(parent.get("env_vars") or {}), **(child.get("env_vars") or {})}
    if variables:
        merged["env_vars"] = variables
    return merged


def encode(env: Mapping[str, Any]) -> str:
    """Returns an environment as JSON, the same for the same content. A setup hook that is a function goes by value."""
    out = {name: value for name, value in env.items() if value is not None}
    hook = out.get("worker_process_setup_hook")
    if hook is not None and not isinstance(hook, str):
        out["worker_process_setup_hook"], out[HOOK] = getattr(hook, "__name__", repr(hook)), _pickled_hook(hook)
    if "PYTHONPATH" in (variables := out.get("env_vars") or {}):
        out["env_vars"] = {**variables, "PYTHONPATH": supply.extend_path(variables["PYTHONPATH"])}
    return json.dumps(out, sort_keys=True, default=str)


def _pickled_hook(hook: Any) -> str:
    from mobula.exceptions import RuntimeEnvSetupError

    try:
        from mobula import _cloudpickle

        data = _cloudpickle.dumps(hook)
    except Exception as e:
        raise RuntimeEnvSetupError("Failed to export the setup function.") from e
    if len(data) > _HOOK_MAX:
        raise RuntimeEnvSetupError(
            f"Failed to export the setup function: it has {len(data)} bytes including the objects that it refers to, "
            f"and the limit is {_HOOK_MAX}."
        )
    return base64.b64encode(data).decode()


def resolve(env: Mapping[str, Any], node_directory: str) -> dict[str, Any]:
    """Returns a job's environment with the URIs of snapshots in place of its local directories.

    It takes the snapshots below its node's directory.

    Raises RuntimeEnvSetupError for what is too large or cannot be read.
    """
    from mobula._runtime_env import snapshot
    from mobula.exceptions import RuntimeEnvSetupError

    out = dict(env)
    excludes = out.pop("excludes", None) or []
    directory = out.get("working_dir")
    modules = out.get("py_modules", [])
    store = os.path.join(node_directory, "runtime")
    what = "working_dir"
    try:
        if directory and not is_uri(directory):
            what = f"working_dir {directory}"
            out["working_dir"] = "file://" + snapshot.take(directory, store, [*default_excludes(), *excludes])
        for i, module in enumerate(modules):
            if not is_uri(module):
                what = f"module {module}"
                modules = [
                    *modules[:i],
                    "file://" + snapshot.take(module, store, excludes, keep_name=True),
                    *modules[i + 1 :],
                ]
                out["py_modules"] = modules
    except (OSError, ValueError, snapshot.TooLarge) as e:
        raise RuntimeEnvSetupError(f"Failed to upload {what} to the cluster: {e}") from e
    if directory or modules:
        snapshot.sweep(store, _KEEP)
    return out


def default_excludes() -> list[str]:
    """Returns the patterns that are left out of every working directory."""
    text = os.environ.get("RAY_OVERRIDE_RUNTIME_ENV_DEFAULT_EXCLUDES", ".git,.venv,venv,__pycache__")
    return [p for p in text.split(",") if p]


def fill(out: Any, given: Mapping[str, Any] | None) -> None:
    """Writes the environment of a task or an actor into a ``task_pb2.Options``.

    It is that of this process, changed by the one that is given.

    Raises TypeError or ValueError for what cannot be.
    """
    env: Mapping[str, Any] = process.info.get("runtime_env") or {}
    if given:
        env = merge(env, check_task(given))
    if env:
        out.env.update(env.get("env_vars") or {})
        out.runtime_env = encode(env)
