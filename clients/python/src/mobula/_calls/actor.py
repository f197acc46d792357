"""Actor classes, which create actors."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar, Unpack

from mobula import _values
from mobula._calls.bind import bind_class
from mobula._calls.call import (
    ACTOR,
    INLINE_MAX,
    ISOLATED,
    NAME_MAX,
    PYTHON,
    Call,
    call_site,
    full_name,
    may_have_tensors,
    put_large,
)
from mobula._calls.code import Code
from mobula._calls.describe import NOTHING, Class, CrossLanguageClass, describe, without_task_events
from mobula._calls.handle import ActorHandle, check_namespace, look_up
from mobula._calls.numbers import check_node_has, fill_numbers, without_booleans
from mobula._calls.options import MAX_CONCURRENCY_ASYNC, UNITS, captured, check_actor, check_fits, clamp, fill_common
from mobula._calls.refs import INDEX_0, value_of
from mobula._calls.signature import signature_of
from mobula._calls.tracing import begin_submit
from mobula._session.process import Capture, current, process, session
from mobula.exceptions import ActorAlreadyExistsError

if TYPE_CHECKING:
    from mobula._calls import typed
    from mobula._calls.graph.nodes import ClassNode
    from mobula._gen import task_pb2
    from mobula._session.registry import Template
    from mobula._session.session import Session

T = TypeVar("T")


class ActorClassInheritanceException(TypeError):
    """A class was derived from an actor class."""


class ActorClass(Generic[T]):
    """A class whose instances are actors, each in its own process.

    ``.remote(...)`` creates an actor and immediately returns a handle.
    """

    def __init__(self, cls: type[T], options: Mapping[str, Any]) -> None:
        """Creates an actor class. The options must have been checked. Raises TypeError for an abstract class."""
        abstract = sorted(getattr(cls, "__abstractmethods__", ()))
        if abstract:
            many = "s" if len(abstract) > 1 else ""
            raise TypeError(
                f"Can't instantiate abstract class ActorClass({cls.__name__}) with abstract method{many} "
                f"{', '.join(abstract)}"
            )
        self._set(cls, dict(options))

    def _set(self, cls: type[T], options: dict[str, Any]) -> None:
        if type(self) is ActorClass:
            self.__class__ = _named_type(cls.__name__)
        self._class = cls
        self._default_options = options
        self._class_name = full_name(cls)
        for name in ("__module__", "__name__", "__qualname__", "__doc__"):
            setattr(self, name, getattr(cls, name, None))
        self.__wrapped__ = cls
        self._description: Class | None = None
        init: Any = cls.__init__
        self._code = Code()
        self._template: tuple[Session, Template, tuple[str, ...] | None] | None = None
        self._constructor = (
            signature_of(init, skip_first=True) if _has_init(cls) else NOTHING
        )  # set last: it tells other threads that the rest exists

    if not TYPE_CHECKING:  # hidden from type checkers, so that they report a direct call

        def __call__(self, /, *args, **kwargs):
            name = self._class.__qualname__
            raise TypeError(f"Actors cannot be instantiated directly. Instead of '{name}()', use '{name}.remote()'.")

    def __mro_entries__(self, bases: tuple[Any, ...]) -> NoReturn:
        raise ActorClassInheritanceException(
            f"Attempted to define a subclass of actor class '{self._class.__name__}'. "
            "Inheriting from actor classes is not currently supported. "
            "You can instead inherit from a non-actor base class and make the derived class an actor class (with "
            "@ray.remote)."
        )

    @property
    def __ray_actor_class__(self) -> type[T]:
        """The decorated class, which programs can test without actors."""
        return self._class

    @property
    def __ray_metadata__(self) -> Any:
        """The class and its name, as ``modified_class`` and ``class_name``."""
        from types import SimpleNamespace

        return SimpleNamespace(modified_class=self._class, class_name=self._class.__name__)

    def __getattr__(self, name: str) -> Any:
        state = self.__dict__
        if "_class" not in state:
            raise AttributeError(name)
        if "_constructor" not in state:  # the object was unpickled, and its class is complete by now
            self._set(self._class, self._default_options)
        if name in state:  # another thread may have set it since the first lookup
            return state[name]
        if name.startswith("__"):
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")
        return getattr(self._class, name)

    def __dir__(self) -> list[str]:
        return sorted({*super().__dir__(), *dir(self._class)})

    def remote(self, /, *args: Any, **kwargs: Any) -> ActorHandle[T]:
        """Creates an actor and immediately returns its handle.

        If the constructor fails, the first method call raises the error.

        Raises TypeError if the arguments do not match the constructor, and ValueError if the name is taken.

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
            >>> counter = Counter.remote(start=10)
            >>> mobula.get(counter.add.remote(1))
            11
        """
        options = self._default_options
        name = options.get("name")
        namespace = options.get("namespace")
        if name is not None:
            if name == "":
                raise ValueError("Actor name cannot be an empty string.")
            if len(name.encode()) > NAME_MAX:
                raise ValueError(f"the name of the actor has {len(name.encode()):,} bytes; the limit is {NAME_MAX}")
            check_namespace(namespace)
            existing = _existing(options, name, namespace, self._code_digest())
            if existing is not None:
                return existing
        elif namespace is not None:
            check_namespace(namespace)
        self._constructor.check(args, kwargs)
        s = session()
        description = self._describe()
        if options.get("enable_task_events") is False:
            description = without_task_events(description)
        self._code.find_imports(self._class, args, kwargs)
        packed, ref_args, keywords = _values.pack_args(args, kwargs, function=f"{self._class_name}.__init__")
        if self._code.awaits_tensors and may_have_tensors(packed, ref_args):
            self._code.expect_tensors(self._class)
        known = self._template
        imports = self._code.imports
        if known is None or known[0] is not s or known[2] != imports:
            known = self._template = (s, self._register(s, description), imports)
        template = known[1] if process.capture is None else self._register(s, description, process.capture)
        shared: list[object] = []
        if packed.size > INLINE_MAX:
            args, kwargs = put_large(s, args, kwargs, False, shared)
            packed, ref_args, keywords = _values.pack_args(args, kwargs, function=f"{self._class_name}.__init__")
        task = current.get()
        span, traceparent, tracestate, baggage = begin_submit(self._class_name, task, name or "")
        try:
            actor_id = s.submit(
                template.number,
                packed,
                ref_args,
                keywords,
                parent=0 if task is None else task.handle,
                call_site=call_site(s, sys._getframe(1)),
                traceparent=traceparent,
                tracestate=tracestate,
                baggage=baggage,
            )
        except BaseException as e:
            if span is not None:
                span.end(e)
            raise
        s.failures.handled((actor_id + INDEX_0,))  # method calls report a failed creation
        if span is not None:
            span.end(None, actor_id)
        handle: ActorHandle[T] = ActorHandle(
            actor_id,
            description,
            s,
            retries=options.get("max_task_retries") or 0,
            limit=options.get("max_pending_calls") or -1,
        )
        if shared:
            s.share(actor_id, shared)
        return handle if name is None else _await_name(handle, s, name, namespace, options)

    def _remote(self, args: Any = None, kwargs: Any = None, **options: Any) -> Any:
        """Creates an actor with options, for programs that use Ray's internal method."""
        cls = self.options(**options) if options else self
        return cls.remote(*(args or ()), **(kwargs or {}))

    def _code_digest(self) -> str:
        """Returns the digests of the class if ``get_if_exists`` may compare them.

        The libraries check the versions of their own actors.
        """
        options = self._default_options
        if not (options.get("get_if_exists") or options.get("lifetime") == "detached") or self._class_name.startswith(
            ("mobula.", "ray.")
        ):
            return ""
        from mobula._calls import code_digest

        return code_digest.digests_of(self._class)

    def _describe(self) -> Class:
        description = self._description
        if description is None:
            description = self._description = describe(self._class, self._class_name)
        return description

    def _register(self, s: Session, description: Class, capture: Capture | None = None) -> Template:
        options = self._default_options if capture is None else captured(self._default_options, capture)
        template = actor_template(self._class_name, options, description)
        template.name = description.name  # `named_class` may have changed it
        template.code_digest = self._code_digest()
        return self._code.register(s, template, self._class, self._class_name)

    def options(self, **options: Unpack[typed.ActorOptions]) -> ActorClass[T]:
        """Returns a copy of this class with other options.

        Args:
            **options: the options of `mobula.remote` for classes, except ``concurrency_groups``. An option that you
                leave out keeps its value.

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
            >>> counter = Counter.options(name="hits", max_restarts=3).remote()
            >>> mobula.get(counter.add.remote(1))
            1
        """
        base = {k: v for k, v in self._default_options.items() if k != "concurrency_groups"}
        merged = base | without_booleans(options)
        check_actor(merged, in_options=True)
        if "concurrency_groups" in self._default_options:
            merged["concurrency_groups"] = self._default_options["concurrency_groups"]
        if "_constructor" not in self.__dict__:  # another thread may be setting the attributes
            self._set(self._class, self._default_options)
        self._describe()
        other: ActorClass[T] = ActorClass.__new__(_named_type(self._class.__name__))
        other.__dict__.update(self.__dict__)
        other._default_options, other._template = merged, None
        return other

    def bind(self, /, *args: Any, **kwargs: Any) -> ClassNode:
        """Returns a graph node that creates the actor when the graph runs.

        Methods can be bound on the node. See `mobula.dag`.
        """
        return bind_class(self, args, kwargs)

    def __reduce__(self) -> tuple[Any, ...]:
        return _blank_class, (), (self._class, self._default_options)

    def __setstate__(self, state: tuple[type[T], dict[str, Any]]) -> None:
        # the rest is set on first use, because the class may be incomplete now
        self._class, self._default_options = state
        self.__class__ = _named_type(self._class.__name__)

    def __repr__(self) -> str:
        return f"ActorClass({self._class.__name__})"


