"""Iterators: a dataset, or one reader's share of it, for a training loop."""

from __future__ import annotations

import copy
import logging
import threading
from collections import deque
from collections.abc import Generator, Iterator, Mapping
from contextlib import closing
from typing import TYPE_CHECKING, Any

import mobula
from mobula._library_api.helper_actors import create_helper
from mobula.data._blocks.schema import Schema
from mobula.data._engine.parts import Part, Slicer, count_rows
from mobula.data._engine.plan import Stored
from mobula.data._iteration import Iteration
from mobula.data._training import Epochs, Ledger, Report, State, check_supported
from mobula.data.context import DataContext

if TYPE_CHECKING:
    from mobula.data._dataset import Dataset, MaterializedDataset

logger = logging.getLogger("mobula.data")

_EPOCHS_MAX = 4  # limits.md: dataEpochs
"""How many epochs are kept for readers that lag."""
_ROUNDS_AHEAD = 4
_LAG_WAIT_S = 1.0
"""A reader that is so many rounds ahead of another waits for it before the next.

Not for long: one thread may be both.
"""
_STATE_WAIT_S = 1800.0  # limits.md: dataStateWait
_STATE_WARNING_S = 60.0
_NOT_ENABLED = (
    "this iterator does not track its position: give the trainer "
    'DataConfig(dataset_checkpoint_configs={name: DatasetCheckpointConfig("id")}), '
    "or set context.dataset_checkpoint_config of the dataset before you create the iterator"
)


class DataIterator(Iteration):
    """An iterator over a dataset, which can be sent to a task or an actor.

    `Dataset.iterator` and `Dataset.streaming_split` create iterators. Each pass is an epoch, and runs the dataset's
    plan again.

    Examples:
        >>> from mobula import data
        >>> iterator = data.range(3).iterator()
        >>> for epoch in range(2):
        ...     print([row["id"] for row in iterator.iter_rows()])
        [0, 1, 2]
        [0, 1, 2]
    """

    def __init__(self, dataset: Dataset) -> None:
        self._dataset = dataset
        self._config = copy.copy(dataset.context.dataset_checkpoint_config)
        self._ledger = Ledger(self._config, -1)  # of the latest pass
        self._shows_blocks = False  # of the latest pass
        self._epochs = self._own_epochs()

    def _has_arrow_frames(self) -> bool:
        return self._dataset._has_arrow_frames()

    def _own_epochs(self) -> Epochs | None:
        return None if self._config is None else Epochs(self._dataset, self._config, 1)

    def _parts(self) -> Generator[Part, None, None]:
        self._ledger = Ledger(self._config, self._ledger.number + 1)
        return _parts_of_pass(self._dataset, self._epochs, self._ledger.number, self._shows_blocks)

    def _pass(self, shows_blocks: bool = False) -> tuple[Generator[Part, None, None], Ledger]:
        self._shows_blocks = shows_blocks  # It is no argument, because a program's subclass may define _parts.
        parts = self._parts()
        return parts, self._ledger

    def state_dict(self) -> dict[str, object]:
        """Returns the position in the epoch, as a dict that JSON can store. Its key "epoch_idx" is the epoch's number.

        Every row that the loop has received counts as read. After the end of a pass, the position is the start of the
        next epoch.

        All iterators of a `Dataset.streaming_split`, such as the shards of a trainer, must call it in the same epoch.
        They wait for each other, and get the same dict.

        Raises:
            ValueError: if the dataset has no `DatasetCheckpointConfig`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.checkpoint import DatasetCheckpointConfig
            >>> rows = data.range(4)
            >>> rows.context.dataset_checkpoint_config = DatasetCheckpointConfig("id")
            >>> iterator = rows.iterator()
            >>> [iterator.state_dict()["epoch_idx"] for batch in iterator.iter_batches(batch_size=2)]
            [0, 0]
            >>> iterator.state_dict()["epoch_idx"]
            1
        """
        if self._config is None:
            raise ValueError(_NOT_ENABLED)
        state = self._state(self._ledger.report())
        self._ledger.forget()
        return state

    def load_state_dict(self, state_dict: Mapping[str, object]) -> None:
        """Makes the first pass give the rest of the epoch in which `state_dict` was called.

        The number of iterators may differ from that of the earlier run.

        Args:
            state_dict: a result of `state_dict`.

        Raises:
            ValueError: if a pass has begun, or if the dataset has no `DatasetCheckpointConfig`.

        Examples:
            >>> from mobula import data
            >>> from mobula.data.checkpoint import DatasetCheckpointConfig
            >>> rows = data.range(4)
            >>> rows.context.dataset_checkpoint_config = DatasetCheckpointConfig("id")
            >>> iterator = rows.iterator()
            >>> next(iter(iterator.iter_batches(batch_size=3)))
            {'id': array([0, 1, 2])}
            >>> restarted = rows.iterator()
            >>> restarted.load_state_dict(iterator.state_dict())
            >>> list(restarted.iter_rows())
            [{'id': 3}]
        """
        if self._config is None:
            raise ValueError(_NOT_ENABLED)
        if self._ledger.number >= 0:
            raise ValueError("a state_dict must be loaded before the first pass over the iterator")
        self._load(State.parse(state_dict))

    def _state(self, report: Report) -> dict[str, object]:
        assert self._epochs is not None
        self._epochs.report(0, report)
        state = self._epochs.state(0, 0)
        assert isinstance(state, dict), "invariant: the only reader waits for no other"
        return state

    def _load(self, state: State) -> None:
        assert self._epochs is not None
        self._epochs.load(state)

    def materialize(self) -> MaterializedDataset:
        """Makes one pass, and returns its rows as a dataset in the object store.

        Examples:
            >>> from mobula import data
            >>> data.range(3).iterator().materialize().count()
            3
        """
        parts, ledger = self._pass(shows_blocks=True)
        kept = self._dataset._keep(Stored(list(parts)))
        ledger.finish()
        if self._config is not None and self._config.generate_id_column and kept.count():
            return kept.drop_columns(self._config.id_column).materialize()
        return kept

    def schema(self) -> Schema | None:
        """Returns the dataset's columns and their types, or None if they are unknown.

        Examples:
            >>> from mobula import data
            >>> data.range(3).iterator().schema().names
            ['id']
        """
        return self._dataset.schema()

    def stats(self) -> str:
        """Returns the statistics of the latest epoch, in the form of `Dataset.stats`.

        Examples:
            >>> from mobula import data
            >>> iterator = data.range(3).iterator()
            >>> rows = list(iterator.iter_rows())
            >>> print(iterator.stats())
            Ran for ... s with a budget of ... MiB:
            operator   tasks  blocks   rows   output     CPU    holds  held at most
            ReadRange  ...
        """
        return self._dataset.stats()

    def get_context(self) -> DataContext:
        """Returns the dataset's settings.

        Examples:
            >>> from mobula import data
            >>> data.range(3).iterator().get_context().enable_optimizer
            True
        """
        return self._dataset.context

    def __repr__(self) -> str:
        return f"DataIterator({self._dataset!r})"


