"""Interrupts the client's code as Ctrl-C or a SIGALRM timeout does: with a signal, or at each point where a signal
handler could raise.
"""

from __future__ import annotations

import dis
import os
import signal
import sys
import threading
from collections.abc import Callable
from itertools import pairwise
from types import CodeType, FrameType
from typing import Any

import mobula
from support.eventually import eventually

_PACKAGE = os.path.dirname(mobula.__file__)
_LOOKS = frozenset({"CALL", "CALL_FUNCTION_EX", "CALL_KW", "JUMP_BACKWARD", "RESUME"})
"""Python checks for signals after these instructions."""
_FINALISERS = frozenset({"__del__", "_forked"})
"""Python prints and discards an exception that is raised in these functions."""


class InjectedInterrupt(TimeoutError):
    """The injected exception. It is an OSError, like the exception of a typical timeout handler."""


def signal_when(condition: Callable[[], object], number: int = signal.SIGINT) -> threading.Thread:
    """Starts a thread that sends a signal to the calling thread once the condition is true."""
    target = threading.get_ident()

    def send() -> None:
        eventually(condition, "the condition for the signal")
        signal.pthread_kill(target, number)

    thread = threading.Thread(target=send, daemon=True)
    thread.start()
    return thread


def _is_finaliser(frame: FrameType | None) -> bool:
    while frame is not None:
        if frame.f_code.co_name in _FINALISERS:
            return True
        frame = frame.f_back
    return False


_places: dict[CodeType, frozenset[int]] = {}


def _places_of(code: CodeType) -> frozenset[int]:
    """Returns the offsets before which a signal handler may run.

    An offset counts only if the same except clauses would catch its exception.
    """
    places = _places.get(code)
    if places is None:
        table = dis._parse_exception_table(code)  # type: ignore[attr-defined]

        def target(offset: int) -> int | None:
            return next((entry.target for entry in table if entry.start <= offset < entry.end), None)

        instructions = [i for i in dis.get_instructions(code) if i.opname != "CACHE"]
        places = frozenset(
            after.offset
            for before, after in pairwise(instructions)
            if before.opname in _LOOKS and not after.is_jump_target and target(before.offset) == target(after.offset)
        )
        _places[code] = places
    return places


def inject_interrupt(operation: Callable[[], object], number: int) -> str | None:
    """Runs an operation and raises at its interrupt point `number`, counted from 0.

    Returns the location, or None if there are fewer points.

    Raises AssertionError if the operation swallowed the exception.
    """
    left = number
    where = None
    # frames that have called Python code; Python does not check for signals when that call returns
    called: set[int] = set()

    def trace(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal left, where
        if event == "call":
            called.add(id(frame.f_back))
            if not frame.f_code.co_filename.startswith(_PACKAGE) or _is_finaliser(frame):
                return None
            frame.f_trace = trace  # Newer Pythons trace opcodes only if the frame already has its trace function.
            frame.f_trace_opcodes = True
            frame.f_trace_lines = False
        elif event == "opcode":
            if id(frame) in called:
                called.discard(id(frame))
            elif frame.f_lasti in _places_of(frame.f_code):
                left -= 1
                if left == -1:
                    where = f"{frame.f_code.co_qualname}, line {frame.f_lineno}"
                    raise InjectedInterrupt("injected")
        return trace

    before = sys.gettrace()
    sys._getframe().f_trace_opcodes = True  # Python 3.12 needs one such request before tracing starts.
    sys.settrace(trace)
    try:
        operation()
    except InjectedInterrupt:
        return where
    finally:
        sys.settrace(before)
    assert where is None, f"what was raised in {where} was lost"
    return None
