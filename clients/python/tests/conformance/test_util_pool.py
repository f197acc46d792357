"""ray.util.multiprocessing: the standard library's pool, on the processes of a cluster."""

from __future__ import annotations

import math
import multiprocessing
import os
import time

import pytest
from ray.util.multiprocessing import Pool
from support.eventually import eventually

pytestmark = pytest.mark.usefixtures("cluster")


def square(x):
    return x * x


def add(a, b=0):
    return a + b


def bad(x):
    raise ValueError(f"no {x}")


@pytest.fixture(scope="module")
def processes(cluster):
    with Pool(2) as pool:
        yield pool


@pytest.mark.parametrize(
    ("use", "result"),
    [
        (lambda p: p.map(square, range(5)), [0, 1, 4, 9, 16]),
        (lambda p: p.map(square, []), []),
        (lambda p: p.map(square, range(5), chunksize=2), [0, 1, 4, 9, 16]),
        (lambda p: p.map(square, iter([3])), [9]),
        (lambda p: p.map("-".join, [["a", "b"]]), ["a-b"]),
        (lambda p: p.map_async(square, []).get(), []),
        (lambda p: p.starmap(add, [(1, 2), (3,), [4, 5]]), [3, 3, 9]),
        (lambda p: p.starmap(add, [(i, i) for i in range(20)], chunksize=4), [2 * i for i in range(20)]),
        (lambda p: p.starmap_async(add, [(1, 2)]).get(), [3]),
        (lambda p: p.apply(add, (1, 2)), 3),
        (lambda p: p.apply(add, (1,), {"b": 3}), 4),
        (lambda p: p.apply(add, kwargs={"a": 1}), 1),
        (lambda p: p.apply(math.sqrt, [16]), 4),
        (lambda p: p.apply_async(square, (3,)).get(timeout=60), 9),
        (lambda p: list(p.imap(square, range(4))), [0, 1, 4, 9]),
        (lambda p: list(p.imap(square, range(4), chunksize=3)), [0, 1, 4, 9]),
        (lambda p: sorted(p.imap_unordered(square, range(4))), [0, 1, 4, 9]),
        (lambda p: next(p.imap(square, [3])), 9),
    ],
)
def test_processes(processes, use, result):
    assert use(processes) == result


@pytest.mark.parametrize(
    "use",
    [
        lambda p: p.map(bad, [1]),
        lambda p: p.apply(bad, (1,)),
        lambda p: p.map_async(bad, [1]).get(),
        lambda p: p.starmap(bad, [(1,)]),
    ],
    ids=["map", "apply", "map_async", "starmap"],
)
def test_processes_raise_what_the_function_raised(processes, use):
    with pytest.raises(ValueError, match="no 1"):
        use(processes)


def test_processes_results(processes):
    result = processes.map_async(square, [1, 2])
    result.wait(60)
    assert (result.ready(), result.successful(), result.get()) == (True, True, [1, 4])
    result = processes.apply_async(bad, (1,))
    result.wait(60)
    assert (result.ready(), result.successful()) == (True, False)


def wait_for(path):
    while path and not os.path.exists(path):
        time.sleep(0.01)
    return path


def test_processes_results_that_are_not_there(processes, tmp_path):
    path = str(tmp_path / "go")
    result = processes.apply_async(wait_for, (path,))
    assert not result.ready()
    with pytest.raises(ValueError, match="not ready"):
        result.successful()
    with pytest.raises(multiprocessing.TimeoutError):
        result.get(timeout=0.01)
    result.wait(0.01)
    assert not result.ready()
    open(path, "w").close()
    assert [result.get(timeout=60), result.get()] == [path, path]


@pytest.mark.parametrize("imap", ["imap", "imap_unordered"])
def test_processes_wait_for_the_next_result_as_long_as_they_are_told(processes, tmp_path, imap):
    path = str(tmp_path / "go")
    results = getattr(processes, imap)(wait_for, [path])
    with pytest.raises(multiprocessing.TimeoutError):
        results.next(timeout=0.01)
    open(path, "w").close()
    assert results.next(timeout=60) == path
    with pytest.raises(StopIteration):
        next(results)


def test_processes_give_the_results_that_are_ready(processes, tmp_path):
    path = str(tmp_path / "go")
    results = processes.imap_unordered(wait_for, [path, ""])
    assert next(results) == ""
    open(path, "w").close()
    assert next(results) == path


@pytest.mark.mobula_only("Ray gives the callback the results in the order in which they finish")
def test_processes_callbacks(processes):
    seen = []
    processes.apply_async(square, (2,), callback=seen.append).get(timeout=60)
    processes.map_async(square, [1, 2], callback=seen.append).get(timeout=60)
    processes.apply_async(bad, (2,), callback=seen.append, error_callback=seen.append)
    eventually(lambda: len(seen) == 3)
    assert seen[:2] == [4, [1, 4]]
    assert "no 2" in str(seen[2])


@pytest.mark.parametrize("count", [0, -1])
def test_processes_need_one(cluster, count):
    with pytest.raises(ValueError, match="Processes in the pool must be >0"):
        Pool(count)


def test_processes_that_are_closed_finish_their_work_and_take_no_more(cluster, tmp_path):
    pool = Pool(1)
    path = str(tmp_path / "go")
    result = pool.map_async(wait_for, [path] * 3, chunksize=1)
    with pytest.raises(ValueError):
        pool.join()
    pool.close()
    for use in (
        lambda: pool.apply(square, (1,)),
        lambda: pool.apply_async(square, (1,)),
        lambda: pool.map(square, [1]),
        lambda: pool.starmap(add, [(1, 1)]),
        lambda: pool.imap(square, [1]),
        lambda: pool.imap_unordered(square, [1]),
    ):
        with pytest.raises(ValueError, match="not running"):
            use()
    open(path, "w").close()
    pool.join()
    assert result.get(timeout=60) == [path] * 3


def test_the_constructor_waits_for_the_initializers(cluster, tmp_path):
    with Pool(2, initializer=lambda: (tmp_path / str(os.getpid())).touch()):
        assert len(list(tmp_path.iterdir())) == 2


def test_processes_initializer(cluster):
    def set_up(value):
        os.environ["POOL_VALUE"] = value

    with Pool(2, initializer=set_up, initargs=("set",)) as pool:
        assert pool.map(lambda _: os.environ.get("POOL_VALUE"), range(6), chunksize=1) == ["set"] * 6
    with pytest.raises(ValueError, match="not running"):
        pool.apply(square, (2,))
