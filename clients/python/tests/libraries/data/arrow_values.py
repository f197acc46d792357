"""Seeded random columns of every Arrow type, and an exact comparison of columns."""

import random
import uuid
from decimal import Decimal

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from mobula.data._blocks import columns

INTEGERS = [pa.int8(), pa.int16(), pa.int32(), pa.int64(), pa.uint8(), pa.uint16(), pa.uint32(), pa.uint64()]
TEXTS = [pa.string(), pa.large_string(), pa.string_view()]
BYTES = [pa.binary(), pa.large_binary(), pa.binary_view()]
TIMES = [
    *(pa.timestamp(unit, zone) for unit in ("s", "ms", "us", "ns") for zone in (None, "Asia/Tokyo")),
    *(pa.timestamp("ns", zone) for zone in ("UTC", "+05:30", "Europe/Berlin")),
    *(pa.duration(unit) for unit in ("s", "ms", "us", "ns")),
    *(pa.date32(), pa.date64(), pa.time32("s"), pa.time32("ms"), pa.time64("us"), pa.time64("ns")),
]
DECIMALS = [pa.decimal32(7, 2), pa.decimal64(15, 0), pa.decimal128(30, 4), pa.decimal256(50, 10)]
FLAT = [
    pa.null(),
    pa.bool_(),
    *INTEGERS,
    pa.float16(),
    pa.float32(),
    pa.float64(),
    *TEXTS,
    *BYTES,
    pa.binary(3),
    *TIMES,
    *DECIMALS,
]
ELEMENTS = [
    pa.int64(),
    pa.int8(),
    pa.float32(),
    pa.float64(),
    pa.bool_(),
    pa.string(),
    pa.timestamp("ns", "Asia/Tokyo"),
    pa.decimal128(30, 4),
]
RECORD = pa.struct({"id": pa.int64(), "x": pa.float64(), "tags": pa.list_(pa.large_string())})
TYPES = [
    *FLAT,
    pa.month_day_nano_interval(),
    *map(pa.list_, [*ELEMENTS, pa.list_(pa.int64()), RECORD]),
    *(make(pa.int64()) for make in (pa.large_list, pa.list_view, pa.large_list_view)),
    pa.list_(pa.float32(), 2),
    RECORD,
    pa.struct({f"f{at}": kind for at, kind in enumerate(ELEMENTS)}),
    pa.map_(pa.string(), pa.int64()),
    pa.map_(pa.int32(), pa.float32()),
    pa.dictionary(pa.int8(), pa.string()),
    pa.dictionary(pa.int32(), pa.large_string(), ordered=True),
    pa.dictionary(pa.int16(), pa.int64()),
    pa.run_end_encoded(pa.int32(), pa.int64()),
    pa.sparse_union([pa.field("0", pa.int32()), pa.field("1", pa.string())]),
    pa.dense_union([pa.field("0", pa.int32()), pa.field("1", pa.string())]),
    pa.uuid(),
    pa.json_(),
    pa.bool8(),
    pa.fixed_shape_tensor(pa.float32(), (2, 2)),
    pa.fixed_shape_tensor(pa.int64(), (2,), dim_names=["x"]),
    "ragged tensors",
    "Python objects",
]

_PER_SECOND = {"s": 1, "ms": 10**3, "us": 10**6, "ns": 10**9}


