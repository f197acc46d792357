"""The common path that submits every call of a function or method."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping
from types import CodeType, FunctionType
from typing import TYPE_CHECKING, Any, ParamSpec

from mobula import _values
from mobula._calls.arguments import put_argument
from mobula._calls.options import clamp
from mobula._calls.refs import INDEX_0, ObjectRef
from mobula._calls.streams import ObjectRefGenerator
from mobula._calls.tracing import begin_submit
from mobula._session.process import current, process
from mobula._wire import tags
from mobula._wire.frames import NO_ARGUMENTS, interrupts, varint
from mobula._wire.hot import encode_arguments

if TYPE_CHECKING:
    from mobula._gen import task_pb2
    from mobula._session.registry import Template
    from mobula._session.session import Session

P = ParamSpec("P")

FUNCTION = 1
ACTOR = 2
METHOD = 3
"""The kinds of templates."""

GO = 1
PYTHON = 2
"""The protocol's number for Python."""

ISOLATED = 2
"""The isolation level that gives work its own process, in languages whose workers can share a process."""

DYNAMIC = b"dynamic"
"""The description of a template with ``num_returns="dynamic"``, whose calls return all items at once."""

INLINE_MAX = 100 << 10  # limits.md: inlineValue
"""The most bytes of arguments that are sent inline as they are.

Above this, large arguments are put, and the worker reads them from shared memory.
"""

TENSORS = "mobula._values.tensors"
"""The module that a process imports when it first sends or receives a tensor. The pickle of a tensor has its name."""

_LARGE = 32 << 10
_TOGETHER = 512 << 10
"""The most bytes of inline arguments in total, which is half of a frame."""
_ARG_MIN = 32
"""An argument of at most this many bytes always stays inline."""
NAME_MAX = 256
"""The node's limit for the length of a name, in bytes."""
_SITES_MAX = 60_000
_GENERATOR = 0x20 | 0x200  # flags of code objects: generator, async generator
_COROUTINE = 0x80


_ACTOR_ID = tags.SUBMIT_ACTOR_ID + tags.TASK_ID
_no_arguments = tags.SUBMIT_ARGS + varint(len(NO_ARGUMENTS)) + NO_ARGUMENTS, False
"""What `encode_arguments` returns for a call without arguments. This shortcut also works without the loops in C."""

CONNECT = "<connect>"
"""A function that every module has and that does nothing.

A driver calls it to check the contract of the whole module.
"""


def is_generator(function: Any) -> bool:
    """Reports whether a function is a generator function, synchronous or async."""
    return bool(_flags(function) & _GENERATOR)


def is_coroutine(function: Any) -> bool:
    """Reports whether a function is an ``async def`` that does not yield."""
    return bool(_flags(function) & _COROUTINE)


def _flags(function: Any) -> int:
    while isinstance(inner := getattr(function, "__func__", None), FunctionType) or hasattr(function, "func"):
        function = inner if inner is not None else function.func
    code = getattr(function, "__code__", None)
    return code.co_flags if isinstance(code, CodeType) else 0


