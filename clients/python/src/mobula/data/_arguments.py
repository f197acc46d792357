"""Checks of the arguments that many functions share."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from numbers import Integral

from mobula._library_api.ray_options import BRIDGE_ADVICE, unsupported


def check_count(name: str, value: object, least: int = 1) -> None:
    """Raises ValueError unless the value is None or a whole number that is large enough."""
    if value is not None and (isinstance(value, bool) or not isinstance(value, Integral) or int(value) < least):
        raise ValueError(f"{name} must be a whole number of at least {least}, not {value!r}")


def column_names(name: str, value: str | Iterable[str]) -> list[str]:
    """Returns one name of a column, or several different ones, as a list."""
    names = list(value) if isinstance(value, Iterable) and not isinstance(value, str) else [value]
    if not all(isinstance(each, str) for each in names):
        raise TypeError(f"{name} must be the name of a column or a list of names, not {value!r}")
    if len(set(names)) < len(names):
        raise ValueError(f"{name} has a name twice: {names}")
    return names


def check_known(function: str, options: Mapping[str, object], known: Iterable[str]) -> None:
    """Raises TypeError for an option that a function does not have."""
    if unknown := sorted(set(options) - set(known)):
        raise TypeError(f"{function} has no option {unknown[0]!r}; {BRIDGE_ADVICE}")


def refuse_hooks(instance: object, *names: str) -> None:
    """Raises ValueError if an instance of the program's class has a hook that Ray would call and Mobula does not."""
    for name in names:
        if getattr(instance, name, None) is not None:
            raise unsupported(f"the hook {name}, which {type(instance).__name__} defines")