def _existing(
    options: Mapping[str, Any], name: str, namespace: str | None, digest: str = ""
) -> ActorHandle[Any] | None:
    """Returns the actor with this name if ``get_if_exists`` is set, or None if the name is free.

    Raises ValueError if the name is taken.
    """
    if options.get("replace"):
        return None  # The node decides what happens to an actor with this name.
    if not options.get("get_if_exists"):
        _replace_orphan(name, namespace)
    try:
        handle, template = look_up(name, namespace)
    except ValueError:
        return None
    if options.get("get_if_exists"):
        if digest and digest != template.code_digest:
            _warn_if_different(handle._mobula_id, name, digest, template.code_digest, _how_to_replace(template.options))
        return handle
    raise ActorAlreadyExistsError(
        f"The name {name} (namespace={namespace}) is already taken. "
        "Please use a different name or get the existing actor using "
        f"ray.get_actor('{name}', namespace='{namespace}')"
    )


def _replace_orphan(name: str, namespace: str | None) -> None:
    """Asks the node to kill the actor with this name if it belongs to this job and its creator has died."""
    from mobula._gen import session_pb2, value_pb2
    from mobula._session.ask import ask
    from mobula._values import errors

    def refused(e: value_pb2.ErrorValue) -> BaseException:
        return (
            NotImplementedError(e.message)
            if e.kind == value_pb2.ERROR_KIND_INVALID_ARGUMENT
            else errors.from_error_value(e)
        )

    request = session_pb2.GetActor(name=name, namespace=namespace or "").SerializeToString()
    with contextlib.suppress(NotImplementedError):  # A node of an earlier version refuses the request as invalid.
        ask(state=session_pb2.StateCall(method="ReplaceOrphan1", request=request), refused=refused, s=session())


