"""Creates the libraries' own actors where they do not keep the autoscaler from removing a node."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from mobula._calls.decorator import remote
from mobula._calls.strategies import NodeAffinitySchedulingStrategy
from mobula._library_api.capacity import node_for_helpers
from mobula._session.process import session
from mobula.exceptions import RayError


def create_helper(cls: type, options: Mapping[str, Any], *args: object) -> Any:
    """Creates an actor that needs no resources, and returns its handle.

    If this node is removable, a task on a server creates the actor, so that the server also owns it. If that task
    fails, for example because the server lacks a package, the actor is created here.
    """
    node_id = node_for_helpers()
    if node_id != session().node_id.hex():
        there = NodeAffinitySchedulingStrategy(node_id, soft=False)
        with contextlib.suppress(RayError):
            task: Any = remote(num_cpus=0, max_retries=0, scheduling_strategy=there)(_create)
            return task.remote(cls, options, args).future().result()
    return _create(cls, options, args)


def _create(cls: type, options: Mapping[str, Any], args: tuple[object, ...]) -> Any:
    actor_class: Any = remote(cls)
    return actor_class.options(num_cpus=0, **options).remote(*args)
