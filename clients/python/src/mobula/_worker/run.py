"""Runs one task in a worker, from the Execute message to the results or the error."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import islice
from types import AsyncGeneratorType, GeneratorType, ModuleType, NoneType
from typing import TYPE_CHECKING, Any

from mobula import _values
from mobula._calls.call import DYNAMIC, METHOD
from mobula._calls.refs import ObjectRef
from mobula._calls.streams import DynamicObjectRefGenerator
from mobula._names import split_name
from mobula._session.private_arguments import separated
from mobula._session.process import Capture, current, process
from mobula._values import Packed
from mobula._wire.frames import NO_ARGUMENTS
from mobula._wire.hot import decode_arguments, encode_scalar
from mobula._worker import threads
from mobula.exceptions import RayError

if TYPE_CHECKING:
    import asyncio

    from mobula._gen import session_pb2, task_pb2
    from mobula._session.process import Task
    from mobula._session.session import Session
    from mobula._session.shared_types import Stored


class ActorExit(SystemExit):
    """Raised by ``exit_actor`` in the calling method."""


class ArgumentError(Exception):
    """An argument of a task is an error instead of a value, so the task must not run."""

    def __init__(self, encoded: bytes) -> None:
        super().__init__("an argument of the task has failed")
        self.encoded = encoded

    def encode(self, entry: Entry, execute: session_pb2.Execute) -> bytes:
        """Returns the task's error.

        It is the one that the node creates if it knows of the failure before it sends the task.
        """
        from mobula._gen import value_pb2

        cause = value_pb2.ErrorValue.FromString(self.encoded)
        return value_pb2.ErrorValue(
            kind=cause.kind,
            reason=value_pb2.ERROR_REASON_ARGUMENT_FAILED,
            message=f"{entry.name} did not run because its argument failed: {cause.message}",
            execution=value_pb2.EXECUTION_NOT_EXECUTED,
            cause=cause,
            hint=cause.hint,
            function=entry.name,
            task_id=execute.task_id,
        ).SerializeToString()


def argument(stored: Any) -> Any:
    """Unpacks a value that is passed to user code. Raises ArgumentError if it is an error."""
    if stored.format == _values.ERROR:
        raise ArgumentError(bytes(stored.meta))
    return _values.unpack(stored.format, stored.meta, stored.buffers, stored.refs)


class Entry:
    """A loaded template: its code and the form of its results."""

    __slots__ = (
        "backpressure", "capture", "collects", "dynamic", "function", "group", "kind", "limited", "max_calls", "name",
        "plain", "portable", "retried_names", "retries", "returns", "runs", "short", "streaming", "threads",
        "with_gpus",
    )  # fmt: skip

    def __init__(self, template: task_pb2.Template, function: Callable[..., Any] | None) -> None:
        self.function = function  # None for a method, which is looked up on the instance
        self.kind: int = template.kind
        self.name: str = template.name
        self.short = split_name(template.name)[1]
        self.returns = max(1, template.num_returns)
        self.streaming = template.options.streaming and not template.collects_items
        self.backpressure = template.options.generator_backpressure
        self.dynamic = template.description == DYNAMIC
        self.collects = template.collects_items  # the node keeps the items of a dynamic generator
        self.portable = template.portable
        self.group: str = template.options.concurrency_group
        self.max_calls = template.options.max_calls
        group = template.options.scheduling_strategy.placement_group
        self.capture = Capture(group.placement_group_id) if group.capture_child_tasks else None
        self.limited = template.options.time_limit_ns > 0
        self.runs = 0
        self.retries: bool = template.options.retry_exceptions
        self.retried_names = frozenset(template.options.retry_exception_names)  # empty if all exceptions are retried
        # one result that needs no special handling
        self.plain = self.returns == 1 and not (self.streaming or self.dynamic or self.portable)
        self.with_gpus = template.options.HasField("num_gpus")
        self.threads = threads.of(template)


def load(s: Session, template: task_pb2.Template) -> Callable[..., Any]:
    """Returns the function or class of a template, from its stored definition or else by importing its name."""
    if template.definition:
        (stored,) = s.get((template.definition,), release_cpu=False)
        made = _values.unpack(stored.format, stored.meta, stored.buffers, stored.refs)
        if stored.format == _values.ERROR:
            raise made  # type: ignore[misc]
        return made  # type: ignore[return-value]
    from mobula._worker import portable

    return portable.find(template.name)


def arguments(
    s: Session, execute: session_pb2.Execute, entry: Entry, function: Callable[..., Any]
) -> tuple[list[Any], dict[str, Any]]:
    """Returns the arguments of a call. Arrays among them are read-only views of shared memory.

    Arguments that come from another language are converted to the types that the function declares.
    """
    encoded = execute.args
    if encoded == NO_ARGUMENTS and not entry.portable:
        return [], {}
    args = decode_arguments(encoded)
    if args is None:
        stored = s.work.open_value(encoded, execute)
        args = _values.unpack_args(stored.format, stored.meta, stored.buffers, stored.refs)
    typed = _resolve(s, execute, args) if execute.resolved else None
    keywords = execute.keywords
    if not keywords and not entry.portable and not typed:
        return args, {}
    return arrange(function, args, keywords, typed, entry.portable)


def arrange(
    function: Callable[..., Any], args: list[Any], keywords: Sequence[str], typed: list[int] | None, portable: bool
) -> tuple[list[Any], dict[str, Any]]:
    """Separates the keyword arguments.

    Converts the arguments at the positions ``typed``, or all arguments of a portable call.
    """
    kwargs: dict[str, Any] = {}
    if keywords:
        n = len(args) - len(keywords)
        args, kwargs = args[:n], dict(zip(keywords, args[n:], strict=True))
    if not portable and not typed:
        return args, kwargs
    return _declared().fit(function, args, kwargs, None if portable else typed)  # type: ignore[no-any-return]


def _resolve(s: Session, execute: session_pb2.Execute, args: list[Any]) -> list[int]:
    """Puts the values of the refs among the arguments in place.

    Returns the positions of the refs that came from a generated stub.
    """
    typed: list[int] = []
    got: dict[bytes, Stored] = {}
    for r in execute.resolved:
        position = r.position
        encoded = r.value
        if args[position]:
            typed.append(position)
        if not encoded and not got:
            # Such arguments did not fit in the frame, or were lost and are being reconstructed. The node holds them
            # until the call finishes.
            left_out = [r.object_id for r in execute.resolved if not r.value]
            got = dict(zip(left_out, s.get(left_out), strict=False))
        stored = s.work.open_value(encoded, execute, r.object_id) if encoded else separated(got[r.object_id])
        args[position] = argument(stored)
    return typed


@cache
def _declared() -> ModuleType:
    """Imports the conversions on first use.

    An import statement in `arguments` would cost every call from another language some microseconds.
    """
    from mobula._worker import declared

    return declared


Results = list[Packed] | bytes
"""The results of a task. Bytes are a single result that `encode_scalar` has encoded."""

_NONE = _values.pack(None).meta


def results(s: Session, entry: Entry, value: Any, execute: session_pb2.Execute) -> Results:
    """Packs the return value of a function. A generator is run to its end."""
    kind = type(value)
    if entry.plain and (scalar := _NONE if kind is NoneType else encode_scalar(value)):
        return scalar
    if entry.plain and kind is not GeneratorType and kind is not AsyncGeneratorType:
        return [_values.pack(value)]
    # only for a function; an actor's async generator runs in the actor's loop
    if kind is AsyncGeneratorType and entry.function is not None:
        from mobula._worker.async_generator import iterate

        value = iterate(value)
    if entry.streaming:
        count = _stream(s, entry, value, execute)
        return [_values.pack(count if entry.portable else None)]  # Ray's completed() is a ref of None
    if entry.dynamic:
        return [_values.pack(DynamicObjectRefGenerator(_yield_items(s, entry, value, execute)))]
    # a caller in another language gets an error
    if type(value) is GeneratorType and not (entry.portable and entry.returns == 1):
        return _first_items(entry, value, execute)
    if entry.returns == 1:
        return [_pack(value, entry, "the result")]
    return [_pack(v, entry, f"result {i}") for i, v in enumerate(_split(entry, value))]


def _pack(value: Any, entry: Entry, what: str) -> Packed:
    """Packs a result in a format that the caller can read."""
    if not entry.portable:
        return _values.pack(value)
    from mobula._worker import portable

    return portable.pack(value, what)


def _split(entry: Entry, value: Any) -> list[Any]:
    """Splits a return value into num_returns results."""
    if not isinstance(value, Iterator):
        len(value)  # raises TypeError if the value is not a collection
    values = list(value)
    _check_count(entry, len(values))
    return values


def _check_count(entry: Entry, count: int) -> None:
    if count != entry.returns:
        raise ValueError(f"Task returned {count} objects, but num_returns={entry.returns}.")


def _first_items(entry: Entry, value: Iterator[Any], execute: session_pb2.Execute) -> list[Packed]:
    """Returns the first num_returns items of a generator.

    If it fails or yields too few, each missing result is the error.

    The whole task fails if the generator yields no item, or if the task may be retried on exceptions.
    """
    items: list[Packed] = []
    try:
        for item in islice(value, entry.returns):
            packed = _pack(item, entry, f"result {len(items)}")
            # the generator may change the item before it is sent
            items.append(packed._replace(buffers=[bytes(b) for b in packed.buffers]))
        _check_count(entry, len(items))
    except Exception as e:  # from user code, or because there are too few items
        if not items or _is_retried(entry, e):
            raise
        error = _pack_item_error(e, entry, execute, process.worker.actor_repr if process.worker is not None else "")
        items += [error] * (entry.returns - len(items))
    return items


def _is_retried(entry: Entry, e: Exception) -> bool:
    """Reports whether ``retry_exceptions`` covers a generator's exception.

    The task must then fail, because an error among its results is final.
    """
    from mobula._values import errors

    return not entry.retried_names.isdisjoint(errors.exception_names(e)) if entry.retried_names else entry.retries


def _pack_item_error(e: Exception, entry: Entry, execute: session_pb2.Execute, actor_repr: str) -> Packed:
    """Packs a generator's exception that becomes a result.

    The task does not fail, so the debugging hooks are called here.
    """
    parts = Parts()
    error = pack_error(e, entry, execute, None, actor_repr, parts)
    task = current.get()
    debug = getattr(process.worker, "debug", None)
    return parts.value(error if task is None or debug is None else debug.failed(task, entry, e, error))


def _note_cancelled(s: Session, execute: session_pb2.Execute) -> bool:
    """Reports whether the running task was cancelled, and marks it.

    The thread that has read the cancellation may not have done that yet.
    """
    cancelled = s.work.items.is_cancelled(execute)
    if cancelled and (task := current.get()) is not None:
        task.cancelled, task.interrupt_lost = True, False
    return cancelled


adapt_stream: Callable[[Iterable[Any]], Iterable[Any]] = iter
"""Wraps the generator of a task before it is streamed. The bridge to Ray's libraries sets it."""


