"""One rank's share of any sampler.

A sampler does not say whether it knows its rank. Each rank therefore makes a trial pass, and the ranks compare what
they got:

| The ranks got | Reason | Each rank's share |
|---|---|---|
| the same sequence | the sampler is the same on all ranks | every n-th item |
| the same rows in different orders | the sampler has its own random generator | every n-th item of rank 0's sequence |
| different rows | the sampler has divided the data | all of its own items |

A sampler may behave differently in a later epoch. In the first two cases rows would then be skipped, so each pass is
compared too.
"""

from __future__ import annotations

import collections
import contextlib
import copy
import enum
import functools
import hashlib
import itertools
import operator
import pickle
import random
import sys
from collections.abc import Iterable, Iterator, Sized
from typing import Any, NamedTuple

from mobula.train._deadline import say
from mobula.train.torch import _ranks

_CHUNK = 1 << 16
"""A sampler may never end, even if it has a length.

It is read in chunks of at least this many items, and the ranks compare the first chunk.
"""


@contextlib.contextmanager
def _seeded(seed: int) -> Iterator[None]:
    """Seeds the global random generators within a ``with`` block, so that every rank gets the same numbers."""
    import torch

    with torch.random.fork_rng(devices=[]), contextlib.ExitStack() as restore:
        torch.default_generator.manual_seed(seed)
        restore.callback(random.setstate, random.getstate())
        random.seed(seed)
        if numpy := sys.modules.get("numpy"):
            restore.callback(numpy.random.set_state, numpy.random.get_state())
            numpy.random.seed(seed)
        yield


class _Chunk(NamedTuple):
    items: list[Any]
    last: bool


