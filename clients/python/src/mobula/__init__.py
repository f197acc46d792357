"""Mobula: distributed tasks, actors and objects, with the API of Ray's core.

```python
import mobula


@mobula.remote
def f(x):
    return x * x


mobula.get([f.remote(i) for i in range(4)])
```
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from mobula import _moved
from mobula._calls.actor import ActorClass, exit_actor
from mobula._calls.api import cancel, get, kill, put, wait
from mobula._calls.decorator import go_actor, go_function, remote
from mobula._calls.handle import ActorHandle, ActorMethod, get_actor, list_named_actors
from mobula._calls.ids import ActorID, JobID, NodeID, PlacementGroupID, TaskID, UniqueID, WorkerID
from mobula._calls.method import Actor, method
from mobula._calls.refs import ObjectRef
from mobula._calls.streams import DynamicObjectRefGenerator, ObjectRefGenerator
from mobula._program.cluster import available_resources, cluster_resources, nodes, timeline
from mobula._program.connection_state import ConnectionState, connection_state, watch_connection
from mobula._program.context import get_gpu_ids, get_runtime_context
from mobula._program.init import Context, init, is_initialized, shutdown
from mobula._version import __version__

if TYPE_CHECKING:
    from mobula import dag as dag
    from mobula import exceptions as exceptions
    from mobula import stubs as stubs
    from mobula import util as util
    from mobula._calls.typed import RemoteFunction
    from mobula._calls.typescript import typescript_actor, typescript_function
    from mobula._debug.replay import replay
else:
    from mobula._calls.function import RemoteFunction

__all__ = [
    "Actor",
    "ActorClass",
    "ActorHandle",
    "ActorID",
    "ActorMethod",
    "ConnectionState",
    "Context",
    "DynamicObjectRefGenerator",
    "JobID",
    "NodeID",
    "ObjectRef",
    "ObjectRefGenerator",
    "PlacementGroupID",
    "RemoteFunction",
    "TaskID",
    "UniqueID",
    "WorkerID",
    "__version__",
    "available_resources",
    "cancel",
    "cluster_resources",
    "connection_state",
    "dag",
    "exceptions",
    "exit_actor",
    "get",
    "get_actor",
    "get_gpu_ids",
    "get_runtime_context",
    "go_actor",
    "go_function",
    "init",
    "is_initialized",
    "kill",
    "list_named_actors",
    "method",
    "nodes",
    "put",
    "remote",
    "replay",
    "shutdown",
    "stubs",
    "timeline",
    "typescript_actor",
    "typescript_function",
    "util",
    "wait",
    "watch_connection",
]

_moved.install()


def __getattr__(name: str) -> Any:
    if name in ("dag", "exceptions", "stubs", "util"):  # imported when they are first used
        import importlib

        return importlib.import_module(f"mobula.{name}")
    if name == "replay":
        from mobula._debug.replay import replay

        return replay
    if name in ("typescript_actor", "typescript_function"):
        from mobula._calls import typescript

        return getattr(typescript, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
