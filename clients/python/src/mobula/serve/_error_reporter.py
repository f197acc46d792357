"""Tells the controller about the exceptions of a replica's requests, for the dashboard."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
from types import TracebackType

from mobula._library_api.status import last_error
from mobula._library_api.status.traffic import REPORT_EVERY_S
from mobula.exceptions import RayError
from mobula.serve import _actors


class ErrorReporter:
    """Sends at most one exception a second, and drops all others but the latest.

    Only the replica's event loop uses it.
    """

    def __init__(self, key: str) -> None:
        self._key = key
        self._unsent: tuple[Exception, TracebackType | None] | None = None
        self._sending: asyncio.Task[None] | None = None

    def note(self, error: Exception) -> None:
        """Reports an exception in the background."""
        self._unsent = error, error.__traceback__  # The error's later handlers may replace its traceback.
        if self._sending is None or self._sending.done():
            self._sending = asyncio.create_task(self._send(), context=contextvars.Context())

    async def _send(self) -> None:
        while self._unsent is not None:
            described, self._unsent = last_error.describe(*self._unsent), None
            with contextlib.suppress(RayError, TimeoutError):
                controller = await asyncio.to_thread(_actors.find, _actors.CONTROLLER, None, 5)
                if controller is not None and hasattr(controller, "note_error"):  # An earlier version lacks it.
                    await controller.note_error.remote(self._key, described)
            await asyncio.sleep(REPORT_EVERY_S)
