"""Ray's ``ray._private.worker``, with its top-level functions and the commonly used parts of ``global_worker``."""

from __future__ import annotations

import logging
import sys
from collections.abc import Mapping
from typing import Any, Generic, TextIO, TypeVar

import mobula
from mobula._program.global_worker import SCRIPT_MODE, WORKER_MODE, Node, _Worker, global_worker
from mobula.ray import _hook, _objects

__all__ = ["LOCAL_MODE", "SCRIPT_MODE", "WORKER_MODE", "global_worker"]

LOCAL_MODE = 2
logger = logging.getLogger("ray._private.worker")

_R = TypeVar("_R")

_objects.explain_missing(_Worker, "ray._private.worker.global_worker")
_objects.explain_missing(Node, "ray._private.worker.global_worker.node")


class RemoteFunctionNoArgs(Generic[_R]):
    """The annotation of a remote function without parameters. As in Ray, nothing is an instance of it."""


def print_worker_logs(data: Mapping[str, Any], print_file: TextIO, ignore_prefix: bool = False) -> None:
    """Prints the lines of a batch of Ray's log monitor. Mobula does not call it for the output of its own workers."""
    name = data.get("actor_name") or data.get("task_name")
    source = f"{name} pid={data.get('pid')}" if name else f"pid={data.get('pid')}"
    for line in data.get("lines", ()):
        print(line if ignore_prefix else f"({source}) {line}", file=print_file)


def print_to_stdstream(data: Mapping[str, Any], ignore_prefix: bool = False) -> None:
    """Is `print_worker_logs`, to the stream to which the lines were written."""
    print_worker_logs(data, sys.stderr if data.get("is_err") else sys.stdout, ignore_prefix)


def get_dashboard_url() -> str:
    """Returns the address of the dashboard without a scheme, or an empty string if the node serves none."""
    return str(global_worker.node.webui_url)


def __getattr__(name: str) -> Any:
    if name == "_global_node":
        return Node() if global_worker.connected else None
    if name in ("BaseContext", "RayContext"):
        from mobula._program.init import Context

        return Context
    if name.startswith("_") or not hasattr(mobula, name):
        raise AttributeError(_hook.missing(f"ray._private.worker.{name}"), name=name)
    return getattr(mobula, name)
