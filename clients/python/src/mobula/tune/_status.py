"""The status document of an experiment, which the dashboard shows."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from mobula._session.status import Document, StatusPublisher
from mobula.air._location import Location
from mobula.air._metrics import flatten, number, sign
from mobula.tune._plan import Plan
from mobula.tune._trial import Trial, scalars

_ROWS_MAX = 300
"""More rows than a document holds. The other trials are only counted."""


def status_publisher(plan: Plan, location: Location, trials: list[Trial]) -> StatusPublisher:
    """Returns the publisher of an experiment whose list of trials is updated in place."""
    metric, mode = plan.metric, plan.tune.mode

    def rank(trial: Trial) -> tuple[bool, bool, float]:
        """Puts the running trials first, and then the best ones."""
        value = number(trial.last_result, metric) if metric and mode else None
        return trial.status != Trial.RUNNING, value is None, 0 if value is None else -sign(mode) * value

    def rows() -> Iterator[Document]:
        for i, trial in enumerate(sorted(reversed(trials), key=rank)):
            yield _row(trial, metric) if i < _ROWS_MAX else {}

    def describe() -> Document:
        counts = Counter(trial.status for trial in trials)
        return {"name": location.name, "path": location.path, "metric": metric, "mode": mode, "counts": counts, "trials": rows()}

    return StatusPublisher("tune", describe, rows="trials")


def _row(trial: Trial, metric: str | None) -> Document:
    metrics: Mapping[str, float | None] = scalars(flatten(trial.last_result))
    if metric and metric in metrics:
        metrics = {metric: metrics[metric], **metrics}  # only the first metrics are kept
    return {
        "id": trial.trial_id,
        "status": trial.status,
        "iterations": trial.last_result.get("training_iteration", 0),
        "config": trial.evaluated_params,
        "metrics": metrics,
        "error": "" if trial.error is None else trial.error,
    }
