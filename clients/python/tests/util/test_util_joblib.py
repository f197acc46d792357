"""joblib runs on a cluster."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually

joblib = pytest.importorskip("joblib")

from mobula.util.joblib import register_mobula, register_ray  # noqa: E402

pytestmark = [pytest.mark.long(ci=True), pytest.mark.usefixtures("node")]


@pytest.fixture(autouse=True)
def _registered(node: None) -> None:
    register_mobula()


def square(x: int) -> int:
    return x * x


def pid_when_two_run(folder: Path) -> int:
    (folder / str(os.getpid())).touch()
    eventually(lambda: len(os.listdir(folder)) >= 2, "a second process runs")
    return os.getpid()


def fail(x: int) -> int:
    if x == 3:
        raise ValueError(f"no {x}")
    return x


@pytest.mark.parametrize("name", ["mobula", "ray"])
def test_calls_run_in_the_processes_of_the_cluster(name: str, tmp_path: Path) -> None:
    with joblib.parallel_backend(name, n_jobs=2):
        assert joblib.Parallel()(joblib.delayed(square)(i) for i in range(50)) == [i * i for i in range(50)]
        pids = set(joblib.Parallel(batch_size=1)(joblib.delayed(pid_when_two_run)(tmp_path) for _ in range(8)))
    assert os.getpid() not in pids
    assert len(pids) == 2


def test_the_newer_way_to_choose_a_backend_works_too() -> None:
    with joblib.parallel_config(backend="mobula", n_jobs=2):
        assert joblib.Parallel()(joblib.delayed(square)(i) for i in range(5)) == [0, 1, 4, 9, 16]


def test_all_cpus_are_used_by_default() -> None:
    with joblib.parallel_backend("mobula"):
        assert joblib.effective_n_jobs(-1) == 4
        assert joblib.Parallel(n_jobs=-1)(joblib.delayed(square)(i) for i in range(9)) == [i * i for i in range(9)]


def test_errors_reach_the_caller_and_the_next_call_works() -> None:
    with joblib.parallel_backend("mobula", n_jobs=2):
        with pytest.raises(ValueError, match="no 3"):
            joblib.Parallel()(joblib.delayed(fail)(i) for i in range(6))
        assert joblib.Parallel()(joblib.delayed(square)(i) for i in range(3)) == [0, 1, 4]


def test_results_can_be_taken_as_they_come() -> None:
    with joblib.parallel_backend("mobula", n_jobs=2):
        results = joblib.Parallel(return_as="generator")(joblib.delayed(square)(i) for i in range(20))
        assert list(results) == [i * i for i in range(20)]


def test_options_of_the_actors_can_be_given() -> None:
    register_ray()
    with joblib.parallel_backend("ray", n_jobs=2, ray_remote_args={"num_cpus": 0, "resources": {"token": 0.5}}):
        assert joblib.Parallel()(joblib.delayed(square)(i) for i in range(5)) == [0, 1, 4, 9, 16]


def test_a_function_may_change_small_arrays_as_on_the_other_backends() -> None:
    numpy = pytest.importorskip("numpy")

    def double(array: Any) -> float:
        array *= 2
        return float(array.sum())

    small = numpy.ones(50_000)
    large = numpy.ones(200_000)
    with joblib.parallel_backend("mobula", n_jobs=2):
        assert joblib.Parallel()(joblib.delayed(double)(small) for _ in range(3)) == [100_000] * 3
        with pytest.raises(ValueError, match="read-only"):
            joblib.Parallel()(joblib.delayed(double)(large) for _ in range(3))
        assert joblib.Parallel(max_nbytes=None)(joblib.delayed(double)(large) for _ in range(3)) == [400_000] * 3
    assert small.sum() == 50_000


def test_calls_do_not_see_what_others_have_changed() -> None:
    class Model:
        def __init__(self) -> None:
            self.fitted: list[int] = []

        def fit(self, i: int) -> list[int]:
            self.fitted.append(i)
            return self.fitted

    model = Model()
    with joblib.parallel_backend("mobula", n_jobs=2):
        joblib.Parallel()(joblib.delayed(square)(i) for i in range(200))  # so quick that joblib makes batches of them
        assert joblib.Parallel()(joblib.delayed(model.fit)(i) for i in range(4)) == [[0], [1], [2], [3]]
    assert model.fitted == []


def wait_or_fail(end: Path, fails: bool) -> None:
    if fails:
        raise KeyError("bad batch")
    try:
        eventually(end.exists, "the test has ended")
    finally:
        end.touch()


def test_a_failure_is_raised_without_waiting_for_an_earlier_call(tmp_path: Path) -> None:
    calls = [joblib.delayed(wait_or_fail)(tmp_path / "end", fails) for fails in (False, True)]
    with joblib.parallel_backend("mobula", n_jobs=2), pytest.raises(KeyError):
        joblib.Parallel()(calls)
    assert not (tmp_path / "end").exists()
