"""Values travel directly between members, and an error never becomes an argument."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

import mobula
from mobula import _values, exceptions
from mobula._gen import session_pb2, task_pb2, value_pb2
from mobula._values.errors import unpack_error
from mobula._worker import run
from mobula.cluster_utils import Cluster
from mobula.ray.experimental import get_object_locations


def test_a_value_larger_than_the_heads_store_travels_and_its_copies_are_listed(cluster: Cluster) -> None:
    size = 12 << 20
    cluster.add_node(num_cpus=0, object_store_memory=8 << 20)
    for name in ("maker", "reader"):
        cluster.add_node(num_cpus=1, resources={name: 1}, object_store_memory=64 << 20)
    mobula.init(cluster.address)
    ids = {name: node["NodeID"] for node in mobula.nodes() for name in node["Resources"]}

    @mobula.remote(resources={"maker": 1})
    def make() -> bytes:
        return bytes(size)

    @mobula.remote(resources={"reader": 1})
    def read(value: bytes, refs: list[Any]) -> tuple[int, list[str]]:
        return len(value), get_object_locations(refs)[refs[0]]["node_ids"]

    ref = make.remote()
    mobula.wait([ref], fetch_local=False)
    assert get_object_locations([ref])[ref]["node_ids"] == [ids["maker"]]
    assert mobula.get(read.remote(ref, [ref])) == (size, sorted([ids["maker"], ids["reader"]]))


@pytest.mark.parametrize("sent", [b"with the task", b""])
def test_a_lost_argument_fails_the_task_before_it_runs(sent: bytes) -> None:
    lost = value_pb2.ErrorValue(
        kind=value_pb2.ERROR_KIND_OBJECT_LOST, message=f"object {'61' * 20} was lost with its node"
    )
    error = SimpleNamespace(format=_values.ERROR, meta=lost.SerializeToString(), buffers=[], refs=[])
    args = _values.pack_args((None,), {})[0]
    work = SimpleNamespace(open_value=lambda value, *_: args if value == b"args" else error)
    session: Any = SimpleNamespace(work=work, get=lambda _: [error])
    execute = session_pb2.Execute(
        args=b"args", resolved=[task_pb2.ResolvedArg(position=0, value=sent, object_id=b"a" * 20)]
    )
    entry = run.Entry(task_pb2.Template(name="module.f"), print)
    with pytest.raises(run.ArgumentError) as caught:
        run.arguments(session, execute, entry, print)
    raised = unpack_error(run.pack_error(caught.value, entry, execute, None, ""))
    assert isinstance(raised, exceptions.ObjectLostError)
    assert "was lost with its node" in str(raised)
