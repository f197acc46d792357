"""Graphs of bound calls where Mobula does more than Ray, or says that it does not."""

from __future__ import annotations

from typing import Any

import pytest

import mobula
from mobula.dag import InputNode, MultiOutputNode

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote
def pair(x: Any, y: Any = 0) -> Any:
    return x, y


@mobula.remote(num_cpus=0)
class Worker:
    def one(self, x: Any) -> Any:
        return x

    def add(self, x: Any, y: Any) -> Any:
        return x + y


def test_long_chain_needs_no_recursion() -> None:
    node: Any = pair.bind(0)
    for _ in range(3000):
        node = MultiOutputNode([node])
    result = node.execute()
    while isinstance(result, list):
        result = result[0]
    assert mobula.get(result) == (0, 0)


def test_input_cannot_be_iterated_over() -> None:
    with InputNode() as x, pytest.raises(TypeError, match="iterated"):
        list(x)


def test_compiled_graph_refuses_what_only_channels_could_do() -> None:
    worker = Worker.remote()
    with InputNode() as x:
        with pytest.raises(ValueError, match="directly"):
            worker.add.bind(x, x[0]).experimental_compile()
        with pytest.raises(ValueError, match="between GPUs"):
            worker.one.bind(x).experimental_compile(_overlap_gpu_communication=True)
        with pytest.raises(ValueError, match="nccl"):
            worker.one.bind(x).with_tensor_transport("nccl")


def test_a_compiled_graph_draws_itself(capsys: pytest.CaptureFixture[str]) -> None:
    worker = Worker.remote()
    with InputNode() as x:
        graph = worker.add.bind(worker.one.bind(x), x)
    compiled = graph.experimental_compile()
    text = compiled.visualize(format="ascii", view=True)
    assert text.strip() == capsys.readouterr().out.strip()
    actor = f"Actor_{worker._mobula_id.hex()[-6:]}"
    assert [line.split() for line in text.splitlines()] == [
        ["0:InputNode"],
        ["|-------------------->|"],
        [f"1:{actor}:one", "|"],
        ["|<--------------------|"],
        [f"2:{actor}:add"],
        [],
        ["Edges:"],
        ["0", "--->", "1"],
        ["1", "--->", "2"],
        ["0", "--->", "2"],
    ]
    with pytest.raises(ValueError, match="channel"):
        compiled.visualize(channel_details=True)
