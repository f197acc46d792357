"""Versions of dicts of NumPy arrays reach a sampler bit for bit, completely or not at all."""

from __future__ import annotations

import dataclasses
import threading
import zlib
from pathlib import Path
from types import MappingProxyType
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from support.eventually import eventually

import mobula
from mobula.exceptions import GetTimeoutError
from mobula.util import state
from mobula.util.weights import Update, WeightStore, _formats, _target, _tensors
from mobula.util.weights._history import History

pytestmark = pytest.mark.usefixtures("node")

Arrays = dict[str, Any]
TYPES = ["?", "i1", "f2", "f4", ">f4", "i8", "f8", "c8", "c16", "S3", "M8[s]"]
SHAPES = [(), (0, 3), (1,), (7,), (5, 9), (3, 4, 50)]
EVENTS = {"sparse": 0.3, "dense": 0.04, "update": 0.56, "new": 0.05, "changed": 0.05}


def bits(arrays: Arrays) -> dict[str, bytes]:
    return {name: array.tobytes() for name, array in arrays.items()}


def noise(rng: np.random.Generator, dtype: Any, shape: tuple[int, ...]) -> Any:
    """Returns random bits, which include NaNs with payloads."""
    dtype = np.dtype(dtype)
    data = rng.integers(2 if dtype.kind == "b" else 256, size=int(np.prod(shape)) * dtype.itemsize, dtype=np.uint8)
    return data.view(dtype).reshape(shape)


def laid_out(rng: np.random.Generator, array: Any) -> Any:
    """Returns an array with the same elements and random strides."""
    if not array.ndim:
        return array
    views = [array, np.asfortranarray(array), array[::-1].copy()[::-1], np.repeat(array, 2, -1)[..., ::2]]
    return views[rng.integers(len(views))]


def change(rng: np.random.Generator, array: Any, count: int) -> None:
    if array.size:
        index = np.unravel_index(rng.integers(array.size, size=count), array.shape) if array.ndim else ...
        array[index] = noise(rng, array.dtype, (count,) if array.ndim else ())


def pair(length: int = 10_000) -> Arrays:
    return {"a": np.arange(length, dtype=np.float32), "b": np.arange(length, dtype=np.int64)}


def behind(store: WeightStore, transfer: str) -> tuple[Arrays, Arrays]:
    """Returns the published arrays, and arrays whose next update changes both of them with that transfer."""
    trained, used = pair(), pair()
    store.publish(trained)
    for array in trained.values():
        array[: 5 if transfer == "patch" else None] += 1
    store.publish(trained)
    return trained, used


@pytest.mark.quick_cases("0", "1", "2")
@pytest.mark.parametrize("seed", range(40))
def test_random_histories_give_the_bits_of_a_plain_copy(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_formats, "BLOCK_BYTES", 512)
    rng = np.random.default_rng(seed)
    specs = {f"t{i}": (dtype, SHAPES[rng.integers(len(SHAPES))]) for i, dtype in enumerate(TYPES)}
    specs["large"] = ("f4", (200, 100))

    def new_model() -> Arrays:
        model = {name: laid_out(rng, noise(rng, *specs[name])) for name in rng.permutation(list(specs))}
        return model | {"tied": model["large"]}

    max_patches = int(rng.integers(4))
    store, trained = WeightStore(max_patches=max_patches), new_model()
    version = last_dense = store.publish(trained)
    expected = bits(trained)
    samplers = [new_model() for _ in range(3)]
    versions = [0, 0, 0]
    for _ in range(80):
        i, event = int(rng.integers(3)), rng.choice(list(EVENTS), p=list(EVENTS.values()))
        if event in ("sparse", "dense"):
            for array in trained.values():
                change(rng, array, 2)
            if event == "dense":
                change(rng, trained["large"], 40_000)
                last_dense = version + 1
            version, expected = version + 1, bits(trained)
            assert store.publish(trained) == version
        elif event == "new":
            samplers[i], versions[i] = new_model(), 0
        elif event == "changed":
            change(rng, samplers[i]["large"], 1)
            versions[i] = 0
        else:
            arrays = dict(samplers[i])
            update = store.update(samplers[i])
            assert bits(arrays) == expected
            has_patches = versions[i] >= max(last_dense, version - max_patches)
            transfer = "none" if versions[i] == version else "patch" if has_patches else "whole"
            assert (update.version, update.transfer) == (version, transfer)
            versions[i] = version


