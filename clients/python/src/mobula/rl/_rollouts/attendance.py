"""Calls runners without waiting for those that do not answer.

A busy runner and a silent one both leave a call unanswered. So a runner with an unfinished call is also sent probes,
which another thread of its actor answers.

Invariants:

* The result of a call that was given up is never returned, so no sample passes for one of newer weights.
* A runner gets no further call until the calls that were given up have finished. It has at most one unanswered probe.
* A call is given up only when the caller continues without it. If all runners are silent, the first to return is used.
"""

from __future__ import annotations

import logging
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent import futures
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any, TypeAlias, TypeVar

import mobula
from mobula.exceptions import ActorDiedError, RayActorError, RayTaskError
from mobula.rl._rollouts.actor import PROBES, Handle

T = TypeVar("T")
Send: TypeAlias = Callable[[Handle, int], mobula.ObjectRef[T]]
"""Starts a call at an actor. The number is that of the actor or of a share of the work."""

SILENCE_S = 2.0  # limits.md: runnerSilence
_PROBE_AFTER_S = SILENCE_S / 4
_POLL_S = 0.1

_logger = logging.getLogger("mobula.rl")


@dataclass(slots=True, eq=False)
class _Runner:
    """What is known about one runner. Times are those of ``time.monotonic``."""

    number: int
    actor: Handle
    heard_at: float = 0.0  # when it last answered, or got work after a pause
    probe: Future[None] | None = None
    probed_at: float = 0.0
    late: list[Future[Any]] = field(default_factory=list)  # the unfinished calls that were given up
    death: BaseException | None = None  # why it will never answer again

    def refresh(self) -> None:
        """Notes the answers that have arrived."""
        self.late = [call for call in self.late if not call.done()]
        if self.probe is not None and self.probe.done():
            self.note(self.probe.exception())
            self.probe = None

    def note(self, error: BaseException | None) -> None:
        """Records that a call or a probe has ended."""
        self.heard_at = time.monotonic()
        if isinstance(error, ActorDiedError) and _is_lost(error):
            self.death = error

    def watch(self) -> None:
        """Sends a probe if the runner has been quiet for a while."""
        if self.probe is None and time.monotonic() - self.heard_at >= _PROBE_AFTER_S:
            self.probe, self.probed_at = (
                self.actor.probe.options(concurrency_group=PROBES).remote().future(),
                time.monotonic(),
            )

    @property
    def is_silent(self) -> bool:
        return self.probe is not None and time.monotonic() - self.probed_at >= SILENCE_S - _PROBE_AFTER_S

    @property
    def is_present(self) -> bool:
        return not (self.death or self.late or self.is_silent)


@dataclass(slots=True, eq=False)
class _Call:
    runner: _Runner
    key: int
    result: Future[Any]  # Unlike a ref, it is done only when the value has reached this node.
    began: float


def _is_lost(error: BaseException | None) -> bool:
    """Reports whether an error says that the runner has died, and does not come from the runner's own code."""
    return isinstance(error, RayActorError) and not isinstance(error, RayTaskError)