def _chunks(sampler: Iterable[Any], epoch: int, size: int) -> Iterator[_Chunk]:
    """Yields one pass of a sampler, drawn with global random generators that are the same on all ranks.

    A sampler that ends at about its stated length gives one chunk. Full chunks divide evenly among the ranks, so all
    ranks ask for the next chunk at the same step.
    """
    with _seeded(epoch):
        items = iter(sampler)
        length = 0
        with contextlib.suppress(NotImplementedError):
            length = operator.length_hint(sampler)
        limit = size * (max(_CHUNK, 2 * length) // size + 1)
        chunk = list(itertools.islice(items, limit))
    for number in itertools.count(1):
        yield _Chunk(chunk, len(chunk) < limit)
        if len(chunk) < limit:
            return
        with _seeded(hash((epoch, number)) % 2**32):
            chunk = list(itertools.islice(items, limit))


def _row_id(row: Any) -> str:
    """Returns a text that is the same in every process for the same index or key."""
    row = row.tolist() if hasattr(row, "tolist") else row
    return pickle.dumps(row).hex() if getattr(type(row), "__repr__", None) is object.__repr__ else repr(row)


def _row_ids(items: list[Any], batched: bool) -> list[str]:
    # With batch_size=None, a batch sampler may also be given as the sampler.
    rows = [row for item in items for row in (item if batched or isinstance(item, list) else (item,))]
    return list(map(repr if set(map(type, rows)) == {int} else _row_id, rows))


def _digest(texts: Iterable[str]) -> str:
    return hashlib.sha256("\n".join(texts).encode()).hexdigest()


class _Pass(NamedTuple):
    """The summary of one rank's trial pass."""

    sequence: str
    distinct_rows: str
    item_count: int
    row_count: int

    @classmethod
    def of(cls, items: list[Any], batched: bool) -> _Pass:
        rows = _row_ids(items, batched)
        return cls(_digest([str(len(items)), *rows]), _digest(sorted(set(rows))), len(items), len(rows))


class _Agreement(enum.Enum):
    """How the passes of the ranks compare."""

    SAME_SEQUENCE = enum.auto()
    SAME_ROWS = enum.auto()
    DIFFERENT_ROWS = enum.auto()


class Share:
    """The items of a sampler, or of a batch sampler, that one rank reads. Other attributes are those of the sampler.

    All ranks must take the same number of steps, so a rank that has too few items repeats some from the beginning of
    the pass.
    """

    def __init__(self, sampler: Any, loader: Any, size: int, rank: int) -> None:
        self._size = size
        self._rank = rank
        self._batch_size = loader.batch_size or 1
        self._drop_last = loader.drop_last
        self._dataset_size = len(loader.dataset) if isinstance(loader.dataset, Sized) else None
        self._epoch = 0
        self._passes_begun: collections.Counter[int] = collections.Counter()  # The count for each epoch.
        self._name = type(sampler).__name__
        self._batched = sampler is loader.batch_sampler
        self._topic = _ranks.unique_topic(self._name)
        # The trial pass must not use up an iterator, or advance a sampler that counts its epochs.
        self._sampler: Any = sampler
        # If the sampler is an iterator, this replays the items that the trial pass has consumed.
        self._first_pass: Iterator[Any] | None = None
        if isinstance(sampler, Iterator) and not isinstance(sampler, Sized):
            with _seeded(0):
                self._first_pass, trial = itertools.tee(sampler)
        else:
            trial = _copy_for_trial(sampler, loader.dataset)
        items = next(_chunks(trial, 0, size)).items
        self._collect = _ranks.publish(self._name, _Pass.of(items, self._batched))

    @functools.cached_property
    def _passes(self) -> list[_Pass]:
        return [_Pass(*summary) for summary in self._collect()]

    @functools.cached_property
    def _agreement(self) -> _Agreement:
        if len({one.sequence for one in self._passes}) == 1:
            return _Agreement.SAME_SEQUENCE
        if len({one.distinct_rows for one in self._passes}) == 1:
            return _Agreement.SAME_ROWS
        rows = sum(one.row_count for one in self._passes)
        if self._rank == 0 and self._dataset_size and rows > 1.5 * self._dataset_size:
            say(
                f"{self._name} gives each rank different rows, so it is not divided, "
                f"and an epoch has {rows} rows from a dataset of "
                f"{self._dataset_size}. To divide it, give its random generator the same seed on every rank."
            )
        return _Agreement.DIFFERENT_ROWS

    def set_epoch(self, epoch: int) -> None:
        """Chooses the sequence of the next pass."""
        self._epoch = epoch
        for sampler in (self._sampler, getattr(self._sampler, "sampler", None)):
            if (set_epoch := getattr(sampler, "set_epoch", None)) is not None:
                set_epoch(epoch)
                self._first_pass = self._first_pass if epoch == 0 else None
                return

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return getattr(self._sampler, name)

    def __len__(self) -> int:
        count = len(self._sampler)
        return self._padded(count) if self._agreement is _Agreement.DIFFERENT_ROWS else -(-count // self._size)

    def _padded(self, count: int) -> int:
        """Returns how many items a rank needs in order to have as many batches as the rank with the most items."""
        # The sampler already gives all ranks the same count, and that count may change between epochs.
        if len({one.item_count for one in self._passes}) == 1:
            return count
        batches, rest = divmod(max(one.item_count for one in self._passes), self._batch_size)
        needed = batches * self._batch_size
        if not self._drop_last:
            needed += 1 if rest else 1 - self._batch_size
        return max(count, needed) if count else 0

    def __iter__(self) -> Iterator[Any]:
        chunks = _chunks(self._sampler if self._first_pass is None else self._first_pass, self._epoch, self._size)
        if self._agreement is _Agreement.SAME_SEQUENCE:
            chunks = self._compared(chunks, self._epoch)
        elif self._agreement is _Agreement.SAME_ROWS:
            chunks = self._of_rank_zero(chunks, self._epoch)
        self._epoch = self._epoch + 1
        self._first_pass = None
        divided = self._agreement is _Agreement.DIFFERENT_ROWS
        start, step = (0, 1) if divided else (self._rank, self._size)
        count = 0
        first = None
        for chunk, _ in chunks:
            first = chunk if first is None else first
            yield from chunk[(start - count) % step :: step]
            count += len(chunk)
        missing = self._padded(count) - count if divided else -count % step
        yield from itertools.islice(itertools.cycle(first or ()), (start - count) % step, missing, step)

    def _compared(self, chunks: Iterator[_Chunk], epoch: int) -> Iterator[_Chunk]:
        """Yields the chunks of a pass. Raises RuntimeError if another rank has drawn different chunks for that pass."""
        self._passes_begun[epoch] += 1
        # If the program sets the epoch on the sampler itself, a rank that has made an extra pass is at the same epoch
        # as the others.
        own_epoch = getattr(self._sampler, "epoch", None)
        topic = f"{self._topic}/{epoch}/{self._passes_begun[epoch]}/{own_epoch if isinstance(own_epoch, int) else ''}"
        for number, chunk in enumerate(chunks):
            if not _ranks.agrees(
                f"{topic}/{number}", _digest([str(len(chunk.items)), *_row_ids(chunk.items, self._batched)])
            ):
                raise self._changed("the same sequence", "different sequences", epoch)
            yield chunk

    def _of_rank_zero(self, chunks: Iterator[_Chunk], epoch: int) -> Iterator[_Chunk]:
        """Yields the chunks of rank 0.

        Raises RuntimeError if the sampler has begun to divide the rows among the ranks.
        """
        for number in itertools.count():
            own = next(chunks, None)
            chunk = _Chunk(*_ranks.from_rank_zero(list(own or ())))
            if self._rank and number == 0 and own and own.last:
                # A sampler that draws with replacement may miss other rows on each rank, which loses nothing.
                rows = set(_row_ids(own.items, self._batched))
                if len(rows.difference(_row_ids(chunk.items, self._batched))) > len(rows) / 2:
                    raise self._changed("the same rows", "different rows", epoch)
            yield chunk
            if chunk.last:
                return

    def _changed(self, at_first: str, now: str, epoch: int) -> RuntimeError:
        return RuntimeError(
            f"{self._name} gave all ranks {at_first} when the loader was prepared, "
            f"but gives them {now} in epoch {epoch}, so rows would be "
            "skipped. Give its random generator the same seed on every rank, "
            "or pass add_dist_sampler=False if it divides the rows itself"
        )


def _copy_for_trial(sampler: Any, dataset: object) -> Any:
    """Returns a copy of a sampler that has its own position, random generators and inner samplers.

    It shares the data with the original.
    """
    import torch

    trial = copy.copy(sampler)
    for name, value in list(getattr(trial, "__dict__", {}).items()):
        if isinstance(value, torch.Generator):
            vars(trial)[name] = torch.Generator(value.device).set_state(value.get_state())
        elif isinstance(value, random.Random) or type(value).__module__.startswith("numpy.random"):
            vars(trial)[name] = copy.deepcopy(value)
        elif isinstance(value, torch.utils.data.Sampler) and value is not sampler:
            vars(trial)[name] = _copy_for_trial(value, dataset)
        elif value is not dataset:
            vars(trial)[name] = _copy_containers(value, depth=2)
    return trial


def _copy_containers(value: Any, depth: int) -> Any:
    """Copies containers that a sampler may shuffle in place or empty during a pass.

    An example is a dict of lists of indices.
    """
    if type(value) not in (list, set, dict, collections.deque, collections.defaultdict, collections.OrderedDict):
        return value
    copied = copy.copy(value)
    if depth > 1 and isinstance(value, list | dict):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            copied[key] = _copy_containers(inner, depth - 1)
    return copied
