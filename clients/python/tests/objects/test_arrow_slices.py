"""A slice of an Arrow array is sent without the rest of the array, and arrives with the same type and values."""

from __future__ import annotations

import io
import pickle
import random
from collections.abc import Callable
from typing import Any

import pytest

from mobula._values import pickling

pa = pytest.importorskip("pyarrow")

ROWS = 6000


def send(value: Any) -> tuple[Any, int]:
    """Returns a value as it arrives, and the bytes that were sent."""
    file = io.BytesIO()
    buffers = list[Any]()
    pickling._pickler_factory()(file, buffers.append).dump(value)
    return pickle.loads(file.getvalue(), buffers=buffers), file.tell() + sum(buffer.raw().nbytes for buffer in buffers)


def texts(r: random.Random, count: int, kind: Any) -> Any:
    return pa.array([None if r.random() < 0.1 else f"{r.random():.{r.choice([3, 40])}f}" for _ in range(count)], kind)


def nulls(r: random.Random, count: int) -> Any:
    return pa.array([r.random() < 0.1 for _ in range(count)])


def dictionary(values: Any, r: random.Random) -> Any:
    return pa.DictionaryArray.from_arrays(
        pa.array([r.randrange(len(values)) for _ in values], pa.uint16(), mask=nulls(r, len(values))), values
    )


def offsets(r: random.Random, count: int) -> list[int]:
    """Returns the offsets of ``count`` lists that hold ``count`` values together."""
    return sorted(r.randrange(count + 1) for _ in range(count + 1))


def list_view(cls: Any) -> Callable[[Any, random.Random], Any]:
    def make(values: Any, r: random.Random) -> Any:
        n = len(values)
        return cls.from_arrays(
            [r.randrange(n - 2) for _ in range(n)], [r.randrange(3) for _ in range(n)], values, mask=nulls(r, n)
        )

    return make


def dense_union(values: Any, r: random.Random) -> Any:
    codes = pa.array([r.choice([3, 7]) for _ in range(len(values))], pa.int8())
    return pa.UnionArray.from_dense(
        codes, pa.array(range(len(values)), pa.int32()), [values, pa.array(range(len(values)))], ["a", "b"], [3, 7]
    )


def sparse_union(values: Any, r: random.Random) -> Any:
    return pa.UnionArray.from_sparse(
        pa.array([r.randrange(2) for _ in range(len(values))], pa.int8()), [values, pa.array(range(len(values)))]
    )