def _how_to_replace(options: task_pb2.Options) -> str:
    """Says how to give new code to an actor with these options. Killing an actor deletes its checkpoint."""
    from mobula._gen import task_pb2

    if options.lifetime == task_pb2.LIFETIME_DETACHED and options.max_restarts:
        return "To give it this code, create it with the option replace instead of get_if_exists."
    if options.durable:
        return "To run this code, use a new name."
    return "To replace it, kill it and create it again, or use a new name."


@functools.lru_cache(maxsize=1024)  # so that it warns once for each actor
def _warn_if_different(actor_id: bytes, name: str, ours: str, theirs: str, advice: str) -> None:
    import logging

    from mobula._calls import code_digest

    if code_digest.differ(ours, theirs):
        logging.getLogger("mobula").warning(
            'mobula: the actor "%s" already exists, and its code differs from the code that this program would start. '
            "It keeps running its own code. %s",
            name,
            advice,
        )


def _await_name(
    handle: ActorHandle[Any], s: Session, name: str, namespace: str | None, options: Mapping[str, Any]
) -> ActorHandle[Any]:
    """Waits until the name of a new actor is registered, and returns the handle of the actor that has the name.

    Raises ActorAlreadyExistsError if another actor took the name first and ``get_if_exists`` is false. With
    ``replace``, it first waits until the new code has started, and raises the error if it has not.
    """
    import time

    assert handle._mobula_hold is not None
    made = handle._mobula_hold._id
    get_if_exists = options.get("get_if_exists") or options.get("replace")
    if options.get("replace"):
        value_of(s.get_one(made, None), s)
    pause = 0.0005
    while True:
        try:
            found, _ = look_up(name, namespace)
        except ValueError:
            found = None
        if found is not None:
            if found == handle or get_if_exists:
                return found
            raise ActorAlreadyExistsError(f"The name {name} (namespace={namespace}) is already taken.")
        if s.waits.wait([made], 1, 0)[0]:
            return handle  # the actor has already died or could not be created; its first call gives the reason
        time.sleep(pause)
        pause = min(pause * 2, 0.05)


