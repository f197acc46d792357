"""The name of a trial in logs and errors."""

from __future__ import annotations

from mobula.air import Context


def trial_label(context: Context) -> str:
    """Returns the trial's name.

    The name always contains the trial's id, which the dashboard uses to find the log lines of all the trial's
    processes.
    """
    name = str(context.trial_name)[:60]
    trial_id = str(context.trial_id)
    return name if trial_id in name else f"{name} {trial_id}"
