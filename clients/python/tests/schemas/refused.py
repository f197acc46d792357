"""What cannot be called from other languages."""

import dataclasses
import decimal
import enum
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Literal

import mobula

if TYPE_CHECKING:
    from email.message import Message


@dataclasses.dataclass
class Order:
    prices: list[decimal.Decimal]


class Color(enum.Enum):
    RED = "red"


@mobula.remote
def several(
    order: Order,
    untyped,  # type: ignore[no-untyped-def]
    **keywords: int,
) -> set[int]:
    return set()


@mobula.remote
def unresolved(m: "Message") -> None: ...


@mobula.remote(num_returns=2)
def two() -> int:
    return 1


@mobula.remote
def paint(
    color: Color, how: Literal["fast", 1], what: Order | Color | None, then: Callable[[], None], items: Iterator[int]
) -> None: ...


@dataclasses.dataclass
class Refund:
    cents: int


@mobula.remote
def book(entry: Order | Refund) -> None: ...
