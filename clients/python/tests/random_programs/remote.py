"""Runs the steps of a program as a driver, and checks the values."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import Any

import mobula
from mobula import exceptions
from mobula.util import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

from . import guarantees, sequential, work
from .steps import Step

_RESTARTABLE = {"max_restarts": -1, "max_task_retries": -1}
_SETTLE_S = 2


class Violation(Exception):
    """The cluster has broken a guarantee."""


class RemoteRun:
    """Has a method for each operation.

    The method returns the value of the step's output, or a list if the step has several.

    Attributes:
        outcomes: how many values were correct, and how many errors each rule has allowed.
        awaited: the id of the object for which the driver last waited.
    """

    def __init__(self, steps: list[Step], directory: Path, node_lost: Callable[[], bool]) -> None:
        self.outcomes = Counter[str]()
        self.awaited = ""
        self._directory = directory
        self._node_lost = node_lost
        self._expected = sequential.evaluate(steps)
        self._rules: dict[str, frozenset[guarantees.Rule]] = {}
        self._variables: dict[str, Any] = {}
        self._groups: dict[str, Any] = {}
        self._kept: list[Any] = []
        self._detached: list[str] = []

    def perform(self, step: Step) -> None:
        """Runs one step."""
        self._rules |= guarantees.rules_of(step, self._rules)
        if step.flag == "keep_inputs":
            self._kept += [self._variables[name] for name in step.inputs]
        result = getattr(self, f"_{step.op}")(step, *(self._variables[name] for name in step.inputs))
        if step.outputs:
            self._variables.update(zip(step.outputs, result if isinstance(result, list) else [result], strict=True))

    def values(self) -> list[str]:
        """Returns the names of the values that the program still holds."""
        return [name for name, value in self._variables.items() if isinstance(value, mobula.ObjectRef)]

    def release(self) -> None:
        """Drops all refs, kills the detached actors and removes the placement groups."""
        self._variables.clear()
        self._kept.clear()
        while self._detached:
            mobula.kill(mobula.get_actor(self._detached.pop()))
        while self._groups:
            remove_placement_group(self._groups.popitem()[1])

    def _get(self, ref: Any) -> Any:
        self.awaited = ref.hex()
        return mobula.get(ref)

    def _placement(self, step: Step) -> dict[str, Any]:
        if step.where not in self._groups:
            return work.placed(step.where)
        strategy = PlacementGroupSchedulingStrategy(self._groups[step.where], placement_group_bundle_index=step.key % 2)
        return {"num_cpus": 0, "resources": {"bundle": 0.01}, "scheduling_strategy": strategy}

    def _remote(self, function: Any, step: Step, **options: Any) -> Any:
        return work.task(function, "", **self._placement(step), **options).remote

    def _file(self, step: Step) -> str:
        return str(self._directory / step.outputs[0])

    def _name(self, variable: str) -> str:
        return f"{self._directory.name}-{variable}"

    def _actor_options(self, step: Step) -> dict[str, Any]:
        if step.flag != "detached":
            return {} if step.flag == "once" else _RESTARTABLE
        self._detached.append(self._name(step.outputs[0]))
        return {**_RESTARTABLE, "name": self._detached[-1], "lifetime": "detached", "get_if_exists": True}

    def _put(self, step: Step) -> Any:
        return mobula.put(work.combine(step.key, step.size))

    def _task(self, step: Step, *inputs: Any) -> Any:
        ref = self._remote(work.compute, step, max_retries=0 if step.flag == "once" else -1)(
            step.key, step.size, step.seconds, *inputs
        )
        if step.flag == "cancelled":
            mobula.wait([ref], timeout=step.seconds / 2, fetch_local=False)
            mobula.cancel(ref, force=step.key % 2 == 0)
        return ref

    def _split(self, step: Step, *inputs: Any) -> Any:
        return list(self._remote(work.split, step, num_returns=3)(step.key, step.size, *inputs))

    def _fail(self, step: Step) -> Any:
        return self._remote(work.fail, step)()

    def _crash(self, step: Step, *inputs: Any) -> Any:
        return self._remote(work.crash_once, step)(self._file(step), step.key, step.size, *inputs)

    def _gather(self, step: Step, *inputs: Any) -> Any:
        return self._remote(work.gather, step)(step.key, step.size, step.other, list(inputs))

    def _scatter(self, step: Step, *inputs: Any) -> Any:
        return self._remote(work.scatter, step)(step.key, step.size, step.other, list(inputs))

    def _relay(self, step: Step, *inputs: Any) -> Any:
        return self._remote(work.relay, step)(step.key, step.size, step.other, list(inputs))

    def _unpack(self, step: Step) -> Any:
        return self._get(self._variables.pop(step.target))

    def _stream(self, step: Step, *inputs: Any) -> Any:
        options = {"_generator_backpressure_num_objects": step.ahead} if step.ahead else {}
        if step.target:
            submit = self._variables[step.target].stream.options(**options).remote
        else:
            submit = self._remote(work.items, step, num_cpus=0, **options)  # Paused streams must not take all CPUs.
        return submit(step.key, step.size, step.seconds, step.count, *inputs)

    def _read(self, step: Step) -> Any:
        stream = self._variables[step.target]
        self.awaited = stream.completed().hex()
        refs = [next(stream, None) for _ in step.outputs]
        if None in refs:
            self._get(stream.completed())
            raise Violation("the stream has too few items")
        if step.flag == "last" and (extra := next(stream, None)) is not None:
            self._get(extra)
            raise Violation("the stream has too many items")
        return refs

    def _actor(self, step: Step, *inputs: Any) -> Any:
        return work.Service.options(**self._placement(step), **self._actor_options(step)).remote(
            self._file(step), step.key, *inputs
        )

    def _nested_actor(self, step: Step) -> Any:
        return self._get(
            self._remote(work.create_actor, step)(
                work.placed(step.other, **self._actor_options(step)), self._file(step), step.key
            )
        )

    def _call(self, step: Step, *inputs: Any) -> Any:
        actor = mobula.get_actor(self._name(step.target)) if step.flag == "by_name" else self._variables[step.target]
        return actor.call.remote(step.key, step.size, step.seconds, *inputs)

    def _nested_call(self, step: Step, *inputs: Any) -> Any:
        actor = self._name(step.target) if step.flag == "by_name" else self._variables[step.target]
        return self._remote(work.call_actor, step)(actor, step.key, step.size, *inputs)

    def _accumulate(self, step: Step, *inputs: Any) -> Any:
        return self._variables[step.target].accumulate.remote(step.key, step.size, *inputs)

    def _restart(self, step: Step) -> None:
        self._get(self._variables[step.target].call.remote(0, work.SMALL, 0))  # It must have started.
        mobula.kill(self._variables[step.target], no_restart=False)

    def _group(self, step: Step) -> Any:
        self._groups[step.outputs[0]] = group = placement_group([{"bundle": 1}] * 2, strategy=step.flag)
        return group

    def _drop(self, step: Step) -> None:
        del self._variables[step.target]

    def _settle(self, step: Step) -> None:
        """Gives the work some time to finish, without fetching the results.

        A later fault then destroys results instead of tasks.
        """
        refs = [self._variables[name] for name in self.values()]
        if refs:
            mobula.wait(refs, num_returns=len(refs), timeout=_SETTLE_S, fetch_local=False)

    def _check(self, step: Step) -> None:
        try:
            value = self._get(self._variables[step.target])
        except exceptions.RayError as error:
            rule = guarantees.excuse(error, self._rules[step.target], self._node_lost())
            if rule is None:
                raise Violation(f"no rule allows {type(error).__name__} for {step.target}: {error}") from None
            self.outcomes[rule.reason] += 1
            return
        if value != self._expected[step.target]:
            raise Violation(
                f"{step.target} differs from the sequential run: {value!r:.80}, "
                f"expected {self._expected[step.target]!r:.80}"
            )
        self.outcomes["correct"] += 1