def test_a_change_that_compares_equal_is_sent() -> None:
    store, trained, used = WeightStore(), pair(), pair()
    trained["a"][1] = np.nan
    store.publish(trained)
    store.update(used)
    trained["a"][0] = -0.0
    trained["a"].view(np.uint32)[1] += 1
    store.publish(trained)
    assert store.update(used).transfer == "patch"
    assert bits(used) == bits(trained)


def test_small_steps_of_a_hundredth_of_the_weights_need_under_a_hundredth_of_the_bytes() -> None:
    rng = np.random.default_rng(0)
    store, trained = WeightStore(), {"w": noise(rng, "u2", (2_000_000,))}
    used = {"w": trained["w"].copy()}
    store.publish(trained)
    trained["w"][rng.integers(2_000_000, size=10_000)] += 1
    trained["w"][rng.integers(2_000_000, size=10_000)] -= 1
    store.publish(trained)
    assert store.update(used).size_bytes < trained["w"].nbytes / 100
    assert bits(used) == bits(trained)


def test_a_sampler_gets_a_whole_copy_if_its_patches_are_half_as_large() -> None:
    rng = np.random.default_rng(0)
    store, trained = WeightStore(max_patches=100), {"w": noise(rng, "f4", (10_000,))}
    far, near = {"w": trained["w"].copy()}, {"w": trained["w"].copy()}
    store.publish(trained)
    for _ in range(4):
        change(rng, trained["w"], 2000)
        store.publish(trained)
        assert store.update(near).transfer == "patch"
    assert store.update(far) == Update(5, "whole", 40_000)
    assert bits(far) == bits(near) == bits(trained)


def test_equal_arrays_are_sent_once_and_may_diverge() -> None:
    store = WeightStore()
    trained, used = ({"a": np.full(1000, value), "b": np.full(1000, value)} for value in (1.0, 0.0))
    store.publish(trained)
    assert store.update(used) == Update(1, "whole", 8000)
    trained["b"][3] = 2
    store.publish(trained)
    assert store.update(used).transfer == "patch"
    assert bits(used) == bits(trained)


def test_the_same_values_get_a_new_number_and_keep_the_patches() -> None:
    store = WeightStore(max_patches=1)
    trained, used = behind(store, "patch")
    assert store.publish(trained) == store.latest_version() == 3
    assert store.update(used).transfer == "patch"
    assert store.update(used) == Update(3, "none", 0)


def test_a_patch_against_an_overtaken_version_is_dropped() -> None:
    history = History(8)
    history.add("one", b"first", ["whole 1"], 100, None)
    history.add("two", b"second", ["whole 2"], 100, None)
    history.add("one", b"third", ["whole 3"], 100, (b"first", "patch", 1))
    assert history.plan(b"first") == history.plan(b"second") == (3, "whole 3", [], 100)


def test_a_stored_state_of_the_first_format_opens() -> None:
    history = History(8)
    history.__restore__((1, 7, "one", b"new", "whole", 100, [(b"old", "patch", 3)]))
    assert history.plan(b"old") == (7, None, ["patch"], 3)
    assert history.add("one", b"newer", ["whole"], 100, None) == 8
    with pytest.raises(ValueError, match="newer version of Mobula"):
        history.__restore__((2,))


