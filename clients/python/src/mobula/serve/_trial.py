"""The rules by which an update finds out that its new version is bad. The functions use no clock and no actor.

A deployment with new code or a new ``user_config`` has a trial for as long as its application is updated. The first
replicas that get the change are held: they serve requests, but they replace no old replica, and they keep the others
from getting the change. `_trial_runner` watches them, and marks the trial as passed. A new replica that fails a health
check is held again. If a new replica is lost, its replacement has a longer trial. Too many losses fail the update.

Trials are not stored, so a new controller begins them again.
"""

from __future__ import annotations

from collections.abc import Sequence

from mobula.serve._controller_state import App, Deployment, Phase, Replica, State, Trial
from mobula.serve._specs import DeploymentSpec
from mobula.serve.schema import ApplicationStatus

TRIAL_S = 1  # limits.md: serveTrial
"""How long a new replica must pass its health checks, and the longest time for which it waits for requests."""
_AFTER_LOSS_MAX_S = 15  # limits.md: serveTrialAfterLoss
_SURGE_SHARE = 5


def batch_size(deployment: Deployment) -> int:
    """Returns how many replicas an update changes at a time, which is a fifth of them."""
    return max(1, deployment.target // _SURGE_SHARE)


def config_digest(spec: DeploymentSpec) -> str:
    """Returns what identifies a spec's ``user_config``, or "" if it has none."""
    return spec.user_config.digest if spec.user_config else ""


def update_trials(state: State, app: App) -> None:
    """Gives a trial to each deployment that an update changes, and removes the other trials. A rollback has none."""
    updating = app.status == ApplicationStatus.DEPLOYING and not app.message
    wanted = {spec.key for spec in app.target.deployments} if app.target and updating else set()
    proven = {spec.key: spec for spec in app.proven.deployments} if app.proven else {}
    for key, deployment in state.deployments.items():
        if deployment.spec.app != app.name:
            continue
        before = proven.get(key)
        replaces = before is None or before.version != deployment.spec.version
        if key not in wanted or (before and not replaces and config_digest(before) == config_digest(deployment.spec)):
            deployment.trial = None
        elif deployment.trial is None:
            deployment.trial = Trial(replaces)


def is_new(replica: Replica, deployment: Deployment) -> bool:
    """Reports whether a replica has the change that is on trial."""
    trial = deployment.trial
    if trial is None or replica.version != deployment.spec.version:
        return False
    return trial.replaces or replica.config_digest == config_digest(deployment.spec)


def is_held(replica: Replica, deployment: Deployment) -> bool:
    """Reports whether an update waits for a replica to show that it works."""
    if (trial := deployment.trial) is None or not is_new(replica, deployment):
        return False
    return bool(replica.failed_check or trial.unjudged) or not (trial.passed or replica.id in trial.trusted)


def may_reconfigure(replica: Replica, deployment: Deployment, replicas: Sequence[Replica]) -> bool:
    """Reports whether a running replica may get its deployment's options now. ``replicas`` are the deployment's."""
    trial = deployment.trial
    if trial is None or is_new(replica, deployment):
        return True
    live = [r for r in replicas if r.phase != Phase.STOPPING and r.version == deployment.spec.version]
    if trial.passed and not trial.unjudged and not any(is_held(r, deployment) for r in live):
        return True
    if trial.unjudged or deployment.failures:
        return False
    trying = sum(not r.waiting if r.phase == Phase.STARTING else is_held(r, deployment) for r in live)
    return trying < batch_size(deployment)


def note_loss(deployment: Deployment, replicas: Sequence[Replica], reason: str, lived_s: float) -> None:
    """Records that a new replica has died or was unhealthy, and that its node is not the cause.

    The replicas that get the change from now on must outlive the lost one.
    """
    trial = deployment.trial
    assert trial is not None
    trusted = trial.trusted
    if trial.passed:
        trusted = frozenset(r.id for r in replicas if r.phase == Phase.RUNNING and is_new(r, deployment))
    trial.passed, trial.trusted = False, trusted
    trial.losses += 1
    trial.last_loss = reason
    trial.least_s = min(max(trial.least_s, TRIAL_S + 2 * lived_s), _AFTER_LOSS_MAX_S)
    trial.attempt += 1


def failure(deployment: Deployment, replicas: Sequence[Replica]) -> str:
    """Returns why the update has failed, or "".

    It has failed when more than one batch of new replicas is lost. After the first loss, a replica whose health check
    has raised an exception counts too. A check that takes too long does not, because its node may be the cause.
    """
    trial = deployment.trial
    if trial is None or not trial.losses:
        return ""
    failing = sum(r.phase == Phase.RUNNING and r.check_raised and is_new(r, deployment) for r in replicas)
    if (count := trial.losses + failing) <= batch_size(deployment):
        return ""
    change = "the new version" if trial.replaces else "the new user_config"
    return f"{count} replicas of {deployment.spec.name} have failed with {change}: {trial.last_loss}"


def progress(deployment: Deployment, replicas: Sequence[Replica]) -> str:
    """Returns why the update is delayed, or ""."""
    if (trial := deployment.trial) is None:
        return ""
    for replica in replicas:
        if replica.phase == Phase.RUNNING and replica.failed_check and is_new(replica, deployment):
            return f"the update waits, because a new replica has failed a health check: {replica.failed_check}"
    return f"the update has lost a new replica, and tries another: {trial.last_loss}" if trial.losses else ""
