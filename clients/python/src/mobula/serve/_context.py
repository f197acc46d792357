"""What the code of a deployment can ask about its replica and its request."""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from mobula.serve.exceptions import RayServeException


class Request(NamedTuple):
    """What goes with a request from call to call."""

    id: str = ""
    model_id: str = ""


_NO_REQUEST = Request()
request: ContextVar[Request] = ContextVar("mobula_serve_request", default=_NO_REQUEST)


class ReplicaID(str):
    """The id of a replica."""

    @property
    def unique_id(self) -> str:
        """The id as plain text."""
        return str(self)


class ReplicaRank(int):
    """The lowest number from 0 that no other replica of the deployment had when this one started."""

    @property
    def rank(self) -> int:
        """The rank as a plain number."""
        return int(self)


@dataclass
class ReplicaContext:
    """A replica. ``world_size`` is the number of replicas that its deployment was configured to start with."""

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
    """Returns the replica in which this is called. Raises RayServeException elsewhere."""
    if ReplicaContext.current is None:
        raise RayServeException("this is no replica of a deployment, so it has no replica context")
    return ReplicaContext.current


def get_multiplexed_model_id() -> str:
    """Returns the model that the request asks for, by the header ``serve_multiplexed_model_id`` or the handle's option; else an empty text."""
    return request.get().model_id
