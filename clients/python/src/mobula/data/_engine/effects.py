"""What the optimizer knows about steps. A step without an effect may read any column, and depend on any row."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TypeAlias

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Condition
from mobula.data._engine.task import Step
from mobula.data._lazy import np


@dataclass(frozen=True, slots=True)
class Filters:
    """The step drops rows by an expression.

    Attributes:
        reads: the columns of the expression.
        is_pure: the expression's value depends on nothing but the row, and it runs none of the program's code.
        condition: a condition that is true for each row that is kept.
    """

    reads: frozenset[str]
    is_pure: bool
    condition: Condition | None = None


@dataclass(frozen=True, slots=True)
class Assigns:
    """The step sets the columns ``names`` to expressions. The other attributes are those of `Filters`."""

    names: tuple[str, ...]
    reads: frozenset[str]
    is_pure: bool


@dataclass(frozen=True, slots=True)
class Projects:
    """The step selects, drops or renames columns with a function of a block.

    If it only selects columns by their names, ``reads`` has those names.
    """

    function: Callable[[Block], Block]
    reads: frozenset[str] | None = None

    def origins(self, names: Sequence[str] | None) -> dict[str, str] | None:
        """Returns the former name of each column of the result, for an input with these columns.

        It returns None if the columns are unknown, or if the step fails for them.
        """
        if names is None:
            return None
        places = columns.to_arrow(np.arange(len(names)))
        try:
            result = self.function(tables.table({name: places.slice(at, 1) for at, name in enumerate(names)}))
        except ValueError:
            return None
        return {str(name): names[int(result[name][0].as_py())] for name in result.column_names}


@dataclass(frozen=True, slots=True)
class Summarizes:
    """The step reduces rows to aggregation states, and needs only the columns ``reads``.

    With ``ignores_order``, the order of the rows affects only the rounding of floats in the final result. The key
    columns in ``encodable`` may be dictionary-encoded.
    """

    reads: frozenset[str]
    ignores_order: bool
    encodable: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class Rebatches:
    """The step gives the same rows and columns, but divides them into blocks differently."""


Effect: TypeAlias = Filters | Assigns | Projects | Summarizes | Rebatches


@dataclass(frozen=True, slots=True)
class KnownStep(Step):
    """A step with its effect. The effect is kept outside ``apply``, because checkpoints store a digest of ``apply``."""

    effect: Effect | None = field(default=None, repr=False)


def effect_of(step: Step) -> Effect | None:
    """Returns the effect of a step, if it is known."""
    if isinstance(step, KnownStep):
        return step.effect
    return Rebatches() if step.resizes else None


def projection(name: str, function: Callable[[Block], Block], reads: frozenset[str] | None = None) -> Step:
    """Returns the step that selects, drops or renames columns with a function of a block."""
    effect = Projects(function, reads)
    return KnownStep(name, Step.each(name, function).apply, keeps_rows=True, light=True, unit="any", effect=effect)


def selection(name: str, names: Sequence[str]) -> Step:
    """Returns the step that keeps these columns, in this order."""
    return projection(name, partial(tables.select, names=names), frozenset(names))
