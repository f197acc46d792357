"""Chooses which checkpoints of a run are kept."""

from __future__ import annotations

import math
from collections.abc import Iterable

from mobula.air._checkpoint import Checkpoint
from mobula.air._config import CheckpointConfig
from mobula.air._metrics import Metrics, flatten, lookup, number, sign


class Keeper:
    """The checkpoints of one run, with the metrics that were reported with them.

    The latest checkpoint is always kept, because a restart needs it.
    """

    def __init__(self, config: CheckpointConfig, kept: Iterable[tuple[Checkpoint, Metrics]] = ()) -> None:
        self.config = config
        self.kept = list(kept)
        """The kept checkpoints, from the oldest to the latest."""

    @property
    def latest(self) -> Checkpoint | None:
        """The checkpoint that was added last."""
        return self.kept[-1][0] if self.kept else None

    @property
    def best(self) -> list[tuple[Checkpoint, Metrics]]:
        """The kept checkpoints, from the worst to the best."""
        return sorted(self.kept, key=self._score)

    @property
    def score_problem(self) -> str | None:
        """A message that says why the checkpoints cannot be ranked, or None.

        They cannot be ranked if none has a number for checkpoint_score_attribute, which may mean that the name is
        misspelt.
        """
        name = self.config.checkpoint_score_attribute
        if (
            not name
            or not self.kept
            or any(hasattr(lookup(metrics, name), "__float__") for _, metrics in reversed(self.kept))
        ):
            return None
        reported = ", ".join(name for name in flatten({**self.kept[-1][1], "config": {}}))[:1000] or "nothing"
        return (
            f"checkpoint_score_attribute is {name!r}, but no checkpoint has that metric, so none is deleted; "
            f"the latest has {reported}"
        )

    def add(self, checkpoint: Checkpoint, metrics: Metrics) -> list[Checkpoint]:
        """Adds a checkpoint, and returns the checkpoints that exceed num_to_keep.

        The caller deletes them once the new checkpoint is recorded.
        """
        self.kept = [*(entry for entry in self.kept if entry[0].path != checkpoint.path), (checkpoint, metrics)]
        if self.config.num_to_keep is None or self.score_problem:
            return []
        surplus = [worse for worse, _ in self.best[: -self.config.num_to_keep] if worse != checkpoint]
        self.kept = [entry for entry in self.kept if entry[0] not in surplus]
        return surplus

    def _score(self, entry: tuple[Checkpoint, Metrics]) -> float:
        name = self.config.checkpoint_score_attribute
        value = number(entry[1], name) if name else None
        return -math.inf if value is None else value * sign(self.config.checkpoint_score_order)
