"""The steps of which a random program consists."""

from __future__ import annotations

from dataclasses import dataclass, fields

SERVERS = ("s1", "s2", "s3")
"""The slots of the servers. They run no tasks."""
HOME = "home"
"""The slot of the driver's node, which never fails."""
SLOTS = ("a", "b", "c")
"""The slots of the nodes that fail.

A node has the resource that is named after its slot, and so has the node that replaces it.
"""
NODE_LOST = "node-lost"
"""The file in a round's directory that exists once a fault has begun that counts as the loss of a node."""
INLINE_MAX = 4 << 10
"""The size of the largest put that outlives its owner."""


@dataclass(frozen=True, slots=True)
class Step:
    """One step. ``remote.RemoteRun`` has a method for each operation, and ``faults.Faults`` has one for each fault."""

    op: str
    outputs: tuple[str, ...] = ()
    """The variables that the step defines."""
    target: str = ""
    """The variable or the slot on which the step acts."""
    inputs: tuple[str, ...] = ()
    """The values that the step passes as arguments."""
    where: str = ""
    """The slot or the placement group in which the work runs. If it is empty, the scheduler chooses."""
    other: str = ""
    """The slot of nested work, or the second slot of a partition."""
    key: int = 0
    size: int = 0
    seconds: float = 0
    """How long the work or the fault lasts."""
    count: int = 0
    """The length of a stream."""
    ahead: int = 0
    """How many items a stream may be ahead of its reader. With 0 it has no back pressure."""
    delay: float = 0
    """How long after its step a fault begins."""
    flag: str = ""
    """A variant of the operation."""

    def __str__(self) -> str:
        details = [f"{f.name}={getattr(self, f.name)}" for f in fields(self)[2:] if getattr(self, f.name)]
        return " ".join([*([", ".join(self.outputs), "="] if self.outputs else []), self.op, *details]).replace("'", "")
