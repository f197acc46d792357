"""What generated packages stand on: how values are read, and calls before they are sent.

The tests of mobula-gen call programs.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import pytest

from mobula import stubs
from mobula._calls.declared import reader_of, type_hints
from mobula.exceptions import BadValueError, InvalidArgumentError
from mobula.stubs import Arg
from mobula.stubs._function import Arguments
from mobula.stubs._programs import program_of

if TYPE_CHECKING:
    from pathlib import Path

    import numpy as np
    from numpy.typing import NDArray


class Mood(stubs.StrEnum):
    GOOD = "good"


class Level(stubs.IntEnum):
    LOW = 1


@stubs.structure("Name", "Mood", "Levels", "Data", "Next", "ByName", "Photo", "note")
@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    name: str
    mood: Mood
    levels: list[Level]
    data: NDArray[np.float32]
    next: Order | None = None
    by_name: dict[str, Order]
    photo: bytes
    note: list[str] = field(default_factory=list[str])


def read(value: Any) -> Any:
    reader = reader_of(Order)
    assert reader is not None
    return reader(value)


def test_values_are_read_as_they_were_declared() -> None:
    inner = {"Name": "b", "Mood": "good", "Levels": None, "Data": None, "Next": None, "ByName": None, "Photo": None}
    order = read(
        {
            **inner,
            "Name": "a",
            "Levels": [1, 7],
            "Data": [1, 2],
            "Next": inner,
            "ByName": {"x": inner},
            "Photo": b"1",
            "note": ["n"],
            "Later": 1,
        }
    )
    assert order.mood is Mood.GOOD and order.levels[0] is Level.LOW and order.note == ["n"] and order.photo == b"1"
    assert order.data.dtype == "float32" and order.data.tolist() == [1, 2]
    assert type(order.next) is Order and type(order.by_name["x"]) is Order
    assert (
        order.next.levels == []
        and order.next.data.shape == (0,)
        and order.next.by_name == {}
        and order.next.photo == b""
        and order.next.note == []
    )


def test_a_value_that_an_enum_does_not_have_is_kept() -> None:
    level = read({"Levels": [7]}).levels[0]
    assert isinstance(level, Level) and level == 7 and level.value == 7
    assert Mood("strange") == "strange"
    with pytest.raises(ValueError, match="'x' is not a valid Level"):
        Level("x")


def test_what_is_missing_is_the_zero_value_and_a_nil_structure_is_none() -> None:
    order = read({"Mood": "good"})
    assert (order.name, order.levels, order.next, order.by_name, order.photo) == ("", [], None, {}, b"")
    assert read(None) is None
    with pytest.raises(BadValueError, match="a int was received where a Order was declared"):
        read(5)


def test_arguments_are_sent_by_their_place() -> None:
    def join(between: Arg[str], limit: Arg[int] = 0, *parts: str) -> None: ...

    packed, spread, named = (Arguments(join, language) for language in (1, 3, 2))  # Go, TypeScript, Python
    assert packed.arrange(("-", 1, "a", "b"), {}) == (("-", 1, ["a", "b"]), {})
    assert spread.arrange(("-", 1, "a", "b"), {}) == (("-", 1, "a", "b"), {})
    assert spread.arrange((), {"between": "-"}) == (("-",), {})
    assert named.arrange(("-",), {"limit": 2}) == (("-",), {"limit": 2})
    assert named.arrange((), {"limit": 2, "between": "-"}) == (("-",), {"limit": 2})
    assert packed.plain is None, "a call with a list to pack is always arranged"
    with pytest.raises(TypeError, match="unexpected keyword argument 'betwen'"):
        spread.arrange((), {"betwen": "-"})


def test_the_parts_of_arguments_are_checked_at_every_call() -> None:
    def tally(rows: Arg[dict[str, list[float | None]]], either: Arg[dict[str, int] | Order]) -> None: ...

    arguments = Arguments(tally, 1)
    arguments.arrange(({"a": [1, 2.5, None]}, {"Name": "an order"}), {})
    assert arguments.plain is None
    with pytest.raises(TypeError, match=r"as 'rows\['b'\]\[1\]', and was given text"):
        arguments.arrange(({"a": [], "b": [1, "2"]}, {}), {})


def test_types_of_a_declaration_need_no_numpy_to_be_known() -> None:
    assert str(type_hints(Order)["data"]).endswith(".float32]")


def test_programs_are_found_by_package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MOBULA_GO_PROGRAM", "")
    one = tmp_path / "one"
    other = tmp_path / "other"
    one.touch()
    other.touch()
    shop = stubs.Source(
        "go", "example.com/shop", "Buy(item Item)\nItem{Name text, Kind Kind}\nKind{Id int}\nSell()\nName()"
    )

    @shop.function("Buy")
    def buy(item: Arg[str]) -> None: ...

    with pytest.raises(InvalidArgumentError, match=r"no program is set to serve the functions of example\.com/shop"):
        buy.remote("x")
    stubs.go_program(one)
    stubs.go_program(other, "example.com/shop")
    assert (program_of("example.com/shop"), program_of("example.com/else")) == (str(other), str(one))
    assert os.environ["MOBULA_GO_PROGRAM"] == f"{one}{os.pathsep}example.com/shop={other}"
    with pytest.raises(ValueError, match="there is no program"):
        stubs.go_program(tmp_path / "missing")
    assert shop.contract("Buy") == "Buy(item Item)\nItem{Name text, Kind Kind}\nKind{Id int}"
    assert shop.contract("Sell") == "Sell()" and shop.contract("Else") == ""
