"""The adapter for NCCL, with gloo in place of torch's NCCL class, and with the CPU in place of a GPU."""

import os
import re
from unittest import mock

import numpy as np
import pytest

import mobula
from mobula.util import collective
from mobula.util.collective import ReduceOp

SIZE = 3
MODEL = {ReduceOp.SUM: np.sum, ReduceOp.PRODUCT: np.prod, ReduceOp.MIN: np.min, ReduceOp.MAX: np.max}


@mobula.remote(num_cpus=0)
class Rank:
    def __init__(self, rank):
        import torch

        os.environ["GLOO_SOCKET_IFNAME"] = "lo"
        self.rank = rank
        self.torch = torch
        self.opened = 0
        self.real = torch.distributed.ProcessGroupNCCL
        torch.distributed.ProcessGroupNCCL = mock.Mock(
            side_effect=self.gloo, Options=self.real.Options, __name__=self.real.__name__
        )
        collective._nccl.DEVICE_TYPE = "cpu"

    def gloo(self, store, rank, size, options, *device):
        # The real constructor aborts without a driver, so only its signatures are compared.
        signatures = [re.findall(r"(\w+): ", line) for line in self.real.__init__.__doc__.splitlines()]
        assert ["self", "store", "rank", "size", "options", *["device_id"] * len(device)] in signatures
        self.opened += 1
        return self.torch.distributed.ProcessGroupGloo(store, rank, size, timeout=options._timeout)

    def run(self, function):
        before = self.opened
        function(self.torch, self.rank)
        return self.opened - before


@pytest.fixture(scope="module")
def ranks(binary):
    mobula.shutdown()
    with mobula.init("local", num_cpus=1):
        yield [Rank.remote(rank) for rank in range(SIZE)]


def run(ranks, function):
    """Returns how many communicators each rank has opened."""
    return mobula.get([rank.run.remote(function) for rank in ranks], timeout=200)


def test_every_operation_agrees_with_numpy(ranks):
    def program(torch, rank):
        collective.init_collective_group(SIZE, rank, "NCCL", "model")
        random = np.random.default_rng(1)
        for op, model in [*MODEL.items()] * 3:
            data = random.integers(-9, 9, (SIZE, SIZE, random.integers(1, 50))).astype(
                random.choice(["int64", "float32"])
            )
            root = int(random.integers(SIZE))
            reduced = model(data, axis=0)
            collective.allreduce(tensor := torch.tensor(data[rank]), "model", op)
            assert np.array_equal(tensor.numpy(), reduced)
            collective.reduce(tensor := torch.tensor(data[rank]), root, "model", op)
            assert rank != root or np.array_equal(tensor.numpy(), reduced)
            collective.broadcast(tensor := torch.tensor(data[rank]), root, "model")
            assert np.array_equal(tensor.numpy(), data[root])
            collective.allgather(list(tensor := torch.tensor(data * 0)), torch.tensor(data[rank]), "model")
            assert np.array_equal(tensor.numpy(), data)
            collective.reducescatter(tensor := torch.tensor(data[0, 0]), list(torch.tensor(data[rank])), "model", op)
            assert np.array_equal(tensor.numpy(), reduced[rank])
            collective.allreduce(data[rank], "model", op)  # An array on the CPU does not use the adapter.
            assert np.array_equal(data[rank], reduced)
            collective.barrier("model")
        collective.destroy_collective_group("model")

    assert run(ranks, program) == [1] * SIZE


def test_the_default_process_group_is_not_disturbed(ranks, tmp_path):
    def program(torch, rank):
        def check(group):
            collective.allreduce(weight := torch.nn.Parameter(torch.ones(2)), group)
            assert weight.tolist() == [SIZE] * 2

        variables = dict(os.environ)
        collective.init_collective_group(SIZE, rank, group_name="before")
        check("before")
        assert not torch.distributed.is_initialized() and dict(os.environ) == variables
        if rank:
            torch.distributed.init_process_group("gloo", f"file://{tmp_path}/store", rank=2 - rank, world_size=2)
        collective.init_collective_group(SIZE, rank, "nccl", "after")
        check("after")
        collective.barrier("before")
        collective.destroy_collective_group("before")
        if rank:
            torch.distributed.all_reduce(tensor := torch.ones(1))
            assert tensor.item() == 2 and torch.distributed.get_rank() == 2 - rank
            torch.distributed.destroy_process_group()
        check("after")

    assert run(ranks, program) == [2] * SIZE


