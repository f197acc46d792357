"""Tensors that are read from the store without a copy. Plain pickle is the oracle."""

import base64
import gc
import multiprocessing
import os
import pickle
import random
import sys
import weakref
from pathlib import Path

import pytest
import torch
from support.eventually import eventually

import mobula
from mobula import _values
from mobula._values import tensor_storage
from mobula.util import state

MIB = 1 << 20
STORE = 64 * MIB
PICKLED = [
    "bool",
    "uint8",
    "int8",
    "int16",
    "int32",
    "int64",
    "float16",
    "bfloat16",
    "float32",
    "float64",
    "complex64",
    "complex128",
]
ALL_DTYPES = sorted(
    {d for d in vars(torch).values() if isinstance(d, torch.dtype) and not str(d).startswith("torch.q")}, key=str
)


@pytest.fixture(autouse=True)
def small_store(binary):
    mobula.init(num_cpus=2, object_store_memory=STORE)
    yield
    mobula.shutdown()
    gc.collect()


class Tagged(torch.Tensor):
    pass


def through_store(value):
    return mobula.get(mobula.put(value))


def filled(number, size):
    return torch.full((size,), number, dtype=torch.uint8)


def is_shared(tensor):
    for line in Path("/proc/self/maps").read_text().splitlines():
        start, end = (int(address, 16) for address in line.split()[0].split("-"))
        if start <= tensor.data_ptr() < end:
            return "memfd:mobula" in line
    raise AssertionError("the tensor has no memory")


def raw(tensor):
    return torch.empty(0, dtype=torch.uint8).set_(tensor.untyped_storage())


def describe(t):
    layout = t.dtype, t.shape, t.stride(), t.storage_offset(), t.is_conj(), t.is_neg()
    return type(t), layout, t.requires_grad, t.is_leaf, t.grad, vars(t), hash(raw(t).numpy().tobytes())


def with_attribute(tensor):
    tensor = tensor[:]
    tensor.label = "a"
    return tensor


def random_tensors(r):
    base = (torch.rand(r.choice([0, 1, 7, 100, 3000]), 100) * 100).to(getattr(torch, r.choice(PICKLED)))
    views = [
        lambda t: t,
        lambda t: t.T,
        lambda t: t[r.randrange(3) :: r.randrange(1, 4), r.randrange(5) :],
        lambda t: t[:1].expand(3, -1) if len(t) else t,
        lambda t: t.conj(),
        lambda t: t.conj().imag if t.is_complex() else t.clone(),
        lambda t: t.detach().requires_grad_(t.is_floating_point()),
        lambda t: t.as_subclass(Tagged),
        lambda t: torch.nn.Parameter(t.detach().as_subclass(torch.Tensor), t.is_floating_point()),
        with_attribute,
    ]
    tensors = [base]
    for _ in range(r.randrange(6)):
        tensors.append(r.choice(views)(r.choice(tensors)))
    return tensors


def test_random_views_arrive_and_change_as_with_pickle():
    for seed in range(120):
        r = random.Random(seed)
        torch.manual_seed(seed)
        sent = random_tensors(r)
        ref = mobula.put(sent)
        got = mobula.get(ref)
        second = mobula.get(ref)
        expected = pickle.loads(pickle.dumps(sent))
        original = list(map(describe, expected))
        changed = r.randrange(len(sent))
        for tensors in got, expected:
            raw(tensors[changed])[::1001] += 1
        assert list(map(describe, got)) == list(map(describe, expected)), seed
        assert list(map(describe, second)) == original, seed


