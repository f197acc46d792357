"""Iterators: a dataset, or one reader's share of it, for a training loop."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Generator, Iterator
from contextlib import closing
from typing import TYPE_CHECKING, Any

import mobula
from mobula._library_api.helper_actors import create_helper
from mobula._library_api.ray_options import refuse_attributes
from mobula.data._blocks.schema import Schema
from mobula.data._engine.parts import Part, Slicer, count_rows
from mobula.data._engine.plan import Stored
from mobula.data._iteration import Iteration
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from mobula.data._dataset import Dataset, MaterializedDataset

_EPOCHS_MAX = 4  # limits.md: dataEpochs
"""How many epochs are kept for readers that lag."""
_ROUNDS_AHEAD = 4
_LAG_WAIT_S = 1.0
"""A reader that is so many rounds ahead of another waits for it before the next.

Not for long: one thread may be both.
"""


@refuse_attributes("state_dict")
class DataIterator(Iteration):
    """An iterator over a dataset, which can be sent to a task or an actor.

    Each pass is an epoch, and runs the dataset's plan again.
    """

    def __init__(self, dataset: Dataset) -> None:
        self._dataset = dataset

    def _parts(self) -> Generator[Part, None, None]:
        return self._dataset._parts()

    def materialize(self) -> MaterializedDataset:
        """Makes one pass, and keeps its rows."""
        return self._dataset._keep(Stored(list(self._parts())))

    def schema(self) -> Schema | None:
        """Returns the dataset's schema."""
        return self._dataset.schema()

    def stats(self) -> str:
        """Returns the statistics of the latest epoch."""
        return self._dataset.stats()

    def get_context(self) -> DataContext:
        """Returns the dataset's settings."""
        return self._dataset.context

    def __repr__(self) -> str:
        return f"DataIterator({self._dataset!r})"


class _Share(DataIterator):
    """One of the iterators of `Dataset.streaming_split`."""

    def __init__(self, dataset: Dataset, coordinator: Any, reader: int) -> None:
        super().__init__(dataset)
        self._coordinator = coordinator
        self._reader = reader

    def _parts(self) -> Generator[Part, None, None]:
        epoch = mobula.get(self._coordinator.begin.remote(self._reader))
        coming = self._coordinator.take.remote(self._reader, epoch)
        while (parts := mobula.get(coming)) is not None:
            if isinstance(parts, str):
                raise RuntimeError(f"a pass over an iterator of streaming_split cannot continue: {parts}")
            coming = self._coordinator.take.remote(self._reader, epoch)
            yield from parts

    def stats(self) -> str:
        return str(mobula.get(self._coordinator.stats.remote()))


def shares(dataset: Dataset, readers: int, equal: bool) -> list[DataIterator]:
    """Returns iterators that share each run of a dataset. The actor that deals ends with the last of them."""
    # A reader has one call under way, and perhaps another of an epoch that it left.
    coordinator = create_helper(
        _SplitCoordinator,
        {"max_concurrency": 2 * readers + 1, "scheduling_strategy": "DEFAULT"},
        dataset,
        readers,
        equal,
    )
    return [_Share(dataset, coordinator, reader) for reader in range(readers)]


def _rounds(dataset: Dataset, readers: int, equal: bool) -> Generator[list[list[Part]], None, None]:
    """Yields the rows in rounds, in which each reader gets as many as every other: about a block."""
    held: list[Part] = []
    with closing(dataset._parts()) as parts:
        for count, part in enumerate(parts, 1):
            held.append(part)
            if count % readers == 0:
                yield from _deal(held, readers)
    yield from _deal(held, readers)
    if not equal:
        rest = Slicer(held)
        yield [rest.take(1) for _ in range(readers)]


def _deal(held: list[Part], readers: int) -> Iterator[list[list[Part]]]:
    """Yields one round if there are rows for it, and leaves the rest in the list."""
    each = count_rows(held) // readers
    slicer = Slicer(held.copy())
    dealt = [slicer.take(each) for _ in range(readers)]
    held[:] = slicer.take(readers)
    if each:
        yield dealt