class Attendance:
    """The actors of a group, and which of them answer.

    If no call starts or ends for ``timeout_s()`` seconds, the methods that wait raise the result of ``timed_out()``. If
    every runner dies, they raise the error of the last one. An exception of a runner's own code is raised at once.

    Attributes:
        left_out: the numbers of the runners without which a call has returned. The reader clears it.
    """

    def __init__(
        self, actors: Sequence[Handle], timeout_s: Callable[[], float | None], timed_out: Callable[[], Exception]
    ) -> None:
        self.left_out: set[int] = set()
        self._runners = [_Runner(number, actor) for number, actor in enumerate(actors)]
        self._timeout_s = timeout_s
        self._timed_out = timed_out
        self._continuing: list[_Call] = []  # the calls of first()

    def present(self) -> list[Handle]:
        """Returns the actors that can get work."""
        return [runner.actor for runner in self._idle([])]

    def each(self, send: Send[T], *, at_least_one: bool = True) -> dict[int, T]:
        """Calls each present runner once, and returns the results of those that answer, by their numbers.

        Without ``at_least_one``, it leaves out the runners that have a call of ``first``, and may return nothing.
        """
        results: dict[int, T] = {}
        wait = self._new_wait([])
        called = set() if at_least_one else {call.runner for call in self._continuing}
        try:
            while True:
                for runner in () if results else self._idle([]):
                    if runner not in called:
                        called.add(runner)
                        wait.start(runner, runner.number, send)
                if (results or not at_least_one) and not wait.is_promising():
                    break
                if (call := wait.next()) is not None:
                    results[call.key] = call.result.result()
        finally:
            self._give_up(wait)
        self.left_out.update(runner.number for runner in self._runners if at_least_one and runner.number not in results)
        return dict(sorted(results.items()))

    def spread(self, send: Send[T], count: int, fallback: Callable[[int], T] | None = None) -> list[T]:
        """Returns the results of ``count`` shares of work. The share of a silent runner goes to another runner.

        While all runners are silent, ``fallback`` computes the shares in this process.
        """
        results: dict[int, T] = {}
        wait = self._new_wait([])
        try:
            while len(results) < count:
                covered = results.keys() | {call.key for call in wait.calls if wait.expects(call)}
                shares = deque(share for share in range(count) if share not in covered)
                for runner in self._idle(wait.calls):
                    if shares and runner not in wait.failed:
                        wait.start(runner, shares.popleft(), send)
                if shares and fallback is not None and all(runner.is_silent for runner in self._runners):
                    results[shares[0]] = fallback(shares[0])
                elif (call := wait.next()) is not None:
                    results.setdefault(call.key, call.result.result())
        finally:
            self._give_up(wait, all_calls=len(results) == count)
        self._note_absent(wait)
        return [results[share] for share in range(count)]

    def first(self, send: Send[T]) -> T:
        """Starts every idle runner, and returns the first result. The runners that answer continue their calls."""
        wait = self._new_wait(self._continuing)
        try:
            while True:
                for runner in self._idle(wait.calls):
                    if runner not in wait.failed:
                        wait.start(runner, runner.number, send)
                if (call := wait.next()) is not None:
                    result: T = call.result.result()
                    return result
        finally:
            self._give_up(wait)
            self._note_absent(wait)

    def abandon(self) -> None:
        """Drops the results that ``first`` has not returned yet."""
        self._continuing.clear()

    def _new_wait(self, calls: list[_Call]) -> _Wait:
        return _Wait(self._runners, calls, self._timeout_s() or math.inf, self._timed_out)

    def _idle(self, calls: Sequence[_Call]) -> list[_Runner]:
        busy = {call.runner for call in calls}
        for runner in self._runners:
            runner.refresh()
        return [runner for runner in self._runners if runner.is_present and runner not in busy]

    def _give_up(self, wait: _Wait, *, all_calls: bool = False) -> None:
        for call in [call for call in wait.calls if all_calls or not wait.expects(call)]:
            wait.calls.remove(call)
            call.runner.late.append(call.result)
            _logger.warning("runner %d is left out until it has answered", call.runner.number + 1)

    def _note_absent(self, wait: _Wait) -> None:
        self.left_out.update(
            runner.number for runner in self._runners if not runner.is_present or runner in wait.failed
        )


class _Wait:
    """The unfinished calls that one method of `Attendance` waits for.

    Attributes:
        failed: the runners whose call has failed because their process has died.
    """

    def __init__(
        self, runners: Sequence[_Runner], calls: list[_Call], timeout_s: float, timed_out: Callable[[], Exception]
    ) -> None:
        self.calls = calls
        self.failed: set[_Runner] = set()
        self._runners = runners
        self._timeout_s = timeout_s
        self._timed_out = timed_out
        self._active_at = time.monotonic()
        self._error: BaseException | None = None

    def start(self, runner: _Runner, key: int, send: Send[Any]) -> None:
        """Starts a call."""
        self._active_at = runner.heard_at = time.monotonic()
        self.calls.append(_Call(runner, key, send(runner.actor, key).future(), self._active_at))

    def expects(self, call: _Call) -> bool:
        """Reports whether a call is worth waiting for."""
        is_overdue = time.monotonic() - call.began >= self._timeout_s
        return call.result.done() or not (call.runner.is_silent or is_overdue)

    def is_promising(self) -> bool:
        """Reports whether any call is worth waiting for."""
        return any(map(self.expects, self.calls))

    def next(self) -> _Call | None:
        """Waits briefly. Returns a call that has ended with a result or with an exception of the runner's code."""
        if not self.calls and all(runner.death or runner in self.failed for runner in self._runners):
            raise self._error or next(runner.death for runner in self._runners if runner.death)
        if time.monotonic() - self._active_at >= self._timeout_s + _POLL_S and not self.is_promising():
            raise self._timed_out()
        if self.calls:
            futures.wait([call.result for call in self.calls], _POLL_S, futures.FIRST_COMPLETED)
        else:
            time.sleep(_POLL_S)
        for call in self.calls:
            call.runner.refresh()
            if not call.result.done():
                call.runner.watch()
        ended = next((call for call in self.calls if call.result.done()), None)
        if ended is None:
            return None
        self.calls.remove(ended)
        ended.runner.note(error := ended.result.exception())
        self._active_at = time.monotonic()
        if not _is_lost(error):
            return ended
        self.failed.add(ended.runner)
        self._error = error
        return None