@functools.lru_cache(maxsize=1024)
def _named_type(name: str) -> Any:
    """Returns the type of a decorated class. As in Ray, its name has that of the class, which programs read there."""
    return type(f"ActorClass({name})", (ActorClass,), {"__module__": ActorClass.__module__})


def _blank_class() -> ActorClass[Any]:
    return ActorClass.__new__(ActorClass)


def _has_init(cls: Any) -> bool:
    return cls.__init__ is not object.__init__


def actor_template(name: str, options: Mapping[str, Any], description: Class) -> task_pb2.Template:
    """Returns the template for creating an actor, without its definition."""
    from mobula._gen import task_pb2

    t = task_pb2.Template(kind=ACTOR, name=name, language=PYTHON, num_returns=1, **{"class": name})  # type: ignore[arg-type]
    limit = options.get("max_pending_calls") or -1
    t.description = f"{options.get('max_task_retries') or 0} {limit} {description.text}".encode()
    out = t.options
    fill_common(out, options)
    fill_numbers(out, options, "actor")
    specified = any(options.get(k) is not None for k in ("num_gpus", "accelerator_type")) or bool(
        options.get("resources")
    )
    if options.get("num_cpus") is None and specified:
        out.num_cpus = UNITS  # as in Ray, an actor holds one CPU if it has other resources, and otherwise none
    check_fits(options, name, out, 0)
    out.max_restarts = clamp(options.get("max_restarts") or 0)
    if limit > 0:
        out.max_pending_calls = clamp(limit)
    _fill_concurrency(out, options, description)
    lifetime = options.get("lifetime")
    if lifetime is not None:
        out.lifetime = task_pb2.LIFETIME_DETACHED if lifetime == "detached" else task_pb2.LIFETIME_NON_DETACHED
    for flag in ("durable", "replace"):
        if options.get(flag):
            check_node_has("durable_calls", flag)
            setattr(out, flag, True)
    if options.get("name"):
        out.namespace = options.get("namespace") or ""
        out.get_if_exists = bool(options.get("get_if_exists"))
    return t


def _fill_concurrency(out: task_pb2.Options, options: Mapping[str, Any], description: Class) -> None:
    concurrency = options.get("max_concurrency")
    if concurrency is None:
        concurrency = MAX_CONCURRENCY_ASYNC if description.is_async else 1
    groups = options.get("concurrency_groups") or {}
    if isinstance(groups, list):
        groups = {g["name"]: g["max_concurrency"] for g in groups}
    for name, limit in groups.items():
        out.concurrency_groups[name] = limit
    for m in description.methods.values():
        group = m.options.get("concurrency_group")
        if group is not None and group not in groups:
            raise ValueError(
                f"method {m.name} is in concurrency group {group!r}, which is not among the groups {sorted(groups)}"
            )
    out_of_order = options.get("allow_out_of_order_execution")
    if out_of_order is None:
        out_of_order = description.is_async or concurrency > 1
    if not out_of_order and (description.is_async or concurrency > 1):
        kind = "async" if description.is_async else "multi-threaded"
        raise ValueError(
            f"If you're using {kind} actors, Ray can't execute actor tasks in order. "
            "Set `allow_out_of_order_execution=True` to allow "
            "out-of-order execution."
        )
    if concurrency != 1:
        out.max_concurrency = clamp(concurrency)
    out.allow_out_of_order_execution = out_of_order


