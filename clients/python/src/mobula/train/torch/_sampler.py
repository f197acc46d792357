"""One rank's share of any sampler."""

from __future__ import annotations

import contextlib
import itertools
import random
import sys
from collections.abc import Iterator
from typing import Any


@contextlib.contextmanager
def _seeded(seed: int) -> Iterator[None]:
    """Gives every rank the same random numbers for a while."""
    import torch

    with torch.random.fork_rng(devices=[]), contextlib.ExitStack() as restore:
        torch.default_generator.manual_seed(seed)
        restore.callback(random.setstate, random.getstate())
        random.seed(seed)
        if numpy := sys.modules.get("numpy"):
            restore.callback(numpy.random.set_state, numpy.random.get_state())
            numpy.random.seed(seed)
        yield


class Share:
    """Every size-th item of a sampler, so that its subset or its weights still hold.

    All ranks draw the same sequence, another in each epoch, and repeat its beginning until they have equally many items.
    """

    def __init__(self, sampler: Any, size: int, rank: int) -> None:
        self._sampler = sampler
        self._size = size
        self._rank = rank
        self._epoch = 0

    def set_epoch(self, epoch: int) -> None:
        """Chooses the sequence of the next pass."""
        self._epoch = epoch
        if hasattr(self._sampler, "set_epoch"):
            self._sampler.set_epoch(epoch)

    def __len__(self) -> int:
        return -(-len(self._sampler) // self._size)

    def __iter__(self) -> Iterator[Any]:
        with _seeded(self._epoch):
            items = list(self._sampler)
        self._epoch += 1
        yield from itertools.islice(itertools.cycle(items), self._rank, len(items) + -len(items) % self._size, self._size)