class _Share(DataIterator):
    """One of the iterators of `Dataset.streaming_split`."""

    def __init__(self, dataset: Dataset, coordinator: Any, reader: int) -> None:
        super().__init__(dataset)
        self._coordinator = coordinator
        self._reader = reader

    def _own_epochs(self) -> None:
        return None  # The coordinator has them.

    def _parts(self) -> Generator[Part, None, None]:
        epoch = mobula.get(self._coordinator.begin.remote(self._reader))
        self._ledger = Ledger(self._config, epoch)
        return self._parts_of(epoch)

    def _state(self, report: Report) -> dict[str, object]:
        mobula.get(self._coordinator.report.remote(self._reader, report))
        for _ in range(round(_STATE_WAIT_S / _STATE_WARNING_S)):
            state = mobula.get(self._coordinator.state.remote(self._reader, _STATE_WARNING_S))
            if isinstance(state, dict):
                return state
            logger.warning("state_dict() waits for the readers %s, because every reader must call it", state)
        raise TimeoutError(f"every reader must call state_dict(), but some have not within {_STATE_WAIT_S:.0f} s")

    def _load(self, state: State) -> None:
        mobula.get(self._coordinator.load.remote(state))

    def _parts_of(self, epoch: int) -> Generator[Part, None, None]:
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
    check_supported(dataset)
    # A reader has one call for rows under way, perhaps another of an epoch that it left, and one for a state.
    coordinator = create_helper(
        _SplitCoordinator,
        {"max_concurrency": 3 * readers + 1, "scheduling_strategy": "DEFAULT"},
        dataset,
        readers,
        equal,
    )
    return [_Share(dataset, coordinator, reader) for reader in range(readers)]


def _parts_of_pass(
    dataset: Dataset, epochs: Epochs | None, number: int, shows_blocks: bool
) -> Generator[Part, None, None]:
    rows = dataset if epochs is None else epochs.dataset(number)
    with closing(rows._parts(shows_blocks)) as parts:
        for part in parts:
            dataset._stats = rows._stats
            yield part


def _rounds(parts: Generator[Part, None, None], readers: int, equal: bool) -> Generator[list[list[Part]], None, None]:
    """Yields the rows in rounds, in which each reader gets as many as every other: about a block."""
    held: list[Part] = []
    with closing(parts):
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
        config = dataset.context.dataset_checkpoint_config
        self._positions = None if config is None else Epochs(dataset, config, readers)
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
                # The blocks decide which reader gets a row.
                parts = _parts_of_pass(self._dataset, self._positions, number, shows_blocks=True)
                self._epochs[number] = _Epoch(_rounds(parts, len(self._current), self._equal), len(self._current))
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

    def load(self, state: State) -> None:
        """Is `Epochs.load`."""
        assert self._positions is not None
        self._positions.load(state)

    def report(self, reader: int, report: Report) -> None:
        """Is `Epochs.report`."""
        assert self._positions is not None
        self._positions.report(reader, report)

    def state(self, reader: int, timeout_s: float) -> dict[str, object] | list[int]:
        """Is `Epochs.state`."""
        assert self._positions is not None
        return self._positions.state(reader, timeout_s)

    def stats(self) -> str:
        """Returns the figures of the latest run."""
        return self._dataset.stats()
