"""The options of a whole job, which its environment may set."""

from __future__ import annotations

import os

from mobula._calls.numbers import bad_number
from mobula._gen.options import NUMBERS


def job_priority(given: int | None) -> int:
    """Returns the priority of a new job: the argument, or else MOBULA_PRIORITY, or else 0.

    Raises ValueError if it is invalid.
    """
    if wrong := bad_number("priority", given):
        raise ValueError(wrong)
    return _from_environment("MOBULA_PRIORITY", "priority") if given is None else given


def job_speculative_attempts() -> int:
    """Returns a new job's default for the option speculative_attempts. Raises ValueError if it is invalid."""
    return _from_environment("MOBULA_SPECULATIVE_ATTEMPTS", "speculative_attempts")


def _from_environment(variable: str, keyword: str) -> int:
    """Returns the value that a variable gives to an option, or 0 if the variable is not set."""
    text = os.environ.get(variable) or "0"
    option = NUMBERS[keyword]
    if text.removeprefix("+") not in map(str, range(option.least, option.most + 1)):
        raise ValueError(f"{variable} must be {option.range}, not {text!r}.")
    return int(text)
