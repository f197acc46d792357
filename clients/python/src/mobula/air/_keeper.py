"""Keeps the best checkpoints of a run, and removes the others."""

from __future__ import annotations

import math
import shutil
from collections.abc import Iterable

from mobula.air._checkpoint import Checkpoint
from mobula.air._config import CheckpointConfig
from mobula.air._metrics import Metrics, number, sign


class Keeper:
    """The checkpoints of one run, with the metrics that came with them. The latest always stays, because a restart needs it."""

    def __init__(self, config: CheckpointConfig, kept: Iterable[tuple[Checkpoint, Metrics]] = ()) -> None:
        self.config = config
        self.kept = list(kept)
        """From the oldest to the latest."""

    @property
    def latest(self) -> Checkpoint | None:
        """The checkpoint that was added last."""
        return self.kept[-1][0] if self.kept else None

    @property
    def best(self) -> list[tuple[Checkpoint, Metrics]]:
        """What is kept, from the worst to the best."""
        return sorted(self.kept, key=self._score)

    def add(self, checkpoint: Checkpoint, metrics: Metrics) -> None:
        """Notes a checkpoint that lies in the run's storage, and deletes those that num_to_keep has no room for."""
        self.kept = [*(entry for entry in self.kept if entry[0].path != checkpoint.path), (checkpoint, metrics)]
        if self.config.num_to_keep is None:
            return
        surplus = {worse for worse, _ in self.best[: -self.config.num_to_keep]} - {checkpoint}
        self.kept = [entry for entry in self.kept if entry[0] not in surplus]
        for worse in surplus:
            shutil.rmtree(worse.path, ignore_errors=True)

    def _score(self, entry: tuple[Checkpoint, Metrics]) -> float:
        name = self.config.checkpoint_score_attribute
        value = number(entry[1], name) if name else None
        return -math.inf if value is None else value * sign(self.config.checkpoint_score_order)
