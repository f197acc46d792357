"""The interface by which the loop cuts a source into batches."""

from __future__ import annotations

from typing import Any, NamedTuple, Protocol

from mobula.data._engine.plan import Node


class Cut(NamedTuple):
    """The next batch. ``range`` and ``position`` are stored as JSON.

    Attributes:
        range: the batch's input. It is empty if the source has nothing new.
        position: the position after the batch.
        backlog: how many messages the source has beyond that position.
    """

    range: Any
    position: Any
    backlog: int


class Feed(Protocol):
    """A source as the driver uses it. It keeps no position itself.

    Attributes:
        name: the name of the source in plans and metrics.
        identity: is stored with the position, which no feed with another identity may use.
        interval_s: the default time between two calls of `cut`.
        first_batch_size: the limit of a run's first batch, for which the size of a message is not known.
        batch_size_max: the default limit of all batches.
    """

    name: str
    identity: str
    interval_s: float
    first_batch_size: int
    batch_size_max: int

    def initial_position(self) -> Any:
        """Returns the position of a new stream."""
        ...

    def cut(self, position: Any, limit: int) -> Cut:
        """Returns the batch that follows a position, with at most ``limit`` messages."""
        ...

    def size(self, batch: Any) -> int:
        """Returns the number of messages in the range of a batch."""
        ...

    def check(self, batch: Any) -> None:
        """Raises MessagesExpiredError if a stored range cannot be read any more."""
        ...

    def without_deleted(self, batch: Any, error: FileNotFoundError) -> Any:
        """Returns a smaller range if a task has failed on a deleted file that may be skipped, and else ``batch``."""
        ...

    def reader(self, batch: Any) -> Node:
        """Returns the plan that reads the range of a batch."""
        ...

    def close(self) -> None:
        """Releases connections at the end of a run."""
        ...