class _Epoch:
    """One run of the dataset, which goes on when a reader has nothing left."""

    def __init__(self, rounds: Generator[list[list[Part]], None, None], readers: int) -> None:
        self._rounds = rounds  # used only by the thread that has set _dealing
        self._guard = threading.RLock()  # guards the rest; taken by itself, which an interrupt cannot leave half done
        self._changed = threading.Condition(self._guard)
        # of those who have not left
        self._queues: dict[int, deque[list[Part]]] = {reader: deque() for reader in range(readers)}
        self._reading: set[int] = set()  # who has taken something since it was last waited for in vain
        self._dealing = self._ended = False
        self._error: Exception | None = None

    def take(self, reader: int) -> list[Part] | None:
        """Returns a reader's next rows; None at the end."""
        while True:
            with self._guard:
                self._reading.add(reader)
                self._changed.wait_for(lambda: self._queues.get(reader, True) or not self._dealing)
                if self._queues.get(reader):
                    self._changed.notify_all()
                    return self._queues[reader].popleft()
                if self._error is not None:
                    raise self._error
                if self._ended or reader not in self._queues:
                    return None
                self._dealing = True
                self._changed.wait_for(lambda: not self._lagging(), _LAG_WAIT_S)
                self._reading -= self._lagging()
            self._deal()

    def _lagging(self) -> set[int]:
        return {reader for reader in self._reading if len(self._queues.get(reader, ())) >= _ROUNDS_AHEAD}

    def _deal(self) -> None:
        dealt = None
        failure = None
        try:
            dealt = next(self._rounds, None)
        except Exception as error:
            failure = error
        with self._guard:
            self._dealing = False
            self._ended = dealt is None
            self._error = failure
            if dealt is not None:
                for reader, queue in self._queues.items():
                    queue.append(dealt[reader])
            self._changed.notify_all()

    def leave(self, reader: int) -> None:
        """Drops a reader's rows, also those to come."""
        with self._guard:
            self._queues.pop(reader, None)
            self._changed.notify_all()


class _SplitCoordinator:
    """The actor that runs a dataset for several readers.

    The n-th pass of each belongs to the same run, whenever it begins.
    """

    def __init__(self, dataset: Dataset, readers: int, equal: bool) -> None:
        self._dataset = dataset
        self._equal = equal
        self._lock = threading.Lock()  # guards the rest
        self._epochs: dict[int, _Epoch] = {}  # to drop one ends its run
        self._current = [-1] * readers  # the epoch of each reader

    def begin(self, reader: int) -> int:
        """Begins a reader's next epoch, and returns its number."""
        with self._lock:
            if left := self._epochs.get(self._current[reader]):
                left.leave(reader)
            number = self._current[reader] = max(self._current[reader] + 1, min(self._epochs, default=0))
            if number not in self._epochs:
                self._epochs[number] = _Epoch(
                    _rounds(self._dataset, len(self._current), self._equal), len(self._current)
                )
            oldest = max(min(self._current), max(self._current) - _EPOCHS_MAX + 1)
            self._epochs = {n: epoch for n, epoch in self._epochs.items() if n >= oldest}
            return number

    def take(self, reader: int, number: int) -> list[Part] | str | None:
        """Returns a reader's next rows of an epoch, None at its end, or why it cannot go on.

        The last is no error, because the reader may only have asked ahead.
        """
        with self._lock:
            epoch = self._epochs.get(number)
        parts = epoch.take(reader) if epoch else None
        if self._current[reader] != number:
            return "another pass over it has begun"
        return parts if epoch else f"another reader is {_EPOCHS_MAX} epochs ahead"

    def stats(self) -> str:
        """Returns the figures of the latest run."""
        return self._dataset.stats()
