"""Enums whose values a newer program may have more of."""

from __future__ import annotations

import enum
from typing import Any


def _unknown(cls: Any, value: Any, of: Any) -> Any:
    """Makes a member for a value that the enum did not have when it was generated: it is kept, and can be sent on."""
    if type(value) is not of:
        return None
    made: Any = of.__new__(cls, value)
    made._name_ = f"{value}"
    made._value_ = value
    return made


class IntEnum(enum.IntEnum):
    """An enum of integers. An unlisted value becomes a member without a name of its own."""

    @classmethod
    def _missing_(cls, value: object) -> Any:
        return _unknown(cls, value, int)


class StrEnum(enum.StrEnum):
    """An enum of strings. An unlisted value becomes a member without a name of its own."""

    @classmethod
    def _missing_(cls, value: object) -> Any:
        return _unknown(cls, value, str)
