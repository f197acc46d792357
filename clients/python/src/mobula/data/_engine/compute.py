"""Where the steps of a stage run: in tasks or in a pool of actors, and with which resources."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Literal, TypedDict

from mobula._library_api.calls import check_actor, check_method_call, check_task, is_only_of_calls
from mobula._library_api.ray_options import ray_keywords
from mobula.data._arguments import check_count, check_known
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy, PlacementGroupSchedulingStrategy

if TYPE_CHECKING:
    from mobula.util.scheduling_strategies import SchedulingStrategyT


@dataclass(frozen=True, slots=True)
class TaskPoolStrategy:
    """Run in tasks, at most ``size`` at a time."""

    size: int | None = None

    def __post_init__(self) -> None:
        check_count("the number of tasks", self.size)


# In Ray, these hints limit the buffers. Mobula limits them with the run's memory budget.
@ray_keywords(hints="max_input_bytes_per_actor max_num_output_bytes_per_actor max_num_outputs_per_actor")
class ActorPoolStrategy:
    """Run in ``size`` actors, or in a pool that grows while all of its actors are busy.

    The pool grows from ``initial_size`` or ``min_size`` to ``max_size``.

    With ``enable_true_multi_threading``, each actor makes up to ``max_concurrent_calls_per_actor`` calls at a time.
    Otherwise it makes one.
    """

    def __init__(
        self,
        min_size: int | None = None,
        max_size: int | None = None,
        *,
        size: int | None = None,
        initial_size: int | None = None,
        max_tasks_in_flight_per_actor: int | None = None,
        max_concurrent_calls_per_actor: int | None = None,
        enable_true_multi_threading: bool | None = None,
    ) -> None:
        if size is not None and (min_size, max_size, initial_size) != (None, None, None):
            raise ValueError("a pool has either a size, or min_size, max_size and initial_size")
        check_count("the number of actors", min_size if size is None else size)
        self.min_size = size or min_size or 1
        check_count("initial_size", initial_size, self.min_size)
        self.initial_size = initial_size or self.min_size
        check_count("max_size", max_size, self.initial_size)
        self.max_size = size or max_size
        check_count("max_tasks_in_flight_per_actor", max_tasks_in_flight_per_actor)
        self.max_tasks_in_flight_per_actor = max_tasks_in_flight_per_actor or 2
        check_count("max_concurrent_calls_per_actor", max_concurrent_calls_per_actor)
        self.max_concurrent_calls_per_actor = max_concurrent_calls_per_actor
        self.enable_true_multi_threading = enable_true_multi_threading


class ComputeOptions(TypedDict, total=False):
    """How many tasks or actors run an operator, and their options, which are those of `mobula.remote`.

    Attributes:
        compute: a `TaskPoolStrategy`, an `ActorPoolStrategy`, "tasks" or "actors". By default, a function runs in
            tasks, and a class runs in actors. A strategy cannot be combined with ``concurrency``.
        concurrency: the number of actors, or the greatest number of tasks that run at a time. For actors,
            ``(min, max)`` or ``(min, max, initial)`` lets a busy pool grow. By default, as many run as fit.
        num_cpus: the CPUs that each task or actor reserves. The default is 1 for a task, and 0 for an actor.
        num_gpus: the GPUs that each task or actor reserves. The default is 0.
        memory: the bytes of memory that each task or actor reserves. The amount is not enforced. The default is 0.
        memory_limit: the bytes of memory above which a task or an actor fails. By default there is no limit.
        resources: the amounts of custom resources that each task or actor reserves. By default there are none.
        accelerator_type: the type of accelerator that the node must have. By default, any node is allowed.
        label_selector: the labels that the node must have. By default, any node is allowed.
        fallback_strategy: alternatives to ``label_selector`` that are tried in order. By default there are none.
        runtime_env: the runtime environment of the workers. The default is that of the job.
        scheduling_strategy: where the tasks or actors run, for example in a placement group. By default, actors are
            spread over the nodes.
        max_calls: the number of tasks after which a worker exits. By default there is no limit.
        max_retries: how often a task is retried if its worker dies. By default, a task is retried as long as it makes
            progress.
        retry_exceptions: whether a task that raises an exception is retried too, or the classes for which it is. The
            default is False.
        retry_delay: the seconds before such a retry. The default is 1.
        retry_delay_max: the seconds up to which that pause grows. By default it does not grow.
        time_limit: the seconds for which each task may run. A task may process many batches. A pool of actors refuses
            this option. By default there is no limit.
        speculative_attempts: how many extra attempts a task may get while it is slow or its node is silent. Writes and
            pools of actors refuse a number above 0. The default is ``DataContext.speculative_attempts``.
        priority: the order among the waiting work of the same job. The default is 0.
        max_restarts: how often an actor is restarted. By default, it is restarted as long as its calls make progress.
        max_task_retries: how often a call of an actor is retried if the actor dies. The default is as for
            ``max_retries``.
        max_concurrency: how many calls each actor runs at a time, in threads. The default is 1.
        ray_remote_args: any of these options, as a dict. A keyword replaces the entry of the same name.
    """

    compute: TaskPoolStrategy | ActorPoolStrategy | Literal["tasks", "actors"] | None
    concurrency: int | tuple[int, int] | tuple[int, int, int] | None
    num_cpus: float | None
    num_gpus: float | None
    memory: float | None
    memory_limit: float | None
    resources: dict[str, float] | None
    accelerator_type: str | None
    label_selector: dict[str, str] | None
    fallback_strategy: list[dict[str, Any]] | None
    runtime_env: dict[str, Any] | None
    scheduling_strategy: SchedulingStrategyT
    max_calls: int | None
    max_retries: int | None
    retry_exceptions: bool | list[type[BaseException]]
    retry_delay: float | None
    retry_delay_max: float | None
    time_limit: float | None
    speculative_attempts: int | None
    priority: int | None
    max_restarts: int | None
    max_task_retries: int | None
    max_concurrency: int | None
    ray_remote_args: Mapping[str, object] | None


@dataclass(frozen=True, slots=True)
class Compute:
    """Validated ComputeOptions."""

    strategy: TaskPoolStrategy | ActorPoolStrategy = field(default_factory=TaskPoolStrategy)
    options: Mapping[str, Any] = field(default_factory=dict)

    @classmethod
    def of(cls, operator: str, given: Mapping[str, Any], *, is_class: bool = False, writes: bool = False) -> Compute:
        """Reads the ComputeOptions of an operator. Raises TypeError or ValueError if they are invalid."""
        options = {
            **(given.get("ray_remote_args") or {}),
            **{name: value for name, value in given.items() if value is not None},
        }
        check_known(operator, options, ComputeOptions.__annotations__)
        options.pop("ray_remote_args", None)
        strategy = _strategy(options.pop("compute", None), options.pop("concurrency", None), is_class)
        attempts = options.pop("speculative_attempts", None)
        if isinstance(strategy, ActorPoolStrategy):
            if strategy.enable_true_multi_threading is False:
                options.pop("max_concurrency", None)
            elif strategy.enable_true_multi_threading and strategy.max_concurrent_calls_per_actor:
                options["max_concurrency"] = strategy.max_concurrent_calls_per_actor
            if options.pop("time_limit", None) is not None:
                raise ValueError(
                    f"{operator} runs in actors, which cannot have a time_limit: use a function that runs in tasks"
                )
            of_actors, of_calls = split_pool_options(options)
            check_actor(of_actors, in_options=False)
            check_method_call(of_calls, is_generator=True)
        elif is_class:
            raise ValueError(f"{operator} runs a class in actors: give concurrency=n or compute=ActorPoolStrategy(...)")
        else:
            check_task(options, in_options=False, is_generator=True)
        if attempts is not None:
            check_task({"speculative_attempts": attempts}, in_options=False, is_generator=False)
            obstacle = "two attempts would write at the same time" if writes else obstacle_to_speculation(options)
            if isinstance(strategy, ActorPoolStrategy):
                obstacle = "it runs in actors, which never run twice"
            if attempts and obstacle:
                raise ValueError(f"{operator} cannot have speculative_attempts, because {obstacle}: remove the option")
            if attempts or not obstacle:
                options["speculative_attempts"] = attempts
        return cls(strategy, options)

    def without_speculation(self) -> Compute:
        """Returns the same options for tasks that must not have extra attempts."""
        return self if self.pool else replace(self, options={**self.options, "speculative_attempts": 0})

    @property
    def pool(self) -> ActorPoolStrategy | None:
        """The pool of actors, or None if the operator runs in tasks."""
        return self.strategy if isinstance(self.strategy, ActorPoolStrategy) else None

    def needs(self) -> dict[str, float]:
        """Returns the resources that the program asked for, for one task or actor."""
        get = self.options.get
        asked = {"CPU": get("num_cpus"), "GPU": get("num_gpus"), "memory": get("memory"), **get("resources", {})}
        return {name: amount for name, amount in asked.items() if amount}

    def selector(self) -> dict[str, str]:
        """Returns the labels that a node must have."""
        selector = dict(self.options.get("label_selector") or {})
        if kind := self.options.get("accelerator_type"):
            selector["ray.io/accelerator-type"] = kind
        return selector


DEFAULT = Compute()


def obstacle_to_speculation(options: Mapping[str, Any]) -> str | None:
    """Returns why tasks with these options cannot have extra attempts, or None if they can."""
    strategy = options.get("scheduling_strategy")
    if options.get("max_retries") == 0:
        return "max_retries=0 allows only one attempt"
    if isinstance(strategy, NodeAffinitySchedulingStrategy):
        return "its tasks are bound to one node"
    if isinstance(strategy, PlacementGroupSchedulingStrategy):
        return "it runs in a placement group"
    return None


def split_pool_options(options: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """Returns the options of a pool's actors, and those of their calls."""
    of_calls = {name: value for name, value in options.items() if is_only_of_calls(name)}
    return {name: value for name, value in options.items() if name not in of_calls}, of_calls


def _strategy(
    compute: object, concurrency: int | tuple[int, ...] | None, is_class: bool
) -> TaskPoolStrategy | ActorPoolStrategy:
    if isinstance(compute, TaskPoolStrategy | ActorPoolStrategy):
        if concurrency is not None:
            raise ValueError("give either compute or concurrency")
        return compute
    if compute not in (None, "tasks", "actors"):
        raise ValueError(f"compute must be a TaskPoolStrategy or an ActorPoolStrategy, not {compute!r}")
    actors = compute == "actors" or (is_class and compute is None)
    if not isinstance(concurrency, tuple | list):
        return ActorPoolStrategy(size=concurrency) if actors else TaskPoolStrategy(concurrency)
    if not actors or len(concurrency) not in (2, 3):
        raise ValueError(
            f"concurrency must be a number or, for a class, (min, max) or (min, max, initial), not {concurrency!r}"
        )
    return ActorPoolStrategy(
        concurrency[0], concurrency[1], initial_size=concurrency[2] if len(concurrency) == 3 else None
    )
