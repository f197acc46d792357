"""multiprocessing.Pool where it does more than Ray's: processes that die, values that are taken as needed, who gets
which.
"""

from __future__ import annotations

import os
import pickle
import queue
import subprocess
import sys
import threading
import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually

import mobula
from mobula.util.multiprocessing import Pool

pytestmark = pytest.mark.usefixtures("node")


def square(x: int) -> int:
    return x * x


def fail(x: int) -> int:
    if x == 3:
        raise ValueError(f"no {x}")
    return x


def slow(seconds: float) -> float:
    time.sleep(seconds)
    return seconds


@pytest.fixture(scope="module")
def pool(node: None) -> Any:
    """Two processes that no test ends, and that leave all CPUs to other pools."""
    with Pool(2, ray_remote_args={"num_cpus": 0}) as made:
        yield made


def test_apply_is_the_standard_librarys(pool: Pool) -> None:
    assert pool.apply(square, kwds={"x": 3}) == 9
    told: queue.Queue[BaseException] = queue.Queue()
    pool.apply_async(fail, (3,), error_callback=told.put)
    assert isinstance(told.get(timeout=60), ValueError)


def test_imap_yields_in_order_and_takes_values_as_it_goes(pool: Pool) -> None:
    taken: list[int] = []

    def values() -> Any:
        for i in range(100):
            taken.append(i)
            yield i

    results = pool.imap(square, values())
    assert next(results) == 0
    assert len(taken) < 100
    assert list(results) == [x * x for x in range(1, 100)]
    with pytest.raises(StopIteration):
        next(results)
    assert list(pool.imap(square, range(10), chunksize=3)) == [x * x for x in range(10)]


@pytest.mark.parametrize("chunksize", [1, 2])
def test_imap_yields_an_error_as_the_result_of_its_call(pool: Pool, chunksize: int) -> None:
    results = list(pool.imap(fail, [2, 3, 4], chunksize=chunksize))
    assert (results[0], results[2]) == (2, 4)
    assert isinstance(results[1], ValueError) and str(results[1]) == "no 3"
    assert sorted(map(str, pool.imap_unordered(fail, [2, 3, 4], chunksize=chunksize))) == ["2", "4", "no 3"]


def test_what_cannot_be_cut_into_chunks_is_refused_at_once(pool: Pool) -> None:
    with pytest.raises(ValueError, match="Chunksize"):
        pool.map(square, [1], chunksize=0)
    for call in (pool.map, pool.imap, pool.imap_unordered, pool.starmap):
        with pytest.raises(TypeError, match="object is not iterable"):
            call(square, 3)  # type: ignore[operator]


def test_processes_are_replaced_after_maxtasksperchild() -> None:
    with Pool(1, maxtasksperchild=2) as pool:
        pids = [pool.apply(os.getpid) for _ in range(6)]
    assert pids[0] == pids[1] and pids[2] == pids[3] and pids[4] == pids[5]
    assert len(set(pids)) == 3


def test_a_terminated_pool_drops_its_work() -> None:
    pool = Pool(2)
    result = pool.map_async(slow, [3600.0] * 4)
    pool.terminate()
    start = time.monotonic()
    pool.join()
    assert time.monotonic() - start < 60
    with pytest.raises(mobula.exceptions.RayError):
        result.get(timeout=60)


def test_a_pool_cannot_be_pickled(pool: Pool) -> None:
    with pytest.raises(NotImplementedError):
        pickle.dumps(pool)


def test_impossible_pools_are_refused() -> None:
    with pytest.raises(TypeError):
        Pool(1, initializer="no function")  # type: ignore[arg-type]
    with pytest.raises(ValueError):
        Pool(1, maxtasksperchild=0)


def test_a_process_that_dies_fails_its_call_and_the_pool_goes_on() -> None:
    with Pool(1) as pool:
        with pytest.raises(mobula.exceptions.RayError):
            pool.apply(lambda: os._exit(1))
        assert pool.apply(square, (3,)) == 9


def pid_when_four_run(folder: Path, _: int) -> int:
    (folder / str(os.getpid())).touch()
    eventually(lambda: len(os.listdir(folder)) >= 4, "four processes run")
    return os.getpid()


def test_by_default_it_has_a_process_per_cpu(tmp_path: Path) -> None:
    with Pool() as pool:
        assert len(set(pool.map(partial(pid_when_four_run, tmp_path), range(16), chunksize=1))) == 4


def test_options_of_the_actors_can_be_given() -> None:
    with Pool(2, ray_remote_args={"num_cpus": 0, "resources": {"token": 0.5}}) as pool:
        assert pool.apply(square, (5,)) == 25


def test_a_pool_in_a_task_uses_the_same_cluster() -> None:
    @mobula.remote(num_cpus=0)
    def nested() -> list[int]:
        with Pool(2) as pool:
            return pool.map(square, range(5))

    assert mobula.get(nested.remote(), timeout=60) == [0, 1, 4, 9, 16]


def test_a_lazy_map_of_a_closed_pool_runs_to_its_end() -> None:
    pool = Pool(1)
    results = pool.imap(square, range(30))
    pool.close()
    pool.join()
    assert list(results) == [x * x for x in range(30)]


def test_a_pool_that_does_not_fit_is_refused() -> None:
    with pytest.raises(ValueError, match="5 CPUs"):
        Pool(5)


def test_a_callback_that_fails_does_not_keep_the_others_from_being_told(capsys: pytest.CaptureFixture[str]) -> None:
    done = threading.Event()
    with Pool(1) as pool:
        pool.apply_async(square, (1,), callback=lambda _: 1 / 0)
        pool.apply_async(square, (1,), callback=lambda _: done.set())
        assert done.wait(60)
    assert "ZeroDivisionError" in capsys.readouterr().err


