"""The runners of an algorithm."""

from __future__ import annotations

import contextlib
import copy
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, TypeVar

import numpy as np

import mobula
from mobula._library_api.capacity import Capacity, Machine, available_resources_per_node, total
from mobula._library_api.node_demand import Need, NodeDemand
from mobula._library_api.runtime import needs_init
from mobula.air import PlacementGroupFactory
from mobula.exceptions import RayError
from mobula.rl._config import AlgorithmConfig
from mobula.rl._models.policy import Policy
from mobula.rl._rollouts.actor import PROBES, Handle, RunnerActor, TreeCall, Update
from mobula.rl._rollouts.attendance import Attendance
from mobula.rl._rollouts.runner import EnvRunner, make_envs
from mobula.rl._rollouts.vector import VectorEnv
from mobula.rl._scopes import ChangeTracker
from mobula.rl._settings import attribute_or_advice
from mobula.rl._types import Env, EnvCreator, PolicyID, Settings, State

S = TypeVar("S")
T = TypeVar("T")

_RETRIES = 3
"""How often one call is repeated when the process of its runner dies."""
_CLOSE_S = 5.0
"""How long runners have to close their environments."""
_GENERATORS_S = 30.0
"""How long a checkpoint waits for the states of the runners' generators."""


def runner_resources(config: AlgorithmConfig) -> dict[str, float]:
    """Returns the resources of one runner."""
    return {
        "CPU": config.num_cpus_per_env_runner,
        "GPU": config.num_gpus_per_env_runner,
        **config.custom_resources_per_env_runner,
    }