def _stream(s: Session, entry: Entry, value: Any, execute: session_pb2.Execute) -> int:
    """Streams the items of a generator, and returns their number."""
    items = s.work.items
    index = 0
    try:
        for item in adapt_stream(value):
            items.poll()
            if items.reader_left(execute):
                break
            index += 1
            items.yield_item(execute, index, _pack(item, entry, f"item {index}"))
            del item
            if entry.backpressure > 0:
                items.wait_consumed(execute, index - entry.backpressure + 1)
            if _note_cancelled(s, execute):
                raise KeyboardInterrupt
    finally:
        _note_cancelled(s, execute)  # a marked task gets no further interrupt
        if type(value) is GeneratorType:
            value.close()  # its clean-up is part of the task
    return index


async def stream_async(
    s: Session, entry: Entry, value: AsyncIterator[Any], execute: session_pb2.Execute
) -> list[Packed]:
    """Streams the items of an async generator, and returns the result of its task."""
    import asyncio

    loop = asyncio.get_running_loop()
    items = s.work.items
    index = 0
    try:
        async for item in value:
            if items.reader_left(execute):
                break
            index += 1
            while not items.may_yield(execute, index):
                await _told(loop, partial(items.on_yield, execute, index))
            items.yield_item(execute, index, _pack(item, entry, f"item {index}"))
            del item
            await asyncio.sleep(0)  # a generator that never awaits must not starve other calls
            while entry.backpressure > 0 and not items.may_go_on(execute, index - entry.backpressure + 1):
                await _told(loop, partial(items.on_consumed, execute, index - entry.backpressure + 1))
            if _note_cancelled(s, execute):
                raise asyncio.CancelledError
    finally:
        if type(value) is AsyncGeneratorType:
            await value.aclose()  # its clean-up is part of the task
    return [_values.pack(index if entry.portable else None)]


