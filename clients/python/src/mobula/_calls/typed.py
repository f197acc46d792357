"""The types that type checkers see for remote functions, actors and their options.

This module is never imported at run time.

`Submits` defines the arguments of ``.remote(...)``. Its first overload has the function's own parameters, which editors
show. The other overloads let each of the first six arguments be a ref of its type. The type system cannot express a ref
by keyword or after the sixth argument.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from typing import (
    Any,
    Concatenate,
    Generic,
    Literal,
    ParamSpec,
    Protocol,
    TypeAlias,
    TypedDict,
    TypeVar,
    Unpack,
    overload,
)

from mobula._calls.actor import ActorClass
from mobula._calls.graph.nodes import ClassMethodNode, ClassNode, FunctionNode
from mobula._calls.method import Actor
from mobula._calls.placement_group import PlacementGroup
from mobula._calls.refs import ObjectRef
from mobula._calls.strategies import SchedulingStrategyT
from mobula._calls.streams import DynamicObjectRefGenerator, ObjectRefGenerator

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
Y = TypeVar("Y")
Out = TypeVar("Out")
R_co = TypeVar("R_co", covariant=True)
Out_co = TypeVar("Out_co", covariant=True)
ActorT = TypeVar("ActorT", bound=Actor)
A1 = TypeVar("A1")
A2 = TypeVar("A2")
A3 = TypeVar("A3")
A4 = TypeVar("A4")
A5 = TypeVar("A5")
A6 = TypeVar("A6")
B1 = TypeVar("B1", contravariant=True)
B2 = TypeVar("B2", contravariant=True)
B3 = TypeVar("B3", contravariant=True)
B4 = TypeVar("B4", contravariant=True)
B5 = TypeVar("B5", contravariant=True)
B6 = TypeVar("B6", contravariant=True)

Many: TypeAlias = Literal[2, 3, 4, 5, 6, 7, 8, 9, 10]
"""The values of ``num_returns`` that certainly give a list of refs. An int that is not a literal may be 0 or 1."""


class ListOf(Protocol[R_co]):
    """A read-only list, so that a list of refs of different types is accepted. A tuple does not match."""

    def __len__(self) -> int: ...
    def copy(self) -> Sequence[R_co]: ...


class Takes1(Protocol[B1, Out_co]):
    """A callable with one argument. Overloads use these protocols to extract the types of parameters."""

    def _types(self, a1: B1, /) -> Out_co: ...


class Takes2(Protocol[B1, B2, Out_co]):
    """A callable with two arguments."""

    def _types(self, a1: B1, a2: B2, /) -> Out_co: ...


class Takes3(Protocol[B1, B2, B3, Out_co]):
    """A callable with three arguments."""

    def _types(self, a1: B1, a2: B2, a3: B3, /) -> Out_co: ...


class Takes4(Protocol[B1, B2, B3, B4, Out_co]):
    """A callable with four arguments."""

    def _types(self, a1: B1, a2: B2, a3: B3, a4: B4, /) -> Out_co: ...


class Takes5(Protocol[B1, B2, B3, B4, B5, Out_co]):
    """A callable with five arguments."""

    def _types(self, a1: B1, a2: B2, a3: B3, a4: B4, a5: B5, /) -> Out_co: ...


class Takes6(Protocol[B1, B2, B3, B4, B5, B6, Out_co]):
    """A callable with six arguments."""

    def _types(self, a1: B1, a2: B2, a3: B3, a4: B4, a5: B5, a6: B6, /) -> Out_co: ...


class Submits(Generic[P, Out_co]):
    """An object with ``.remote(...)``.

    That method takes the function's arguments or refs of them, and returns immediately.
    """

    def _types(self, *args: P.args, **kwargs: P.kwargs) -> Out_co:
        raise NotImplementedError

    @overload
    def remote(self, *args: P.args, **kwargs: P.kwargs) -> Out_co: ...
    @overload
    def remote(self: Takes1[A1, Out], a1: A1 | ObjectRef[A1], /) -> Out: ...
    @overload
    def remote(self: Takes2[A1, A2, Out], a1: A1 | ObjectRef[A1], a2: A2 | ObjectRef[A2], /) -> Out: ...
    @overload
    def remote(
        self: Takes3[A1, A2, A3, Out], a1: A1 | ObjectRef[A1], a2: A2 | ObjectRef[A2], a3: A3 | ObjectRef[A3], /
    ) -> Out: ...
    @overload
    def remote(
        self: Takes4[A1, A2, A3, A4, Out],
        a1: A1 | ObjectRef[A1],
        a2: A2 | ObjectRef[A2],
        a3: A3 | ObjectRef[A3],
        a4: A4 | ObjectRef[A4],
        /,
    ) -> Out: ...
    @overload
    def remote(
        self: Takes5[A1, A2, A3, A4, A5, Out],
        a1: A1 | ObjectRef[A1],
        a2: A2 | ObjectRef[A2],
        a3: A3 | ObjectRef[A3],
        a4: A4 | ObjectRef[A4],
        a5: A5 | ObjectRef[A5],
        /,
    ) -> Out: ...
    @overload
    def remote(
        self: Takes6[A1, A2, A3, A4, A5, A6, Out],
        a1: A1 | ObjectRef[A1],
        a2: A2 | ObjectRef[A2],
        a3: A3 | ObjectRef[A3],
        a4: A4 | ObjectRef[A4],
        a5: A5 | ObjectRef[A5],
        a6: A6 | ObjectRef[A6],
        /,
    ) -> Out: ...
    def remote(self, *args: Any, **kwargs: Any) -> Any:
        """Submits a call. Raises TypeError if the arguments do not match the signature or cannot be serialized."""
        raise NotImplementedError


class RemoteFunction(Submits[P, ObjectRef[R_co]], Generic[P, R_co]):
    """A function whose calls run as tasks. ``.remote(...)`` submits a task and immediately returns its ref."""

    _function: Callable[P, R_co]

    def bind(self, *args: Any, **kwargs: Any) -> FunctionNode:
        """Returns the node of a call in a graph that runs later. See `mobula.dag`."""
        raise NotImplementedError

    @overload
    def options(
        self, *, num_returns: Literal[1] | None = None, **options: Unpack[TaskOptions]
    ) -> RemoteFunction[P, R_co]: ...
    @overload
    def options(self, *, num_returns: Many, **options: Unpack[TaskOptions]) -> RemoteTask[P, Refs]: ...
    @overload
    def options(self, *, num_returns: Literal[0], **options: Unpack[TaskOptions]) -> RemoteTask[P, None]: ...
    @overload
    def options(self, *, num_returns: int | str, **options: Unpack[TaskOptions]) -> RemoteTask[P, Any]: ...
    def options(self, **options: Any) -> Any:
        """Returns a copy of this function with other options.

        Args:
            **options: the options of `mobula.remote` for functions, except ``max_calls``. An option that you leave out
                keeps its value.

        Raises:
            ValueError: an option is unknown, or its value is invalid.
            TypeError: an option has the wrong type.

        Examples:
            >>> import mobula
            >>> @mobula.remote
            ... def square(x):
            ...     return x * x
            >>> once = square.options(max_retries=0, name="square once")
            >>> mobula.get(once.remote(3))
            9
        """
        raise NotImplementedError


class RemoteTask(Submits[P, Out_co]):
    """A remote function whose calls return a stream, a list of refs or nothing, instead of one ref."""

    def bind(self, *args: Any, **kwargs: Any) -> FunctionNode:
        """Returns the node of a call in a graph that runs later. See `mobula.dag`."""
        raise NotImplementedError

    @overload
    def options(self, **options: Unpack[TaskOptions]) -> RemoteTask[P, Out_co]: ...
    @overload
    def options(self, *, num_returns: int | str | None, **options: Unpack[TaskOptions]) -> RemoteTask[P, Any]: ...
    def options(self, **options: Any) -> Any:
        """Returns a copy of this function with other options. Raises ValueError or TypeError for invalid options."""
        raise NotImplementedError


class RemoteClass(Submits[P, type[ActorT]], Generic[P, ActorT]):
    """An actor class whose actors' methods are typed.

    To a checker a handle is the class itself: ``handle.method.remote(...)``.
    """

    def bind(self, *args: Any, **kwargs: Any) -> ClassNode:
        """Returns a graph node that creates the actor when the graph runs.

        Methods can be bound on the node. See `mobula.dag`.
        """
        raise NotImplementedError

    def options(self, **options: Unpack[ActorOptions]) -> RemoteClass[P, ActorT]:
        """Returns a copy of this class with other options. Raises ValueError or TypeError for invalid options."""
        raise NotImplementedError


class RemoteMethod(Submits[P, Out_co]):
    """A method of an actor."""

    def bind(self, *args: Any, **kwargs: Any) -> ClassMethodNode | tuple[ClassMethodNode, ...]:
        """Returns the node of a call in a graph that runs later; with ``num_returns`` above 1 one per result.

        See `mobula.dag`.
        """
        raise NotImplementedError

    @overload
    def options(self, **options: Unpack[MethodCallOptions]) -> RemoteMethod[P, Out_co]: ...
    @overload
    def options(
        self, *, num_returns: int | str | None, **options: Unpack[MethodCallOptions]
    ) -> RemoteMethod[P, Any]: ...
    def options(self, **options: Any) -> Any:
        """Returns a copy of this method with other options for its calls.

        Raises ValueError or TypeError for invalid options.
        """
        raise NotImplementedError


class Method(Generic[P, R_co, Out_co]):
    """A method decorated with ``@method``.

    Inside the actor it is called directly, and through a handle it is submitted.
    """

    @overload
    def __get__(self, instance: None, owner: Any) -> RemoteMethod[P, Out_co]: ...
    @overload
    def __get__(self, instance: object, owner: Any) -> Callable[P, R_co]: ...
    def __get__(self, instance: Any, owner: Any) -> Any:
        """Returns the method as it is seen from the class or from an instance."""
        raise NotImplementedError


class FunctionDecorator(Protocol):
    """The decorator that ``remote`` returns for task options."""

    @overload
    def __call__(
        self, thing: Callable[P, Iterator[Y] | AsyncIterator[Y]], /
    ) -> RemoteTask[P, ObjectRefGenerator[Y]]: ...
    @overload
    def __call__(self, thing: Callable[P, R], /) -> RemoteFunction[P, R]: ...


class ClassDecorator(Protocol):
    """The decorator that ``remote`` returns for actor options."""

    @overload
    def __call__(self, thing: Callable[P, ActorT], /) -> RemoteClass[P, ActorT]: ...
    @overload
    def __call__(self, thing: type[T], /) -> ActorClass[T]: ...


class Decorator(Protocol):
    """The decorator that ``remote`` returns for options that both tasks and actors have."""

    @overload
    def __call__(self, thing: Callable[P, ActorT], /) -> RemoteClass[P, ActorT]: ...
    @overload
    def __call__(self, thing: type[T], /) -> ActorClass[T]: ...
    @overload
    def __call__(
        self, thing: Callable[P, Iterator[Y] | AsyncIterator[Y]], /
    ) -> RemoteTask[P, ObjectRefGenerator[Y]]: ...
    @overload
    def __call__(self, thing: Callable[P, R], /) -> RemoteFunction[P, R]: ...


class ReturnsDecorator(Protocol[Out_co]):
    """The decorator that ``remote(num_returns=…)`` returns."""

    def __call__(self, thing: Callable[P, Any], /) -> RemoteTask[P, Out_co]:
        """Makes a function remote."""
        raise NotImplementedError


class StreamDecorator(Protocol):
    """The decorator that ``remote(num_returns="streaming")`` returns."""

    def __call__(self, thing: Callable[P, Iterator[Y] | AsyncIterator[Y]], /) -> RemoteTask[P, ObjectRefGenerator[Y]]:
        """Makes a function remote."""
        raise NotImplementedError


class MethodDecorator(Protocol):
    """The decorator that ``method`` returns for options."""

    @overload
    def __call__(
        self, function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]], /
    ) -> Method[P, Coroutine[Any, Any, R], ObjectRef[R]]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[Any, P], Iterator[Y]], /
    ) -> Method[P, Iterator[Y], ObjectRefGenerator[Y]]: ...
    @overload
    def __call__(
        self, function: Callable[Concatenate[Any, P], AsyncIterator[Y]], /
    ) -> Method[P, AsyncIterator[Y], ObjectRefGenerator[Y]]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Any, P], R], /) -> Method[P, R, ObjectRef[R]]: ...


class ReturnsMethodDecorator(Protocol[Out_co]):
    """The decorator that ``method(num_returns=…)`` returns."""

    def __call__(self, function: Callable[Concatenate[Any, P], R], /) -> Method[P, R, Out_co]:
        """Gives the method its options."""
        raise NotImplementedError


Dynamic: TypeAlias = ObjectRef[DynamicObjectRefGenerator]
Refs: TypeAlias = list[ObjectRef[Any]]
RetryExceptions: TypeAlias = bool | list[type[Exception]] | tuple[type[Exception], ...] | None
"""The values of ``retry_exceptions``: whether all exceptions are retried, or the classes that are."""


class Options(TypedDict, total=False):
    """The options that both tasks and actors take, in ``remote`` and in ``.options``.

    Attributes:
        num_cpus: the CPUs to reserve, which may be a fraction. The default is 1 for a task. By default, an actor needs
            1 to be placed, and 0 while it lives.
        num_gpus: the GPUs to reserve, as a whole number or a fraction below 1. The default is 0.
        memory: the bytes of memory to reserve. The reservation is not enforced. The default is 0.
        memory_limit: the bytes of memory above which the worker is killed, at least 32 MiB. By default, there is no
            limit.
        resources: the custom resources to reserve, such as ``{"disk": 0.5}``. The default is none.
        accelerator_type: the type of accelerator that the node must have. By default, any node will do.
        label_selector: conditions on the labels of the node, such as ``{"zone": "a"}``. A condition may also be
            ``"!a"``, ``"in(a,b)"`` or ``"!in(a,b)"``. By default, any node will do.
        fallback_strategy: alternatives to ``label_selector`` that are tried in order, such as ``[{"label_selector":
            {"zone": "b"}}]``. The default is none.
        scheduling_strategy: where the work may run. It is ``"DEFAULT"``, which is the default, ``"SPREAD"``, or a
            strategy from `mobula.util.scheduling_strategies`.
        priority: the priority among the waiting work of the same job, from -9 to 9. A higher priority starts first. The
            default is 0.
        runtime_env: the variables and packages of the worker, such as ``{"env_vars": {"STAGE": "test"}}``. The default
            is the runtime environment of the caller.
        name: for a task, its name in listings, which by default is the function's name. For an actor, the name by which
            `get_actor` finds it. By default, an actor has no name.
        enable_task_events: whether the work is kept in the history of finished tasks. The default is True.
        _labels: labels of the work itself, for listings and queries. The default is none.
        placement_group: an older way to choose a placement group. Use ``scheduling_strategy`` instead.
        placement_group_bundle_index: the bundle of that group. The default is -1, which means any bundle.
        placement_group_capture_child_tasks: whether the work that this work submits also runs in that group. The
            default is False.
        object_store_memory: a deprecated option of Ray. It reserves nothing, and a task refuses it.
    """

    accelerator_type: str | None
    enable_task_events: bool
    fallback_strategy: list[dict[str, Any]] | None
    label_selector: dict[str, str] | None
    memory: float | None
    memory_limit: float | None
    name: str | None
    num_cpus: float | None
    num_gpus: float | None
    priority: int | None
    object_store_memory: int | None
    placement_group: PlacementGroup | str | None
    placement_group_bundle_index: int
    placement_group_capture_child_tasks: bool | None
    resources: dict[str, float] | None
    runtime_env: dict[str, Any] | None
    scheduling_strategy: SchedulingStrategyT
    _labels: dict[str, str] | None


class TaskOptions(Options, total=False):
    """The options of tasks, in addition to `Options`.

    ``num_returns`` is not among them, because it determines the type of a call's result.

    Attributes:
        max_retries: how often the task is retried after a crash, a lost node, or an exception that ``retry_exceptions``
            allows. -1 means no limit. The default is 3.
        retry_exceptions: whether a call that raises an exception is retried too. A list names the exception classes to
            retry. The default is False.
        retry_delay: the seconds before a retry after an exception. The default is 1.
        retry_delay_max: the seconds up to which that pause grows with further retries. By default, the pause is
            constant.
        time_limit: the seconds for which each attempt may run. By default, there is no limit.
        speculative_attempts: the number of extra attempts that may start while an earlier one still runs,
            because its node is silent or slow. The first result wins. The default is MOBULA_SPECULATIVE_ATTEMPTS in the
            driver's environment, or else 0.
        max_calls: the number of tasks after which the worker exits, which frees any memory that they have leaked. 0
            means no limit. The default is 0, or 1 for a task with GPUs. ``.options`` cannot change it.
        portable: whether the result is stored in a form that Go and TypeScript can read. The default is False.
        _generator_backpressure_num_objects: the number of items by which a generator may be ahead of its reader. By
            default, only the job's room for stream items limits it.
        _num_objects_per_yield: accepted for compatibility with Ray. It can only be 1.
    """

    max_calls: int
    max_retries: int | None
    portable: bool
    retry_exceptions: RetryExceptions
    retry_delay: float | None
    retry_delay_max: float | None
    time_limit: float | None
    speculative_attempts: int | None
    _generator_backpressure_num_objects: int | None
    _num_objects_per_yield: int | None


class AnyTaskOptions(TaskOptions, total=False):
    """All options of tasks: those of `TaskOptions`, and ``num_returns``.

    Attributes:
        num_returns: the number of results, each of which gets its own ref. For a generator, ``"streaming"`` returns a
            stream, and ``"dynamic"`` returns one ref to all refs of the items. The default is 1, or ``"streaming"`` for
            a generator.
    """

    num_returns: int | str | None


class ActorOptions(Options, total=False):
    """The options of actors, in addition to `Options`.

    Attributes:
        max_restarts: how often the actor is restarted after its process has died. -1 means no limit. The default is 0.
        max_task_retries: how often a call is retried after the actor's process has died. -1 means no limit. The default
            is 0, so a call runs at most once.
        max_concurrency: the number of calls that run at the same time. The default is 1, or 1000 if the class has an
            ``async def`` method.
        concurrency_groups: further groups of calls, each with its own limit, such as ``{"io": 2}``. `method` puts a
            method into a group. The default is none. ``.options`` cannot change it.
        allow_out_of_order_execution: whether the calls of one caller may start in another order. The default is False,
            but an actor that is async or has a ``max_concurrency`` above 1 always allows it.
        max_pending_calls: the number of unfinished calls above which ``.remote`` raises PendingCallsLimitExceeded. The
            default is -1, which means no limit.
        lifetime: ``"detached"`` lets the actor outlive its job and its handles, until it is killed. The default is
            ``"non_detached"``.
        namespace: the namespace of the actor's name. The default is the job's namespace.
        get_if_exists: whether ``.remote`` returns the existing actor of that name, instead of raising ValueError. The
            default is False.
        replace: whether the existing actor of that name continues with this class, from its last checkpoint. The
            default is False.
        durable: whether a call is answered only after its checkpoint is committed. The default is False.
        enable_tensor_transport: accepted for compatibility with Ray. It can only be False.
        _actor_generator_backpressure_num_objects: accepted for compatibility with Ray. It can only be -1.
    """

    allow_out_of_order_execution: bool | None
    concurrency_groups: dict[str, int] | list[dict[str, Any]] | None
    durable: bool
    enable_tensor_transport: bool | None
    get_if_exists: bool
    lifetime: Literal["detached", "non_detached"] | None
    max_concurrency: int | None
    max_pending_calls: int | None
    max_restarts: int | None
    max_task_retries: int | None
    namespace: str | None
    replace: bool
    _actor_generator_backpressure_num_objects: int | None


class MethodOptions(TypedDict, total=False):
    """The options of a method, in the decorator ``method``, except ``num_returns``.

    Attributes:
        concurrency_group: the group, from the actor's ``concurrency_groups``, in which the call runs. By default, the
            call counts against ``max_concurrency``.
        max_task_retries: how often a call is retried after the actor's process has died, or after an exception that
            ``retry_exceptions`` allows. -1 means no limit. The default is the actor's option.
        retry_exceptions: whether a call that raises an exception is retried too. A list names the exception classes to
            retry. The default is False.
        retry_delay: the seconds before a retry after an exception. The default is 1.
        retry_delay_max: the seconds up to which that pause grows with further retries. By default, the pause is
            constant.
        portable: whether the result is stored in a form that Go and TypeScript can read. The default is False.
        _generator_backpressure_num_objects: the number of items by which a generator may be ahead of its reader. By
            default, only the job's room for stream items limits it.
        enable_task_events: whether the call is kept in the history of finished tasks. The default is the actor's
            option.
        tensor_transport: accepted for compatibility with Ray. It can only be ``"object_store"``.
        _num_objects_per_yield: accepted for compatibility with Ray. It can only be 1.
    """

    concurrency_group: str | None
    enable_task_events: bool | None
    max_task_retries: int | None
    portable: bool
    retry_exceptions: RetryExceptions
    retry_delay: float | None
    retry_delay_max: float | None
    tensor_transport: str | None
    _generator_backpressure_num_objects: int | None
    _num_objects_per_yield: int | None


class MethodCallOptions(MethodOptions, total=False):
    """The options of one call of a method, in addition to `MethodOptions`.

    Attributes:
        name: the call's name in listings. The default is the method's name.
        _labels: labels of the work itself, for listings and queries. The default is none.
    """

    name: str | None
    _labels: dict[str, str] | None


class AnyMethodCallOptions(MethodCallOptions, total=False):
    """All options of one call of a method: those of `MethodCallOptions`, and ``num_returns``.

    Attributes:
        num_returns: the number of results, each of which gets its own ref. For a generator, ``"streaming"`` returns a
            stream, and ``"dynamic"`` returns one ref to all refs of the items. The default is 1, or ``"streaming"`` for
            a generator.
    """

    num_returns: int | str | None
