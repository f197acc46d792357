"""Versions of torch's state dicts reach a sampler's model in place, and bit for bit."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from support import manual
from torch import nn

import mobula
from mobula.util.weights import WeightStore, _tensors

pytestmark = pytest.mark.usefixtures("node")


class Model(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.embedding = nn.Embedding(2000, 32)
        self.norm = nn.BatchNorm1d(32)  # It has a scalar integer buffer.
        self.head = nn.Linear(32, 2000, bias=False)
        self.head.weight = self.embedding.weight
        self.transposed = nn.Parameter(torch.randn(32, 32).T)
        self.register_buffer("strided", torch.randint(100, (6, 8))[1:, ::2])
        self.register_buffer("expanded", torch.randint(100, (1, 4)).expand(1, 4))
        self.register_buffer("mask", torch.rand(5) > 0.5)
        self.register_buffer("empty", torch.empty(0, 3))
        self.register_buffer("special", torch.tensor([float("nan"), 0.0, -0.0, float("inf")]))

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        return self.head(self.norm(self.embedding(tokens)) @ self.transposed)


def bits(tensors: dict[str, Any]) -> dict[str, bytes]:
    return {
        name: torch.empty(tensor.numel(), dtype=tensor.dtype)
        .copy_(tensor.detach().flatten())
        .view(torch.uint8)
        .numpy()
        .tobytes()
        for name, tensor in tensors.items()
        if tensor.numel()
    }


@pytest.fixture(params=["in memory", "as on a GPU"])
def _device(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "as on a GPU":
        monkeypatch.setattr(_tensors, "_is_on_cpu", lambda _: False)


@pytest.mark.usefixtures("_device")
def test_a_model_in_bfloat16_follows_its_training_with_patches() -> None:
    torch.manual_seed(0)
    store, trained, used = WeightStore(), Model(), Model().to(torch.bfloat16)
    optimizer = torch.optim.AdamW(trained.parameters(), lr=1e-5)
    addresses = [tensor.data_ptr() for tensor in used.state_dict().values()]
    for step in range(5):
        tokens = torch.randint(2000, (16,))
        nn.functional.cross_entropy(trained(tokens), tokens).backward()
        optimizer.step()
        trained.special.neg_()
        trained.strided[step] += 1
        cast = {k: v.bfloat16() if v.is_floating_point() else v for k, v in trained.state_dict().items()}
        store.publish(cast)
        update = store.update(used.state_dict())
        assert bits(used.state_dict()) == bits(cast)
        assert update.transfer == ("patch" if step else "whole")
        assert update.size_bytes < (0.1 if step else 1.1) * used.head.weight.nbytes
    assert addresses == [tensor.data_ptr() for tensor in used.state_dict().values()]
    assert used.head.weight is used.embedding.weight


@pytest.mark.usefixtures("_device")
@pytest.mark.parametrize(
    "dtype", ["bfloat16", "float16", "float32", "float64", "complex128", "float8_e4m3fn", "int8", "int64"]
)
def test_random_bits_arrive_in_tensors_with_other_strides(dtype: str) -> None:
    torch.manual_seed(0)
    data, other = (torch.randint(256, (60, 320), dtype=torch.uint8) for _ in range(2))
    trained = {"w": data.view(getattr(torch, dtype)).T, "scalar": data.view(getattr(torch, dtype))[3, 1]}
    used = {"w": other.view(trained["w"].dtype).reshape(trained["w"].shape), "scalar": trained["scalar"].clone()}
    store = WeightStore()
    for transfer in ("whole", "patch", "patch"):
        data.view(-1)[torch.randint(data.numel(), (30,))] += 1
        store.publish(trained)
        assert store.update(used).transfer == transfer
        assert bits(used) == bits(trained)


@pytest.mark.usefixtures("_device")
def test_parameters_and_inference_tensors_take_the_values_of_arrays() -> None:
    store = WeightStore()
    store.publish({"a": np.ones(3, np.float32), "b": np.arange(3)})
    with torch.inference_mode():
        inference = torch.zeros(3, dtype=torch.int64)
    parameter = nn.Parameter(torch.zeros(3))
    loss = (parameter * parameter).sum()
    store.update({"a": parameter, "b": inference})
    assert (parameter.tolist(), inference.tolist()) == ([1, 1, 1], [0, 1, 2])
    with pytest.raises(RuntimeError, match="modified by an inplace operation"):
        loss.backward()


def test_a_tensor_can_still_be_resized() -> None:
    store, tensor = WeightStore(), torch.ones(3)
    store.publish({"a": tensor})
    store.update({"a": tensor})
    assert tensor.resize_(1000).shape == (1000,)


def test_an_update_of_a_received_tensor_leaves_its_object_unchanged() -> None:
    store, ref = WeightStore(), mobula.put({"w": torch.zeros(1_000_000)})
    store.publish({"w": torch.ones(1_000_000)})
    used = mobula.get(ref)
    store.update(used)
    assert used["w"].all() and not mobula.get(ref)["w"].any()


def test_tensors_without_plain_values_are_refused() -> None:
    freed = torch.ones(3)
    freed.untyped_storage().resize_(0)
    store = WeightStore()
    for tensor in (freed, torch.ones(3).to_sparse(), torch.ones(3, device="meta"), torch.tensor([1j]).conj()):
        with pytest.raises(TypeError, match="'a'"):
            store.publish({"a": tensor})


@pytest.mark.long(ci=True)
def test_the_example_of_the_guide_works(tmp_path: Path) -> None:
    page = manual.ROOT / "docs/python/util.md"
    (block,) = (
        block for block in manual.BLOCK.finditer(page.read_text()) if Path(__file__).name in (block["name"] or "")
    )
    manual.run(manual.Program(page.name, {}, [(block["code"], block["output"])]), tmp_path)