class StreamWriter:
    """Writes items to the running call's stream from a coroutine that cannot yield, such as a callback.

    The call must return no other items.
    """

    __slots__ = ("_session", "_task", "items")

    def __init__(self) -> None:
        task = current.get()
        assert task is not None and process.session is not None
        self._session = process.session
        self._task = task
        self.items = 0

    def has_room(self) -> bool:
        """Reports whether credit and the call's backpressure allow another item. The first item needs no credit."""
        items = self._session.work.items
        execute = self._task.execute
        return not self.items or (items.may_yield(execute, self.items + 1) and items.may_go_on(execute, self._due()))

    def on_room(self, callback: Callable[[], object]) -> None:
        """Calls back once, in the running event loop, when `has_room` may have become true."""
        import asyncio

        items = self._session.work.items
        execute = self._task.execute
        tell = partial(asyncio.get_running_loop().call_soon_threadsafe, callback)
        if items.may_go_on(execute, self._due()):
            items.on_yield(execute, self.items + 1, tell)
        else:
            items.on_consumed(execute, self._due(), tell)

    def put(self, item: object, *, last: bool, ending: bool) -> bool:
        """Sends an item for which there is room, and reports whether the sender should let other tasks run now.

        Set ``ending`` if the call returns right afterwards.
        """
        self._session.work.items.yield_item(self._task.execute, self.items + 1, _values.pack(item), ending=ending)
        self.items += 1
        return not last and self.items > 1

    def _due(self) -> int:
        """Returns how many items the reader must have read before the next one is sent."""
        ahead: int = self._task.template.options.generator_backpressure
        return self.items + 1 - ahead if ahead > 0 else 0


