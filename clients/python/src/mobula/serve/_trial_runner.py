"""Watches the replicas that an update holds, until one has shown that it works. `_trial` has the rules."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import time
from collections.abc import Callable, Coroutine, Mapping
from typing import Any

from mobula import ActorHandle
from mobula.exceptions import RayError, RayTaskError
from mobula.serve import _activity, _trial
from mobula.serve._applications import gets_requests, identify, options_of
from mobula.serve._controller_state import Deployment, Phase, Replica, State, Trial
from mobula.serve._failures import describe, is_fault_of_node
from mobula.serve._trial import TRIAL_S

_WATCHED_MAX = 4
"""How many replicas of a deployment are watched at a time."""
_OTHERS_MAX = 6
"""How many replicas of the deployment, and how many of others, are asked whether the application has requests."""
_POLL_S = 0.05
_CHECK_EVERY_S = 0.25
_RECHECK_S = 60
"""The pause after a failed health check, if the periodic checks are even rarer."""
_QUIET_S = 0.5
"""If no replica has had a request for this long, the trial does not wait for one."""
_FIRST_REQUEST_MAX_S = 5  # limits.md: serveTrialRequest
"""How long the trial waits for the end of a replica's first request, or for its blocked event loop."""


def has_served(own: _activity.Activity | None, others_busy: bool, elapsed_s: float) -> bool:
    """Reports whether a replica has been tried with requests as far as is possible.

    ``own`` is None while the replica does not answer. ``elapsed_s`` is the time since it could get requests.
    """
    if own is None:
        return elapsed_s >= _FIRST_REQUEST_MAX_S
    finished = sum(age_s < elapsed_s for age_s in own.finished_s)
    if own.unanswered and not finished:
        return elapsed_s >= _FIRST_REQUEST_MAX_S
    return finished >= _activity.FINISHED_KEPT or elapsed_s >= TRIAL_S or not (others_busy or _is_busy(own))


def _is_busy(activity: _activity.Activity | None) -> bool:
    return activity is None or activity.unanswered > 0 or any(age_s < _QUIET_S for age_s in activity.finished_s)


