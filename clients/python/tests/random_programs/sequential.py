"""Computes the values of a program in this process, without Mobula."""

from __future__ import annotations

from typing import Any

from . import work
from .steps import Step


def evaluate(steps: list[Step]) -> dict[str, Any]:
    """Returns the value of each variable.

    It is None if the variable is the result of a task that raises, or depends on such a result.
    """
    variables: dict[str, Any] = {}
    for step in steps:
        inputs = [variables[name] for name in step.inputs]
        if step.outputs:
            results = (
                [None] * len(step.outputs) if None in inputs else _results(step, variables.get(step.target), inputs)
            )
            variables.update(zip(step.outputs, results, strict=True))
    return variables


def _results(step: Step, target: Any, inputs: list[bytes]) -> list[Any]:
    key = step.key
    size = step.size
    match step.op:
        case "put" | "task" | "crash":
            return [work.combine(key, size, *inputs)]
        case "split":
            return list(work.split(key, size, *inputs))
        case "gather":
            return [work.combine(key, size, work.combine(key, size, *inputs), *inputs)]
        case "scatter" | "relay":
            first = work.combine(key, size, *inputs)
            return [[first, work.combine(key, size, first), work.combine(key, work.SMALL), work.combine(key + 1, size)]]
        case "unpack":
            return list(target)
        case "stream":
            return [(target.stream if target else work.items)(key, size, 0, step.count, *inputs)]
        case "read":
            return [next(target) for _ in step.outputs]
        case "actor" | "nested_actor":
            return [work.State(key, *inputs)]
        case "call" | "nested_call":
            return [target.call(key, size, 0, *inputs)]
        case "accumulate":
            return [target.accumulate(key, size, *inputs)]
        case "fail" | "group":
            return [None]
    raise ValueError(f"unknown operation {step.op}")
