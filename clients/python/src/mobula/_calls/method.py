"""``method``: what sets options of actors' methods, and tells type checkers of them."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import TYPE_CHECKING, Any, ClassVar, Concatenate, Literal, ParamSpec, TypeVar, Unpack, overload

from mobula._calls.call import is_generator
from mobula._calls.options import METHOD, check_num_returns
from mobula._calls.refs import ObjectRef
from mobula._calls.streams import ObjectRefGenerator

if TYPE_CHECKING:
    from mobula._calls import typed

P = ParamSpec("P")
R = TypeVar("R")
Y = TypeVar("Y")

METHOD_ATTRIBUTE = "__mobula_method__"
"""Attribute of a function in which `method` keeps the options of the method."""


class Actor:
    """A base class that lets type checkers check calls of the methods that ``@method`` decorates.

    It has no effect at run time.

    A type checker treats a handle of such an actor as the class itself, ``type[Counter]``.
    """

    if TYPE_CHECKING:
        __ray_ready__: ClassVar[typed.RemoteMethod[[], ObjectRef[bool]]]
        __ray_terminate__: ClassVar[typed.RemoteMethod[[], ObjectRef[None]]]


@overload
def method(
    function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]], /
) -> typed.Method[P, Coroutine[Any, Any, R], ObjectRef[R]]: ...
@overload
def method(
    function: Callable[Concatenate[Any, P], Iterator[Y]], /
) -> typed.Method[P, Iterator[Y], ObjectRefGenerator[Y]]: ...
@overload
def method(
    function: Callable[Concatenate[Any, P], AsyncIterator[Y]], /
) -> typed.Method[P, AsyncIterator[Y], ObjectRefGenerator[Y]]: ...
@overload
def method(function: Callable[Concatenate[Any, P], R], /) -> typed.Method[P, R, ObjectRef[R]]: ...
@overload
def method(
    *, num_returns: Literal[1] | None = None, **options: Unpack[typed.MethodOptions]
) -> typed.MethodDecorator: ...
@overload
def method(
    *, num_returns: typed.Many, **options: Unpack[typed.MethodOptions]
) -> typed.ReturnsMethodDecorator[typed.Refs]: ...
@overload
def method(*, num_returns: Literal["streaming"], **options: Unpack[typed.MethodOptions]) -> typed.MethodDecorator: ...
@overload
def method(
    *, num_returns: Literal["dynamic"], **options: Unpack[typed.MethodOptions]
) -> typed.ReturnsMethodDecorator[typed.Dynamic]: ...
@overload
def method(
    *, num_returns: Literal[0], **options: Unpack[typed.MethodOptions]
) -> typed.ReturnsMethodDecorator[None]: ...
@overload
def method(*, num_returns: int | str, **options: Unpack[typed.MethodOptions]) -> typed.ReturnsMethodDecorator[Any]: ...
def method(*args: Any, **kwargs: Any) -> Any:
    """Sets options of an actor's method: ``@method(num_returns=2)``, or ``@method`` alone.

    Every method of an actor can be called remotely without this decorator. Use it to set options, or alone in a
    subclass of `Actor`, so that type checkers check the calls.

    Args:
        *args: the method, if the decorator has no options.
        **kwargs: the options below.

    Keyword Args:
        num_returns (int | str): the number of results, each of which gets its own ref. For a generator, ``"streaming"``
            returns a stream, and ``"dynamic"`` returns one ref to all refs of the items. The default is 1, or
            ``"streaming"`` for a generator.
        concurrency_group (str): the group, from the actor's ``concurrency_groups``, in which the call runs. By default,
            the call counts against ``max_concurrency``.
        max_task_retries (int): how often a call is retried after the actor's process has died, or after an exception
            that ``retry_exceptions`` allows. -1 means no limit. The default is the actor's option.
        retry_exceptions (bool | list): whether a call that raises an exception is retried too. A list names the
            exception classes to retry. The default is False.
        retry_delay (float): the seconds before a retry after an exception. The default is 1.
        retry_delay_max (float): the seconds up to which that pause grows with further retries. By default, the pause is
            constant.
        portable (bool): whether the result is stored in a form that Go and TypeScript can read. The default is False.
        _generator_backpressure_num_objects (int): the number of items by which a generator may be ahead of its reader.
            By default, only the job's room for stream items limits it.
        enable_task_events (bool): whether the call is kept in the history of finished tasks. The default is the
            actor's option.

    Raises:
        AssertionError: an option is unknown.
        ValueError: an option has an invalid value.
        TypeError: an option has the wrong type.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... class Splitter:
        ...     @mobula.method(num_returns=2)
        ...     def split(self, text):
        ...         return text.split("=")
        >>> splitter = Splitter.remote()
        >>> key, value = splitter.split.remote("zone=b")
        >>> mobula.get(value)
        'b'
    """

    def annotate(function: Callable[..., Any]) -> Callable[..., Any]:
        if "num_returns" in kwargs:
            check_num_returns(kwargs["num_returns"], is_generator(function))
        for name, value in kwargs.items():
            METHOD[name].validate(name, value)
        setattr(function, METHOD_ATTRIBUTE, dict(kwargs))
        if kwargs.get("num_returns") is not None:
            function.__ray_num_returns__ = kwargs["num_returns"]  # type: ignore[attr-defined]
        return function

    if len(args) == 1 and callable(args[0]) and not kwargs:
        return annotate(args[0])
    assert not args, (
        "The @ray.method decorator must be applied using no arguments or at least one of the arguments in the list "
        f"{list(METHOD)}, for example '@ray.method(num_returns=2)'."
    )
    for key in kwargs:
        assert key in METHOD, (
            f"Unexpected keyword argument to @ray.method: '{key}'. The supported keyword arguments are {list(METHOD)}"
        )
    return annotate
