"""``remote``: what makes functions and classes remote."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from types import FunctionType
from typing import TYPE_CHECKING, Any, Literal, ParamSpec, TypeVar, Unpack, overload

from mobula._calls.actor import ActorClass, ForeignActorClass
from mobula._calls.call import GO, is_generator
from mobula._calls.function import ForeignFunction, RemoteFunction
from mobula._calls.method import Actor
from mobula._calls.numbers import without_booleans
from mobula._calls.options import ACTOR, TASK, check_actor, check_task
from mobula._calls.streams import ObjectRefGenerator

if TYPE_CHECKING:
    from mobula._calls import typed

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")
Y = TypeVar("Y")
ActorT = TypeVar("ActorT", bound=Actor)


@overload
def remote(thing: Callable[P, ActorT], /) -> typed.RemoteClass[P, ActorT]: ...
@overload
def remote(thing: type[T], /) -> ActorClass[T]: ...
@overload
def remote(thing: Callable[P, Iterator[Y] | AsyncIterator[Y]], /) -> typed.RemoteTask[P, ObjectRefGenerator[Y]]: ...
@overload
def remote(thing: Callable[P, R], /) -> typed.RemoteFunction[P, R]: ...
@overload
def remote(**options: Unpack[typed.Options]) -> typed.Decorator: ...
@overload
def remote(
    *, num_returns: Literal[1] | None = None, **options: Unpack[typed.TaskOptions]
) -> typed.FunctionDecorator: ...
@overload
def remote(*, num_returns: typed.Many, **options: Unpack[typed.TaskOptions]) -> typed.ReturnsDecorator[typed.Refs]: ...
@overload
def remote(*, num_returns: Literal["streaming"], **options: Unpack[typed.TaskOptions]) -> typed.StreamDecorator: ...
@overload
def remote(
    *, num_returns: Literal["dynamic"], **options: Unpack[typed.TaskOptions]
) -> typed.ReturnsDecorator[typed.Dynamic]: ...
@overload
def remote(*, num_returns: Literal[0], **options: Unpack[typed.TaskOptions]) -> typed.ReturnsDecorator[None]: ...
@overload
def remote(*, num_returns: int | str, **options: Unpack[typed.TaskOptions]) -> typed.ReturnsDecorator[Any]: ...
@overload
def remote(**options: Unpack[typed.ActorOptions]) -> typed.ClassDecorator: ...
def remote(*args: Any, **options: Any) -> Any:
    """Makes a function or a class remote. Write ``@remote``, or ``@remote(num_cpus=2, …)`` with options.

    Each call of a remote function runs as a task, and each instance of a remote class is an actor. Call either with
    ``.remote(...)``, and change the options for some calls with ``.options(...)``.

    The options from ``num_cpus`` to ``_labels`` apply to both. Those from ``num_returns`` to
    ``_generator_backpressure_num_objects`` apply only to functions, and those from ``max_restarts`` on only to classes.

    Args:
        *args: the function or the class, if the decorator has no options.
        **options: the options below.

    Keyword Args:
        num_cpus (float): the CPUs to reserve, which may be a fraction. The default is 1 for a task. By default, an
            actor needs 1 to be placed, and 0 while it lives.
        num_gpus (float): the GPUs to reserve, as a whole number or a fraction below 1. The default is 0.
        memory (float): the bytes of memory to reserve. The reservation is not enforced. The default is 0.
        memory_limit (float): the bytes of memory above which the worker is killed, at least 32 MiB. By default, there
            is no limit.
        resources (dict): the custom resources to reserve, such as ``{"disk": 0.5}``. The default is none.
        accelerator_type (str): the type of accelerator that the node must have. By default, any node will do.
        label_selector (dict): conditions on the labels of the node, such as ``{"zone": "a"}``. A condition may also be
            ``"!a"``, ``"in(a,b)"`` or ``"!in(a,b)"``. By default, any node will do.
        fallback_strategy (list): alternatives to ``label_selector`` that are tried in order, such as
            ``[{"label_selector": {"zone": "b"}}]``. The default is none.
        scheduling_strategy (str | object): where the work may run. It is ``"DEFAULT"``, which is the default,
            ``"SPREAD"``, or a strategy from `mobula.util.scheduling_strategies`.
        priority (int): the priority among the waiting work of the same job, from -9 to 9. A higher priority starts
            first. The default is 0.
        runtime_env (dict): the variables and packages of the worker, such as ``{"env_vars": {"STAGE": "test"}}``. The
            default is the runtime environment of the caller.
        name (str): for a task, its name in listings, which by default is the function's name. For an actor, the name by
            which `get_actor` finds it. By default, an actor has no name.
        enable_task_events (bool): whether the work is kept in the history of finished tasks. The default is True.
            For an actor, it covers the constructor, and is the default of each method's option of the same name.
        _labels (dict): labels of the work itself, for listings and queries. The default is none.
        num_returns (int | str): the number of results, each of which gets its own ref. For a generator, ``"streaming"``
            returns a stream, and ``"dynamic"`` returns one ref to all refs of the items. The default is 1, or
            ``"streaming"`` for a generator.
        max_retries (int): how often the task is retried after a crash, a lost node, or an exception that
            ``retry_exceptions`` allows. -1 means no limit. The default is 3.
        retry_exceptions (bool | list): whether a call that raises an exception is retried too. A list names the
            exception classes to retry. The default is False.
        retry_delay (float): the seconds before a retry after an exception. The default is 1.
        retry_delay_max (float): the seconds up to which that pause grows with further retries. By default, the pause is
            constant.
        time_limit (float): the seconds for which each attempt may run. By default, there is no limit.
        speculative_attempts (int): the number of extra attempts that may start while an earlier one still runs,
            because its node is silent or slow. The first result wins. The default is MOBULA_SPECULATIVE_ATTEMPTS in the
            driver's environment, or else 0.
        max_calls (int): the number of tasks after which the worker exits, which frees any memory that they have leaked.
            0 means no limit. The default is 0, or 1 for a task with GPUs. ``.options`` cannot change it.
        portable (bool): whether the result is stored in a form that Go and TypeScript can read. The default is False.
        _generator_backpressure_num_objects (int): the number of items by which a generator may be ahead of its reader.
            By default, only the job's room for stream items limits it.
        max_restarts (int): how often the actor is restarted after its process has died. -1 means no limit. The default
            is 0.
        max_task_retries (int): how often a call is retried after the actor's process has died. -1 means no limit. The
            default is 0, so a call runs at most once.
        max_concurrency (int): the number of calls that run at the same time. The default is 1, or 1000 if the class has
            an ``async def`` method.
        concurrency_groups (dict): further groups of calls, each with its own limit, such as ``{"io": 2}``. `method`
            puts a method into a group. The default is none. ``.options`` cannot change it.
        allow_out_of_order_execution (bool): whether the calls of one caller may start in another order. The default is
            False, but an actor that is async or has a ``max_concurrency`` above 1 always allows it.
        max_pending_calls (int): the number of unfinished calls above which ``.remote`` raises
            PendingCallsLimitExceeded. The default is -1, which means no limit.
        lifetime (str): ``"detached"`` lets the actor outlive its job and its handles, until it is killed. The default
            is ``"non_detached"``.
        namespace (str): the namespace of the actor's name. The default is the job's namespace.
        get_if_exists (bool): whether ``.remote`` returns the existing actor of that name, instead of raising
            ValueError. The default is False.
        replace (bool): whether the existing actor of that name continues with this class, from its last checkpoint. It
            needs ``name``, ``lifetime="detached"`` and ``max_restarts``. The default is False.
        durable (bool): whether a call is answered only after its checkpoint is committed. It needs ``max_restarts=-1``
            and a class that saves checkpoints. The default is False.

    Raises:
        AssertionError: the call has neither a function, a class nor an option, as in ``@remote()``.
        TypeError: an option has the wrong type.
        ValueError: an option is unknown, or its value is invalid.

    Examples:
        A function becomes a task:

        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> mobula.get(square.remote(3))
        9

        Options go into the decorator:

        >>> @mobula.remote(num_returns=2, retry_exceptions=[ConnectionError])
        ... def divide(a, b):
        ...     return a // b, a % b
        >>> quotient, remainder = divide.remote(7, 2)
        >>> mobula.get(remainder)
        1

        A class becomes an actor:

        >>> @mobula.remote(max_restarts=3)
        ... class Counter:
        ...     def __init__(self, start=0):
        ...         self.value = start
        ...
        ...     def add(self, n):
        ...         self.value += n
        ...         return self.value
        >>> counter = Counter.remote(10)
        >>> mobula.get(counter.add.remote(5))
        15
    """
    if len(args) == 1 and not options and callable(args[0]):
        return _make(args[0], {})
    assert not args and options, (
        "The @ray.remote decorator must be applied either with no arguments and no parentheses, "
        "for example '@ray.remote', or it must be "
        f"applied using some of the arguments in the list {[*TASK, *ACTOR]}, for example '@ray.remote(num_returns=2, "
        'resources={"CustomResource": 1})\'.'
    )

    def decorate(thing: Any) -> Any:
        return _make(thing, options)

    return decorate


def _make(thing: Any, options: Mapping[str, Any]) -> Any:
    options = without_booleans(options)
    if isinstance(thing, type):
        check_actor(options, in_options=False)
        cls: type[Any] = thing
        return ActorClass(cls, options)
    if isinstance(thing, FunctionType) or _is_cython(thing):
        check_task(options, in_options=False, is_generator=is_generator(thing))
        return RemoteFunction(thing, options)
    raise TypeError("The @ray.remote decorator must be applied to either a function or a class.")


def _is_cython(thing: Any) -> bool:
    return type(thing).__name__ in ("cython_function_or_method", "fused_cython_function")


def go_function(
    name: str, /, *, executable: str | os.PathLike[str] | None = None, **options: Unpack[typed.AnyTaskOptions]
) -> ForeignFunction:
    """Returns a remote Go function by its name, "import/path.Function".

    The program must have stubs from ``mobula-gen``.

    Arguments and results must be portable, such as plain data, arrays, times, dataclasses and refs. A function with
    several results needs ``num_returns``, and one that returns an ``iter.Seq`` needs ``num_returns="streaming"``. If
    the function fails, getting its ref raises an exception that is both a RayTaskError and a CrossLanguageError.

    Args:
        name: the function's name. For a main package, use the import path of its directory.
        executable: the path of the Go program. In a task of a Go driver, the default is the driver's program.
        options: the options of a remote function.

    Raises:
        TypeError, ValueError: as in ``remote``.
    """
    check_task(options, in_options=False, is_generator=True)
    return ForeignFunction(name, GO, options, _program(executable))


def go_actor(
    name: str,
    /,
    *,
    executable: str | os.PathLike[str] | None = None,
    constructor: str = "",
    **options: Unpack[typed.ActorOptions],
) -> ForeignActorClass:
    """Returns a Go actor class by its name, "import/path.Type". Its methods keep their Go names.

    Args:
        name: the type's name.
        executable: as in `go_function`.
        constructor: the name of the function that creates the actor. The default is "New" followed by the type's name.
        options: the options of a remote class.

    Raises:
        TypeError, ValueError: as in ``remote``.
    """
    check_actor(options, in_options=False)
    package, _, short = name.rpartition(".")
    return ForeignActorClass(name, f"{package}.{constructor or 'New' + short}", GO, options, _program(executable))


def _program(executable: str | os.PathLike[str] | None) -> str:
    return "" if executable is None else os.path.abspath(executable)
