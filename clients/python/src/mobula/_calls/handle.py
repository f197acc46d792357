"""Actor handles, and calls of actor methods."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar, Unpack, overload

from mobula import _values
from mobula._calls.bind import bind_method
from mobula._calls.call import METHOD, PYTHON, Call, fitting_name, set_returns
from mobula._calls.describe import Class, CrossLanguageClass, Method, class_of_text
from mobula._calls.ids import ActorID
from mobula._calls.numbers import fill_numbers, without_booleans
from mobula._calls.options import check_method_call, clamp, fill_retries, num_returns
from mobula._calls.refs import INDEX_0, ObjectRef, holder_of, install_ref_hooks
from mobula._session.ask import ask
from mobula._session.process import process, session

if TYPE_CHECKING:
    from mobula._calls import typed
    from mobula._calls.graph.nodes import ClassMethodNode
    from mobula._gen import task_pb2
    from mobula._session.session import Session

T = TypeVar("T")


def check_namespace(namespace: Any) -> None:
    """Raises TypeError or ValueError for an invalid namespace."""
    if namespace is None:
        return
    if not isinstance(namespace, str):
        raise TypeError("namespace must be None or a string.")
    if namespace == "":
        raise ValueError('"" is not a valid namespace. Pass None to not specify a namespace.')


class ActorHandle(Generic[T]):
    """A handle of an actor.

    ``handle.method.remote(...)`` calls a method. The actor stays alive while any handle of it exists.

    Handles can be passed to tasks and actors, which may keep them.
    """

    __slots__ = (
        "__dict__",
        "__weakref__",
        "_mobula_class",
        "_mobula_hold",
        "_mobula_id",
        "_mobula_limit",
        "_mobula_pending",
        "_mobula_retries",
    )

    def __init__(self, actor_id: bytes, cls: Class, s: Session | None, *, retries: int = 0, limit: int = -1) -> None:
        """Creates a handle that takes over the caller's hold on the actor.

        If the session is None, the handle has no hold.
        """
        self._mobula_id = actor_id
        self._mobula_class = cls
        self._mobula_hold: ObjectRef[Any] | None = None if s is None else ObjectRef(actor_id + INDEX_0, s)
        self._mobula_retries = retries
        self._mobula_limit = limit
        self._mobula_pending: list[Any] | None = [] if limit > 0 else None

    def __getattr__(self, name: str) -> ActorMethod:
        m = self._mobula_class.methods.get(name)
        if m is None:
            raise AttributeError(f"'{type(self).__name__}' object has no attribute '{name}'")
        return ActorMethod(self, m)

    def __dir__(self) -> list[str]:
        return sorted(self._mobula_class.methods)

    @property
    def _actor_id(self) -> ActorID:
        return ActorID(self._mobula_id)

    @property
    def _ray_actor_id(self) -> ActorID:
        return ActorID(self._mobula_id)

    def __hash__(self) -> int:
        return hash(self._mobula_id)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ActorHandle) and other._mobula_id == self._mobula_id

    def __repr__(self) -> str:
        return f"Actor({self._mobula_class.name.rpartition('.')[2]}, {self._mobula_id.hex()})"

    def __reduce__(self) -> tuple[Any, ...]:
        number = _values.collect_ref(self._mobula_id + INDEX_0, self)
        return _load_handle, (number, self._mobula_class.text, self._mobula_retries, self._mobula_limit)

    def __copy__(self) -> ActorHandle[T]:
        return self

    def __deepcopy__(self, memo: object) -> ActorHandle[T]:
        return self


def _load_handle(number: int | bytes, text: str, retries: int, limit: int) -> ActorHandle[Any]:
    """Creates the handle with this number in the value that is being unpacked.

    Pickles of handles name this function.
    """
    return held_handle(_values.ref_at(number), class_of_text(text), retries, limit)


def held_handle(object_id: bytes, cls: Class, retries: int = 0, limit: int = -1) -> ActorHandle[Any]:
    s = holder_of(object_id)
    s.hold(object_id)
    return ActorHandle(bytes(object_id[:16]), cls, s, retries=retries, limit=limit)


def _handle_to_wire(handle: ActorHandle[Any]) -> tuple[bytes, str]:
    return handle._mobula_id + INDEX_0, handle._mobula_class.name


def _handle_of_wire(object_id: bytes, class_name: str) -> ActorHandle[Any]:
    return held_handle(bytes(object_id), CrossLanguageClass(class_name))


class ActorMethod:
    """A method of one actor. ``.remote(...)`` submits a call and immediately returns its ref."""

    __slots__ = ("_handle", "_method", "_overrides")

    def __init__(self, handle: ActorHandle[Any], method: Method, overrides: dict[str, Any] | None = None) -> None:
        self._handle = handle
        self._method = method
        self._overrides = overrides

    if not TYPE_CHECKING:

        def __call__(self, /, *args, **kwargs):
            name = self._method.name
            raise TypeError(
                f"Actor methods cannot be called directly. Instead of running 'object.{name}()', "
                f"try 'object.{name}.remote()'."
            )

    def remote(self, /, *args: Any, **kwargs: Any) -> Any:
        """Submits a call and returns its ref.

        Returns a list of refs if ``num_returns`` is above 1, and a stream of refs for a generator.

        Raises TypeError if the arguments do not match the signature or cannot be serialized, and
        PendingCallsLimitExceeded if the actor's ``max_pending_calls`` is reached.
        """
        m = self._method
        handle = self._handle
        if self._overrides is None:
            calls = m.calls
            call = calls[1].get(handle._mobula_retries) if calls is not None and calls[0] is process.session else None
            if call is None:
                call = connect(m, handle)
        else:
            call = bind_call(m, handle, self._overrides)
        if call.session.adoptions is not None:
            call.session.adoptions.adopt(handle)
        if m.decorator is not None:
            return m.decorator(partial(_submit_checked, m, handle, call))(args, kwargs)
        if kwargs or not m.low <= len(args) <= m.high:
            m.signature.check(args, kwargs)
        if handle._mobula_pending is None:
            return call.submit(args, kwargs, handle._mobula_id)
        return limited(handle, call, args, kwargs)

    def options(self, **options: Unpack[typed.AnyMethodCallOptions]) -> ActorMethod:
        """Returns a copy of this method with other options for its calls.

        Args:
            **options: the options of `mobula.method`, and also ``name`` and ``_labels`` for listings. An option that
                you leave out keeps its value.

        Raises:
            ValueError: an option is unknown, or its value is invalid.
            TypeError: an option has the wrong type.

        Examples:
            >>> import mobula
            >>> @mobula.remote
            ... class Counter:
            ...     def __init__(self, start=0):
            ...         self.value = start
            ...
            ...     def add(self, n):
            ...         self.value += n
            ...         return self.value
            >>> counter = Counter.remote()
            >>> mobula.get(counter.add.options(name="first add", max_task_retries=2).remote(1))
            1
        """
        # Any method in another language may be a generator.
        yields = self._method.is_generator or isinstance(self._handle._mobula_class, CrossLanguageClass)
        check_method_call(options, is_generator=yields)
        return ActorMethod(self._handle, self._method, {**(self._overrides or {}), **without_booleans(options)})

    def _remote(self, args: Any = None, kwargs: Any = None, **options: Any) -> Any:
        m = self.options(**options) if options else self
        return m.remote(*(args or ()), **(kwargs or {}))

    def bind(self, /, *args: Any, **kwargs: Any) -> ClassMethodNode | tuple[ClassMethodNode, ...]:
        """Returns a graph node that calls the method when the graph runs.

        If ``num_returns`` is above 1, it returns one node for each result. See `mobula.dag`.
        """
        return bind_method(self, args, kwargs)

    def __reduce__(self) -> tuple[Any, ...]:
        return _load_method, (self._handle, self._method.name, self._overrides)

    def __repr__(self) -> str:
        return f"ActorMethod({self._handle!r}, {self._method.name})"


def _submit_checked(m: Method, handle: ActorHandle[Any], call: Call, args: Any, kwargs: Any) -> Any:
    """Submits a call with the arguments that an invocation decorator produced."""
    m.signature.check(tuple(args), kwargs)
    return call.submit(tuple(args), kwargs, handle._mobula_id)


def _load_method(handle: ActorHandle[Any], name: str, overrides: dict[str, Any] | None) -> ActorMethod:
    m: ActorMethod = getattr(handle, name)
    m._overrides = overrides
    return m


def connect(m: Method, handle: ActorHandle[Any]) -> Call:
    """Returns the call of a method without overrides, and caches it for the session."""
    call = bind_call(m, handle, {})
    calls = m.calls
    if calls is None or calls[0] is not call.session:
        calls = m.calls = (call.session, {})
    calls[1][handle._mobula_retries] = call
    return call


def bind_call(m: Method, handle: ActorHandle[Any], overrides: Mapping[str, Any], contract: str = "") -> Call:
    from mobula._gen import task_pb2

    s = session()
    options = {**m.options, **{k: v for k, v in overrides.items() if v is not None}}
    returns = num_returns(options.get("num_returns"), m.is_generator)
    cls = handle._mobula_class
    cross_language = isinstance(cls, CrossLanguageClass)
    language, executable = (cls.language, cls.executable) if isinstance(cls, CrossLanguageClass) else (PYTHON, "")
    name = f"{cls.name}.{m.name}"[-256:]
    t = task_pb2.Template(
        kind=METHOD,  # type: ignore[arg-type]
        name=name,
        language=language,  # type: ignore[arg-type]
        portable=cross_language or bool(options.get("portable")),
        executable=executable,
        contract=contract,
        **{"class": cls.name},  # type: ignore[arg-type]
    )
    out = t.options
    set_returns(t, returns, options)
    retries = options.get("max_task_retries")
    if retries is None:
        retries = handle._mobula_retries
    if retries:
        out.max_task_retries = clamp(retries)
    fill_retries(out, options.get("retry_exceptions"))
    fill_numbers(out, options, "method")
    if options.get("concurrency_group"):
        out.concurrency_group = options["concurrency_group"]
    if options.get("enable_task_events") is False:
        out.no_task_events = True
    if options.get("name"):
        out.name = fitting_name(options["name"])
    for label, value in (options.get("_labels") or {}).items():
        out.labels[str(label)] = str(value)
    return Call(
        s, s.registry.template(t.SerializeToString(deterministic=True)), t.name, returns, portable=cross_language
    )


def limited(handle: ActorHandle[Any], call: Call, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Submits a call, unless this handle already has max_pending_calls unfinished calls."""
    s = call.session
    pending = handle._mobula_pending
    assert pending is not None
    if len(pending) >= handle._mobula_limit:
        if s.adoptions is None:
            ready = s.waits.wait([r._id for r in pending], len(pending), 0)
        else:
            ready = [r._session.waits.wait([r._id], 1, 0)[0] for r in pending]
        pending[:] = [r for r, done in zip(pending, ready, strict=True) if not done]
    if len(pending) >= handle._mobula_limit:
        from mobula.exceptions import PendingCallsLimitExceeded

        raise PendingCallsLimitExceeded(
            f"The task {call.name} could not be submitted to {handle!r} because more than {handle._mobula_limit} "
            "tasks are queued on the actor. "
            "This limit can be adjusted with the `max_pending_calls` actor option."
        )
    out = call.submit(args, kwargs, handle._mobula_id)
    first = out[0] if isinstance(out, list) else getattr(out, "_generator_ref", out)
    if first is not None:
        pending.append(first)
    return out


