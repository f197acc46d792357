"""Checks and evaluates label selectors."""

from __future__ import annotations

from collections.abc import Mapping

from mobula._calls.options import bad_selector


def check_selectors(option: str, selectors: object, count: int) -> None:
    """Raises ValueError unless the value of an option is a list of ``count`` valid label selectors."""
    if not isinstance(selectors, list) or len(selectors) != count:
        raise ValueError(
            f"{option} must be a list with one label selector for each of the {count} bundles, not {selectors!r}"
        )
    for selector in selectors:
        if not isinstance(selector, Mapping) or not all(isinstance(value, str) for value in selector.values()):
            raise ValueError(
                f'each selector of {option} must be a dict of strings, such as {{"zone": "a"}}, not {selector!r}'
            )
        if wrong := bad_selector(selector):
            raise ValueError(f"{option}: {wrong}")


def matches(selector: Mapping[str, str | None], labels: Mapping[str, str]) -> bool:
    """Reports whether the labels of a node meet all conditions of a selector."""
    for label, condition in selector.items():
        wanted = (condition or "").removeprefix("!")
        values = [value.strip() for value in wanted[3:-1].split(",")] if wanted.startswith("in(") else [wanted]
        if (labels.get(label) in values) == (condition or "").startswith("!"):
            return False
    return True