class Call:
    """The state that many calls of a function or method share within one session."""

    __slots__ = (
        "count", "display_name", "field", "for_tensors", "large", "name", "portable", "registered", "returns",
        "session", "streaming", "template",
    )  # fmt: skip

    def __init__(
        self,
        s: Session,
        template: Template,
        name: str,
        returns: int | str,
        portable: bool = False,
        display_name: str = "",
    ) -> None:
        self.session = s
        self.name = name
        self.display_name = display_name  # the option `name`, if the template does not have it
        self.returns = returns  # a number, "streaming" or "dynamic"
        # the number of results that the node keeps
        self.count = returns if isinstance(returns, int) and returns > 0 else 1
        self.streaming = returns == "streaming"
        self.portable = portable
        self.large = False  # the last call had large arguments, so the next call probably has too
        # registers the template whose workers have torch, if they do not yet
        self.for_tensors: Callable[[], Template] | None = None
        self._use(template)

    def _use(self, template: Template) -> None:
        # The encoded template field for the shortcut in `submit`. It is empty if the shortcut does not apply.
        field = tags.SUBMIT_TEMPLATE + varint(template.number) if self.returns == 1 and not self.portable else b""
        if self.display_name and field:
            encoded = self.display_name.encode()
            field += tags.SUBMIT_NAME + varint(len(encoded)) + encoded
        self.template, self.field = template.number, field
        self.registered = template  # kept for as long as its number is used

    def _expect_tensors(self) -> None:
        """Sends this call and all later calls to workers that already have torch."""
        register, self.for_tensors = self.for_tensors, None
        if register is not None:
            self._use(register())

    def submit(self, args: tuple[Any, ...], kwargs: dict[str, Any], actor_id: bytes = b"") -> Any:
        """Submits a call whose arguments were checked, and returns the result of `.remote`.

        The call site is two frames up.
        """
        s = self.session
        task = current.get()
        plain = (
            self.field
            and not kwargs
            and process.tracer is None
            and (task is None or (task.children is None and not (task.execute.traceparent or task.execute.baggage)))
        )
        encoded = (encode_arguments(args, ObjectRef) if args else _no_arguments) if plain else None
        shared: list[object] | None = None
        if encoded is None and self.large:
            args, kwargs = self._put_if_large(args, kwargs, shared := [])
            encoded = encode_arguments(args, ObjectRef) if plain else None
        if encoded is not None:
            frame = sys._getframe(2)
            known = s.registry.sites.get((id(frame.f_code), frame.f_lasti))
            site = known[2] if known is not None else _site_field(call_site(s, frame))
            if encoded[1] and self.for_tensors is not None and TENSORS in sys.modules:
                self._expect_tensors()
            fields = self.field + encoded[0] + site
            if task is not None:
                fields += tags.SUBMIT_PARENT + varint(task.handle)
            if encoded[1]:
                if s.adoptions is not None:
                    s.adoptions.adopt(args)
                s.failures.handled([x._id for x in args if type(x) is ObjectRef])
            ref: ObjectRef[Any]
            if actor_id:
                ref = ObjectRef(s.submit_plain(fields + _ACTOR_ID + actor_id), s, True)
            else:
                ref = ObjectRef(s.submit_plain(fields), s)
            if shared:
                s.share(ref._id[:16], shared)
            return ref
        shared = shared or []
        packed, ref_args, keywords = _values.pack_args(args, kwargs, portable=self.portable, function=self.name)
        if self.for_tensors is not None and may_have_tensors(packed, ref_args):
            self._expect_tensors()
        if packed.size > INLINE_MAX:
            self.large = True
            args, kwargs = put_large(s, args, kwargs, self.portable, shared)
            packed, ref_args, keywords = _values.pack_args(args, kwargs, portable=self.portable, function=self.name)
        span = None
        traceparent = ""
        tracestate = ""
        baggage = ""
        if process.tracer is not None or (task is not None and (task.execute.traceparent or task.execute.baggage)):
            span, traceparent, tracestate, baggage = begin_submit(self.name, task)
        try:
            task_id = s.submit(
                self.template,
                packed,
                ref_args,
                keywords,
                returns=self.count,
                streaming=self.streaming,
                actor_id=actor_id,
                parent=0 if task is None else task.handle,
                call_site=call_site(s, sys._getframe(2)),
                traceparent=traceparent,
                tracestate=tracestate,
                baggage=baggage,
                name=self.display_name,
            )
        except BaseException as e:
            if span is not None:
                span.end(e)
            raise
        if span is not None:
            span.end(None, task_id)
        if task is not None and task.children is not None:
            task.children.append(task_id)
        results = self._results(task_id, actor_id != b"")
        if shared:
            s.share(task_id, shared)
        return results

    def _results(self, task_id: bytes, method: bool) -> Any:
        """Returns what `.remote` returns for a submitted call, which takes over the holds on its results."""
        s = self.session
        returns = self.returns
        if returns == 1:
            return ObjectRef(task_id + INDEX_0, s, method)
        if returns == "streaming":
            return ObjectRefGenerator(task_id, s, method)
        if returns == "dynamic":
            return ObjectRef(task_id + INDEX_0, s, method)
        refs: list[ObjectRef[Any]] = []
        try:
            for i in range(self.count):
                refs.append(ObjectRef(task_id + i.to_bytes(4, "big"), s, method))
        except BaseException:  # after an interrupt, the caller will never get the remaining refs
            for i in range(len(refs), self.count):
                s.release(task_id + i.to_bytes(4, "big"))
            raise
        return refs if returns else None

    def _put_if_large(
        self, args: tuple[Any, ...], kwargs: dict[str, Any], shared: list[object]
    ) -> tuple[tuple[Any, ...], dict[str, Any]]:
        """Replaces each argument that exceeds the inline limit on its own by a ref.

        Such an argument is then serialized only once.
        """
        self.large = False

        def put(x: Any) -> Any:
            if x is None or isinstance(x, (bool, int, float, ObjectRef)):
                return x
            try:
                packed = _values.pack(x, portable=self.portable)
            except TypeError as e:
                if interrupts(e):
                    raise
                return x  # `submit` fails too, with an error that names the argument
            if packed.size <= INLINE_MAX:
                return x
            self.large = True
            return put_argument(self.session, packed, shared, for_call=True)

        return tuple(map(put, args)), {k: put(v) for k, v in kwargs.items()}


