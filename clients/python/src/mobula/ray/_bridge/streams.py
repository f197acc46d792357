"""What Data and Serve need of streams.

They need the time that storing an item took, and the ref of an item that is still to come.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass
from types import GeneratorType
from typing import Any, cast

import mobula
from mobula import ObjectRef, ObjectRefGenerator
from mobula._calls.strategies import NodeAffinitySchedulingStrategy
from mobula._gen import session_pb2
from mobula._session.ask import ask
from mobula._session.shared_types import U32
from mobula._worker import run
from mobula.exceptions import GetTimeoutError
from mobula.ray import _hook


@dataclass(frozen=True, slots=True)
class Stats:
    """The value of ``yield`` in a task of Data."""

    object_creation_dur_s: float


def _adapt(items: Iterable[object]) -> Iterable[object]:
    # Others get no value, since `yield from` a list cannot take one.
    if (
        isinstance(items, GeneratorType)
        and items.gi_frame
        and items.gi_frame.f_globals.get("__name__", "").startswith("ray.data")
    ):
        return _timed(items)
    return items


def _timed(items: Generator[object, Stats | None, object]) -> Iterator[object]:
    stats = None
    while True:
        try:
            item = items.send(stats)
        except StopIteration:
            return
        start = time.perf_counter()
        yield item
        del item
        stats = Stats(time.perf_counter() - start)


@mobula.remote(num_cpus=0)
def _forward(ended: object, item: bytes) -> object:
    return mobula.get(ObjectRef(item))


class LastItem(ObjectRef[Any]):
    """The ref of the one item that a stream has yet to yield: the answer of a replica that has accepted a request.

    Which object it stands for is open until then, because the error of a stream is not among its items. Waiting for it
    waits for the stream. If it is passed on before, a task that depends on the end of the stream gives it an id, so
    that nobody is blocked.
    """

    def __init__(self, generator: ObjectRefGenerator[Any]) -> None:
        self._generator = generator
        self._item_id = generator.task_id().binary() + U32(generator._taken + 1)
        self._lock = threading.Lock()
        self._settled: ObjectRef[Any] | None = None  # guarded by _lock

    def _ref(self) -> ObjectRef[Any]:
        generator = self._generator
        with self._lock:
            if self._settled is None and generator.next_ready():
                self._settled = next(generator)
            elif self._settled is None:
                here = NodeAffinitySchedulingStrategy(mobula.get_runtime_context().get_node_id(), soft=False)
                self._settled = _forward.options(scheduling_strategy=here).remote(generator.completed(), self._item_id)
                self._settled._on_completed(lambda _: generator._stream.close())  # until then the stream holds the item
            return self._settled

    @property
    def _id(self) -> bytes:  # type: ignore[override]
        return self._ref()._id

    @property
    def _session(self) -> Any:  # type: ignore[override]
        return self._generator._ref._session

    def __del__(self) -> None:
        pass  # the hold is that of the settled ref

    def __hash__(self) -> int:
        return hash(self._item_id)

    def __eq__(self, other: object) -> bool:
        return self is other

    def __await__(self) -> Generator[Any, None, Any]:
        ref = yield from self._ready().__await__()
        return (yield from ref.__await__())

    async def _ready(self) -> ObjectRef[Any]:
        if self._settled is None:
            await self._generator._arrival()
        return self._ref()

    def _on_ready(self, callback: Callable[[None], None]) -> Callable[[], None]:
        """Serve asks to be called so that it can take the item from the stream, which ``_ref`` does.

        Returns how to withdraw that.
        """
        return lambda: None


async def _ready(ref: ObjectRef[Any]) -> ObjectRef[Any]:
    """Returns a ref when its value is there, without reading that."""
    import asyncio

    await run._told(
        asyncio.get_running_loop(), lambda tell: ref._session.on_ready(ref._id, lambda _: cast(None, tell()))
    )
    return ref


def get(object_refs: Any, *, timeout: float | None = None, **options: Any) -> Any:
    """Is ``mobula.get``, but spares a LastItem its task, and has a call of a dead actor fail at once.

    Serve tests for death in that way.
    """
    if isinstance(object_refs, LastItem):
        if not mobula.wait([object_refs._generator.completed()], timeout=timeout)[0]:
            raise GetTimeoutError(f"Get timed out: some object(s) not ready after {timeout} seconds.")
        return mobula.get(object_refs._ref())
    if (
        timeout == 0
        and isinstance(object_refs, ObjectRef)
        and object_refs._method
        and not mobula.wait([object_refs], timeout=0)[0]
    ):
        ask(resources=session_pb2.ResourcesQuery())  # any answer of the node comes after its refusal of an earlier call
    return mobula.get(object_refs, timeout=timeout, **options)


def _next_refs(generator: ObjectRefGenerator[Any], count: int) -> list[LastItem]:
    if count != 1:
        raise NotImplementedError(_hook.missing(f"ray.ObjectRefGenerator._get_next_ref_n({count})"))
    return [LastItem(generator)]


def install() -> None:
    """Adds all this to the streams of this process."""
    run.adapt_stream = _adapt
    ObjectRef._ready = _ready  # type: ignore[attr-defined]
    for name, method in {"_get_next_ref_n": _next_refs, "_stream_exhausted": ObjectRefGenerator.is_finished}.items():
        setattr(ObjectRefGenerator, name, method)
