"""A function with a parameter of each kind."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from model import Box, Judgement, Level, Mood


def function(
    a: Judgement, b: Sequence[Mood], c: Box | None, *rest: Level, d: Any = None, e: dict[str, Judgement]
) -> None: ...
