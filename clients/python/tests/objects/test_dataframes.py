"""A data frame arrives as it does through plain pickle, and its Arrow-backed columns are not copied before they are
stored.
"""

from __future__ import annotations

import copyreg
import pickle
import random
from typing import Any

import numpy as np
import pytest

from mobula import _values

pa = pytest.importorskip("pyarrow")
pd = pytest.importorskip("pandas")

ROWS = 12_000


def random_frame(r: random.Random) -> Any:
    missing = r.choice([0, 0.1, 0.9])
    numbers = [None if r.random() < missing else r.randrange(1000) for _ in range(ROWS)]
    texts = [None if n is None else f"é{n}" * (n % 5) for n in numbers]
    arrays = {
        "integers": pa.array(numbers),
        "times": pa.array(numbers, pa.timestamp("us", "UTC")),
        "binary": pa.array(texts, pa.binary()),
        "lists": pa.array([None if n is None else [n] * (n % 3) for n in numbers]),
        "structs": pa.array([{"n": n} for n in numbers]),
        "dictionary": pa.array(texts).dictionary_encode(),
    }
    frame = pd.DataFrame(
        {
            **{name: pd.arrays.ArrowExtensionArray(array) for name, array in arrays.items()},
            "inferred": texts,
            "strings": pd.array(texts, "string[pyarrow]"),
            "categories": pd.Categorical([None if n is None else f"category {i}" for i, n in enumerate(numbers)]),
            "masked": pd.array(numbers, "Int64"),
            "floats": np.array(numbers, float),
        }
    )
    return frame.set_index("strings", drop=False) if r.random() < 0.5 else frame


def load(meta: bytes, buffers: list[Any]) -> Any:
    """Loads a pickle from read-only buffers, like those of the store."""
    return pickle.loads(meta, buffers=[memoryview(bytes(buffer)) for buffer in buffers])


def is_writable(column: Any) -> bool:
    try:
        column[0] = column[1]
    except (ValueError, TypeError, NotImplementedError):
        return False
    return True


@pytest.mark.parametrize("seed", range(6))
def test_a_frame_arrives_as_it_does_through_plain_pickle(seed: int) -> None:
    r = random.Random(seed)
    whole = random_frame(r)
    cut = r.randrange(2, ROWS - 2)
    for frame in (
        whole,
        whole[:-1],
        whole[:cut],
        whole[cut:],
        whole[::2],
        whole[:0],
        pd.concat([whole[cut:], whole[:cut]]),
    ):
        packed = _values.pack(frame)
        buffers = list[pickle.PickleBuffer]()
        meta = pickle.dumps(frame, 5, buffer_callback=buffers.append)
        got = load(packed.meta, packed.buffers)
        expected = load(meta, [buffer.raw() for buffer in buffers])
        assert got.dtypes.equals(expected.dtypes) and got.index.identical(expected.index)
        for name in frame:
            ours = got[name].array
            theirs = expected[name].array
            assert type(ours) is type(theirs)
            assert pa.array(got[name]).equals(pa.array(expected[name])), name
            assert frame.empty or is_writable(ours[:2]) == is_writable(theirs[:2]), name


@pytest.mark.parametrize("dtype", ["string[pyarrow]", "int64[pyarrow]"])
def test_a_column_is_sent_from_its_own_memory(dtype: str) -> None:
    column = pd.array(range(ROWS)).astype(dtype)
    packed = _values.pack(pd.DataFrame({"column": column}))
    assert column.__arrow_array__().chunk(0).buffers()[-1].address in {
        pa.py_buffer(buffer).address for buffer in packed.buffers
    }
    assert len(packed.meta) < 2000 and len(column) == ROWS


def test_the_pickle_of_a_column_is_that_of_pandas() -> None:
    column = pd.array(range(ROWS), "int64[pyarrow]")
    assert _values.pack(column).meta == pickle.dumps(column, 5, buffer_callback=lambda _: None)


def test_a_slice_is_sent_without_the_other_rows() -> None:
    assert _values.pack(pd.array(range(ROWS), "int64[pyarrow]")[:-1000]).size < 8 * (ROWS - 900)


def test_a_reducer_of_the_program_has_priority(monkeypatch: pytest.MonkeyPatch) -> None:
    column = pd.array(range(ROWS), "int64[pyarrow]")
    monkeypatch.setitem(copyreg.dispatch_table, type(column), lambda _: (str, ("replaced",)))
    assert load(_values.pack(column).meta, []) == "replaced"
