"""Ray's API on Mobula. Write ``import mobula.ray as ray``, and leave the rest of the program unchanged.

``python -m mobula.ray script.py`` runs a program that still imports ``ray``. Each name refers to Mobula's
implementation, and is looked up on first use. If Mobula lacks a name that Ray has, the error says so.
"""

from __future__ import annotations

import importlib
import sys
from typing import TYPE_CHECKING, Any

import mobula
from mobula.ray import _hook, _missing

if TYPE_CHECKING:
    from mobula import *  # noqa: F403

# The version of Ray whose API this is: programs compare it. Mobula's own version is mobula.__version__.
__version__ = "2.60.0"
__commit__ = "mobula"

# What mode of a process is, by Ray's numbers.
SCRIPT_MODE = 0
WORKER_MODE = 1
LOCAL_MODE = 2

# Where the names live that are not on mobula's own top level.
_HOMES = {
    "ActorClassID": "mobula._calls.ids",
    "ActorID": "mobula._calls.ids",
    "DynamicObjectRefGenerator": "mobula._calls.streams",
    "FunctionID": "mobula._calls.ids",
    "JobID": "mobula._calls.ids",
    "NodeID": "mobula._calls.ids",
    "ObjectID": "mobula.ray._raylet",
    "ObjectRef": "mobula._calls.refs",
    "ObjectRefGenerator": "mobula._calls.streams",
    "PlacementGroupID": "mobula._calls.ids",
    "TaskID": "mobula._calls.ids",
    "UniqueID": "mobula._calls.ids",
    "WorkerID": "mobula._calls.ids",
    "Language": "mobula.ray._raylet",
    "LoggingConfig": "mobula.ray.job_config",
    "java_actor_class": "mobula.ray.cross_language",
    "java_function": "mobula.ray.cross_language",
    "cpp_function": "mobula.ray.cross_language",
}
_MODULES = frozenset({
    "_common", "_private", "_raylet", "_version", "actor", "autoscaler", "cloudpickle", "cluster_utils",
    "cross_language", "dag", "exceptions", "experimental", "job_config", "job_submission", "remote_function",
    "runtime_context", "runtime_env", "types", "util",
})  # fmt: skip

_hook.explain_missing()


def __getattr__(name: str) -> Any:
    if name == "__all__":
        return sorted(
            {
                *mobula.__all__,
                *_HOMES,
                "SCRIPT_MODE",
                "WORKER_MODE",
                "__version__",
                "LOCAL_MODE",
                "actor",
                "autoscaler",
                "util",
            }
        )
    if name == "logger":
        import logging

        return logging.getLogger("ray")
    if name in ("ray_constants", "worker"):
        return _hook.submodule(f"mobula.ray._private.{name}")
    if name in _MODULES or name == "data":
        return _hook.submodule(f"mobula.ray.{name}")
    if name in _hook.LIBRARIES:
        return _hook.optional_submodule(f"mobula.ray.{name}")
    home = _HOMES.get(name)
    if home is not None:
        value = getattr(importlib.import_module(home), name)
    elif name.startswith("_") or not hasattr(mobula, name):
        value = _hook.fall_back(f"ray.{name}")
    else:
        value = getattr(mobula, name)
    globals()[name] = value
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *_MODULES, *_HOMES, *getattr(mobula, "__all__", ())})


_missing.watch(sys.modules[__name__], "ray")