LEAVES: dict[str, Callable[[random.Random], Any]] = {
    "string": lambda r: texts(r, ROWS, pa.string()),
    "string view": lambda r: texts(r, ROWS, pa.string_view()),
    "binary view": lambda r: texts(r, ROWS, pa.binary_view()),
    "dictionary": lambda r: dictionary(texts(r, ROWS, pa.string()), r),
    "dictionary of views": lambda r: dictionary(texts(r, ROWS, pa.string_view()), r),
}
NESTINGS: dict[str, Callable[[Any, random.Random], Any]] = {
    "alone": lambda a, r: a,
    "list": lambda a, r: pa.ListArray.from_arrays(offsets(r, len(a)), a, mask=nulls(r, len(a))),
    "large list": lambda a, r: pa.LargeListArray.from_arrays(
        offsets(r, len(a)), a, type=pa.large_list(pa.field("named", a.type))
    ),
    "fixed list": lambda a, r: pa.FixedSizeListArray.from_arrays(a[: len(a) // 2 * 2], 2, mask=nulls(r, len(a) // 2)),
    "map": lambda a, r: pa.MapArray.from_arrays(offsets(r, len(a)), pa.array(range(len(a))), a),
    "struct": lambda a, r: pa.StructArray.from_arrays([a, pa.array(range(len(a)))], ["a", "b"], mask=nulls(r, len(a))),
    "list view": list_view(pa.ListViewArray),
    "large list view": list_view(pa.LargeListViewArray),
    "runs": lambda a, r: pa.RunEndEncodedArray.from_arrays(pa.array(range(2, 2 * len(a) + 1, 2), pa.int32()), a),
    "dense union": dense_union,
    "sparse union": sparse_union,
    "extension": lambda a, r: pa.ExtensionArray.from_storage(pa.opaque(a.type, "type", "vendor"), a),
}


def check_slices(array: Any, r: random.Random) -> None:
    for length in (0, 1, 10):
        part = array.slice(r.randrange(len(array) - length), length)
        arrived, size = send(part)
        arrived.validate(full=True)
        assert (arrived.type, arrived.to_pylist()) == (part.type, part.to_pylist())
        assert size < 8000, array.type


@pytest.mark.quick_cases("string view", "dictionary")
@pytest.mark.parametrize("leaf", LEAVES)
def test_a_slice_costs_its_own_size(leaf: str) -> None:
    r = random.Random(leaf)
    values = LEAVES[leaf](r)
    for nest in NESTINGS.values():
        array = nest(values[3:], r)
        check_slices(array, r)
        for part in (array, array[len(array) // 2 :]):
            arrived, size = send(part)
            assert (arrived.type, arrived[-100:].to_pylist(), len(arrived)) == (
                part.type,
                part[-100:].to_pylist(),
                len(part),
            )
            assert size <= part.get_total_buffer_size() + 2000


@pytest.mark.long
def test_slices_of_deeply_nested_arrays() -> None:
    r = random.Random(0)
    leaves = [make(r) for make in LEAVES.values()]
    for _ in range(20):
        array = r.choice(leaves)
        for name in r.sample([name for name in NESTINGS if name != "extension"], 3):
            array = NESTINGS[name](array[r.randrange(9) :], r)
        check_slices(array, r)


def test_extensions_that_store_views_arrive_intact() -> None:
    r = random.Random(0)
    array = NESTINGS["extension"](LEAVES["string view"](r), r)
    check_slices(NESTINGS["list view"](array, r), r)
    part = NESTINGS["list view"](NESTINGS["struct"](array, r), r)[100:110]  # Arrow cannot copy this type correctly.
    assert send(part)[0].to_pylist() == part.to_pylist()


@pytest.mark.parametrize("outer", ["list view", "dense union"])
@pytest.mark.parametrize("inner", [dictionary, NESTINGS["list view"]], ids=["dictionary", "list view"])
def test_shared_extensions_that_store_views_arrive_intact(
    inner: Callable[[Any, random.Random], Any], outer: str
) -> None:
    r = random.Random(0)
    array = NESTINGS["extension"](LEAVES["string view"](r), r)
    part = NESTINGS[outer](inner(array, r), r)[100:110]
    arrived = send(part)[0]
    arrived.validate(full=True)
    assert arrived.to_pylist() == part.to_pylist()


def test_slices_of_chunks_tables_and_batches() -> None:
    r = random.Random(0)
    batch = pa.record_batch({name: make(r) for name, make in LEAVES.items()}, metadata={"k": "v"})
    table = pa.Table.from_batches([batch, batch]).slice(ROWS - 5, 10)
    for part in (batch.slice(100, 10), table, table["dictionary"], table["string view"]):
        arrived, size = send(part)
        assert (type(arrived), arrived.to_pylist()) == (type(part), part.to_pylist())
        assert size < 10_000
    assert send(table)[0].schema.equals(table.schema, check_metadata=True)


def test_small_and_ordered_dictionaries_keep_their_entries_and_indices() -> None:
    for entries, ordered in ((500, False), (ROWS, True)):
        values = pa.array([f"category {i}" for i in range(entries)])
        part = pa.DictionaryArray.from_arrays(pa.array([i % entries for i in range(100_000)]), values, ordered=ordered)[
            7:17
        ]
        arrived, size = send(part)
        assert arrived.equals(part)
        assert size < values.nbytes + 2000


def test_a_whole_array_is_not_copied() -> None:
    r = random.Random(0)
    for make in LEAVES.values():
        array = make(r)
        if not pa.types.is_dictionary(array.type):
            assert send(array)[0].buffers()[2].address == array.buffers()[2].address
