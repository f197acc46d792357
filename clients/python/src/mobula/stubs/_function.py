"""Functions of other languages, declared as Python functions."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Generic, Literal, NoReturn, ParamSpec, TypeVar, Unpack, get_args

from mobula._calls.call import CONNECT, GO, PYTHON, Call
from mobula._calls.function import foreign_call
from mobula._calls.options import check_task
from mobula._calls.refs import ObjectRef
from mobula._calls.signature import signature_of
from mobula._calls.streams import ObjectRefGenerator
from mobula._session.process import process
from mobula.exceptions import InvalidArgumentError
from mobula.stubs._check import Parameters, has_parts
from mobula.stubs._connect import sources
from mobula.stubs._programs import program_of
from mobula.stubs._read import Reader, reader_of, ref_class, returned, stream_class

if TYPE_CHECKING:
    from mobula._calls import typed

P = ParamSpec("P")
R = TypeVar("R")
Out_co = TypeVar("Out_co", covariant=True)

TYPESCRIPT = 3
LANGUAGES = {"go": GO, "python": PYTHON, "typescript": TYPESCRIPT}
"""Numbers of the languages in the protocol."""

SEVERAL = -1
"""Stands for the number of results of a function that is declared to return a tuple of refs."""

_VARARGS = 0x04  # flag of code objects: *args


class Source:
    """A package or module of another language, of which functions and actors are declared."""

    def __init__(self, language: Literal["go", "python", "typescript"], module: str, contract: str = "") -> None:
        """Names the source: an import path of Go, a module of Python, a module's specifier of Node.js.

        The contract is what the declarations believe of it, a line for each function and each type. If the source has changed so that a
        call could not work, ``mobula.init`` fails, or else the call.
        """
        self.language = LANGUAGES[language]
        self.module = module
        self._lines = {re.split(r"[({]", line, maxsplit=1)[0]: line for line in map(str.strip, contract.splitlines()) if line}
        if self._lines:
            sources[self.language, module] = self

    def connect(self) -> ObjectRef[None]:
        """Has the whole contract compared with the source. The ref is of a StaleStubsError if that does not keep it."""
        options = {"num_cpus": 0, "max_retries": 0}
        call = foreign_call(self.full_name(CONNECT), self.language, options, self.executable(), "\n".join(self._lines.values()))
        outcome: ObjectRef[None] = call.submit((), {})
        call.session.failures.handled((outcome._id,))  # whoever calls the source is told why it cannot be loaded
        return outcome

    def function(
        self, name: str, /, *, isolated: bool = False, **options: Unpack[typed.TaskOptions]
    ) -> Callable[[Callable[P, R]], Function[P, ObjectRef[R]]]:
        """Makes a declaration the function of that name. The options hold for calls that give no others; an isolated one has a process of its own."""
        return lambda declared: Function(self, name, declared, {**options, "isolated": isolated})

    def several(self, name: str, /, *, isolated: bool = False, **options: Unpack[typed.TaskOptions]) -> Callable[[Callable[P, R]], Function[P, R]]:
        """Does the same for a function of several results: it is declared to return a tuple of refs."""
        return lambda declared: Function(self, name, declared, {**options, "isolated": isolated, "num_returns": SEVERAL})

    def stream(
        self, name: str, /, *, isolated: bool = False, **options: Unpack[typed.TaskOptions]
    ) -> Callable[[Callable[P, Iterator[R]]], Function[P, ObjectRefGenerator[R]]]:
        """Does the same for a function that yields."""
        return lambda declared: Function(self, name, declared, {**options, "isolated": isolated, "num_returns": "streaming"})

    def full_name(self, name: str) -> str:
        """Returns the name by which workers find a function or a class."""
        return f"{self.module}{'#' if self.language == TYPESCRIPT else '.'}{name}"

    def contract(self, name: str) -> str:
        """Returns the lines of the contract that concern a function: its own, and those of the types that it mentions."""
        found: dict[str, str] = {}
        left = [name]
        while left:
            line = self._lines.get(name := left.pop())
            if line is not None and name not in found and (not found or line[len(name)] == "{"):  # a field may be called as a function is
                found[name] = line
                left += re.findall(r"[^\W\d]\w*", line[len(name) :])
        return "\n".join(found.values())

    def executable(self) -> str:
        """Returns the program that serves the source, if one must be named. Raises InvalidArgumentError when nobody has said which."""
        if self.language != GO:
            return ""
        program = program_of(self.module)
        if not program and process.worker is None:
            raise InvalidArgumentError(
                f"nothing says which program serves the functions of {self.module}: build it and call mobula.stubs.go_program('./program'), "
                "or set the environment variable MOBULA_GO_PROGRAM"
            )
        return program


class Function(Generic[P, Out_co]):
    """A function of another language. ``.remote(...)`` submits a call and returns its ref at once; any argument may be a ref of its type."""

    def __init__(self, source: Source, name: str, declared: Callable[..., Any], options: dict[str, Any]) -> None:
        """Makes a function of its declaration, whose body never runs."""
        self._source = source
        self._name = name
        self._options = options
        self._call: Call | None = None
        self._finish: Reader | None = None  # makes what the declaration promises of a call's refs
        self.__wrapped__ = declared
        self.__name__, self.__qualname__ = declared.__name__, declared.__qualname__
        self.__module__, self.__doc__ = declared.__module__, declared.__doc__
        self._arguments = Arguments(declared, source.language)

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> NoReturn:
        """Raises TypeError: the function runs elsewhere."""
        raise TypeError(f"Remote functions cannot be called directly. Instead of '{self.__name__}()', use '{self.__name__}.remote()'.")

    def remote(self, /, *args: P.args, **kwargs: P.kwargs) -> Out_co:
        """Submits a call. Raises TypeError when the arguments do not fit or cannot be sent."""
        call = self._call
        if call is None or call.session is not process.session:
            call = self._connect()
        given: tuple[Any, ...] = args
        named: dict[str, Any] = {}
        if kwargs or [*map(type, given)] != self._arguments.plain:
            given, named = self._arguments.arrange(given, kwargs)
        made = call.submit(given, named)
        return made if self._finish is None else self._finish(made)  # type: ignore[no-any-return]

    def options(self, **options: Unpack[typed.TaskOptions]) -> Function[P, Out_co]:
        """Returns this function with other options. Raises ValueError or TypeError for what cannot be."""
        merged = {**self._options, **options}
        check_task({k: v for k, v in merged.items() if k not in ("isolated", "num_returns")}, in_options=True, is_generator=True)
        return Function(self._source, self._name, self.__wrapped__, merged)

    def _connect(self) -> Call:
        options, self._finish = finisher(self.__wrapped__, self._options)
        source = self._source
        self._call = call = foreign_call(source.full_name(self._name), source.language, options, source.executable(), source.contract(self._name))
        return call

    def __reduce__(self) -> Any:
        if self.__wrapped__.__globals__.get(self.__name__) is self:
            return self.__name__
        return Function, (self._source, self._name, self.__wrapped__, self._options)

    def __repr__(self) -> str:
        return f"Function({self._source.full_name(self._name)})"


def finisher(declared: Any, options: dict[str, Any]) -> tuple[dict[str, Any], Reader | None]:
    """Returns the options of a call, with its number of results, and what makes what `.remote` returns know its types; None if that is plain."""
    hint, returns = returned(declared), options.get("num_returns")
    if returns == SEVERAL:
        parts = [reader_of(part) for part in get_args(hint)]
        options = {**options, "num_returns": len(parts)}
        return options, lambda refs: tuple(ref if read is None else read(ref) for ref, read in zip(refs, parts, strict=True))
    read = reader_of(get_args(hint)[0] if returns == "streaming" else hint)
    if read is None:
        return options, None
    cls = stream_class(read) if returns == "streaming" else ref_class(read)

    def finish(made: Any) -> Any:
        made.__class__ = cls
        return made

    return options, finish


class Arguments:
    """How the arguments of a call become those that are sent: by their place, and for Python by name where they are given so."""

    __slots__ = ("by_name", "names", "pack", "parameters", "plain", "required", "signature")

    def __init__(self, declared: Any, language: int, skip_first: bool = False) -> None:
        """Reads a declaration. Any number of last arguments are sent as one list where the language is Go, as it has them."""
        self.by_name = language == PYTHON
        self.signature = signature_of(declared, skip_first=skip_first)
        self.names = self.signature.names
        self.required = declared.__code__.co_varnames[skip_first : declared.__code__.co_argcount - len(declared.__defaults__ or ())]
        self.pack = language == GO and bool(declared.__code__.co_flags & _VARARGS)
        self.parameters = Parameters(declared, skip_first)
        self.plain: list[type] | None = None  # the types of the last arguments that needed nothing but to be sent: a loop pays for one check

    def arrange(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Returns the arguments in their order, and those that go by name. Raises TypeError when they do not fit."""
        self.signature.check(args, kwargs)
        self.parameters.check(args, kwargs)
        if not kwargs and not self.pack and not any(map(has_parts, args)):
            self.plain = [*map(type, args)]
        if self.by_name:  # but for those that must be given, whose names are no part of a contract
            rest = dict(kwargs)
            return (*args, *map(rest.pop, self.required[len(args) :])), rest
        places = len(self.names)
        given = list(args[:places])
        if kwargs:
            last = max(self.names.index(name) for name in kwargs)
            given += [kwargs.get(name) for name in self.names[len(given) : last + 1]]
        if self.pack:
            return (*given, list(args[places:])), {}
        return (*given, *args[places:]), {}
