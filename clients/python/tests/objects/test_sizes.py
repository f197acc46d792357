"""Size is a matter for the runtime, also when it adds up; where there is a limit, the error names what is too long."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

import mobula

pytestmark = pytest.mark.usefixtures("node")


@mobula.remote
def total(*parts: bytes, **named: bytes) -> int:
    return sum(map(len, parts)) + sum(map(len, named.values()))


@mobula.remote
def many(count: int, size: int) -> list[bytes]:
    return [bytes(size)] * count


@mobula.remote
class Box:
    def total(self, *parts: bytes) -> int:
        return sum(map(len, parts))

    @mobula.method(num_returns=50)
    def many(self) -> list[bytes]:
        return [bytes(30_000)] * 50


@pytest.mark.parametrize(("count", "size"), [(60, 20_000), (3, 90_000), (100, 99_000), (5_000, 1_000), (10_000, 20)])
def test_arguments_and_results_of_any_size_go_together(count: int, size: int) -> None:
    assert mobula.get(total.remote(*[bytes(size)] * count)) == count * size
    assert (
        mobula.get(total.remote(b"", **{f"part_{i}": bytes(size) for i in range(min(count, 1000))}))
        == min(count, 1000) * size
    )
    got = mobula.get(many.options(num_returns=count).remote(count, size))
    assert len(got) == count
    assert {len(x) for x in got} == {size}


def test_refs_whose_values_are_many_go_together() -> None:
    refs = [mobula.put(bytes(90_000)) for _ in range(100)]
    assert mobula.get(total.remote(*refs, b"x")) == 9_000_001
    box = Box.remote()
    assert mobula.get(box.total.remote(*refs)) == 9_000_000
    assert sum(map(len, mobula.get(box.many.remote()))) == 1_500_000


@pytest.mark.parametrize(
    ("call", "named"),
    [
        (
            lambda: total.options(runtime_env={"env_vars": {"X": "y" * 10_000_000}}).remote(),
            "runtime_env of .*total has 10,000,0",
        ),
        (
            lambda: total.options(runtime_env={"env_vars": {"LONG": "y" * 200_000}}).remote(),
            "variable LONG has 200000 bytes",
        ),
        (lambda: Box.options(name="é" * 200).remote(), "name of the actor has 400 bytes; the limit is 256"),
    ],
)
def test_what_is_too_long_is_named(call: Callable[[], Any], named: str) -> None:
    with pytest.raises((ValueError, mobula.exceptions.RayError), match=named):
        mobula.get(call())
