"""Actors in other languages, declared as Python classes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, ClassVar, Concatenate, Generic, ParamSpec, Self, TypeVar, Unpack, overload

from mobula._calls.actor import ForeignActorClass
from mobula._calls.call import Call
from mobula._calls.declared import Reader
from mobula._calls.describe import Method as Called
from mobula._calls.handle import ActorHandle, bind_call, get_actor, limited
from mobula._calls.options import check_actor, check_method_call
from mobula._calls.refs import ObjectRef
from mobula._calls.signature import ANYTHING
from mobula._calls.streams import ObjectRefGenerator
from mobula._session.process import process
from mobula.stubs._check import checked
from mobula.stubs._function import SEVERAL, Arguments, Source, finisher

if TYPE_CHECKING:
    from mobula._calls import typed

P = ParamSpec("P")
R = TypeVar("R")
Out_co = TypeVar("Out_co", covariant=True)


if TYPE_CHECKING:

    class Actor:
        """A handle of an actor in another language. The actor stays alive while any handle of it exists."""

        def __init_subclass__(
            cls, *, source: Source, of: str, isolated: bool = False, **options: Unpack[typed.ActorOptions]
        ) -> None: ...
        @classmethod
        def options(cls, **options: Unpack[typed.ActorOptions]) -> type[Self]:
            """Returns the class with other options for the actors that it creates."""
            ...

        @classmethod
        def named(cls, name: str, namespace: str | None = None) -> Self:
            """Finds a live actor by its name. Raises ValueError if there is none."""
            ...

        @classmethod
        def _make(cls, constructor: str, /, *args: object, **kwargs: object) -> Self: ...

else:

    class Actor(ActorHandle):
        """A handle of an actor in another language. The actor stays alive while any handle of it exists."""

        __slots__ = ()
        _source: ClassVar[Source]
        _name: ClassVar[str]
        _defaults: ClassVar[dict[str, Any]] = {}
        _constructors: ClassVar[dict[tuple[str, str], ForeignActorClass]] = {}

        def __init_subclass__(cls, source=None, of="", **options):
            """Records the source and the name of the actor class."""
            if source is not None:
                cls._source = source
                cls._name = of
                for name, constructor in list(vars(cls).items()):
                    if isinstance(constructor, classmethod):
                        setattr(cls, name, classmethod(checked(constructor.__func__)))
            cls._defaults = {**cls._defaults, **options}
            cls._constructors = {}

        @classmethod
        def options(cls, **options):
            """Returns the class with other options for the actors that it creates."""
            check_actor({k: v for k, v in {**cls._defaults, **options}.items() if k != "isolated"}, in_options=True)
            declared = cls.__dict__.get("_declared", cls)
            return type(
                cls.__name__,
                (cls,),
                {"__module__": cls.__module__, "__doc__": cls.__doc__, "_declared": declared},
                **options,
            )

        @classmethod
        def named(cls, name, namespace=None):
            """Finds a live actor by its name. Raises ValueError if there is none."""
            return cls._of(get_actor(name, namespace))

        @classmethod
        def _make(cls, constructor, /, *args, **kwargs):
            source = cls._source
            program = cls._source.executable()
            actor_class = cls._constructors.get((constructor, program))
            if actor_class is None:
                actor_class = ForeignActorClass(
                    source.full_name(cls._name),
                    source.full_name(constructor),
                    source.language,
                    cls._defaults,
                    program,
                    source.contract(constructor),
                )
                cls._constructors[constructor, program] = actor_class
            return cls._of(actor_class.remote(*args, **kwargs))

        @classmethod
        def _of(cls, handle):
            """Converts a handle to this class."""
            handle.__class__ = cls.__dict__.get("_declared", cls)
            return handle


class Method(Generic[P, Out_co]):
    """A method of one actor.

    ``.remote(...)`` submits a call and immediately returns its ref. Any argument may be a ref of its type.
    """

    __slots__ = ("_declared", "_handle", "_overrides")

    def __init__(self, declared: MethodOf[P, Out_co], handle: Any, overrides: dict[str, Any] | None = None) -> None:
        self._declared = declared
        self._handle = handle
        self._overrides = overrides

    def remote(self, /, *args: P.args, **kwargs: P.kwargs) -> Out_co:
        """Submits a call. Raises TypeError if the arguments do not match the signature or cannot be serialized."""
        declared = self._declared
        handle = self._handle
        if self._overrides is not None:
            call = declared.call(handle, self._overrides)
        elif (known := declared.calls.get(handle._mobula_retries)) is not None and known.session is process.session:
            call = known
        else:
            call = declared.calls[handle._mobula_retries] = declared.call(handle, {})
        if call.session.adoptions is not None:
            call.session.adoptions.adopt(handle)
        given: tuple[Any, ...] = args
        named: dict[str, Any] = {}
        arguments = declared.arguments
        if kwargs or [*map(type, given)] != arguments.plain:
            given, named = arguments.arrange(given, kwargs)
        if handle._mobula_pending is None:
            made = call.submit(given, named, handle._mobula_id)
        else:
            made = limited(handle, call, given, named)
        return made if declared.finish is None else declared.finish(made)  # type: ignore[no-any-return]

    def options(self, **options: Unpack[typed.MethodCallOptions]) -> Method[P, Out_co]:
        """Returns a copy of this method with other options for its calls.

        Raises ValueError or TypeError for invalid options.
        """
        check_method_call(options, is_generator=self._declared.streams)
        return Method(self._declared, self._handle, {**(self._overrides or {}), **options})


class MethodOf(Generic[P, Out_co]):
    """The declaration of a method."""

    def __init__(self, name: str, declared: Callable[..., Any], options: dict[str, Any]) -> None:
        """Creates a method from its declaration, whose body never runs."""
        self.name = name
        self.options = options
        self.streams = options.get("num_returns") == "streaming"
        self.calls: dict[int, Call] = {}  # by the actor's max_task_retries
        self.finish: Reader | None = None
        self.arguments: Arguments
        self.__wrapped__ = declared
        self.__doc__ = declared.__doc__

    @overload
    def __get__(self, instance: None, owner: Any) -> Self: ...
    @overload
    def __get__(self, instance: object, owner: Any) -> Method[P, Out_co]: ...
    def __get__(self, instance: Any, owner: Any) -> Any:
        """Returns the method of one actor."""
        return self if instance is None else Method(self, instance)

    def call(self, handle: Any, overrides: dict[str, Any]) -> Call:
        """Returns the Call that the method's calls share."""
        if not self.calls:
            self.arguments = Arguments(self.__wrapped__, handle._source.language, skip_first=True)
        options, self.finish = finisher(self.__wrapped__, {**self.options, **overrides}, handle._source.language)
        contract = handle._source.contract(f"{handle._name}.{self.name}")
        return bind_call(Called(self.name, ANYTHING, False, {}), handle, options, contract)


def method(
    name: str, **options: Unpack[typed.MethodOptions]
) -> Callable[[Callable[Concatenate[Any, P], R]], MethodOf[P, ObjectRef[R]]]:
    """Returns a decorator that binds a declaration to the method with this name.

    The options are the defaults for its calls.
    """
    return lambda declared: MethodOf(name, declared, dict(options))


def several(
    name: str, **options: Unpack[typed.MethodOptions]
) -> Callable[[Callable[Concatenate[Any, P], R]], MethodOf[P, R]]:
    """Is like `method`, for a method with several results. The declaration returns a tuple of refs."""
    return lambda declared: MethodOf(name, declared, {**options, "num_returns": SEVERAL})


def stream(
    name: str, **options: Unpack[typed.MethodOptions]
) -> Callable[[Callable[Concatenate[Any, P], Iterator[R]]], MethodOf[P, ObjectRefGenerator[R]]]:
    """Is like `method`, for a method that yields."""
    return lambda declared: MethodOf(name, declared, {**options, "num_returns": "streaming"})
