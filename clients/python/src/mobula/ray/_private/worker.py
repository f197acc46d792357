"""Ray's ``ray._private.worker``, with its top-level functions and the commonly used parts of ``global_worker``."""

from __future__ import annotations

from typing import Any

import mobula
from mobula._program.global_worker import SCRIPT_MODE, WORKER_MODE, Node, global_worker
from mobula.ray import _hook

__all__ = ["LOCAL_MODE", "SCRIPT_MODE", "WORKER_MODE", "global_worker"]

LOCAL_MODE = 2


def __getattr__(name: str) -> Any:
    if name == "_global_node":
        return Node() if global_worker.connected else None
    if name in ("BaseContext", "RayContext"):
        from mobula._program.init import Context

        return Context
    if name.startswith("_") or not hasattr(mobula, name):
        raise AttributeError(_hook.missing(f"ray._private.worker.{name}"), name=name)
    return getattr(mobula, name)
