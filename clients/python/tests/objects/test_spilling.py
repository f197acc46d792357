"""Values for which the object store has no room go to disk, and come back."""

from __future__ import annotations

import gc

import numpy as np
import pytest
from support.eventually import eventually

import mobula
from mobula.util.state import list_objects

STORE = 32 << 20
SIZE = 4 << 20


@pytest.fixture(autouse=True)
def session(tmp_path):
    mobula.init(
        num_cpus=2, object_store_memory=STORE, object_spilling_directory=str(tmp_path / "values"), log_to_driver=False
    )
    yield
    mobula.shutdown()


def numbered(i: int) -> np.ndarray:
    return np.full(SIZE // 8, i, dtype=np.int64)


@mobula.remote
def make(i: int) -> np.ndarray:
    return numbered(i)


@mobula.remote
def ends(a: np.ndarray, b: np.ndarray) -> tuple[int, int]:
    return int(a[0]), int(b[-1])


def test_ten_times_the_store_is_put_read_and_passed_on():
    refs = [mobula.put(numbered(i)) for i in range(10 * STORE // SIZE)]
    for i, ref in enumerate(refs):
        assert (mobula.get(ref) == i).all()
    pairs = [ends.remote(refs[i], refs[i + 1]) for i in range(len(refs) - 1)]
    assert mobula.get(pairs) == [(i, i + 1) for i in range(len(pairs))]


@pytest.mark.long
def test_results_go_to_disk_although_they_were_read_before():
    first = [make.remote(i) for i in range(12)]
    assert [int(mobula.get(r)[5]) for r in first] == list(range(12))
    more = [make.remote(i) for i in range(12, 40)]
    assert [int(mobula.get(r)[5]) for r in first + more] == list(range(40))


@pytest.mark.long
def test_arrays_that_somebody_has_stay_as_they_are_while_others_go():
    kept = [mobula.get(mobula.put(numbered(i))) for i in range(3)]
    refs = [mobula.put(numbered(i)) for i in range(40)]
    on_disk = [mobula.get(r) for r in refs[:20]]
    more = [mobula.put(numbered(-i)) for i in range(40)]
    for i, array in enumerate(kept):
        assert (array == i).all()
    for i, array in enumerate(on_disk):
        assert (array == i).all()
    assert int(mobula.get(more[0])[0]) == 0


@pytest.mark.long
def test_an_argument_that_an_actor_keeps_stays_as_it_is():
    @mobula.remote
    class Keeper:
        def keep(self, array):
            self.array = array

        def check(self):
            return int(self.array.min()), int(self.array.max())

    keeper = Keeper.remote()
    ref = mobula.put(numbered(7))
    mobula.get(keeper.keep.remote(ref))
    refs = [mobula.put(numbered(i)) for i in range(40)]
    assert mobula.get(keeper.check.remote()) == (7, 7)
    del ref
    gc.collect()
    refs += [mobula.put(numbered(i)) for i in range(16)]
    assert mobula.get(keeper.check.remote()) == (7, 7)
    assert len(refs) == 56


def test_what_was_read_is_read_again_after_it_has_moved():
    refs = [mobula.put(numbered(i)) for i in range(6)]
    for _ in range(3):
        for i, ref in enumerate(refs):
            assert int(mobula.get(ref)[9]) == i
        others = [mobula.put(numbered(i)) for i in range(10)]
        del others


def test_values_go_straight_to_disk_while_arrays_in_use_fill_the_store():
    kept = [mobula.get(mobula.put(numbered(i))) for i in range(10)]
    kept += mobula.get([make.remote(i) for i in range(10, 13)])
    assert [int(array[-1]) for array in kept] == list(range(13))


def test_a_value_that_is_larger_than_the_store_goes_to_disk():
    large = mobula.put(np.arange(STORE // 8 + 1))
    assert mobula.get(ends.remote(large, mobula.remote(lambda a: a + 1).remote(large))) == (0, STORE // 8 + 1)


def test_without_a_place_on_disk_a_full_store_is_an_error_that_says_who_holds_what():
    mobula.shutdown()
    mobula.init(num_cpus=1, object_store_memory=STORE, _system_config={"automatic_object_spilling_enabled": False})
    with pytest.raises(
        mobula.exceptions.ObjectStoreFullError, match=r"session \d: holds 2\d\.\d MiB(.|\n)*put at .*test_spilling.py"
    ):
        [mobula.put(numbered(i)) for i in range(12)]


def test_a_place_that_values_cannot_go_to_is_refused():
    mobula.shutdown()
    with pytest.raises(ValueError, match="file system"):
        mobula.init(
            _system_config={"object_spilling_config": '{"type": "smart_open", "params": {"uri": "s3://bucket"}}'}
        )


def test_a_dropped_ref_frees_its_object_without_the_garbage_collector():
    def is_stored() -> bool:
        return any(row.object_size >= SIZE for row in list_objects())

    gc.disable()
    try:
        ref = mobula.put(numbered(1))
        eventually(is_stored)
        del ref
        eventually(lambda: not is_stored())
    finally:
        gc.enable()
