"""Remote functions, in Python and in other languages."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, NoReturn, ParamSpec, TypeVar, Unpack

from mobula._calls.bind import bind_function
from mobula._calls.call import (
    FUNCTION,
    ISOLATED,
    PYTHON,
    Call,
    fitting_name,
    full_name,
    is_coroutine,
    is_generator,
    set_returns,
)
from mobula._calls.code import Code
from mobula._calls.numbers import fill_numbers, without_booleans
from mobula._calls.options import (
    UNITS,
    captured,
    check_fits,
    check_task,
    clamp,
    fill_common,
    fill_retries,
    max_retries_default,
    num_returns,
)
from mobula._calls.signature import ANYTHING, Signature, signature_of
from mobula._session.process import Capture, process, session

if TYPE_CHECKING:
    from mobula._calls import typed
    from mobula._calls.graph.nodes import FunctionNode
    from mobula._gen import task_pb2

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)


class RemoteFunction(Generic[P, R_co]):
    """A function whose calls run as tasks. ``.remote(...)`` submits a task and immediately returns its ref.

    The methods here accept any arguments. The module `typed` has the precise signatures for type checkers.
    """

    __wrapped__: Callable[..., Any]

    def __init__(self, function: Callable[P, R_co], options: Mapping[str, Any]) -> None:
        """Creates a remote function. The options must have been checked."""
        if is_coroutine(function):
            raise ValueError(
                "'async def' should not be used for remote tasks. "
                "You can wrap the async function with `asyncio.run(f())`, "
                "or make it a method of an actor."
            )
        self._set(function, dict(options))

    def _set(self, function: Callable[..., Any], options: dict[str, Any]) -> None:
        self._function = function
        self._options = options
        self._function_name = full_name(function)
        self._is_generator = is_generator(function)
        signature = signature_of(function)
        self._low, self._high = signature.low, signature.high
        self._code = Code()
        self._call: Call | None = None
        # the function from which this copy differs only in the option `name`
        self._original: RemoteFunction[P, R_co] | None = None
        self._captures: dict[bytes, Call] = {}  # by the placement group of the caller
        self._decorator = getattr(function, "__ray_invocation_decorator__", None)
        for name in ("__module__", "__name__", "__qualname__", "__doc__"):
            setattr(self, name, getattr(function, name, None))
        self.__wrapped__ = function
        self._signature = signature  # set last, because it tells other threads that all attributes exist

    def __call__(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        raise TypeError(
            f"Remote functions cannot be called directly. Instead of running '{self._function_name}()', "
            f"try '{self._function_name}.remote()'."
        )

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        """Submits a call and returns its ref.

        Returns a list of refs if ``num_returns`` is above 1, and a stream of refs for a generator.

        Arguments that are refs are replaced by their values before the call runs. Raises TypeError if the arguments do
        not match the signature or cannot be serialized.

        Examples:
            >>> import mobula
            >>> @mobula.remote
            ... def square(x):
            ...     return x * x
            >>> nine = square.remote(3)
            >>> mobula.get(square.remote(nine))
            81
        """
        call = self._call
        if call is None or call.session is not process.session:
            session()  # raises the right error if the interpreter can import nothing any more
            self._code.find_imports(self._function, args, kwargs)
            call = self._connect()
        if process.capture is not None:
            call = self._captured(process.capture, call)
        if self._decorator is not None:
            return self._decorator(partial(self._submit_checked, call))(args, kwargs)
        if kwargs or not self._low <= len(args) <= self._high:
            self._signature.check(args, kwargs)
        return call.submit(args, kwargs)

    def _submit_checked(self, call: Call, args: Any, kwargs: Any) -> Any:
        """Submits a call with the arguments that an invocation decorator produced."""
        self._signature.check(tuple(args), kwargs)
        return call.submit(tuple(args), kwargs)

    def _remote(self, args: Any = None, kwargs: Any = None, **options: Any) -> Any:
        """Submits a call with options, for programs that use Ray's internal method."""
        f = self.options(**options) if options else self
        return f.remote(*(args or ()), **(kwargs or {}))

    def options(self, **options: Any) -> RemoteFunction[P, R_co]:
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
        base = {k: v for k, v in self._options.items() if k != "max_calls"}
        merged = base | without_booleans(options)
        check_task(merged, in_options=True, is_generator=self._is_generator)
        if "max_calls" in self._options:
            merged["max_calls"] = self._options["max_calls"]
        self._complete()
        other: RemoteFunction[P, R_co] = RemoteFunction.__new__(RemoteFunction)
        other.__dict__.update(self.__dict__)
        other._options, other._call = merged, None
        other._original = (self._original or self) if len(options) == 1 and options.get("name") else None
        return other

    def bind(self, /, *args: Any, **kwargs: Any) -> FunctionNode:
        """Returns a graph node that calls the function when the graph runs.

        The arguments may be other nodes. See `mobula.dag`.
        """
        return bind_function(self, args, kwargs)

    def _connect(self) -> Call:
        self._call = call = self._renamed_call() or self._make_call(self._options)
        self._captures = {}
        return call

    def _renamed_call(self) -> Call | None:
        """Returns the original function's call with this copy's name, if the two can share a template.

        That saves encoding the options.
        """
        original = self._original
        s = session()
        if (
            original is None
            or not s.submit_names
            or self._code.admits_name(name := fitting_name(self._options["name"]))
        ):
            return None
        call = original._call
        if call is None or call.session is not s:
            call = original._connect()
        renamed = Call(s, call.registered, call.name, call.returns, display_name=name)
        renamed.for_tensors = call.for_tensors
        return renamed

    def _make_call(self, options: Mapping[str, Any]) -> Call:
        s = session()
        returns = num_returns(options.get("num_returns"), self._is_generator)
        template = task_template(self._function_name, options, returns)
        name = ""
        if template.options.name and s.submit_names and not self._code.admits_name(template.options.name):
            name, template.options.name = template.options.name, ""
        code = self._code
        awaits_tensors = self._code.awaits_tensors
        call = Call(
            s,
            code.register(s, template, self._function, self._function_name),
            self._function_name,
            returns,
            display_name=name,
        )
        if awaits_tensors:
            call.for_tensors = partial(code.register_for_tensors, s, template, self._function, self._function_name)
        return call

    def _captured(self, capture: Capture, plain: Call) -> Call:
        """Returns the call to use inside a task whose placement group captures child tasks."""
        call = self._captures.get(capture.id)
        if call is None:
            options = captured(self._options, capture)
            call = self._captures[capture.id] = plain if options is self._options else self._make_call(options)
        return call

    def __reduce__(self) -> tuple[Any, ...]:
        return _blank_function, (), (self._function, self._options)

    def __setstate__(self, state: tuple[Callable[..., Any], dict[str, Any]]) -> None:
        # A recursive function is still incomplete at this point, so it is inspected on its first call.
        self._function, self._options = state

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or "_function" not in self.__dict__:
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        self._complete()
        return object.__getattribute__(self, name)  # another thread may have set it since the first lookup

    def _complete(self) -> None:
        """Sets the attributes of a function that was unpickled."""
        if "_signature" not in self.__dict__:
            self._set(self._function, self._options)

    def __repr__(self) -> str:
        return f"RemoteFunction({self._function_name})"