def may_have_tensors(arguments: _values.Packed, ref_args: list[tuple[int, bytes]]) -> bool:
    """Reports whether packed arguments have tensors, or have refs in a process that has sent or received tensors."""
    return TENSORS in sys.modules and bool(ref_args or arguments.refs or TENSORS.encode() in arguments.meta)


def put_large(
    s: Session, args: Any, kwargs: dict[str, Any], portable: bool, shared: list[object]
) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Returns the arguments with each large one replaced by a ref.

    Smaller arguments are replaced too if the inline total is too large. `put_argument` describes ``shared``.
    """
    inline = 0

    def put(x: Any) -> Any:
        nonlocal inline
        if x is None or isinstance(x, (bool, int, float, ObjectRef)):
            return x
        packed = _values.pack(x, portable=portable)
        if packed.size > _LARGE or (packed.size > _ARG_MIN and inline + packed.size > _TOGETHER):
            return put_argument(s, packed, shared)
        inline += packed.size
        return x

    return tuple(map(put, args)), {k: put(v) for k, v in kwargs.items()}


def call_site(s: Session, frame: Any) -> int:
    """Returns the number of a frame's current call site."""
    sites = s.registry.sites
    code = frame.f_code
    key = (id(code), frame.f_lasti)
    known = sites.get(key)
    if known is not None:
        return known[0]
    if len(sites) >= _SITES_MAX:
        return 0
    number = s.registry.call_site(f"{code.co_filename}:{frame.f_lineno}")
    sites[key] = (number, code, _site_field(number))  # The code is kept alive, so that its id is not reused.
    return number


def _site_field(number: int) -> bytes:
    """Returns the encoded call_site field of a Submit."""
    return tags.SUBMIT_CALL_SITE + varint(number) if number else b""


def full_name(thing: Any) -> str:
    """Returns the display name of a function or class, which is its module and its qualified name."""
    return fitting_name(
        f"{getattr(thing, '__module__', None) or '__main__'}.{getattr(thing, '__qualname__', type(thing).__name__)}"
    )


def fitting_name(name: str) -> str:
    """Shortens a display name that exceeds the node's limit, by removing its middle."""
    while len(name.encode()) > NAME_MAX:
        name = name[:100] + "…" + name[-100:] if len(name) > 202 else name[: len(name) // 2]
    return name


def set_returns(t: task_pb2.Template, returns: int | str, options: Mapping[str, Any]) -> None:
    """Sets the fields of a template that describe its results."""
    t.num_returns = returns if isinstance(returns, int) else 1
    if returns == "streaming":
        t.options.streaming = True
        limit = options.get("_generator_backpressure_num_objects")
        if limit is not None and limit > 0:
            t.options.generator_backpressure = clamp(limit)
    elif returns == "dynamic":
        t.description = DYNAMIC
        # an earlier node would treat the task as a stream
        if process.session is None or process.session.collects_items:
            t.options.streaming = t.collects_items = True