class EnvRunnerGroup:
    """The env runners: actors, or one runner in this process. They always sample with the algorithm's current weights.

    Actors start when they are first needed, so an algorithm that was restored only to compute actions holds no
    resources.
    """

    def __init__(
        self,
        config: AlgorithmConfig,
        creator: EnvCreator,
        policies: Mapping[PolicyID, Policy],
        rng: np.random.Generator,
        envs: VectorEnv | None = None,
    ) -> None:
        self.config = config
        self._creator = creator
        self._policies = policies
        self._rng = rng
        self.size = max(1, config.num_env_runners)
        self._local = None if envs is None else EnvRunner(config, envs, policies, 0, rng)
        self._actors: list[Handle] = []
        self._attendance: Attendance | None = None  # only with ignore_env_runner_failures
        self._running: dict[mobula.ObjectRef[Any], Handle] = {}  # the calls of first()
        self._tracker = ChangeTracker(config)
        self._changed: dict[str, tuple[int, object]] = {}  # see Update.settings
        self._restored: list[State | None] = []  # the states of generators that the runners have not received yet

    if not TYPE_CHECKING:
        __getattr__ = attribute_or_advice

    @property
    def present(self) -> int:
        """The number of runners among which work is divided. It does not count those that are left out."""
        return self.size if self._attendance is None else max(1, len(self._attendance.present()))

    def take_left_out(self) -> int:
        """Returns how many runners were left out of a call since the last time that this was asked."""
        if self._attendance is None:
            return 0
        numbers, self._attendance.left_out = self._attendance.left_out, set()
        return len(numbers)

    def reconfigure(self, changes: Settings) -> None:
        """Sends these settings to the runners with the next call, together with the program's changes to ``config``."""
        for name, value in self._tracker.take(self.config.update_from_dict(changes)).items():
            self._changed[name] = self._changed.get(name, (0,))[0] + 1, value

    def get_generators(self) -> State:
        """Returns the states of the runners' generators. A runner that is busy, lost or not started has None."""
        runners: list[State | None] = list(self._restored)
        if not runners and not self.config.num_env_runners and self._local is not None:
            runners = [self._local.get_generators()]
        elif not runners and self._attendance is not None and mobula.is_initialized():
            with contextlib.suppress(RayError):
                states = self._attendance.each(lambda actor, _: actor.get_generators.remote(), at_least_one=False)
                runners = [states.get(number) for number in range(self.size)]
        elif not runners and self._actors and mobula.is_initialized():
            with contextlib.suppress(RayError):  # a checkpoint matters most when runners fail
                refs = [
                    None if actor in self._running.values() else actor.get_generators.remote() for actor in self._actors
                ]
                asked = [ref for ref in refs if ref is not None]
                ready = mobula.wait(asked, num_returns=len(asked), timeout=_GENERATORS_S)[0] if asked else []
                runners = [mobula.get(ref) if ref is not None and ref in ready else None for ref in refs]
        return {"rng": self._rng.bit_generator.state, "runners": runners}

    def set_generators(self, state: State) -> None:
        """Makes the runners continue from these states at their next call, unless the number of runners has changed."""
        self._rng.bit_generator.state = state["rng"]
        self._restored = list(state["runners"]) if len(state["runners"]) == self.size else []

    def each(self, work: Callable[[EnvRunner, S], T], shares: Sequence[S]) -> list[T]:
        """Returns ``work(runner, share)`` of all runners that are not left out, with one share for each."""
        if not self.config.num_env_runners:
            return [work(self.local_env_runner, shares[0])]
        actors = self._prepared()
        update = mobula.put(self._update())
        if self._attendance is not None:
            return list(self._attendance.each(lambda actor, at: actor.call.remote(update, work, shares[at])).values())
        return self._results(
            [actor.call.remote(update, work, share) for actor, share in zip(actors, shares, strict=True)]
        )

    def spread(self, work: Callable[[EnvRunner, S], T], shares: Sequence[S]) -> list[T]:
        """Returns ``work(runner, share)`` of all shares, of which there is one for each runner that is ``present``.

        If a runner is left out, another one takes its share. If all runners of an evaluation are silent, this process
        takes the shares, unless they need more than CPUs.
        """
        if not (self.config.num_env_runners and self.config.ignore_env_runner_failures):
            return self.each(work, shares)
        self._prepared()
        assert self._attendance is not None
        update = mobula.put(self._update())
        needs = {name for name, amount in runner_resources(self.config).items() if amount}
        return self._attendance.spread(
            lambda actor, at: actor.call.remote(update, work, shares[at]),
            len(shares),
            (lambda at: work(self.local_env_runner, shares[at]))
            if self.config.in_evaluation and needs <= {"CPU"}
            else None,
        )

    def first(self, work: Callable[[EnvRunner, S], T], argument: S) -> T:
        """Starts every idle runner, and returns the first result.

        The other runners continue, and later calls return their results.
        """
        if not self.config.num_env_runners:
            return work(self.local_env_runner, argument)
        actors = self._prepared()
        if self._attendance is not None:
            answer: T = self._attendance.first(lambda actor, _: actor.call.remote(self._update(), work, argument))
            return answer
        for actor in set(actors).difference(self._running.values()):
            self._running[actor.call.remote(self._update(), work, argument)] = actor
        (ready,), _ = self._wait(list(self._running))
        del self._running[ready]
        result: T = mobula.get(ready)
        return result

    def tree(
        self, work: Callable[[EnvRunner, S], T], shares: Sequence[S], combine: Callable[[list[T]], T], fan_out: int
    ) -> T:
        """Like ``spread``, but merges the results with ``combine`` in a tree.

        In that tree, no process calls more than ``fan_out`` runners. If runners may be left out, there is no tree,
        because a silent runner would hide those below it.
        """
        if not self.config.num_env_runners:
            return work(self.local_env_runner, shares[0])
        if self.config.ignore_env_runner_failures:
            return combine(self.spread(work, shares))
        assigned = list(zip(self._prepared(), shares, strict=True))
        return combine(self._results(TreeCall(work, combine, fan_out, mobula.put(self._update())).send(assigned)))

    def abandon(self) -> None:
        """Drops the results that ``first`` has not returned yet."""
        self._running.clear()
        if self._attendance is not None:
            self._attendance.abandon()

    @property
    def local_env_runner(self) -> EnvRunner:
        """The runner in this process. It samples only if there are no other runners."""
        if self._local is None:
            envs = make_envs(self.config, self._creator, 0, self.config.num_envs_per_env_runner)
            self._local = EnvRunner(self.config, envs, self._policies, 0, self._rng)
        if self._restored and not self.config.num_env_runners:
            self._local.set_generators(self._restored.pop())
        return self._local

    def local_worker(self) -> EnvRunner:
        """Returns ``local_env_runner``."""
        return self.local_env_runner

    def foreach_env_runner(self, func: Callable[[EnvRunner], T], *, local_env_runner: bool = True) -> list[T]:
        """Returns the result of a function for each runner, the local one first.

        The function may change ``runner.config``, but a runner loses that change when it restarts. With
        ``ignore_env_runner_failures``, a runner that is left out gives no result.
        """
        local = [func(self.local_env_runner)] if local_env_runner else []
        self.reconfigure({})  # the function may have changed the local runner's settings, which are those of the group
        return local + (
            self.each(lambda runner, _: func(runner), range(self.size)) if self.config.num_env_runners else []
        )

    foreach_worker = foreach_env_runner

    def foreach_env(self, func: Callable[[Env], T]) -> list[list[T]]:
        """Returns the result of a function for each environment of each runner."""
        return self.foreach_env_runner(lambda runner: runner.foreach_env(func))

    def num_remote_env_runners(self) -> int:
        """Returns the number of runners in actors."""
        return self.config.num_env_runners

    num_remote_workers = num_remote_env_runners

    def sync_weights(self, *which: object, **how: object) -> None:
        """Does nothing, because the weights are sent with every call."""

    def stop(self) -> None:
        """Closes the environments and stops the actors."""
        self._end_actors(_CLOSE_S)
        local, self._local = self._local, None
        if local is not None:
            local.env.close()

    def _update(self) -> Update:
        return Update({name: policy.snapshot() for name, policy in self._policies.items()}, self._changed)

    def _prepared(self) -> list[Handle]:
        actors = self._started()
        states, self._restored = self._restored, []
        if states:
            self.each(EnvRunner.set_generators, states)
        return actors

    def _started(self) -> list[Handle]:
        if self._actors:
            return self._actors
        config = self.config
        check_room([config])
        _await_nodes(runner_resources(config), self.size)
        restarts = config.max_num_env_runner_restarts if config.restart_failed_env_runners else 0
        leaves_out = config.ignore_env_runner_failures
        remote: Any = mobula.remote(concurrency_groups={PROBES: 1}) if leaves_out else mobula.remote
        actors = remote(RunnerActor).options(
            num_cpus=config.num_cpus_per_env_runner,
            num_gpus=config.num_gpus_per_env_runner,
            resources=dict(config.custom_resources_per_env_runner),
            max_restarts=restarts,
            max_task_retries=min(restarts, _RETRIES),
        )
        blueprints = {name: policy.blueprint for name, policy in self._policies.items()}
        # The algorithm's random numbers must not depend on the number of runners.
        seeds = copy.deepcopy(self._rng).integers(1 << 63, size=self.size).tolist()
        self._actors = [
            actors.remote(config, self._creator, blueprints, index, seed) for index, seed in enumerate(seeds, start=1)
        ]
        patience = config.env_runner_health_probe_timeout_s
        needed = 1 if leaves_out else self.size
        ready, late = mobula.wait(
            [actor.ready.remote() for actor in self._actors], num_returns=needed, timeout=patience
        )
        if len(ready) < needed:
            self._end_actors(0)
            raise TimeoutError(
                f"{len(late)} of {self.size} runners did not get {runner_resources(config)} in {patience:g} s "
                "(env_runner_health_probe_timeout_s): "
                "stop() the algorithms that are no longer trained, or lower num_env_runners"
            )
        if leaves_out:
            self._attendance = Attendance(self._actors, lambda: config.sample_timeout_s, self._timed_out)
        return self._actors

    def _results(self, refs: list[mobula.ObjectRef[T]]) -> list[T]:
        """Returns the values of refs, or raises the first error without waiting for the others."""
        values = {}
        pending = refs
        while pending:
            (ready,), pending = self._wait(pending)
            values[ready] = mobula.get(ready)
        return [values[ref] for ref in refs]

    def _wait(self, refs: list[mobula.ObjectRef[T]]) -> tuple[list[mobula.ObjectRef[T]], list[mobula.ObjectRef[T]]]:
        ready, pending = mobula.wait(refs, timeout=self.config.sample_timeout_s)
        if not ready:
            raise self._timed_out()
        return ready, pending

    def _timed_out(self) -> TimeoutError:
        """Stops the actors, and returns the error for calls that have taken too long."""
        self._end_actors(0)
        return TimeoutError(
            f"no runner has answered for {self.config.sample_timeout_s:g} s: the environment hangs, "
            "or sample_timeout_s is too low"
        )

    def _end_actors(self, grace_s: float) -> None:
        actors, self._actors = self._actors, []
        self.abandon()
        attendance, self._attendance = self._attendance, None
        present = actors if attendance is None else attendance.present()
        if actors and mobula.is_initialized():
            with contextlib.suppress(RayError):  # The actors have stopped with an earlier session.
                if present:
                    mobula.wait([actor.close.remote() for actor in present], num_returns=len(present), timeout=grace_s)
                for actor in actors:
                    mobula.kill(actor)