def get_actor(name: str, namespace: str | None = None) -> ActorHandle[Any]:
    """Returns a handle of the live actor with a name.

    Args:
        name: the name that the actor was given with the option ``name``.
        namespace: the namespace of that name. The default is the job's namespace.

    Raises:
        ValueError: no live actor has that name.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... class Counter:
        ...     def __init__(self, start=0):
        ...         self.value = start
        ...
        ...     def add(self, n):
        ...         self.value += n
        ...         return self.value
        >>> counter = Counter.options(name="hits").remote(10)
        >>> mobula.get(mobula.get_actor("hits").add.remote(1))
        11
    """
    return look_up(name, namespace)[0]


def look_up(name: str, namespace: str | None) -> tuple[ActorHandle[Any], task_pb2.Template]:
    """Is like `get_actor`, and also returns the template that has created the actor."""
    if not name:
        raise ValueError("Please supply a non-empty value to get_actor")
    check_namespace(namespace)
    from mobula._gen import session_pb2, value_pb2
    from mobula._values import errors

    def refused(e: value_pb2.ErrorValue) -> BaseException:
        if e.kind not in (value_pb2.ERROR_KIND_NOT_FOUND, value_pb2.ERROR_KIND_ACTOR_DIED):
            return errors.from_error_value(e)
        return ValueError(
            f"Failed to look up actor with name '{name}'. This could because 1. "
            "You are trying to look up a named actor you didn't "
            "create. 2. The named actor died. 3. You did not use a namespace matching the namespace of the actor. "
            f"({e.message})"
        )

    s = session()
    found = ask(get_actor=session_pb2.GetActor(name=name, namespace=namespace or ""), refused=refused, s=s).actor
    s.adopt(found.actor_id + INDEX_0)
    return handle_of_template(found.actor_id, found.template, s), found.template


def handle_of_template(actor_id: bytes, template: task_pb2.Template, s: Session | None) -> ActorHandle[Any]:
    """Creates an actor handle from the template that created the actor."""
    if not template.description:
        return ActorHandle(
            actor_id, CrossLanguageClass(getattr(template, "class"), template.language, template.executable), s
        )
    retries, limit, text = template.description.decode().split(" ", 2)
    return ActorHandle(actor_id, class_of_text(text), s, retries=int(retries), limit=int(limit))


@overload
def list_named_actors(all_namespaces: Literal[False] = False) -> list[str]: ...


@overload
def list_named_actors(all_namespaces: bool) -> list[Any]: ...


def list_named_actors(all_namespaces: bool = False) -> list[Any]:
    """Returns the names of live actors. With ``all_namespaces``, returns dicts with a name and a namespace."""
    from mobula._gen import session_pb2

    reply = ask(list_named_actors=session_pb2.ListNamedActors(all_namespaces=all_namespaces))
    if all_namespaces:
        return [{"name": a.name, "namespace": a.namespace} for a in reply.named_actors]
    return [a.name for a in reply.named_actors]


install_ref_hooks(ActorHandle, _handle_to_wire, _handle_of_wire)
