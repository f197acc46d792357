"""Statistics about the work and the memory of a run's stages."""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class StageStats:
    """The statistics of one stage. ``held_bytes`` is the size of the blocks that it has not yet passed on."""

    name: str
    tasks: int = 0
    blocks: int = 0
    rows: int = 0
    output_bytes: int = 0
    cpu_s: float = 0.0
    held_bytes: int = 0
    held_bytes_max: int = 0

    def hold(self, change: int) -> None:
        """Records a change in the number of bytes held."""
        self.held_bytes += change
        self.held_bytes_max = max(self.held_bytes_max, self.held_bytes)


@dataclass(slots=True)
class RunStats:
    """The statistics of one run. Its stages are listed in the order in which they got their first input.

    ``wall_s`` is None until the run has finished.
    """

    budget_bytes: int
    stages: list[StageStats] = field(default_factory=list)
    wall_s: float | None = None
    errored_rows: int = 0
    errored_tasks: int = 0

    def __str__(self) -> str:
        rows = [("operator", "tasks", "blocks", "rows", "output", "CPU", "holds", "held at most")]
        for s in self.stages:
            counts = f"{s.tasks:,}", f"{s.blocks:,}", f"{s.rows:,}"
            rows.append(
                (
                    s.name,
                    *counts,
                    _size(s.output_bytes),
                    f"{s.cpu_s:.2f} s",
                    _size(s.held_bytes),
                    _size(s.held_bytes_max),
                )
            )
        widths = [max(map(len, cells)) for cells in zip(*rows, strict=True)]
        lines = ["  ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) for row in rows]
        lines += [f"Rows that failed and are left out: {self.errored_rows:,}"] if self.errored_rows else []
        state = "Running" if self.wall_s is None else f"Ran for {self.wall_s:.2f} s"
        return "\n".join([f"{state} with a budget of {_size(self.budget_bytes)}:", *lines])


def _size(count: int) -> str:
    return f"{count / (1 << 20):,.1f} MiB"
