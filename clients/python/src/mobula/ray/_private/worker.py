"""Ray's ``ray._private.worker``, with its top-level functions and the commonly used parts of ``global_worker``."""

from __future__ import annotations

import logging
from typing import Any

import mobula
from mobula._program.global_worker import SCRIPT_MODE, WORKER_MODE, Node, _Worker, global_worker
from mobula.ray import _hook, _objects

__all__ = ["LOCAL_MODE", "SCRIPT_MODE", "WORKER_MODE", "global_worker"]

LOCAL_MODE = 2
logger = logging.getLogger("ray._private.worker")

# Frameworks check that these exist, but run without them.
_UNUSABLE = frozenset({"RemoteFunctionNoArgs", "print_to_stdstream", "print_worker_logs"})

_objects.explain_missing(_Worker, "ray._private.worker.global_worker")
_objects.explain_missing(Node, "ray._private.worker.global_worker.node")


def get_dashboard_url() -> str:
    """Returns the address of the dashboard without a scheme, or an empty string if the node serves none."""
    return str(global_worker.node.webui_url)


def __getattr__(name: str) -> Any:
    if name == "_global_node":
        return Node() if global_worker.connected else None
    if name in _UNUSABLE:
        from mobula.ray._missing import placeholder

        return placeholder.create(f"ray._private.worker.{name}")
    if name in ("BaseContext", "RayContext"):
        from mobula._program.init import Context

        return Context
    if name.startswith("_") or not hasattr(mobula, name):
        raise AttributeError(_hook.missing(f"ray._private.worker.{name}"), name=name)
    return getattr(mobula, name)
