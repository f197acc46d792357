"""Ray's ``ray.experimental.tqdm_ray``: progress bars for tasks and actors on any node.

A bar prints a line of text periodically, and once more when it is closed. The lines go to standard output, so the
driver shows them like other worker output. Any number of bars can be active at the same time.
"""

from __future__ import annotations

import builtins
import time
from collections.abc import Iterable, Iterator
from typing import Any

__all__ = ["safe_print", "tqdm"]

_FLUSH_S = 1.0


class tqdm:
    """A progress bar, of ``total`` steps or over an iterable."""

    def __init__(
        self,
        iterable: Iterable[Any] | None = None,
        desc: str | None = None,
        total: int | None = None,
        unit: str | None = None,
        position: int | None = None,
        flush_interval_s: float | None = None,
    ) -> None:
        """Creates a bar that prints at most one line per ``flush_interval_s``, which is one second by default.

        ``position`` has no effect.
        """
        if total is None and hasattr(iterable, "__len__"):
            total = len(iterable)  # type: ignore[arg-type]
        self.total = total
        self.n = 0
        self._iterable = iterable
        self._desc = desc or ""
        self._unit = unit or "it"
        self._interval_s = _FLUSH_S if flush_interval_s is None else flush_interval_s
        self._begun = self._shown = time.monotonic()
        self._shown_n = -1
        self._closed = False

    def update(self, n: int = 1) -> None:
        """Adds n steps."""
        self.n += n
        self.refresh()

    def set_description(self, desc: str) -> None:
        """Sets the text that is printed before the bar."""
        self._desc = desc

    def refresh(self) -> None:
        """Prints the bar if the flush interval has passed."""
        if time.monotonic() - self._shown >= self._interval_s:
            self._print()

    def _print(self) -> None:
        self._shown, self._shown_n = time.monotonic(), self.n
        spent = self._shown - self._begun
        label = f"{self._desc}: " if self._desc else ""
        share = f"{100 * self.n // self.total}% {self.n}/{self.total}" if self.total else str(self.n)
        rate = f", {self.n / spent:.1f} {self._unit}/s" if spent > 0 else ""
        builtins.print(f"{label}{share} {self._unit} [{spent:.1f} s{rate}]", flush=True)

    def close(self) -> None:
        """Prints the bar a last time, unless it was already printed as complete."""
        if not self._closed:
            self._closed = True
            if self._shown_n != self.total:
                self._print()

    def __iter__(self) -> Iterator[Any]:
        if self._iterable is None:
            raise ValueError("No iterable provided")
        for item in self._iterable:
            yield item
            self.update(1)
        self.close()


def safe_print(*args: Any, **kwargs: Any) -> None:
    """Prints like ``print``. The bars print whole lines, so it does not disturb them."""
    builtins.print(*args, **kwargs)