def test_old_versions_are_freed() -> None:
    def stored() -> set[str]:
        return {row.object_id for row in state.list_objects() if row.object_size > 100 * 1024}

    before, rng = stored(), np.random.default_rng(0)
    store, trained = WeightStore(max_patches=2), {"w": noise(rng, "f8", (200_000,))}
    for _ in range(8):
        change(rng, trained["w"], 20_000)
        store.publish(trained)
        store.update({"w": np.zeros(200_000)})
    eventually(lambda: len(stored() - before) == 3, "one whole copy and two patches are left")
    del store
    eventually(lambda: not stored() - before, "nothing is left")


def test_an_update_waits_for_the_first_version() -> None:
    store, used = WeightStore(), {"a": np.zeros(3)}
    assert store.latest_version() == 0
    with pytest.raises(GetTimeoutError):
        store.update(used, timeout=0.2)
    publisher = threading.Timer(0.1, store.publish, [{"a": np.ones(3)}])
    publisher.start()
    assert store.update(used).version == 1
    publisher.join()


def test_a_name_gives_the_same_store() -> None:
    first, second = (WeightStore(actor_options={"name": "policy", "get_if_exists": True}) for _ in range(2))
    assert first.publish(pair()) == second.latest_version() == 1


@pytest.mark.parametrize(
    ("other", "message"),
    [
        ({"c": np.zeros(1)}, "published version lacks 'c'"),
        ({"b": None}, "tensors lack 'b'"),
        ({"b": np.zeros(10_000)}, "'b' is float64 .* published as int64"),
        ({"b": np.zeros((100, 100), np.int64)}, r"shape \(100, 100\) here"),
        ({"b": np.frombuffer(bytes(80_000), np.int64)}, "'b' is read-only"),
        ({"b": np.int64(1)}, "'b' is read-only"),
        ({"b": np.lib.stride_tricks.as_strided(np.zeros(1, np.int64), (10_000,), (0,))}, "'b' share memory"),
    ],
)
def test_arrays_that_do_not_fit_are_refused_and_unchanged(other: Arrays, message: str) -> None:
    store = WeightStore()
    store.publish(pair())
    used = {"a": np.ones(10_000, "f4"), "b": pair()["b"]} | other
    used = {name: array for name, array in used.items() if array is not None}
    before = bits(used)
    with pytest.raises(ValueError, match=message):
        store.update(used)
    assert bits(used) == before


@pytest.mark.parametrize("transfer", ["patch", "whole"])
@pytest.mark.parametrize("view", [lambda a: a, lambda a: a.T, lambda a: a[10:, ::-1]], ids=["same", "T", "part"])
def test_arrays_that_share_memory_need_values_that_agree(view: Any, transfer: str) -> None:
    store = WeightStore(max_patches=int(transfer == "patch"))
    trained, used = ({"a": a, "b": view(a)} for a in (np.arange(2500.0).reshape(50, 50), np.zeros((50, 50))))
    store.publish(trained)
    store.update(used)
    trained["a"][20, 3] = -1
    store.publish(trained)
    assert store.update(used).transfer == transfer
    assert bits(used) == bits(trained)

    untied = {name: array.copy() for name, array in trained.items()}
    untied["a"][30, 4] = -1
    store.publish(untied)
    with pytest.raises(ValueError, match="'a', 'b' share memory"):
        store.update(used)
    assert bits(used) == bits(trained)


@pytest.mark.parametrize(
    "tensors",
    [[np.ones(1)], {1: np.ones(1)}, {"a": 1.0}, {"a": {"b": np.ones(1)}}, {"a": np.array([None])},
     {"a": np.ma.ones(1)}, {"a": np.zeros(1, "i1,f8")}],
)  # fmt: skip
def test_other_values_are_refused(tensors: Any) -> None:
    store = WeightStore()
    for method in (store.publish, store.update):
        with pytest.raises(TypeError, match=r"Pass|must be a string"):
            method(tensors)


