"""Creates the graph nodes that ``.bind()`` returns.

Graphs use remote functions and actors, so `graph` is a higher layer than the modules that offer ``.bind()``. This
module is the only one in `_calls` that imports a higher layer, and it does so on first use.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from mobula._calls.actor import ActorClass
    from mobula._calls.function import RemoteFunction
    from mobula._calls.graph.nodes import ClassMethodNode, ClassNode, FunctionNode
    from mobula._calls.handle import ActorMethod


def bind_function(function: RemoteFunction[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> FunctionNode:
    """Returns the node for a call of a remote function."""
    from mobula._calls.graph.nodes import FunctionNode

    return FunctionNode(function, args, kwargs)


def bind_class(cls: ActorClass[Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> ClassNode:
    """Returns the node that creates an actor."""
    from mobula._calls.graph.nodes import ClassNode

    return ClassNode(cls, args, kwargs)


def bind_method(
    method: ActorMethod, args: tuple[Any, ...], kwargs: Mapping[str, Any]
) -> ClassMethodNode | tuple[ClassMethodNode, ...]:
    """Returns the node for a method call on an existing actor.

    If ``num_returns`` is above 1, returns one node for each result.
    """
    from mobula._calls.graph.nodes import bind_method

    return bind_method(method, args, kwargs)
