"""Runs the async generator of a remote function in an event loop of its own."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterator
from types import AsyncGeneratorType, FrameType
from typing import Any

from mobula._session.process import process


def iterate(items: AsyncGeneratorType[Any, None]) -> Iterator[Any]:
    """Yields the items of an async generator.

    A cancellation raises KeyboardInterrupt only in the generator's code. Inside the event loop, the interrupt could
    lose a callback, and the generator's clean-up would never run. There the step's asyncio task is cancelled instead.
    """
    worker = process.worker
    end = object()
    step: asyncio.Task[Any] | None = None
    cancelled = False

    async def following() -> Any:
        nonlocal step
        step = asyncio.current_task()
        if cancelled:
            raise asyncio.CancelledError
        return await anext(items, end)

    def cancel() -> None:
        nonlocal cancelled
        cancelled = True
        frame: FrameType | None = sys._getframe()
        while frame is not None:
            if frame is items.ag_frame:
                raise KeyboardInterrupt
            frame = frame.f_back
        if step is not None and not step.done():
            step.get_loop().call_soon_threadsafe(step.cancel)

    try:
        if worker is not None:  # a replayed task has no worker
            worker.on_cancel = cancel
        with asyncio.Runner() as runner:
            while (item := runner.run(following())) is not end:
                yield item
    finally:
        if worker is not None and worker.on_cancel is cancel:
            worker.on_cancel = None
