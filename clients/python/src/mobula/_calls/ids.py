"""Ids of tasks, actors, jobs and the rest, as objects."""

from __future__ import annotations

from typing import Any, Self

from mobula._session.process import session

_NO_ID = b"\xff" * 16


def check_id(id: object, size: int) -> None:
    """Raises TypeError for an id that is not bytes, ValueError for one that has not so many."""
    if not isinstance(id, (bytes, bytearray)):
        raise TypeError(f"Unsupported type: {type(id)}, expected bytes")
    if len(id) != size:
        raise ValueError(f"ID string needs to have length {size}, got {len(id)}")


class BaseID:
    """An id with a fixed number of bytes, shown in hexadecimal."""

    __slots__ = ("_bytes",)

    def __init__(self, id: bytes) -> None:
        check_id(id, 16)
        self._bytes = bytes(id)

    @staticmethod
    def size() -> int:
        """Returns the number of bytes of an id."""
        return 16

    @classmethod
    def from_hex(cls, hex_id: str) -> Self:
        """Creates an id from its hexadecimal form."""
        return cls(bytes.fromhex(hex_id))

    @classmethod
    def from_binary(cls, id: bytes) -> Self:
        """Creates an id from its bytes."""
        return cls(id)

    @classmethod
    def from_random(cls) -> Self:
        """Returns a random id."""
        import os

        return cls(os.urandom(16))

    @classmethod
    def nil(cls) -> Self:
        """Returns the nil id, which refers to nothing."""
        return cls(_NO_ID)

    def binary(self) -> bytes:
        """Returns the id's bytes."""
        return self._bytes

    def hex(self) -> str:
        """Returns the id in hexadecimal."""
        return self._bytes.hex()

    def is_nil(self) -> bool:
        """Reports whether this is the nil id."""
        return self._bytes == _NO_ID

    def __hash__(self) -> int:
        return hash(self._bytes)

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and other._bytes == self._bytes

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.hex()})"

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._bytes,)


class UniqueID(BaseID):
    """An id of any kind."""

    __slots__ = ()


class ActorID(BaseID):
    """The id of an actor, which is the id of the task that created it."""

    __slots__ = ()

    @property
    def job_id(self) -> JobID:
        """The id of the job of this process."""
        return JobID(session().job_id)


class TaskID(BaseID):
    """The id of a task."""

    __slots__ = ()

    def job_id(self) -> JobID:
        """Returns the id of the job of this process."""
        return JobID(session().job_id)


class JobID(BaseID):
    """The id of a job."""

    __slots__ = ()

    @classmethod
    def from_int(cls, value: int) -> JobID:
        """Creates an id from a number."""
        return cls(value.to_bytes(16, "big"))

    def int(self) -> int:
        """Returns the id as a number."""
        return int.from_bytes(self._bytes, "big")


class NodeID(BaseID):
    """The id of a node."""

    __slots__ = ()


class WorkerID(BaseID):
    """The id of a worker process."""

    __slots__ = ()


class FunctionID(BaseID):
    """The id of a function."""

    __slots__ = ()


class ActorClassID(BaseID):
    """The id of an actor's class."""

    __slots__ = ()


class PlacementGroupID(BaseID):
    """The id of a placement group."""

    __slots__ = ()
