"""Names and parameters that earlier versions offered still do what they did. tools/api checks that none of them is
missing.
"""

import multiprocessing
import os
import queue

import pytest

import mobula
import mobula.dag
from mobula._gen import state_pb2
from mobula.util.multiprocessing import AsyncResult, Pool
from mobula.util.state import query, rows


def test_ray_experimental_has_the_refs_of_compiled_graphs():
    from mobula.ray.experimental import CompiledDAGFuture, CompiledDAGRef, get_object_locations

    assert (CompiledDAGRef, CompiledDAGFuture) == (mobula.dag.CompiledDAGRef, mobula.dag.CompiledDAGFuture)
    assert get_object_locations.__module__ == "mobula.ray.experimental.locations"


def test_the_query_module_lists_rows(node):
    (listed,) = query.Listing(None, None, query.LIMIT, 30).ask("ListNodes", "nodes")
    assert listed.record.ref.node_id.hex() == mobula.get_runtime_context().get_node_id()


@pytest.mark.parametrize(
    ("task", "node_id"),
    [({"worker_id": b"w"}, "here"), ({}, None), ({"worker_id": b"w", "node_id": b"\x01"}, "01")],
    ids=["running", "waiting", "named"],
)
def test_a_task_row_takes_the_node_from_its_caller(task, node_id):
    assert rows.task_row(state_pb2.TaskInfo(**task), here="here").node_id == node_id


@mobula.remote
def results_after(path, results):
    with open(path):  # A FIFO opens when the test opens its other end.
        return results


@mobula.remote
def fail():
    raise KeyError("lost")


def test_an_async_result_waits_for_refs(node, tmp_path):
    os.mkfifo(tmp_path / "go")
    called = queue.SimpleQueue()
    with Pool(1) as pool:
        refs = [mobula.put([1, 2]), results_after.remote(tmp_path / "go", [3])]
        result = AsyncResult(pool, refs=refs, single=False, callback=called.put, error_callback=called.put)
        with pytest.raises(multiprocessing.TimeoutError):
            result.get(0.01)
        assert called.empty()
        (tmp_path / "go").write_text("")
        assert result.get(60) == called.get(timeout=60) == [1, 2, 3]
        assert AsyncResult(pool, [mobula.put([7])], True, None, None).get(60) == 7

        failed = AsyncResult(pool, batches=[fail.remote()], single=True, callback=None, error_callback=called.put)
        assert isinstance(called.get(timeout=60), KeyError)
        assert not failed.successful()