def test_a_mapping_that_returns_copies_is_refused(tmp_path: Path) -> None:
    store = WeightStore()
    store.publish({"a": np.ones(3), "empty": np.ones(0)})
    np.savez(tmp_path / "used.npz", a=np.zeros(3), empty=np.zeros(0))
    with np.load(tmp_path / "used.npz") as file:
        with pytest.raises(ValueError, match="a new copy of 'a'"):
            store.update(file)
        used = MappingProxyType(dict(file))
    store.update(used)
    assert used["a"].tolist() == [1, 1, 1]


def test_negative_limits_are_refused() -> None:
    with pytest.raises(ValueError, match="max_patches"):
        WeightStore(max_patches=-1)
    for timeout in (-1, 0):
        with pytest.raises(ValueError, match="timeout"):
            WeightStore().update(pair(), timeout=timeout)
        with pytest.raises(ValueError, match="timeout"):
            WeightStore().latest_version(timeout=timeout)


@pytest.mark.parametrize("damage", [lambda _: b"junk", lambda encode: encode(np.zeros(9, "u8"), np.ones(9, "u8"))])
def test_a_wrong_patch_is_replaced_by_a_whole_copy(damage: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    encode = _formats.encode
    monkeypatch.setattr(_formats, "encode", lambda a, b: damage(encode) if a.itemsize == 8 else encode(a, b))
    store = WeightStore()
    trained, used = behind(store, "patch")
    assert store.update(used).transfer == "whole"
    assert bits(used) == bits(trained)


def test_a_version_that_changed_during_publish_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    store, trained, used = WeightStore(), pair(), pair()
    store.publish(trained)
    put = mobula.put

    def change_and_put(value: Any) -> Any:
        trained["b"][-1] += 1
        return put(value)

    trained["a"] += 1
    with monkeypatch.context() as patch:
        patch.setattr(mobula, "put", change_and_put)
        store.publish(trained)
    with pytest.raises(RuntimeError, match="'b' does not match its checksums"):
        store.update(used)
    assert bits(used) == bits(pair())
    store.publish(trained)
    store.update(used)
    assert bits(used) == bits(trained)


@pytest.mark.parametrize("transfer", ["patch", "whole"])
def test_an_interrupted_update_finishes_its_writes(transfer: str, monkeypatch: pytest.MonkeyPatch) -> None:
    store = WeightStore()
    trained, used = behind(store, transfer)
    interruptions = [KeyboardInterrupt(), KeyboardInterrupt()]

    def interrupt(_: Any) -> None:
        if interruptions:
            raise interruptions.pop()

    monkeypatch.setattr(_tensors.Tensor, "mark_changed", interrupt)
    with pytest.raises(KeyboardInterrupt):
        store.update(used)
    assert bits(used) == bits(trained)


def test_writes_that_keep_failing_say_so_and_the_next_update_repairs_them(monkeypatch: pytest.MonkeyPatch) -> None:
    store = WeightStore()
    trained, used = behind(store, "patch")
    with monkeypatch.context() as patch:
        patch.setattr(_tensors.Tensor, "mark_changed", lambda _: 1 / 0)
        with pytest.raises(ZeroDivisionError, match="may mix two versions"):
            store.update(used)
    assert store.update(used).transfer == "whole"
    assert bits(used) == bits(trained)


@given(st.data())
def test_a_damaged_patch_writes_nothing_or_the_right_values(data: st.DataObject) -> None:
    old, new = pair(200), pair(200)
    new["a"][::9] += 1
    new["b"][::7] -= 1
    patch = _formats.Patch.between(*(_formats.Whole.of(_tensors.wrap(each)) for each in (old, new)))
    assert patch
    encoded = [dict(changes) for changes in patch.changes]
    planes = bytearray(zlib.decompress(encoded[1][0]))
    start = data.draw(st.integers(0, len(planes)))
    planes[start : start + data.draw(st.integers(0, 24))] = data.draw(st.binary(max_size=24))
    encoded[1][0] = zlib.compress(planes)
    applied = _target.Target(old).apply([dataclasses.replace(patch, changes=encoded)])
    assert bits(old) == bits(new if applied else pair(200))
