"""Prints worker output in the driver, with a prefix that names its source.

Equal lines from many processes are shown once.

A worker's standard output goes to the driver's standard output, and its standard error goes to the driver's standard
error. If a line differs only in its numbers from an earlier line of another process, it is held back and counted for
five seconds. It is then shown once with the count. ``MOBULA_DEDUP_LOGS=0`` (or ``RAY_DEDUP_LOGS=0``) turns this off.
Progress bars are always shown, because each update is new information. A line that is a JSON object is always shown,
and gets no prefix, so that programs can read it.
"""

from __future__ import annotations

import os
import re
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, TextIO

from mobula._program import ray_variables
from mobula._program.footer import footer
from mobula._wire.locks import Lock
from mobula._worker.stdio import MARK

if TYPE_CHECKING:
    from mobula._gen import session_pb2

_WINDOW_S = 5.0
_PATTERNS_MAX = 4096
_ERRORS_MAX = 10  # unhandled errors that are shown within _WINDOW_S
_PENDING_MAX = 10_000  # notices that may wait for a blocked output; further ones are dropped and counted
_NUMBERS = re.compile(r"[0-9a-fA-F]*\d[0-9a-fA-F]*|\s+")
_BAR = re.compile(r"\[[^][]*(?:/s|s/\w+)[^][]*\]$")
"""Matches the end of a progress bar of tqdm or `tqdm_ray`, which has the time and the rate:
``[00:03<00:01,  9.95it/s]``.
"""
_MARK = MARK.decode()
_CYAN = "\033[36m"
_GREEN = "\033[32m"
_YELLOW = "\033[33m"
_RESET = "\033[0m"
# kinds of notices
_STDERR = 2
_WARNING = 3


class _Pattern:
    """A recently printed line, ignoring its numbers."""

    __slots__ = ("count", "line", "pids", "prefix", "since")

    def __init__(self, since: float, pid: int, prefix: str) -> None:
        self.since = since
        self.pids = {pid}
        self.count = 0  # lines that were held back
        self.line = ""  # the last of them
        self.prefix = prefix


class Deduplicator:
    """Decides which lines to show now, and which to hold back and count. Not safe for concurrent use."""

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._window_s = ray_variables.read("RAY_DEDUP_LOGS_AGG_WINDOW_S", int) or _WINDOW_S
        self._always = ray_variables.read("RAY_DEDUP_LOGS_ALLOW_REGEX", re.compile)
        self._never = ray_variables.read("RAY_DEDUP_LOGS_SKIP_REGEX", re.compile)
        self._recent: dict[str, _Pattern] = {}  # in the order in which their windows began

    def add(self, pid: int, prefix: str, line: str) -> bool:
        """Records a line and reports whether to show it."""
        if self._always is not None and self._always.search(line):
            return True
        if self._never is not None and self._never.search(line):
            return False
        key = _NUMBERS.sub("", line)
        if not key or (line.endswith("]") and _BAR.search(line)):
            return True
        known = self._recent.get(key)
        if known is None:
            if len(self._recent) < _PATTERNS_MAX:
                self._recent[key] = _Pattern(self._clock(), pid, prefix)
            return True
        known.pids.add(pid)
        if len(known.pids) == 1:
            return True  # a process may repeat itself
        known.count += 1
        known.line = line
        known.prefix = prefix
        return False

    def due(self, everything: bool = False) -> list[tuple[str, str, int]]:
        """Returns the lines that are due, each as (prefix, line, how often it was held back)."""
        now = self._clock()
        out = []
        while self._recent:
            key, pattern = next(iter(self._recent.items()))
            if not everything and now - pattern.since < self._window_s:
                break
            del self._recent[key]
            if pattern.count:
                out.append((pattern.prefix, pattern.line, pattern.count))
                if not everything and pattern.count > 1:  # the line is still repeating, so start a new window
                    pattern.since = now
                    pattern.count = 0
                    self._recent[key] = pattern
        return out

    @property
    def next_due(self) -> float | None:
        """Returns the seconds until the next line is due, or None if no line is held back."""
        for pattern in self._recent.values():
            if pattern.count:
                return max(0.0, pattern.since + self._window_s - self._clock())
        return None