class ForeignActorClass:
    """An actor class in another language, given by name.

    ``.remote(...)`` creates an actor. Its arguments and results are plain data.

    Stored pickles contain the name of this class, so the name must not change.
    """

    def __init__(
        self,
        name: str,
        constructor: str,
        language: int,
        options: Mapping[str, Any],
        executable: str = "",
        contract: str = "",
    ) -> None:
        self._class_name = name
        self._constructor_name = constructor
        self._language = language
        self._default_options = dict(options)
        self._executable = executable
        self._contract = contract  # the signature that the caller expects the constructor to have
        self._call: Call | None = None

    def __call__(self, /, *args: Any, **kwargs: Any) -> NoReturn:
        raise TypeError(
            f"Actors cannot be instantiated directly. Instead of '{self._class_name}()', "
            f"use '{self._class_name}.remote()'."
        )

    def remote(self, /, *args: Any, **kwargs: Any) -> ActorHandle[Any]:
        """Creates an actor and immediately returns its handle.

        If the constructor fails, the first method call raises the error.

        Raises TypeError for arguments that are not plain data, and ValueError if the name is taken.
        """
        if kwargs and self._language != PYTHON:
            raise TypeError(f"{self._class_name} takes arguments by position, not by name: {', '.join(kwargs)}")
        options = self._default_options
        name = options.get("name")
        namespace = options.get("namespace")
        check_namespace(namespace)
        s = session()
        cls = CrossLanguageClass(self._class_name, self._language, self._executable)
        call = self._call
        if call is None or call.session is not s:
            t = actor_template(self._constructor_name, options, cls)
            setattr(t, "class", self._class_name)
            t.language = self._language  # type: ignore[assignment]
            t.portable, t.executable, t.contract = True, self._executable, self._contract
            if options.get("isolated"):
                t.options.isolation = ISOLATED  # type: ignore[assignment]
            registered = s.registry.template(t.SerializeToString(deterministic=True))
            self._call = call = Call(s, registered, self._constructor_name, 1, portable=True)
        # The template is registered first, so that the node can compare its code with that of an existing actor.
        if name is not None and (existing := _existing(options, name, namespace)) is not None:
            return existing
        made = call.submit(args, kwargs)
        s.failures.handled((made._id,))  # method calls report a failed creation
        s.hold(made._id)
        handle: ActorHandle[Any] = ActorHandle(
            made._id[:16],
            cls,
            s,
            retries=options.get("max_task_retries") or 0,
            limit=options.get("max_pending_calls") or -1,
        )
        return handle if name is None else _await_name(handle, s, name, namespace, options)

    def options(self, **options: Unpack[typed.ActorOptions]) -> ForeignActorClass:
        """Returns a copy of this class with other options. Raises ValueError or TypeError for invalid options."""
        merged = {**self._default_options, **options}
        check_actor(merged, in_options=True)
        return ForeignActorClass(
            self._class_name, self._constructor_name, self._language, merged, self._executable, self._contract
        )

    def __reduce__(self) -> tuple[Any, ...]:
        return ForeignActorClass, (
            self._class_name,
            self._constructor_name,
            self._language,
            self._default_options,
            self._executable,
            self._contract,
        )

    def __repr__(self) -> str:
        return f"ForeignActorClass({self._class_name})"


def exit_actor() -> NoReturn:
    """Stops the current actor gracefully, when the running call has unwound.

    This call and all calls that have not started fail with ActorDiedError. Other running calls finish. The actor runs
    ``__ray_shutdown__`` and its exit handlers, and is not restarted.

    Raises:
        TypeError: the caller is not in an actor.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... class Server:
        ...     def stop(self):
        ...         mobula.exit_actor()
        >>> server = Server.remote()
        >>> try:
        ...     mobula.get(server.stop.remote())
        ... except mobula.exceptions.ActorDiedError:
        ...     print("stopped")
        stopped
    """
    worker = process.worker
    if worker is None or not worker.actor_id:
        raise TypeError(
            "exit_actor API is called on a non-actor worker. "
            "Call this API inside an actor methods if you'd like to exit the actor gracefully."
        )
    worker.exit_actor()
