"""What the code of a deployment can ask about its replica and its request."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, ClassVar, NamedTuple, Self

from mobula._library_api.ray_options import refuse_attributes
from mobula.serve.exceptions import RayServeException


class Request(NamedTuple):
    """What goes with a request from call to call."""

    id: str = ""
    model_id: str = ""


_NO_REQUEST = Request()
request: ContextVar[Request] = ContextVar("mobula_serve_request", default=_NO_REQUEST)

on_stream: ContextVar[Callable[[Any], None] | None] = ContextVar("mobula_serve_on_stream", default=None)
"""Is called with each streamed response of a handle that the running HTTP request opens."""


class ReplicaID(str):
    """The id of a replica."""

    @property
    def unique_id(self) -> str:
        """The id as plain text."""
        return str(self)


class ReplicaRank(int):
    """The rank of a replica.

    The replicas of a deployment have the ranks from 0 to ``world_size - 1``, and a replacement inherits the rank.

    Attributes:
        node_rank: the rank of its node among the nodes that run the deployment.
        local_rank: its rank among the deployment's replicas on its node.
    """

    node_rank: int
    local_rank: int

    def __new__(cls, rank: int, node_rank: int = 0, local_rank: int = 0) -> Self:
        self = super().__new__(cls, rank)
        self.node_rank = node_rank
        self.local_rank = local_rank
        return self

    def __repr__(self) -> str:
        return f"ReplicaRank(rank={self.rank}, node_rank={self.node_rank}, local_rank={self.local_rank})"

    def __str__(self) -> str:
        return str(self.rank)

    @property
    def rank(self) -> int:
        """The rank as a plain number."""
        return int(self)


@refuse_attributes("code_version gang_context")
@dataclass
class ReplicaContext:
    """Describes a replica. ``world_size`` is the target number of replicas of its deployment."""

    app_name: str
    deployment: str
    replica_id: ReplicaID
    rank: ReplicaRank
    world_size: int
    servable_object: object = None

    current: ClassVar[ReplicaContext | None] = None

    @property
    def replica_tag(self) -> str:
        """The replica's id."""
        return self.replica_id.unique_id


def get_replica_context() -> ReplicaContext:
    """Returns the context of the calling replica. Raises RayServeException outside a replica."""
    if ReplicaContext.current is None:
        raise RayServeException("this process is not a replica of a deployment, so it has no replica context")
    return ReplicaContext.current


def get_multiplexed_model_id() -> str:
    """Returns the model id of the current request, or an empty string if it has none.

    The id comes from the header ``serve_multiplexed_model_id``, or from the handle's option ``multiplexed_model_id``.
    Pass it to a function that is decorated with `multiplexed`.

    Examples:
        >>> from mobula import serve
        >>> @serve.deployment
        ... def which():
        ...     return serve.get_multiplexed_model_id()
        >>> handle = serve.run(which.bind(), _local_testing_mode=True)
        >>> handle.options(multiplexed_model_id="small").remote().result()
        'small'
        >>> handle.remote().result()
        ''
    """
    return request.get().model_id
