"""Starting points, which are the configurations that a user passes as ``points_to_evaluate``.

A point may be nested like its space, may have names of paths such as "widths/0", or may mix both. It may omit values.
Its trial gets each of its values unchanged, also one that the searcher does not choose.
An optimizer cannot take a value outside its domain, so it gets a substitute, which `proposal` chooses.
"""

from __future__ import annotations

import math
import numbers
import warnings
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from mobula.air._metrics import Metrics
from mobula.tune._text import shown, warn
from mobula.tune.search import _space
from mobula.tune.search._axes import Span
from mobula.tune.search.sample import Categorical, Domain, Float, Integer


def listed(points: Iterable[Metrics] | None) -> list[Metrics]:
    """Returns the points as a list. Raises TypeError unless each is a dict."""
    found = list(points or ())
    if not all(isinstance(point, Mapping) for point in found):
        raise TypeError(f"points_to_evaluate must be a list of dicts, not {points!r}")
    return found


def split(point: Metrics, names: Collection[str], *spaces: Metrics) -> tuple[Metrics, Metrics]:
    """Returns the values that a point has for these names of paths, and its other values by their names.

    A value whose parts have no places in one of the spaces stays whole, as one of the other values.
    """
    named: Metrics = {}
    others: Metrics = {}
    branches = _branches(*spaces)

    def visit(name: str, value: object) -> None:
        children = _space.children(value)
        if name in names:
            named[name] = value
        elif (
            children is not None
            and any(other.startswith(f"{name}/") for other in names)
            and (name not in branches or _has_places(branches[name], value))
        ):
            for key, child in children:
                visit(f"{name}/{key}", child)
        else:
            others[name] = value

    for key, value in point.items():
        visit(str(key), value)
    return named, others


def _branches(*spaces: Metrics) -> Metrics:
    """Returns the dicts, lists and tuples that have a domain or a grid within them, by the names of their paths."""
    return {
        _space.name_of(path[:end]): _space.at(space, path[:end])
        for space in spaces
        for path in _space.variables(space)
        for end in range(1, len(path))
    }


def _has_places(branch: object, value: object) -> bool:
    """Reports whether a branch of a space has a place for each part of a value. Any key can be added to a dict."""
    has_positions = isinstance(branch, list | tuple) or isinstance(value, list | tuple)
    return _space.children(value) is not None and (not has_positions or _keys(value) <= _keys(branch))


def _keys(node: object) -> set[str]:
    return {str(key) for key, _ in _space.children(node) or ()}


def _fits(option: object, value: object) -> bool:
    """Reports whether a value of a choice can stand for a given value. A domain within it stands for any value."""
    if option is value or isinstance(option, Domain) or _space.is_grid(option):
        return True
    ours, theirs = _space.children(option), _space.children(value)
    if ours is not None and theirs is not None:
        options, values = dict(ours), dict(theirs)
        return options.keys() == values.keys() and all(_fits(options[key], values[key]) for key in options)
    try:
        return bool(option == value)
    except (ValueError, RuntimeError):  # The comparison of arrays has no truth value.
        return False


def find(options: Iterable[object], value: object) -> int | None:
    """Returns the position of a value among those of a choice, or None."""
    return next((index for index, option in enumerate(options) if _fits(option, value)), None)


def is_number(value: object) -> bool:
    """Reports whether a value is a finite number."""
    return isinstance(value, numbers.Real) and math.isfinite(value)


def nearest(span: Span, value: float) -> float:
    """Returns the number of a span that is closest to a value."""
    return span.domain.cast(min(max(value, span.low), span.high))


def proposal(point: Metrics, named: Metrics, axes: Mapping[str, Span | Categorical]) -> Metrics:
    """Returns the named values of a point in the form that an optimizer can take.

    A value of a choice becomes its position, and a number becomes the nearest one of its range. Any other value for a
    range is left out, so the optimizer draws one. Raises ValueError for a value that a choice lacks.
    """
    found: Metrics = {}
    for name, value in named.items():
        if isinstance(axis := axes.get(name), Categorical):
            if (index := find(axis, value)) is None:
                raise ValueError(
                    f"points_to_evaluate has {name}={value!r}, which is none of {axis.domain_str}, "
                    f"in the point {point!r}"
                )
            found[name] = index
        elif axis is None:
            found[name] = value
        elif is_number(value):
            found[name] = nearest(axis, value)
    return found


def check(point: Metrics, *spaces: Metrics, own_names: Collection[str] = ()) -> None:
    """Warns of each value that is outside its domain, or has another shape than its part of a space.

    It also warns of each name that is neither in a space nor in ``own_names``.
    """
    variables = {_space.name_of(path): leaf for space in spaces for path, leaf in _space.variables(space).items()}
    named, others = split(point, {*variables, *own_names}, *spaces)
    for name, value in named.items():
        if name in variables and not _is_within(variables[name], value):
            warn(f"points_to_evaluate has {name}={shown(value)}, which is outside {variables[name]}")
    for name, branch in _branches(*spaces).items():
        for value in split(point, [name], *spaces)[0].values():
            is_short = isinstance(value, list | tuple) and len(value) < len(_keys(branch))
            if name not in own_names and (is_short or not _has_places(branch, value)):
                shape = f"a {type(branch).__name__} of length {len(_keys(branch))}"
                warn(f"points_to_evaluate has {name}={shown(value)}, where the search space has {shape}")
    known = {_space.name_of(path) for space in spaces for path, _ in _space.leaves(space)}
    for name in others:
        if not any(f"{other}/".startswith(f"{name}/") for other in known):
            warn_of_name(name)


def warn_of_name(name: str) -> None:
    """Warns that a point has a name that is not searched, which is usually misspelt."""
    warnings.warn(f"points_to_evaluate has the name {name!r}, which the search space lacks", stacklevel=2)


def _is_within(variable: Domain | Metrics, value: Any) -> bool:
    if isinstance(variable, Float | Integer):
        span = Span.of(variable)
        return is_number(value) and span.low <= value <= span.high and (isinstance(variable, Float) or not value % 1)
    if isinstance(variable, Categorical):
        return find(variable, value) is not None
    return isinstance(variable, Domain) or find(variable["grid_search"], value) is not None