@pytest.mark.parametrize("name", ["map", "imap", "imap_unordered"])
def test_values_go_to_the_process_that_is_free(pool: Pool, tmp_path: Path, name: str) -> None:
    pids = list(getattr(pool, name)(partial(pid_after_the_others, str(tmp_path)), range(10), chunksize=1))
    assert sorted(pids.count(pid) for pid in set(pids)) == [1, 9]


def pid_after_the_others(folder: str, i: int) -> int:
    """Returns at once for all values but 0, whose call ends after theirs."""
    Path(folder, str(i)).touch()
    eventually(lambda: i != 0 or len(os.listdir(folder)) >= 10, "the other calls")
    return os.getpid()


def die(x: int) -> int:
    if x == 4:
        os._exit(1)
    return x


def test_a_process_that_dies_takes_its_own_batch_with_it() -> None:
    with Pool(2) as pool:
        results = list(pool.imap(die, range(20), chunksize=2))
    assert [r for r in results if isinstance(r, int)] == [x for x in range(20) if x not in (4, 5)]
    assert len(results) == 20


def test_processes_that_may_not_start_again_are_replaced() -> None:
    with Pool(2, ray_remote_args={"max_restarts": 0}) as pool:
        assert [r for r in pool.imap(die, range(20)) if isinstance(r, int)] == [x for x in range(20) if x != 4]


def test_functions_may_change_their_arguments_and_callers_the_results(pool: Pool) -> None:
    numpy = pytest.importorskip("numpy")

    def double(array: Any) -> Any:
        array *= 2
        return array

    array = numpy.ones(20_000)
    for result in (*pool.map(double, [array, array]), pool.apply(double, (array,)), next(pool.imap(double, [array]))):
        result += 1
        assert result.sum() == 60_000
    assert array.sum() == 20_000


def test_arguments_are_those_of_the_moment_of_the_call(pool: Pool) -> None:
    numpy = pytest.importorskip("numpy")
    array = numpy.zeros(1000)
    results = []
    for i in range(8):
        array[:] = i
        results.append(pool.apply_async(pid_and_sum, (array,)))
    assert [r.get(60)[1] for r in results] == [1000 * i for i in range(8)]


def pid_and_sum(array: Any) -> tuple[int, float]:
    time.sleep(0.01)
    return os.getpid(), array.sum()


def test_a_pool_whose_session_has_ended_can_be_ended_too(binary: str) -> None:
    program = """
import time
import mobula
from mobula.util.multiprocessing import Pool
for end in ("terminate", "close"):
    mobula.init("local", num_cpus=2)
    pool = Pool(2)
    result = pool.map_async(time.sleep, [3600] * 4, chunksize=1)
    mobula.shutdown()
    try:
        pool.map(abs, [1])
    except ValueError:
        getattr(pool, end)()
    pool.join()
    try:
        result.get(timeout=60)
    except mobula.exceptions.MobulaError:
        print("ended", mobula.is_initialized())
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=100)
    assert (done.stdout, done.stderr) == ("ended False\n" * 2, "")


def note(path: str, x: int) -> int:
    """Leaves a byte for each call, and ends the process in one."""
    with open(path, "ab") as f:
        f.write(bytes([x % 251]))
    if x == 300:
        os._exit(1)
    return x


def test_a_process_that_dies_takes_one_of_many_short_batches_with_it(tmp_path: Path) -> None:
    for name in ("imap", "imap_unordered"):
        path = str(tmp_path / name)
        with Pool(2) as pool:
            results = list(getattr(pool, name)(partial(note, path), range(500)))
        assert sorted(r for r in results if isinstance(r, int)) == [x for x in range(500) if x != 300]
        [error] = [r for r in results if not isinstance(r, int)]
        assert isinstance(error, mobula.exceptions.RayActorError)
        assert sorted(Path(path).read_bytes()) == sorted(x % 251 for x in range(500)), "each call is made once"


def meet(folder: str, x: int) -> int:
    """Returns at once, but for two calls, each of which waits for the other."""
    if x in (400, 401):
        Path(folder, str(x)).touch()
        eventually(Path(folder, str(801 - x)).exists, "the other call")
    return x


def test_a_call_does_not_wait_for_one_before_it_while_a_process_is_free(pool: Pool, tmp_path: Path) -> None:
    assert pool.map(partial(meet, str(tmp_path)), range(402), chunksize=1) == list(range(402))


def test_an_initializer_that_fails_is_an_error_of_every_call() -> None:
    with Pool(1, initializer=fail, initargs=(3,)) as pool:
        results = [pool.apply_async(square, (i,)) for i in range(5)]
        for result in results:
            with pytest.raises(mobula.exceptions.RayActorError, match="no 3"):
                result.get(60)


def test_short_batches_count_for_maxtasksperchild() -> None:
    with Pool(1, maxtasksperchild=100) as pool:
        pids = pool.map(lambda _: os.getpid(), range(300), chunksize=1)
    assert [pids.count(pid) for pid in dict.fromkeys(pids)] == [100] * 3


def wait_or_fail(end: Path, x: int) -> int:
    if x == 0:
        eventually(end.exists, "the test has ended")
    return fail(x)


@pytest.mark.parametrize("name", ["map", "starmap", "map_async"])
def test_a_map_raises_without_waiting_for_an_earlier_call(pool: Pool, tmp_path: Path, name: str) -> None:
    values = [(x,) if name == "starmap" else x for x in range(6)]
    with pytest.raises(ValueError, match="no 3"):
        getattr(pool, name)(partial(wait_or_fail, tmp_path / "end"), values, 1).get()
    (tmp_path / "end").touch()
    assert pool.map(square, range(3)) == [0, 1, 4]
