"""Helpers that yield results in the order of completion, and the address of this node."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import mobula
from mobula._session.address import get_node_ip_address

__all__ = ["as_completed", "get_node_ip_address", "map_unordered"]


def as_completed(
    refs: Sequence[Any], *, chunk_size: int = 10, yield_obj_refs: bool = False, **kwargs: Any
) -> Iterator[Any]:
    """Yields the values of refs as they become ready. With ``yield_obj_refs``, it yields the refs themselves.

    It waits for ``chunk_size`` refs at a time, so 1 yields each value as early as possible. If a task has failed, its
    exception is raised in place of its value. ``kwargs`` are passed to ``wait``. With a ``timeout`` in seconds, a chunk
    may be smaller.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> sorted(mobula.util.as_completed([square.remote(x) for x in range(4)]))
        [0, 1, 4, 9]
    """
    if chunk_size < 1:
        raise ValueError(f"`chunk_size` must be >= 1, not {chunk_size}")
    waiting = list(refs)
    while waiting:
        ready, waiting = mobula.wait(waiting, num_returns=min(chunk_size, len(waiting)), **kwargs)
        for ref in ready:
            yield ref if yield_obj_refs else mobula.get(ref)


def map_unordered(
    fn: Any,
    items: Iterable[Any],
    *,
    backpressure_size: int | None = 100,
    chunk_size: int = 10,
    yield_obj_refs: bool = False,
    **kwargs: Any,
) -> Iterator[Any]:
    """Calls a remote function for every item, and yields the values as they become ready.

    Args:
        fn: a remote function of one argument.
        items: the inputs, which may be infinite.
        backpressure_size: the most calls that are pending. None means no limit. The default is 100.
        chunk_size: the number of results that are fetched at a time. The default is 10.
        yield_obj_refs: whether to yield the refs instead of their values. The default is False.
        **kwargs: further arguments of `as_completed`.

    Examples:
        >>> import mobula
        >>> @mobula.remote
        ... def square(x):
        ...     return x * x
        >>> sum(mobula.util.map_unordered(square, range(1000), backpressure_size=20))
        332833500
    """
    if chunk_size < 1:
        raise ValueError(f"`chunk_size` must be >= 1, not {chunk_size}")
    if backpressure_size is not None and backpressure_size <= 0:
        raise ValueError(f"backpressure_size must be positive, not {backpressure_size}")
    if backpressure_size is not None and backpressure_size < chunk_size:
        backpressure_size = chunk_size
    running: list[Any] = []
    for item in items:
        while backpressure_size is not None and len(running) >= backpressure_size:
            ready, running = mobula.wait(running, num_returns=min(chunk_size, len(running)), **kwargs)
            for ref in ready:
                yield ref if yield_obj_refs else mobula.get(ref)
        running.append(fn.remote(item))
    yield from as_completed(running, chunk_size=chunk_size, yield_obj_refs=yield_obj_refs, **kwargs)