def test_two_ranks_of_a_declared_group_exchange_tensors_without_the_others(ranks):
    def program(torch, rank):
        class OtherLibrary(np.ndarray):
            __cuda_array_interface__ = None

        for source in (2, 1):
            if rank == source:
                collective.send(torch.full((2,), source), 3 - rank, "pair")
            else:
                collective.recv(array := np.zeros(2, "int64").view(OtherLibrary), source, "pair")
                assert array.tolist() == [source] * 2

    collective.create_collective_group(ranks, SIZE, [0, 1, 2], "nccl", "pair")
    assert run(ranks[1:], program) == [1, 1]
    collective.destroy_collective_group("pair")


def test_mistakes_and_missing_ranks_are_reported(ranks):
    def program(torch, rank):
        with pytest.raises(ValueError, match="not encrypted"):
            collective.init_collective_group(1, 0, "nccl", "refused", encrypt=True)
        for name, options in {"gloo": {"backend": "gloo"}, "encrypted": {"encrypt": True}}.items():
            collective.init_collective_group(1, 0, group_name=name, **options)
            with pytest.raises(ValueError, match="CPU only"):
                collective.allreduce(torch.ones(1), name)
        collective.init_collective_group(2, 1, "nccl", "alone", 50)
        with pytest.raises(ValueError, match="contiguous"):
            collective.allreduce(torch.ones(2, 2).T, "alone")
        with pytest.raises(ValueError, match="all be on a GPU"):
            collective.allgather([np.ones(1)] * 2, torch.ones(1), "alone")
        with pytest.raises(TimeoutError, match=r"ranks \[0\] did not call allreduce"):
            collective.allreduce(torch.ones(1), "alone")
        for _ in range(2):
            with pytest.raises(TimeoutError, match="rank 0 sent nothing"):
                collective.send(torch.ones(1), 0, "alone")
        with mock.patch("torch.cuda.synchronize") as synchronize:
            collective.synchronize(1)
        synchronize.assert_called_once_with(1)

    assert run(ranks[:1], program) == [0]


def test_the_all_reduce_of_the_doctor_uses_the_adapter(ranks):
    def program(torch, rank):
        from mobula._gpu_check import Probe

        assert hasattr(torch.cuda._CudaDeviceProperties, "uuid") or not torch.version.cuda
        full = torch.full
        with mock.patch("torch.full", lambda shape, value, device: full(shape, value)):
            Probe().allreduce("doctor", rank, SIZE)

    assert run(ranks, program) == [1] * SIZE


def test_bfloat16_on_the_cpu_needs_no_adapter(ranks):
    def program(torch, rank):
        data = torch.arange(SIZE * SIZE * 4).reshape(SIZE, SIZE, 4).bfloat16()
        with mock.patch.object(collective._nccl, "DEVICE_TYPE", "cuda"):
            collective.init_collective_group(SIZE, rank, "gloo", "bfloat16")
            collective.allreduce(tensor := data[rank].clone(), "bfloat16")
            assert tensor.equal(data.sum(0))
            collective.reduce(tensor := data[rank].clone(), 1, "bfloat16")
            assert tensor.equal(data.sum(0) if rank == 1 else data[rank])
            collective.broadcast(tensor := torch.nn.Parameter(data[rank].clone()), 1, "bfloat16")
            assert tensor.equal(data[1])
            collective.allgather(list(tensor := data * 0), data[rank], "bfloat16")
            assert tensor.equal(data)
            collective.reducescatter(tensor := data[0, 0] * 0, list(data[rank]), "bfloat16")
            assert tensor.equal(data.sum(0)[rank])
            collective.send(data[rank], (rank + 1) % SIZE, "bfloat16")
            collective.recv(tensor := data[0] * 0, (rank - 1) % SIZE, "bfloat16")
            assert tensor.equal(data[rank - 1])
            collective.barrier("bfloat16")
            collective.destroy_collective_group("bfloat16")

    assert run(ranks, program) == [0] * SIZE