class TrialRunner:
    """Runs a task for some of the replicas that are held."""

    def __init__(
        self,
        state: State,
        actors: Mapping[str, ActorHandle[Any]],
        changed: Callable[[], None],
        published: Callable[[], Coroutine[Any, Any, None]],
    ) -> None:
        self._state = state
        self._actors = actors  # of the running replicas, by id
        self._changed = changed
        self._published = published  # returns when the proxies know the running replicas
        self._tasks: dict[tuple[str, Trial, int], asyncio.Task[None]] = {}  # by replica, trial and attempt
        self._judging: set[asyncio.Task[None]] = set()

    def act(self) -> None:
        """Starts and cancels tasks as the state asks."""
        before, self._tasks = self._tasks, {}
        for key, deployment in self._state.deployments.items():
            if (trial := deployment.trial) is None or trial.unjudged:
                continue
            held = [r for r in self._state.replicas_of(key) if self._needs_watching(r, deployment)]
            for replica in sorted(held, key=lambda r: not r.failed_check)[:_WATCHED_MAX]:
                at = (replica.id, trial, trial.attempt)
                if (task := before.pop(at, None)) is not None and not task.done():
                    self._tasks[at] = task
                elif replica.configured == identify(options_of(self._state, replica)):
                    work = self._watch(replica, deployment, trial)
                    self._tasks[at] = asyncio.create_task(work, context=contextvars.Context())
        for task in before.values():
            task.cancel()

    def note_loss(self, replica: Replica, deployment: Deployment, reason: str) -> None:
        """Counts a replica that has died or was unhealthy against the update, unless its node is the cause."""
        if (trial := deployment.trial) is not None and _trial.is_new(replica, deployment):
            trial.unjudged += 1
            task = asyncio.create_task(self._judge(replica, deployment, trial, reason))
            self._judging.add(task)
            task.add_done_callback(self._judging.discard)

    async def _judge(self, replica: Replica, deployment: Deployment, trial: Trial, reason: str) -> None:
        lived_s = time.monotonic() - replica.changed_at
        try:
            if not await is_fault_of_node(replica.node) and deployment.trial is trial:
                _trial.note_loss(deployment, self._state.replicas_of(replica.key), reason, lived_s)
        finally:
            trial.unjudged -= 1
            self._changed()

    def _needs_watching(self, replica: Replica, deployment: Deployment) -> bool:
        return replica.phase == Phase.RUNNING and replica.id in self._actors and _trial.is_held(replica, deployment)

    async def _watch(self, replica: Replica, deployment: Deployment, trial: Trial) -> None:
        attempt = trial.attempt
        try:
            async with asyncio.TaskGroup() as parts:
                parts.create_task(self._pass_checks(replica, deployment, max(TRIAL_S, trial.least_s)))
                parts.create_task(self._serve(replica, deployment))
                await asyncio.sleep(trial.least_s)
        except* (RayError, KeyError):  # The replica set reports the death.
            await asyncio.sleep(_CHECK_EVERY_S)
        else:
            if trial.attempt == attempt and not replica.failed_check and replica.id not in trial.trusted:
                trial.passed = True
        self._changed()

    def _actor(self, replica: Replica) -> ActorHandle[Any]:
        return self._actors[replica.id]

    async def _pass_checks(self, replica: Replica, deployment: Deployment, length_s: float) -> None:
        """Returns when the replica has passed all health checks for a time, or a later check after a failed one.

        These checks only hold the update. A correct check may fail if it is called this often, so the first failure
        slows them down. The periodic checks decide whether the replica is replaced.
        """
        config = deployment.spec.config
        due = replica.changed_at + length_s
        is_last = False
        while replica.checks_health and not (is_last or replica.failed_check):
            await asyncio.sleep(max(0, min(_CHECK_EVERY_S, due - time.monotonic())))
            is_last = time.monotonic() >= due
            await self._check(replica, config.health_check_timeout_s)
        checked_at = time.monotonic()
        while replica.failed_check:
            await asyncio.sleep(_POLL_S)
            if _RECHECK_S < min(time.monotonic() - checked_at, config.health_check_period_s):
                await self._check(replica, config.health_check_timeout_s)
                checked_at = time.monotonic()

    async def _check(self, replica: Replica, timeout_s: float) -> None:
        try:
            async with asyncio.timeout(timeout_s):
                await self._actor(replica).check_health.remote(0)
        except (RayTaskError, TimeoutError) as e:
            replica.note_check(describe(e) or f"check_health took more than {timeout_s:g} s", e)
            self._changed()
        else:
            replica.note_check("")

    async def _serve(self, replica: Replica, deployment: Deployment) -> None:
        """Returns when `has_served` is true."""
        if not gets_requests(self._state, deployment):
            return
        began = time.monotonic()
        await self._published()
        asked: dict[str, asyncio.Task[_activity.Activity | None]] = {}  # by replica
        try:
            while True:
                await asyncio.sleep(_POLL_S)
                for each in (replica, *self._others(replica, deployment)):
                    if each.id not in asked:
                        asked[each.id] = asyncio.create_task(self._ask(each))
                await asyncio.wait(asked.values(), timeout=_POLL_S)
                answers = {key: task.result() if task.done() else None for key, task in asked.items()}
                asked = {key: task for key, task in asked.items() if not task.done()}
                own = answers.pop(replica.id)
                if has_served(own, any(map(_is_busy, answers.values())), time.monotonic() - began):
                    return
        finally:
            for task in asked.values():
                task.cancel()

    def _others(self, replica: Replica, deployment: Deployment) -> list[Replica]:
        """Returns running replicas of the same deployment, and of the application's other deployments."""
        running = [r for r in self._state.replicas.values() if r.id in self._actors and r is not replica]
        siblings = {key for key, other in self._state.deployments.items() if other.spec.app == deployment.spec.app}
        same = [r for r in running if r.key == replica.key]
        return same[:_OTHERS_MAX] + [r for r in running if r.key != replica.key and r.key in siblings][:_OTHERS_MAX]

    async def _ask(self, replica: Replica) -> _activity.Activity | None:
        with contextlib.suppress(RayError, KeyError):
            return await _activity.ask(self._actor(replica))
        return None
