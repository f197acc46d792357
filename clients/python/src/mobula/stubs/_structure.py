"""Structures of other languages, declared as dataclasses."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from typing import TypeVar

from mobula._calls.declared import NAMES

C = TypeVar("C")


def structure(*names: str, omit_none: str = "") -> Callable[[type[C]], type[C]]:
    """Declares the source's names of the fields of a dataclass, in order.

    ``omit_none`` lists the fields, separated by spaces, that are not sent while they are None, so that the source uses
    its own default.
    """

    def name(cls: type[C]) -> type[C]:
        fields = dataclasses.fields(cls)  # type: ignore[arg-type]
        setattr(cls, NAMES, {f.name: known for f, known in zip(fields, names, strict=True)})
        cls.__mobula_omit_none__ = frozenset(omit_none.split())  # type: ignore[attr-defined]
        return cls

    return name
