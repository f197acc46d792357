"""What is said of trials that failed."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable

from mobula._library_api.errors import one_line
from mobula.air._metrics import flatten
from mobula.tune._text import pairs, shown
from mobula.tune._trial import Trial

_FRAME = re.compile(r'File "(.+)", line (\d+), in (.+)')
_KINDS_MAX = 10
_EXAMPLES_MAX = 3


class TuneError(Exception):
    """An experiment cannot continue, or some of its trials have failed."""

    __module__ = "mobula.tune"


def _place(error: BaseException) -> str:
    """Returns the innermost line of the user's own code that a remote traceback has, or else its innermost line."""
    frames = _FRAME.findall(getattr(error, "traceback_str", ""))
    own = [
        frame
        for frame in frames
        if "-packages" not in frame[0] and not frame[0].startswith((os.path.dirname(os.__file__), "<frozen"))
    ]
    return " ({}, line {}, in {})".format(*(own or frames)[-1]) if frames else ""


def headline(error: BaseException) -> str:
    """Returns the exception, its file and its line."""
    return shown(" ".join(one_line(error).split()), 500) + _place(error)


def summary(trials: Iterable[Trial], kinds_max: int = _KINDS_MAX) -> str:
    """Returns the failures, grouped by exception and line, with the configurations that led to them."""
    kinds: dict[tuple[str, str], list[Trial]] = {}
    for trial in trials:
        if trial.error is not None:
            kinds.setdefault((type(trial.error).__name__, _place(trial.error)), []).append(trial)
    lines = []
    for failed in list(kinds.values())[:kinds_max]:
        assert failed[0].error is not None
        lines.append(headline(failed[0].error))
        lines += [
            f"  {shown(trial)}: {pairs(trial.evaluated_params or flatten(trial.config))}"
            for trial in failed[:_EXAMPLES_MAX]
        ]
        lines.append(
            f"  {len(failed)} {'trial' if len(failed) == 1 else 'trials'} failed there; "
            f"traceback in {failed[0].error_file}"
        )
    if len(kinds) > kinds_max:
        lines.append(f"and {len(kinds) - kinds_max} more kinds of failure")
    return "\n".join(lines)