class Printer:
    """Prints notices on its own thread, so that a blocked output does not block the program."""

    def __init__(self, *, deduplicate: bool | None = None) -> None:
        """Creates a printer. If ``deduplicate`` is not given, the environment variables decide."""
        if deduplicate is None:
            deduplicate = "0" not in (os.environ.get("MOBULA_DEDUP_LOGS"), os.environ.get("RAY_DEDUP_LOGS"))
        self._dedup = {False: Deduplicator(), True: Deduplicator()} if deduplicate else {}
        self._has_prefixes = not ray_variables.is_on("RAY_DISABLE_WORKER_LOG_PREFIX")
        self._sources: dict[tuple[int, bool], str] = {}
        # acquired directly: a Condition acquires it in Python code, where an interrupt would leave it held
        self._lock = Lock()
        self._changed = threading.Condition(self._lock)
        self._pending: deque[session_pb2.Notice | bytes] = deque()  # notices, and encoded errors
        self._dropped = 0
        self._closed = False  # all guarded by _lock
        self._thread: threading.Thread | None = None
        self._window = 0.0  # when the first of the errors that are counted was shown
        self._errors = 0

    def notice(self, notice: session_pb2.Notice) -> None:
        """Takes a notice from the thread that reads the session."""
        self._take(notice)

    def unhandled(self, value: bytes) -> None:
        """Takes the encoded error of a call that the program never saw."""
        self._take(value)

    def error_handler(self) -> Callable[[bytes], None] | None:
        """Returns `unhandled`, or None if the environment turns those warnings off."""
        quiet = "1" in (os.environ.get("MOBULA_IGNORE_UNHANDLED_ERRORS"), os.environ.get("RAY_IGNORE_UNHANDLED_ERRORS"))
        return None if quiet else self.unhandled

    def _take(self, what: session_pb2.Notice | bytes) -> None:
        with self._lock:
            if self._closed:
                return
            if len(self._pending) >= _PENDING_MAX:
                self._dropped += 1
                return
            self._pending.append(what)
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="mobula-logs", daemon=True)
                self._thread.start()
            self._changed.notify()

    def close(self, timeout: float) -> None:
        """Prints what is left, for at most ``timeout`` seconds."""
        with self._lock:
            self._closed = True
            self._changed.notify()
            thread = self._thread
        if thread is not None and thread is not threading.current_thread():
            thread.join(timeout)

    def _run(self) -> None:
        while True:
            with self._lock:
                if not self._pending and not self._closed:
                    self._changed.wait(self._wait_s())
                notices = list(self._pending)
                self._pending.clear()
                dropped, self._dropped = self._dropped, 0
                closed = self._closed
            try:
                self._print(notices, closed)
                if dropped:
                    sys.stderr.write(
                        f"mobula: {dropped} messages from workers were dropped because the output was too slow\n"
                    )
            except (OSError, ValueError, AttributeError):  # the output is closed
                pass
            if closed:
                return

    def _wait_s(self) -> float | None:
        times = [d for dedup in self._dedup.values() if (d := dedup.next_due) is not None]
        return min(times) if times else None

    def _unhandled_text(self, value: bytes) -> list[str]:
        """Returns the text to print for an unhandled error.

        Of many errors within a short time, only the first few are shown.
        """
        now = time.monotonic()
        if now - self._window > _WINDOW_S:
            self._window = now
            self._errors = 0
        self._errors += 1
        if self._errors > _ERRORS_MAX:
            return []
        out = [f"Unhandled error (suppress with 'MOBULA_IGNORE_UNHANDLED_ERRORS=1'): {_text_of(value).rstrip()}"]
        if self._errors == _ERRORS_MAX:
            out.append(f"Further unhandled errors in the next {_WINDOW_S:g} seconds are not shown.")
        return out

    def _print(self, notices: list[session_pb2.Notice | bytes], closed: bool) -> None:
        out: list[tuple[TextIO, str]] = []
        for n in notices:
            if isinstance(n, bytes):
                out += [(sys.stderr, _line(sys.stderr, _YELLOW, "(mobula)", text)) for text in self._unhandled_text(n)]
                continue
            if n.kind == _WARNING:
                out += [(sys.stderr, _line(sys.stderr, _YELLOW, "(mobula)", line)) for line in n.lines]
                continue
            err = n.kind == _STDERR
            for line in n.lines:
                if line.startswith(_MARK):
                    self._sources[n.pid, err] = line[len(_MARK) :]
                    continue
                if _is_json_object(line):
                    out.append((sys.stderr if err else sys.stdout, line + "\n"))
                    continue
                source = self._sources.get((n.pid, err)) or n.source
                prefix = f"({source} pid={n.pid})" if source else f"(pid={n.pid})"
                prefix = prefix if self._has_prefixes else ""
                if "\r" in line:  # show only the last state of an overwritten line, as a terminal does
                    line = line.rstrip("\r").rpartition("\r")[2]
                dedup = self._dedup.get(err)
                if dedup is None or dedup.add(n.pid, prefix, line):
                    out.append(_line_to(err, prefix, line))
        for err, dedup in self._dedup.items():
            for prefix, line, count in dedup.due(closed):
                out.append(_line_to(err, prefix, line, count))
        with footer.hidden():
            _write(out)