@pytest.mark.filterwarnings("ignore:.*experimental")
def test_every_dtype_is_shared():
    data = torch.randint(2, (MIB // 2,), dtype=torch.uint8)
    for dtype in ALL_DTYPES:  # pickle cannot load the newer dtypes
        got = through_store(data.view(dtype))
        assert (got.dtype, is_shared(got), raw(got).equal(data)) == (dtype, True, True)


@pytest.mark.filterwarnings("ignore")
def test_other_layouts_arrive_as_with_pickle():
    dense = torch.rand(600, 600)
    sent = [
        dense.to_sparse(),
        dense.to_sparse_csr(),
        torch.quantize_per_tensor(dense, 0.1, 3, torch.quint8),
        dense.to("meta"),
        torch.tensor(2.5),
    ]
    assert repr(through_store(sent)) == repr(pickle.loads(pickle.dumps(sent)))


def test_the_garbage_collector_frees_a_packed_tensor_in_a_cycle():
    tensor = filled(1, MIB)
    storage = weakref.ref(tensor.untyped_storage())
    cycle = [_values.pack(tensor)]
    cycle.append(cycle)
    del tensor, cycle
    gc.collect()
    assert storage() is None


def test_a_module_with_tied_weights_trains_as_after_pickle():
    model = torch.nn.Sequential(torch.nn.Linear(512, 512), torch.nn.BatchNorm1d(512), torch.nn.Linear(512, 512))
    model[2].weight = model[0].weight
    assert _values.pack(model.state_dict()).size < 1.1 * MIB
    ref = mobula.put(model)
    batch = torch.rand(4, 512)
    got = mobula.get(ref)
    expected = pickle.loads(pickle.dumps(model))
    assert got[2].weight is got[0].weight
    assert is_shared(got[0].weight)
    for copy in got, expected:
        copy(batch).square().sum().backward()
        for parameter in copy.parameters():
            parameter.data -= parameter.grad
    assert all(map(torch.equal, got.state_dict().values(), expected.state_dict().values()))
    assert all(map(torch.equal, mobula.get(ref).state_dict().values(), model.state_dict().values()))


def test_a_shared_tensor_can_be_resized():
    sent = filled(1, MIB)
    ref = mobula.put(sent)
    grown, output, freed = (mobula.get(ref) for _ in range(3))
    assert all(map(is_shared, (grown, output, freed)))
    view = grown[:10]
    assert grown.resize_(2 * MIB)[:MIB].equal(sent) and not is_shared(grown)
    grown[0] = 5
    assert view[0] == 5
    assert torch.cat([sent, sent], out=output.resize_(0)).sum() == 2 * MIB
    assert freed.untyped_storage().resize_(0).nbytes() == 0  # as FSDP frees a parameter
    assert mobula.get(ref).equal(sent.resize_(2 * MIB)[:MIB])


def test_a_tensor_is_copied_if_the_layout_of_storages_is_unknown(monkeypatch):
    monkeypatch.setattr(tensor_storage, "_OBJECT_BYTES", 56)
    monkeypatch.setattr(tensor_storage, "_layout", tensor_storage._layout.__wrapped__)
    got = through_store(filled(1, MIB))
    assert not is_shared(got) and got.resize_(2 * MIB)[:MIB].all()


def test_a_package_without_the_loaders_reads_tensors(monkeypatch):
    sent = [tensor for seed in range(30) for tensor in random_tensors(random.Random(seed))]
    ref = mobula.put(sent)
    monkeypatch.delattr(_values, "find_loader")
    for module in "tensors", "loaders":
        monkeypatch.setitem(sys.modules, f"mobula._values.{module}", None)
    assert list(map(describe, mobula.get(ref))) == list(map(describe, pickle.loads(pickle.dumps(sent))))


@pytest.mark.long
def test_workers_that_get_tensors_only_through_refs_start_with_torch():
    look = mobula.remote(lambda refs: "torch" in sys.modules)
    assert mobula.get(look.remote([mobula.put(torch.ones(1))]))


def test_code_that_gets_tensors_only_later_starts_with_torch():
    def parent_has_torch(*_):
        return "libtorch_cpu" in Path(f"/proc/{os.getppid()}/maps").read_text()

    class Actor:
        def __init__(self, _):
            self.found = parent_has_torch()

        def get(self):
            return self.found

    direct = mobula.remote(parent_has_torch)
    by_ref = mobula.remote(parent_has_torch)
    actor = mobula.remote(Actor)
    mobula.get([direct.remote(0), by_ref.remote(0), actor.remote(0).get.remote()])
    tensor = torch.ones(2)
    assert (
        mobula.get([direct.remote([tensor]), by_ref.remote(mobula.put(tensor)), actor.remote(tensor).get.remote()])
        == [True] * 3
    )


@pytest.mark.parametrize(
    ("views", "storages"),
    [
        (list, 1),
        (lambda t: list(t.T), 1),
        (lambda t: t.chunk(7, 1), 1),
        (lambda t: [t[i : i + 3] for i in range(300)], 3),
        (lambda t: [t, t[:]], 2),
    ],
    ids=["rows", "columns", "chunks", "windows", "tied"],
)
def test_views_share_a_mapping_unless_they_overlap(views, storages):
    sent = views(torch.rand(500, 512))
    got = through_store(sent)
    assert len({view.untyped_storage().data_ptr() for view in got}) == storages and is_shared(got[0])
    for number, view in enumerate(got):
        view += number
    assert all(view.equal(original + number) for number, (view, original) in enumerate(zip(got, sent, strict=True)))


def test_a_driver_may_keep_more_tensors_than_the_store_holds():
    kept = [through_store(filled(i, 10 * MIB)) for i in range(12)]
    assert 0 < sum(map(is_shared, kept)) <= 3
    assert through_store(filled(99, 60 * MIB)).min() == 99
    assert [(t.min(), t.max()) for t in kept] == [(i, i) for i in range(12)]


@pytest.mark.long
def test_actors_together_share_half_of_the_store_and_make_room():
    @mobula.remote(num_cpus=0)
    class Keeper:
        def keep(self, tensor):
            self.tensor = tensor
            tensor[0] = 100
            return is_shared(tensor)

        def extremes(self):
            return self.tensor.min().item(), self.tensor[1:].max().item(), self.tensor[0].item()

    keepers = [Keeper.remote() for _ in range(2)]
    assert [mobula.get(k.keep.remote(filled(i, 20 * MIB))) for i, k in enumerate(keepers)] == [True, False]
    assert through_store(filled(99, 60 * MIB)).min() == 99
    assert mobula.get([k.extremes.remote() for k in keepers]) == [(0, 0, 100), (1, 1, 100)]


@pytest.mark.long
@pytest.mark.parametrize("role", ["reader", "writer"])
def test_a_busy_actor_gives_memory_back(role, tmp_path):
    @mobula.remote
    class Trainer:
        def make(self):
            return filled(1, 20 * MIB)

        def keep(self, tensor):
            self.tensor = tensor

        def train(self):
            (tmp_path / "started").touch()
            eventually((tmp_path / "stored").exists)
            return self.tensor.max().item()

    trainer = Trainer.remote()
    mobula.get(trainer.keep.remote(trainer.make.remote() if role == "writer" else filled(1, 20 * MIB)))
    training = trainer.train.remote()
    eventually((tmp_path / "started").exists)
    mobula.put(filled(9, 60 * MIB))
    (tmp_path / "stored").touch()
    assert mobula.get(training) == 1


@pytest.mark.long
def test_a_generator_may_change_the_results_that_it_has_yielded():
    @mobula.remote(num_returns=3)
    def count():
        tensor = filled(0, MIB)
        array = filled(0, MIB).numpy()
        for _ in range(3):
            yield tensor, array
            tensor.resize_(2 * len(tensor)).fill_(int(array[0]) + 1)
            array += 1

    assert [(tensor.unique().item(), array.max()) for tensor, array in mobula.get(count.remote())] == [
        (0, 0),
        (1, 1),
        (2, 2),
    ]


def test_a_value_with_refs_is_copied():
    assert not is_shared(through_store((filled(1, MIB), mobula.put(1)))[0])


def exit_with_maximum(tensor, overwritten):
    overwritten.wait(60)
    raise SystemExit(int(tensor.numpy().max()))


@pytest.mark.filterwarnings("ignore:.*fork")
def test_a_forked_child_keeps_a_tensor_that_its_parent_drops():
    context = multiprocessing.get_context("fork")
    overwritten = context.Event()
    child = context.Process(target=exit_with_maximum, args=(through_store(filled(7, MIB)), overwritten))
    child.start()
    eventually(lambda: not state.list_objects())
    through_store(filled(9, MIB))
    overwritten.set()
    child.join(60)
    assert child.exitcode == 7


def test_a_tensor_is_independent_of_the_store_after_shutdown():
    from mobula._session.process import session

    tensor = through_store(filled(7, MIB))
    (segment,) = session().payloads.store._writable.values()
    mobula.shutdown()
    segment.memory[:MIB] = bytes(MIB)  # as a writer does that outlives the reader's session
    assert is_shared(tensor)
    assert tensor.min() == 7


def test_a_stored_pickle_with_every_loader_opens():
    """Serve stores such pickles. Never write this sample again."""
    settings, plain, labelled = pickle.loads(
        base64.decodebytes(Path(__file__).with_name("stored_pickle.txt").read_bytes())
    )
    assert (settings.rate, plain.tolist(), labelled.tolist(), labelled.label) == (0.5, [1.5, 2.5], [3, 4], "a")
