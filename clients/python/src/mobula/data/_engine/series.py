"""What the runs of a stream's batches share."""

from __future__ import annotations

import contextlib
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass

from mobula._library_api.runtime import process, session, successor
from mobula.data._engine.stats import RunStats
from mobula.data._engine.task import Step
from mobula.data._engine.workers import Pool, Workers
from mobula.exceptions import RayError


@dataclass(slots=True)
class _Kept:
    key: Hashable
    width: int  # The size that the cluster allowed when the pool was last used.
    is_in_use: bool = True


def _key(steps: Sequence[Step]) -> Hashable:
    """A run may copy a step to change its flags, but the copy has the same function."""
    return tuple(step.apply for step in steps)


class Series:
    """Runs that follow each other on one thread. It keeps the pools of the operators with the given steps.

    Attributes:
        errored_rows: how many rows the runs have left out.
        stage_bytes: the largest output of a stage since the owner last reset this attribute.
    """

    def __init__(self, operators: Iterable[Sequence[Step]]) -> None:
        self.errored_rows = self.stage_bytes = 0
        self._session = session()
        self._keys = set(map(_key, operators))
        self._pools: dict[Workers, _Kept] = {}

    def __deepcopy__(self, memo: object) -> Series:
        return self  # Each dataset copies its context.

    def reuse(self, steps: Sequence[Step], width: int) -> Workers | None:
        """Returns a pool that has these steps and that no stage uses, if there is one."""
        for pool, kept in self._pools.items():
            if not kept.is_in_use and kept.key == _key(steps):
                kept.is_in_use = True
                if width != kept.width:  # Otherwise the pool keeps the size that the balancer has given it.
                    kept.width = width
                    pool.resize(width)
                return pool
        return None

    def add(self, steps: Sequence[Step], width: int, pool: Pool) -> None:
        """Records a new pool that a stage uses."""
        if _key(steps) in self._keys:
            self._pools[pool] = _Kept(_key(steps), width)

    def take_back(self, workers: Workers, has_failed: bool) -> bool:
        """Keeps the workers of a stage that has ended. If it returns False, the caller must stop them."""
        if (kept := self._pools.get(workers)) is None:
            return False
        if has_failed or not (isinstance(workers, Pool) and workers.is_idle):
            del self._pools[workers]
            return False
        kept.is_in_use = False
        return True

    def note(self, stats: RunStats) -> None:
        """Records the figures of a run that has ended."""
        self.errored_rows += stats.errored_rows
        self.stage_bytes = max([self.stage_bytes, *(stage.output_bytes for stage in stats.stages)])

    def close(self) -> None:
        """Stops the pools, unless they have ended with their session."""
        while self._pools:
            pool, _ = self._pools.popitem()
            if process.session is successor(self._session):
                with contextlib.suppress(RayError):
                    pool.close(at_once=False)