def _is_json_object(line: str) -> bool:
    if not line.startswith('{"'):
        return False
    import json

    try:
        json.loads(line)
    except (ValueError, RecursionError):
        return False
    return True


def _text_of(value: bytes) -> str:
    """Returns the text of an encoded error."""
    from mobula._gen import value_pb2 as pb
    from mobula._values import interactive_source
    from mobula._values.errors.read import text_of

    error = pb.ErrorValue.FromString(pb.Value.FromString(value).meta)
    if error.kind == pb.ERROR_KIND_TASK_FAILED and error.stack:
        return interactive_source.with_lines(error.stack)
    if error.cause.kind == pb.ERROR_KIND_TASK_FAILED and error.cause.stack:  # A constructor or an argument has raised.
        return f"{error.message}\n{interactive_source.with_lines(error.cause.stack)}"
    return text_of(error)


def _line_to(err: bool, prefix: str, line: str, repeated: int = 0) -> tuple[TextIO, str]:
    """Returns a worker's line as it is shown, and the stream to write it to."""
    stream = sys.stderr if err else sys.stdout
    return stream, _line(stream, _CYAN, prefix, line, repeated)


def _line(stream: TextIO, colour: str, prefix: str, line: str, repeated: int = 0) -> str:
    coloured = _in_colour(stream)
    if coloured and prefix:
        prefix = f"{colour}{prefix}{_RESET}"
    note = ""
    if repeated > 1:
        note = f" [repeated {repeated}x across cluster] (MOBULA_DEDUP_LOGS=0 shows every line)"
        if coloured:
            note = f"{_GREEN}{note}{_RESET}"
    return f"{prefix} {line}{note}\n" if prefix else f"{line}{note}\n"


def _write(out: list[tuple[TextIO, str]]) -> None:
    """Writes lines, above the prompt where there is one."""
    prompt = None
    if out and hasattr(sys, "ps1"):
        from mobula._program.prompt import standing

        prompt = standing()
    if prompt is None:
        for stream, text in out:
            stream.write(text)
    else:
        sys.stdout.write(prompt.erase)
        for stream, text in out:
            stream.write(text.replace("\n", "\r\n") if stream.isatty() else text)
            stream.flush()
        sys.stdout.write(prompt.restore)
    for stream in (sys.stdout, sys.stderr):
        stream.flush()


def _in_colour(stream: TextIO) -> bool:
    wish = os.environ.get("RAY_COLOR_PREFIX")
    if wish == "0" or os.environ.get("NO_COLOR"):
        return False
    try:
        return stream.isatty()
    except (ValueError, AttributeError):
        return False