def _told(loop: asyncio.AbstractEventLoop, ask: Callable[[Callable[[], object]], None]) -> asyncio.Future[None]:
    """Returns a future that completes when the session calls the callback that was passed to ``ask``."""
    future: asyncio.Future[None] = loop.create_future()
    ask(partial(loop.call_soon_threadsafe, _fulfil, future))  # pyright: ignore[reportArgumentType]
    return future


def _fulfil(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


def _yield_items(s: Session, entry: Entry, value: Any, execute: session_pb2.Execute) -> list[ObjectRef[Any]]:
    """Sends the items of a generator and returns their refs. If the generator fails, the last ref has the error.

    The node keeps the first value of each item, which may come from a failed attempt. So a later attempt returns refs
    of copies. It still sends the items, because it may be a reconstruction of them.
    """
    refs: list[ObjectRef[Any]] = []

    def send(packed: Packed) -> None:
        index = len(refs) + 1
        if entry.collects:
            s.work.items.yield_item(execute, index, packed)
        if execute.attempt > 1 or not entry.collects:
            oid = s.put(packed)
        else:
            oid = execute.task_id + index.to_bytes(4, "big")
            s.hold(oid)  # the node holds the item until the task has finished
        refs.append(ObjectRef(oid, s))

    try:
        for item in value:
            send(_pack(item, entry, f"item {len(refs)}"))
            if _note_cancelled(s, execute):
                raise KeyboardInterrupt
    except Exception as e:  # from user code
        if _is_retried(entry, e):
            raise
        error = _pack_item_error(e, entry, execute, "")
        send(error)
    return refs


_REMOTE_MODULES = (
    "Workers do not see the files of a remote driver. If the module is your own, "
    "send it with init(runtime_env={'working_dir': '.'}). "
    "If it is a package, install it on the nodes, or list it under 'pip' in runtime_env."
)


class Parts:
    """The objects in which the large exceptions of one error are stored."""

    def __init__(self) -> None:
        self._refs: list[ObjectRef[bytes]] = []

    def put(self, pickled: bytes) -> bytes | None:
        """Stores the pickle of an exception, and returns the object's id. Returns None if it cannot be stored."""
        if (s := process.session) is None:
            return None
        try:
            self._refs.append(ObjectRef(s.put(_values.pack(pickled)), s))
        except RayError:  # the store is full, or the session has ended
            return None
        return self._refs[-1]._id

    def value(self, error: bytes) -> Packed:
        """Returns an encoded error as a value that holds these objects."""
        return Packed(_values.ERROR, error, [], [ref._id for ref in self._refs], len(error), self)


def pack_error(
    e: BaseException,
    entry: Entry,
    execute: session_pb2.Execute,
    task: Task | None,
    actor_repr: str,
    parts: Parts | None = None,
) -> bytes:
    """Returns the encoded error value for a task's exception.

    The caller must keep ``parts`` until it has sent the error.
    """
    from mobula._values import errors

    if isinstance(e, ArgumentError):
        return e.encode(entry, execute)
    if entry.portable:
        from mobula._worker import portable

        if isinstance(e, portable.RefusalError):
            return e.encode(entry, execute, os.getpid())
    missing_module = isinstance(e, ModuleNotFoundError) or isinstance(e.__cause__, ModuleNotFoundError)
    if missing_module and "MOBULA_REMOTE_DRIVER" in os.environ and _REMOTE_MODULES not in getattr(e, "__notes__", ()):
        e.add_note(_REMOTE_MODULES)
    if type(e).__name__ == "BdbQuit":
        e.add_note(
            "pdb has quit. If it had no input, call breakpoint() instead of pdb.set_trace(), "
            "and attach with `mobula debug`."
        )
    name = entry.name
    title = entry.short
    if execute.actor_id:
        owner = split_name(split_name(name)[0])[1] if entry.kind == METHOD else ""
        title = (
            f"{owner}.{entry.short}"
            if owner and owner != "<locals>" and entry.function is None
            else f"{entry.short}.__init__"
        )
        # The call is named after the method that it forwards to.
        if owner and task is not None and task.display_name.startswith(f"{owner}."):
            title = task.display_name
    return errors.pack_exception(
        e,
        function=name,
        task_id=execute.task_id,
        attempt=execute.attempt,
        title=title,
        actor_id=execute.actor_id.hex(),
        actor_repr=actor_repr,
        cancelled=task is not None and task.cancelled,
        ran=task is None or task.began,
        store=None if parts is None else parts.put,
    )


def exit_error(e: BaseException, entry: Entry, execute: session_pb2.Execute) -> bytes:
    """Returns the encoded error of a call that has exited its actor."""
    from mobula._gen import value_pb2

    how = (
        "exit_actor() is called."
        if not isinstance(e, SystemExit) or isinstance(e, ActorExit)
        else f"sys.exit({e.code!r}) is called."
    )
    death = value_pb2.ErrorValue(
        kind=value_pb2.ERROR_KIND_ACTOR_DIED,
        reason=value_pb2.ERROR_REASON_ACTOR_EXITED,
        actor_id=execute.actor_id,
        message=f"The actor exited because its method {entry.short} ended it: {how}",
        execution=value_pb2.EXECUTION_FAILED,
        function=entry.name,
        task_id=execute.task_id,
        pid=os.getpid(),
    )
    return death.SerializeToString()
