"""The status document of an experiment, which the dashboard shows."""

from __future__ import annotations

from mobula._library_api.status.publisher import Document, StatusPublisher
from mobula._library_api.status.trials import Row, describe
from mobula.air._location import Location
from mobula.air._metrics import flatten, number
from mobula.tune._errors import headline
from mobula.tune._generator import TrialGenerator
from mobula.tune._plan import Plan
from mobula.tune._trial import Trial, scalars


def status_publisher(plan: Plan, location: Location, trials: list[Trial], generator: TrialGenerator) -> StatusPublisher:
    """Returns the publisher of an experiment whose list of trials is updated in place."""

    def document() -> Document:
        listed = describe(
            trials, plan.metric, plan.tune.mode, lambda trial: number(trial.last_result, plan.metric or ""), _row
        )
        return {"name": location.name, "path": location.path, "total": generator.total, **listed}

    return StatusPublisher("tune", document, rows="trials")


def _row(trial: Trial) -> Row:
    fields = {
        "id": trial.trial_id,
        "name": str(trial),
        "log": trial.trial_id,
        "iterations": trial.last_result.get("training_iteration", 0),
        "config": trial.evaluated_params,
        "error": "" if trial.error is None else headline(trial.error),
    }
    return Row(fields, scalars(flatten(trial.last_result)), trial._curves)
