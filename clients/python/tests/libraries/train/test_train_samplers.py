"""With any sampler and any number of ranks, the ranks together read each row once in an epoch."""

import collections
import itertools
import random
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch.utils import data

from mobula import train
from mobula.air import Context, _session
from mobula.train.torch import TorchTrainer, _ranks, _sampler, prepare_data_loader

EPOCHS = 2


def samplers(count, size, rank):
    """Returns, by name, samplers that yield each of count rows once, either on every rank or over all ranks."""

    class Shuffling(data.Sampler):
        def __init__(self, shuffle, start=0, step=1):
            self.shuffle = shuffle
            self.part = slice(start, None, step)

        def __iter__(self):
            rows = list(range(count))
            self.shuffle(rows)
            return iter(rows[self.part])

        def __len__(self):
            return len(range(count)[self.part])

    class Wrapping(data.Sampler):
        def __init__(self):
            self.inner = data.DistributedSampler(range(count), size, rank)

        def __iter__(self):
            return iter(self.inner)

        def __len__(self):
            return len(self.inner)

    class WithoutLength(data.Sampler):
        def __iter__(self):
            return iter(torch.randperm(count).tolist())

    class OwnIterator(data.Sampler):
        def __iter__(self):
            self.left = list(range(count))
            return self

        def __next__(self):
            if not self.left:
                raise StopIteration
            return self.left.pop()

    class Emptying(data.Sampler):
        def __init__(self):
            self.by_class = {label: list(range(label, count, 2)) for label in (0, 1)}

        def __iter__(self):
            for rows in self.by_class.values():
                while rows:
                    yield rows.pop()
            self.__init__()

        def __len__(self):
            return count

    return {
        "default": None,
        "list": list(range(count))[::-1],
        "subset": data.SubsetRandomSampler(range(count)),
        "weighted": data.WeightedRandomSampler([1.0] * count, count, replacement=False),
        "weighted, seeded by rank": data.WeightedRandomSampler(
            [1.0] * count, count, False, torch.Generator().manual_seed(rank)
        ),
        "global generator": Shuffling(random.shuffle),
        "equal generators": Shuffling(random.Random(1).shuffle),
        "generators seeded by rank": Shuffling(np.random.default_rng(rank).shuffle),
        "without length": WithoutLength(),
        "own iterator without length": OwnIterator(),
        "empties its lists": Emptying(),
        "strided by rank": Shuffling(len, rank, size),
        "shuffled and strided by rank": Shuffling(random.shuffle, rank, size),
        "block by rank": data.SubsetRandomSampler(range(rank * count // size, (rank + 1) * count // size)),
        "distributed": data.DistributedSampler(range(count), size, rank),
        "wrapped distributed": Wrapping(),
    }


def cases(seed):
    rng = random.Random(seed)
    return [
        (count, rng.randint(1, 7), batched)
        for count in (60, *rng.sample(range(20, 90), 3))
        for batched in (False, True)
    ]


def read_every_loader():
    """Reports, for each case, the length of the loader and the batches of each epoch."""
    context = train.get_context()
    seen = {}
    size = context.get_world_size()
    rank = context.get_world_rank()
    random.seed(rank)
    torch.manual_seed(rank)
    for count, batch_size, batched in cases(size):
        for name, sampler in samplers(count, size, rank).items():
            batches = (
                data.BatchSampler(sampler or range(count), batch_size, False) if "without length" not in name else None
            )
            options = (
                {"batch_sampler": batches}
                if batched and batches is not None
                else {"sampler": sampler, "batch_size": batch_size}
            )
            loader = prepare_data_loader(data.DataLoader(range(count), collate_fn=list, **options))
            length = None if "without length" in name else len(loader)
            seen[f"{count} {batch_size} {batched} {name}"] = [length, [list(loader) for _ in range(EPOCHS)]]
    train.report(seen)


def reports(trainer, function, size, storage):
    """Returns what each rank reports."""
    ranks = []

    class Collect(train.UserCallback):
        def after_report(self, run_context, metrics, checkpoint):
            ranks.extend(metrics)

    trainer(
        function,
        scaling_config=train.ScalingConfig(size),
        run_config=train.RunConfig(storage_path=storage, callbacks=[Collect()]),
    ).fit()
    return ranks


@pytest.mark.parametrize(
    ("trainer", "size"),
    [
        (TorchTrainer, 2),
        pytest.param(train.DataParallelTrainer, 3, marks=pytest.mark.long),
        pytest.param(TorchTrainer, 4, marks=pytest.mark.long),
    ],
)
def test_each_row_is_seen_once_in_an_epoch(node, tmp_path, trainer, size):
    ranks = reports(trainer, read_every_loader, size, tmp_path)
    assert len(ranks[0]) == 8 * 16
    for case, epoch in itertools.product(ranks[0], range(EPOCHS)):
        count, batch_size = map(int, case.split()[:2])
        batches = [seen[case][1][epoch] for seen in ranks]
        rows = collections.Counter(row for own in batches for batch in own for row in batch)
        assert sorted(rows) == list(range(count)), case
        # The ranks take equally many steps, for which each but one may repeat one item.
        assert {len(own) for own in batches} == {seen[case][0] or len(batches[0]) for seen in ranks}, case
        item = batch_size if "True" in case else 1
        assert rows.total() - count <= (0 if count % (size * item) == 0 else (size - 1) * item), case


def read_changing_samplers():
    """Reports, for each sampler, the epoch in which this rank has raised an error."""
    rank = train.get_context().get_world_rank()
    failed = {}
    rows = list(range(20))

    class Changing(data.Sampler):
        def __init__(self, *epochs):
            self.epochs = epochs
            self.epoch = 0

        def set_epoch(self, epoch):
            self.epoch = epoch

        def __iter__(self):
            return iter(self.epochs[self.epoch])

    reordered = rows[::-1] if rank else rows
    samplers = {
        "begins to shuffle": Changing(rows, rows, reordered),
        "begins to divide": Changing(reordered, reordered, rows[rank::2]),
    }
    for name, sampler in {**samplers, "changes on all ranks": Changing(rows, rows[::-1], rows[:8])}.items():
        loader = prepare_data_loader(data.DataLoader(rows, sampler=sampler))
        if rank == 0 and name == "changes on all ranks" and torch.distributed.is_initialized():
            next(iter(loader))  # one rank may look at a batch without waiting for the others
        for epoch in range(3):
            sampler.set_epoch(epoch)
            try:
                list(loader)
            except RuntimeError as error:
                failed[name] = epoch, f"in epoch {epoch}, so rows would be skipped" in str(error)
    train.report({"failed": failed})


@pytest.mark.parametrize("trainer", [TorchTrainer, pytest.param(train.DataParallelTrainer, marks=pytest.mark.long)])
def test_a_sampler_that_begins_to_differ_between_ranks_is_an_error(node, tmp_path, trainer):
    first, second = (report["failed"] for report in reports(trainer, read_changing_samplers, 2, tmp_path))
    assert first | second == {"begins to shuffle": (2, True), "begins to divide": (2, True)}


def first_rank(**options):
    with _session.using(SimpleNamespace(context=Context(world_size=2))):
        return prepare_data_loader(data.DataLoader(range(10), batch_size=None, **options))


def test_an_endless_sampler_is_divided(monkeypatch):
    monkeypatch.setattr(_sampler, "_CHUNK", 3)
    assert list(itertools.islice(first_rank(sampler=itertools.cycle(range(10))), 7)) == [0, 2, 4, 6, 8, 0, 2]


def test_preparing_a_loader_does_not_advance_its_generator():
    first, second = (data.SubsetRandomSampler(range(10), torch.Generator().manual_seed(1)) for _ in range(2))
    assert list(first_rank(sampler=first)) == list(second)[::2]


def test_independent_draws_of_the_ranks_are_kept_and_the_user_is_told(monkeypatch, capsys):
    monkeypatch.setattr(_ranks, "publish", lambda topic, own: lambda: [own, _sampler._Pass.of([1] * 10, False)])
    assert list(first_rank(sampler=[2] * 10)) == [2] * 10
    assert "an epoch has 20 rows from a dataset of 10" in capsys.readouterr().err


@pytest.mark.parametrize("batched", [False, True])
def test_an_endless_sampler_with_a_length_is_divided(monkeypatch, batched):
    class Endless(data.Sampler):
        def __iter__(self):
            yield from itertools.islice(itertools.cycle(range(10)), 1000)
            pytest.fail("the sampler is read without a limit")

        def __len__(self):
            return 10

    monkeypatch.setattr(_sampler, "_CHUNK", 3)
    loader = first_rank(sampler=data.BatchSampler(Endless(), 1, False) if batched else Endless())
    assert list(itertools.islice(loader.sampler, 30)) == [[row] if batched else row for row in range(0, 10, 2)] * 6


def test_a_sampler_that_knows_its_rank_may_become_shorter(monkeypatch):
    monkeypatch.setattr(_ranks, "publish", lambda topic, own: lambda: [own, _sampler._Pass.of([1, 3, 5, 7, 9], False)])
    loader = first_rank(sampler=(rows := [0, 2, 4, 6, 8]))
    del rows[2:]
    assert (len(loader), list(loader)) == (2, [0, 2])


def test_batches_that_are_given_as_the_sampler_are_compared_by_their_rows():
    first, second = (_sampler._Pass.of(batches, batched=False) for batches in ([[0, 1], [2, 3]], [[3, 0], [2, 1]]))
    assert first.distinct_rows == second.distinct_rows and first.row_count == 4
