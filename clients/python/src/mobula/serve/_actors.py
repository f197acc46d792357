"""Creates and finds Serve's actors.

All of them are detached and named, so that they outlive whoever created them. Each is owned by the node on which it
runs, and callers find it by its name. So a call depends only on the caller's node and on the actor's node.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

import mobula
from mobula import ActorHandle
from mobula._library_api.calls import find_actor
from mobula._library_api.capacity import node_for_helpers
from mobula._library_api.display_names import named_class
from mobula._library_api.runtime import session
from mobula.exceptions import RayError
from mobula.serve._specs import DeploymentSpec
from mobula.serve.exceptions import RayServeException
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

if TYPE_CHECKING:
    from mobula._library_api.runtime import Session

NAMESPACE = "serve"
OWN_JOBS = "mobula.dev/serve"
"""The namespace of the commands that run no code of the user. Lists of jobs hide them."""
CONTROLLER = "SERVE_CONTROLLER_ACTOR"
OWNER = "SERVE_OWNER"
"""The name of the actor that exits with the program that has called ``start(detached=False)``."""
LAUNCHER = "SERVE_LAUNCHER::"
PROXY = "SERVE_PROXY::"
REPLICA = "SERVE_REPLICA::"
"""The prefixes of the names of the other actors."""


def find(name: str, s: Session | None = None, timeout_s: float = 60) -> ActorHandle[Any] | None:
    """Returns the live actor with a name, or None.

    Unlike ``get_actor``, it never opens a new session if it is given one.
    """
    s = s or session()
    return find_actor(s, name, NAMESPACE, None if s.gateway else timeout_s)


def is_rays(controller: ActorHandle[Any] | None) -> bool:
    """Reports whether a controller is that of Ray's own Serve, which has the same name."""
    return hasattr(controller, "get_serve_instance_details")


def find_controller(s: Session | None = None) -> ActorHandle[Any] | None:
    """Returns the live controller, or None. Raises RayServeException for Ray's, and for one of an earlier version."""
    controller = find(CONTROLLER, s)
    if is_rays(controller):
        raise RayServeException(
            "Ray's own Serve runs on this cluster: use it with MOBULA_RAY_LIBRARIES=ray, "
            "or stop it with `mobula serve shutdown`"
        )
    if controller is not None and not hasattr(controller, "submit"):
        raise RayServeException(
            "an earlier version of Mobula has started Serve on this cluster, "
            "and this version cannot use its controller. Its applications keep "
            "serving. To upgrade, run `mobula serve shutdown` or call serve.shutdown(), which deletes them, "
            "and then deploy them again"
        )
    return controller


def kill(name: str) -> None:
    """Kills the actor with a name, if it can be reached.

    The controller's periodic sweep kills an actor that was missed.
    """
    with contextlib.suppress(RayError, TimeoutError):
        if (actor := find(name, timeout_s=10)) is not None:
            mobula.kill(actor)


def names() -> list[str]:
    """Returns the names of all live launchers, proxies and replicas."""
    actors = mobula.util.list_named_actors(all_namespaces=True)
    return [
        actor["name"]
        for actor in actors
        if actor["namespace"] == NAMESPACE and actor["name"].startswith((LAUNCHER, PROXY, REPLICA))
    ]


def create(cls: type, name: str, options: Mapping[str, Any], *args: object) -> ActorHandle[Any]:
    """Creates an actor that this node owns. By default it runs on this node if it can, and holds no CPU."""
    defaults = {
        "name": name,
        "namespace": NAMESPACE,
        "lifetime": "detached",
        "num_cpus": 0,
        "scheduling_strategy": "DEFAULT",
    }
    remote: mobula.ActorClass[Any] = mobula.ActorClass(cls, {**defaults, **options})
    if args and isinstance(args[0], DeploymentSpec):  # It is a replica.
        remote = named_class(remote, args[0].key, only_tasks=True)
    return remote.remote(*args)


def create_helper(cls: type, name: str, options: Mapping[str, Any]) -> ActorHandle[Any]:
    """Creates an actor on this node, or on a server if it would keep the autoscaler from removing this node."""
    node_id = node_for_helpers()
    if node_id == mobula.get_runtime_context().get_node_id():
        return create(cls, name, options)
    there = NodeAffinitySchedulingStrategy(node_id, soft=False)
    mobula.remote(num_cpus=0, max_retries=0, scheduling_strategy=there)(_create_here).remote(
        cls, name, options, ()
    ).future().result()
    if (actor := find(name)) is None:
        raise RayServeException(f"the actor {name} has died while it was starting on node {node_id}")
    return actor


async def create_on(node_id: str, cls: type, name: str, options: Mapping[str, Any], *args: object) -> None:
    """Creates an actor that a given node owns.

    The actor runs on that node, unless the options have a scheduling strategy.
    """
    there = NodeAffinitySchedulingStrategy(node_id, soft=False)
    options = {"scheduling_strategy": there, **options}
    if node_id == mobula.get_runtime_context().get_node_id():
        create(cls, name, options, *args)
    else:
        await mobula.remote(num_cpus=0, max_retries=0, scheduling_strategy=there)(_create_here).remote(
            cls, name, options, args
        )


def _create_here(cls: type, name: str, options: Mapping[str, Any], args: tuple[object, ...]) -> None:
    # The handle is not returned, because its receiver would call the actor through this task's caller.
    create(cls, name, options, *args)
