"""The errors that the documentation allows in place of a value. Every other error is a failure of the test.

A node counts as lost if it was killed, paused beyond its lease, stopped before its drain had finished, or cut off for
more than a moment. So does a node whose power was cut, or whose cable was pulled for longer than its lease.
Delay, a short outage, a quick restart of the server, a short pause, a short partition and a complete drain allow no
error.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from mobula import exceptions

from .steps import INLINE_MAX, Step
from .work import IntendedError


@dataclass(frozen=True, slots=True)
class Rule:
    """A reason for which a value may be an error."""

    reason: str
    errors: tuple[type[BaseException], ...]
    needs_loss: bool = True


# docs/python/errors.md and docs/python/tasks.md
RAISES = Rule("the task raises", (IntendedError,), needs_loss=False)
CANCELLED = Rule("the task was cancelled", (exceptions.TaskCancelledError,), needs_loss=False)
# docs/reference/guarantees.md, "When something is lost"
NO_RETRIES = Rule(
    "the task has no retries", (exceptions.NodeDiedError, exceptions.WorkerCrashedError, exceptions.ObjectLostError)
)
NO_RESTARTS = Rule("the actor has no restarts", (exceptions.ActorDiedError, exceptions.ObjectLostError))
# docs/reference/guarantees.md, "What a lost node has owned"
LARGE_PUT = Rule("a large put is lost with its owner", (exceptions.ObjectLostError,))
FREED_ARGUMENT = Rule("a task whose argument was freed is lost with its owner", (exceptions.ObjectLostError,))


def rules_of(step: Step, known: Mapping[str, frozenset[Rule]]) -> dict[str, frozenset[Rule]]:
    """Returns the rules for each output of a step.

    An output inherits the rules of the step's inputs and of its target.
    """
    inherited = frozenset[Rule]().union(*(known.get(name, ()) for name in (step.target, *step.inputs)))
    rules = dict.fromkeys(step.outputs, inherited)
    for name in step.outputs:
        if step.op == "fail":
            rules[name] |= {RAISES}
        elif step.op == "task" and step.flag == "cancelled":
            rules[name] |= {CANCELLED}
        elif step.op == "task" and step.flag == "once":
            rules[name] |= {NO_RETRIES}
        elif step.op == "actor" and step.flag == "once":
            rules[name] |= {NO_RESTARTS}
        elif step.op in ("scatter", "relay"):
            rules[name] |= {FREED_ARGUMENT} if step.inputs and step.flag != "keep_inputs" else set()
        elif step.op == "unpack" and name == step.outputs[-1] and step.size > INLINE_MAX:
            rules[name] |= {LARGE_PUT}
    return rules


def excuse(error: BaseException, rules: Iterable[Rule], node_lost: bool) -> Rule | None:
    """Returns a rule that allows an error, or None.

    A task that gets a failed ref itself raises an error with that cause.
    """
    while isinstance(error, exceptions.RayTaskError) and isinstance(error.cause, BaseException):
        error = error.cause
    return next((rule for rule in rules if isinstance(error, rule.errors) and (node_lost or not rule.needs_loss)), None)
