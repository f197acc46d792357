"""Finds out at the first result that a metric was misspelled, not after the last."""

from __future__ import annotations

import os

from mobula.air._metrics import Metrics, flatten, lookup
from mobula.tune._errors import TuneError
from mobula.tune._plan import Plan
from mobula.tune._progress import AUTO_RESULT_KEYS
from mobula.tune._text import shown, warn
from mobula.tune._trial import Trial

_LENIENT = "TUNE_DISABLE_STRICT_METRIC_CHECKING"
_MISSING = object()


def own_metrics(result: Metrics) -> Metrics:
    """Returns what the user's code has put into a result, flattened."""
    return flatten({name: value for name, value in result.items() if name not in AUTO_RESULT_KEYS})


def check_first(plan: Plan, trial: Trial, result: Metrics) -> None:
    """Raises TuneError if the first result of an experiment lacks what is optimized.

    Warns of other metrics that the plan names in vain.
    """
    reported = shown(", ".join(own_metrics(result)), 1000) or "nothing"
    searched = getattr(plan.search, "metric", None)
    goals = [plan.tune.metric, plan.scheduler.metric, *(searched if isinstance(searched, list) else [searched])]
    for name in goals if os.environ.get(_LENIENT) != "1" else ():
        if not name or name == "_metric":
            continue
        value = lookup(result, name, _MISSING)
        if value is _MISSING:
            raise TuneError(
                f"{shown(trial)} did not report the metric {name!r}, only {reported}. If it comes in later results, "
                f"set {_LENIENT}=1"
            )
        if value is not None and not hasattr(value, "__float__"):
            raise TuneError(
                f"{shown(trial)} reported the metric {name!r} as {shown(repr(value))}, which is not a number"
            )
    others = [("stop", name) for name in plan.limits]
    others.append(("time_attr", getattr(plan.scheduler, "time_attr", "")))
    others.append(("checkpoint_score_attribute", plan.run.checkpoint_config.checkpoint_score_attribute or ""))
    for option, name in others:
        if name and lookup(result, name, _MISSING) is _MISSING:
            warn(f"{option} names {name!r}, which the first result lacks: it has {reported}")
