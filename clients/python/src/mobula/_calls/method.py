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

    Options: num_returns, concurrency_group, max_task_retries, retry_exceptions, retry_delay, retry_delay_max,
    _generator_backpressure_num_objects, enable_task_events.

    Raises AssertionError for an unknown option, and ValueError or TypeError for an invalid value.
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
