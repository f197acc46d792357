"""The reduce operations and backend names of the collectives."""

from __future__ import annotations

from enum import Enum

__all__ = ["Backend", "ReduceOp"]


class ReduceOp(Enum):
    """How arrays are combined, element by element."""

    SUM = 0
    PRODUCT = 1
    MIN = 2
    MAX = 3


class Backend:
    """The names of the backends.

    All of them move arrays on the CPU in the same way. NCCL also takes tensors on GPUs.
    """

    GLOO = "gloo"
    OBJECT_STORE = "object_store"
    NCCL = "nccl"

    def __new__(cls, name: str = OBJECT_STORE) -> str:  # type: ignore[misc]
        """Validates a name. Raises ``ValueError`` for an unknown name."""
        lowered = name.lower()
        if lowered not in (cls.GLOO, cls.NCCL, cls.OBJECT_STORE, "torch_gloo"):
            raise ValueError(f"unknown backend {name!r}: use 'nccl', 'gloo' or 'object_store'")
        return lowered