def _trial_resources() -> dict[str, float] | None:
    """Returns the resources of the placement group that runners would be in, if there is one."""
    group = mobula.util.get_current_placement_group()
    if group is not None and mobula.get_runtime_context().should_capture_child_tasks_in_placement_group:
        return PlacementGroupFactory(group.bundle_specs).required_resources
    return None


def _await_nodes(each: Mapping[str, float], count: int) -> None:
    """Waits while some runners lack resources that the autoscaler can add."""

    def must_wait(capacity: Capacity) -> bool:
        addable = sum(node.room(each) for node in capacity.addable)
        return (
            addable > 0
            and 0 < count - sum(Machine(free).room(each) for free in available_resources_per_node().values()) <= addable
        )

    if any(each.values()) and _trial_resources() is None:
        NodeDemand("rl").wait([Need([each], count)], must_wait)


def check_room(configs: Sequence[AlgorithmConfig]) -> None:
    """Raises ValueError if the runners of these configurations need more than the cluster can have.

    It also does so if they need more than their placement group has.
    """
    runners = [runner_resources(config) for config in configs for _ in range(config.num_env_runners)]
    if not runners:
        return
    if needs_init():
        mobula.init(ignore_reinit_error=True)
    place = "this trial"
    room = _trial_resources()
    if room is None:
        capacity = Capacity.read()
        place = f"the cluster{capacity.at_most}"
        room = total(capacity.possible)
    for name, needed in PlacementGroupFactory(runners).required_resources.items():
        if round(needed, 4) > room.get(name, 0):
            raise ValueError(
                f"{len(runners)} runners need {needed:g} {name}, and {place} has {room.get(name, 0):g}: "
                "lower num_env_runners or "
                "evaluation_num_env_runners (0 samples in this process), or the resources of each runner, "
                "such as num_cpus_per_env_runner"
            )
