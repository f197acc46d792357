"""The name of a trial in logs and errors."""

from __future__ import annotations

from mobula.air import Context


def trial_label(context: Context) -> str:
    """Returns the trial's name.

    It always contains the trial's id, by which the dashboard finds the lines of all its processes.
    """
    name = str(context.trial_name)[:60]
    trial_id = str(context.trial_id)
    return name if trial_id in name else f"{name} {trial_id}"
