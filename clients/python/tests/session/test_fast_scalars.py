"""The shortcuts for scalars in C agree with the general codec and with protobuf's own parser."""

from __future__ import annotations

import enum
import struct
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from mobula._gen import session_pb2, value_pb2
from mobula._values import MSGPACK, PICKLE5, msgpack
from mobula._values.msgpack.reader import Reader
from mobula._wire.frames import NO_ARGUMENTS

_fast = pytest.importorskip("mobula._fast", reason="the extension was not built")

EDGES = [sign * 2**bits + step for bits in (0, 5, 7, 8, 15, 16, 31, 32) for sign in (1, -1) for step in (-1, 0, 1)] + [
    -(2**63),
    2**63 - 1,
]
scalars = st.one_of(
    st.none(),
    st.booleans(),
    st.sampled_from(EDGES),
    st.integers(-(2**63), 2**63 - 1),
    st.floats(),
    st.text(max_size=63),
    st.binary(max_size=255),
)
ids = st.binary(min_size=20, max_size=20)


class Session:
    """Takes the releases of refs."""

    def release(self, object_id: bytes) -> None:
        pass


class Color(enum.IntEnum):
    RED = 1


class Name(str):
    pass


def general(value: object) -> bytes:
    writer = msgpack.Writer()
    writer.write(value)
    return b"".join(writer.parts)


def exactly(value: Any) -> Any:
    """Returns what tells apart 1, 1.0 and True, both zeros, and different NaNs."""
    if isinstance(value, list):
        return [exactly(item) for item in value]
    return type(value), struct.pack("d", value) if isinstance(value, float) else value


@pytest.mark.long
@given(scalars)
@example("x" * 31)
@example("x" * 32)
@example("x" * 255)
@example(b"x" * 255)
def test_a_scalar_has_the_bytes_of_the_general_writer(value: object) -> None:
    meta = _fast.encode_scalar(value)
    assert meta == general(value)
    assert exactly(_fast.decode_scalar(meta)) == exactly(value)


def test_every_edge_of_an_integer_form_is_encoded_like_the_general_writer() -> None:
    assert [_fast.encode_scalar(n) for n in EDGES] == [general(n) for n in EDGES]
    assert [_fast.decode_scalar(general(n)) for n in [*EDGES, 2**64 - 1]] == [*EDGES, 2**64 - 1]


@pytest.mark.parametrize(
    "value",
    [2**63, -(2**63) - 1, "x" * 256, "é" * 128, "\ud800", b"x" * 256, bytearray(1), Color.RED, Name("a"), 1j, (), ...],
)
def test_other_values_are_declined(value: object) -> None:
    assert _fast.encode_scalar(value) is None
    assert _fast.encode_arguments((1, value), _fast.Ref) is None


@given(st.integers(0, 255), st.binary(max_size=10))
def test_whatever_is_decoded_is_what_the_general_reader_decodes(code: int, rest: bytes) -> None:
    for size in range(len(rest) + 1):
        meta = bytes([code]) + rest[:size]
        if (value := _fast.decode_scalar(meta)) is not ...:
            assert exactly(value) == exactly(Reader(meta, (), ()).read())


@given(st.lists(st.one_of(scalars, ids.map(lambda oid: _fast.Ref(oid, Session()))), max_size=15))
@example(["x" * 255] * 15)
def test_arguments_are_fields_of_a_submit(args: list[Any]) -> None:
    fields, has_refs = _fast.encode_arguments(tuple(args), _fast.Ref)
    submit = session_pb2.Submit.FromString(fields)
    refs = [(position, x._id) for position, x in enumerate(args) if isinstance(x, _fast.Ref)]
    items = [None if isinstance(x, _fast.Ref) else x for x in args]
    assert [(r.position, r.object_id) for r in submit.ref_args] == refs
    assert has_refs == bool(refs)
    assert submit.args == value_pb2.Value(format=MSGPACK, meta=general(items)).SerializeToString()
    assert exactly(_fast.decode_arguments(submit.args)) == exactly(items)
    assert [size for size in range(len(submit.args)) if _fast.decode_arguments(submit.args[:size]) is not None] == []


def test_other_arguments_are_declined() -> None:
    class TypedRef(_fast.Ref):
        pass

    assert _fast.encode_arguments((0,) * 16, _fast.Ref) is None
    assert _fast.encode_arguments((TypedRef(bytes(20), Session()),), _fast.Ref) is None
    for value in (
        value_pb2.Value(format=PICKLE5, meta=general([1])),
        value_pb2.Value(format=MSGPACK, meta=general([1]), refs=bytes(20)),
        value_pb2.Value(format=MSGPACK, meta=general([1]), buffers=[b"x"]),
        value_pb2.Value(format=MSGPACK, meta=general([1, [2]])),
        value_pb2.Value(format=MSGPACK, meta=general([1]) + b"\0"),
        value_pb2.Value(format=MSGPACK, meta=b"\x91\xa1\xff"),
    ):
        assert _fast.decode_arguments(value.SerializeToString()) is None


def test_the_constant_for_no_arguments_is_an_empty_list() -> None:
    assert value_pb2.Value(format=MSGPACK, meta=general([])).SerializeToString() == NO_ARGUMENTS