def _blank_function() -> RemoteFunction[Any, Any]:
    return RemoteFunction.__new__(RemoteFunction)


def task_template(name: str, options: Mapping[str, Any], returns: int | str) -> task_pb2.Template:
    """Returns the template of a function, without its definition."""
    from mobula._gen import task_pb2

    t = task_pb2.Template(kind=FUNCTION, name=name, language=PYTHON, portable=bool(options.get("portable")))  # type: ignore[arg-type]
    out = t.options
    fill_common(out, options)
    out.name = fitting_name(out.name)
    check_fits(options, name, out, UNITS)
    set_returns(t, returns, options)
    retries = options.get("max_retries")
    out.max_retries = clamp(max_retries_default() if retries is None else retries)
    fill_retries(out, options.get("retry_exceptions"))
    fill_numbers(out, options, "task")
    max_calls = options.get("max_calls")
    if max_calls is None and options.get("num_gpus"):
        max_calls = 1  # the worker exits after the task, which frees the GPU's memory
    if max_calls:
        out.max_calls = clamp(max_calls)
    return t


def cross_language_call(
    name: str, language: int, options: Mapping[str, Any], executable: str, contract: str = ""
) -> Call:
    """Returns the call of a function in another language, for the current session."""
    s = session()
    returns = num_returns(options.get("num_returns"), False)
    template = task_template(name, options, returns)
    template.language, template.portable, template.executable = language, True, executable  # type: ignore[assignment]
    template.contract = contract
    if options.get("isolated"):
        template.options.isolation = ISOLATED  # type: ignore[assignment]
    return Call(s, s.registry.template(template.SerializeToString(deterministic=True)), name, returns, portable=True)


class ForeignFunction:
    """A function in another language, given by name. Its arguments and results are plain data.

    Stored pickles contain the name of this class, so the name must not change.
    """

    def __init__(self, name: str, language: int, options: Mapping[str, Any], executable: str = "") -> None:
        if options.get("num_returns") == "dynamic":
            raise ValueError(
                f'num_returns of {name} must be a number or "streaming": only Python functions support "dynamic"'
            )
        self._function_name = name
        self._language = language
        self._executable = executable  # an absolute path; empty for the driver's own program
        self._options = dict(options)
        self._call: Call | None = None
        self._signature: Signature = ANYTHING

    def __call__(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        raise TypeError(f"Remote functions cannot be called directly. Try '{self._function_name}.remote()'.")

    def remote(self, *args: Any) -> Any:
        """Submits a call and returns its ref. Raises TypeError for arguments that are not plain data."""
        call = self._call
        if call is None or call.session is not process.session:
            self._call = call = cross_language_call(
                self._function_name, self._language, self._options, self._executable
            )
        return call.submit(args, {})

    def options(self, **options: Unpack[typed.AnyTaskOptions]) -> ForeignFunction:
        """Returns this function with other options."""
        merged = {**self._options, **options}
        check_task(merged, in_options=True, is_generator=True)
        return ForeignFunction(self._function_name, self._language, merged, self._executable)

    def __reduce__(self) -> tuple[Any, ...]:
        return ForeignFunction, (self._function_name, self._language, self._options, self._executable)

    def __repr__(self) -> str:
        return f"ForeignFunction({self._function_name})"