def _value(kind, rng, nulls):
    is_a = pa.types
    if is_a.is_null(kind) or rng.random() < nulls:
        return None
    if is_a.is_boolean(kind):
        return rng.random() < 0.5
    if is_a.is_integer(kind):
        ends = np.iinfo(kind.to_pandas_dtype())
        return (
            rng.choice([ends.min, ends.max, rng.randint(ends.min, ends.max)])
            if rng.random() < 0.2
            else rng.randrange(100)
        )
    if is_a.is_floating(kind):
        return rng.choice([float("nan"), float("inf"), -0.0, 0.0, 1.0, rng.gauss(), rng.gauss()])
    if kind in TEXTS:
        return rng.choice(["", "a", "ä", "NaN", "None", "1", "a text that is too long for a view"])
    if kind in BYTES or is_a.is_fixed_size_binary(kind):
        return rng.choice([b"ab\0", b"\0\0\0", rng.randbytes(3)])
    if is_a.is_timestamp(kind) or is_a.is_duration(kind):
        return rng.randint(-(10**9) * _PER_SECOND[kind.unit], 2 * 10**9 * _PER_SECOND[kind.unit])
    if is_a.is_date(kind):
        return rng.randint(-9999, 30_000) * (86_400_000 if kind == pa.date64() else 1)
    if is_a.is_time(kind):
        return rng.randrange(86_400 * _PER_SECOND[kind.unit])
    if is_a.is_decimal(kind):
        return Decimal(f"{rng.randrange(10 ** rng.randint(1, kind.precision))}e-{kind.scale}")
    if is_a.is_interval(kind):
        return rng.randrange(20), rng.randrange(40), rng.randrange(10**12)
    if is_a.is_struct(kind):
        return {field.name: _value(field.type, rng, nulls) for field in kind}
    if is_a.is_map(kind):
        return [(_value(kind.key_type, rng, 0), _value(kind.item_type, rng, nulls)) for _ in range(rng.randrange(3))]
    return [_value(kind.value_type, rng, nulls) for _ in range(getattr(kind, "list_size", rng.randrange(3)))]


def random_column(kind, seed, rows, nulls):
    """Returns a column in which a value, or an element of a value, is null with the probability ``nulls``."""
    rng = random.Random(f"{kind} {seed}")

    def of(other, nulls=nulls):
        return random_column(other, seed, rows, nulls)

    def or_null(make):
        return [None if at and rng.random() < nulls else make(at) for at in range(rows)]

    if isinstance(kind, str):
        if kind == "ragged tensors":
            return columns.to_arrow(or_null(lambda at: np.full((at % 3, 2), at, "uint8")))
        return columns.pickled(or_null(lambda at: rng.choice([(at, at), {at}, at, {"n": at}, range(at)])))
    if pa.types.is_dictionary(kind):
        categories = of(kind.value_type, 0).unique()
        return pa.DictionaryArray.from_arrays(
            or_null(lambda at: rng.randrange(len(categories))), categories, ordered=kind.ordered
        ).cast(kind)
    if pa.types.is_run_end_encoded(kind):
        return pc.run_end_encode(of(kind.value_type))
    if pa.types.is_union(kind):
        codes = pa.array([rng.randrange(2) for _ in range(rows)], pa.int8())
        children = [of(field.type) for field in kind]
        if kind.mode == "sparse":
            return pa.UnionArray.from_sparse(codes, children)
        return pa.UnionArray.from_dense(codes, pa.array(range(rows), pa.int32()), children)
    if isinstance(kind, pa.BaseExtensionType):
        make = {
            "arrow.uuid": lambda at: uuid.UUID(int=rng.getrandbits(128)).bytes,
            "arrow.json": lambda at: f'{{"n": {at}}}',
            "arrow.bool8": lambda at: at % 2,
        }.get(kind.extension_name, lambda at: _value(kind.storage_type, rng, 0))
        return kind.wrap_array(pa.array(or_null(make), kind.storage_type))
    if kind == pa.float16():
        return of(pa.float32()).cast(kind)
    return pa.array([_value(kind, rng, nulls) for _ in range(rows)], kind)


def exactly(column):
    """Returns the type and the values of a column in a form in which NaN equals NaN, and null, NaN, 0.0 and -0.0 all
    differ.
    """
    if column.type == pa.time64("ns"):
        return column.type, column.cast(pa.int64()).to_pylist()
    return column.type, [
        repr(value) for value in (columns.to_list(column) if columns.special(column.type) else column.to_pylist())
    ]
