"""Implements ``mobula debug``. The mobula program checks the flags, and then runs this module."""

from __future__ import annotations

import argparse
import contextlib
import importlib
import inspect
import os
import pdb
import re
import sys
import time
import traceback
from bdb import BdbQuit
from functools import partial
from types import FrameType
from typing import Any

import mobula
from mobula._debug import frames, replay, source, task_file
from mobula._debug.mailbox import NAMESPACE, POLL_SECONDS
from mobula._debug.terminal import Paused, Terminal, list_paused
from mobula._program.remote import chosen_address
from mobula.exceptions import RayError


def main() -> int:
    """Runs the command, and returns its exit status."""
    parser = argparse.ArgumentParser(prog="mobula debug")
    parser.add_argument("--address", default="")
    parser.add_argument("--list", action="store_true")
    parser.add_argument("target", nargs="?", default="")
    flags = parser.parse_args()
    is_file = os.path.isfile(flags.target) or not re.fullmatch("[0-9a-f]*", flags.target)
    if is_file and (flags.address or flags.list):
        parser.error(f"{flags.target} is not the id of a task, and a file takes neither --address nor --list")
    try:
        return _debug_file(flags.target) if is_file else _debug_task(flags.address, flags.target, flags.list)
    except (RayError, OSError, ValueError) as e:
        print(f"mobula: {e}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 1


def _debug_task(address: str, prefix: str, only_list: bool) -> int:
    mobula.init(chosen_address(address or None) or "auto", namespace=NAMESPACE, log_to_driver=False, reconnect=False)
    paused = [p for p in list_paused() if p.task.startswith(prefix)]
    if only_list:
        _print_list(paused)
        return 0
    if sys.stdin.isatty():
        with contextlib.suppress(ImportError):
            importlib.import_module("readline")  # gives `input` line editing and a history
        if not paused and not prefix:
            print("Waiting for a task to pause. Press Ctrl-C to exit.", file=sys.stderr)
            while not (paused := list_paused()):
                time.sleep(POLL_SECONDS)
    if not paused:
        raise ValueError(f"task {prefix} is not paused" if prefix else "no task is paused")
    Terminal(_choose(paused).mailbox).run()
    return 0


def _print_list(paused: list[Paused]) -> None:
    rows = [("INDEX", "TASK", "NODE", "FUNCTION", "LOCATION")]
    rows += [(str(i), p.task or "-", p.node[:8], p.function, p.location) for i, p in enumerate(paused)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(map(str.ljust, row, widths)).rstrip())


def _choose(paused: list[Paused]) -> Paused:
    if len(paused) == 1:
        return paused[0]
    _print_list(paused)
    with contextlib.suppress(EOFError):
        answer = input("Index of the task: ").strip()
        if answer.isdecimal() and int(answer) < len(paused):
            return paused[int(answer)]
    raise ValueError(f"the index must be a number from 0 to {len(paused) - 1}")


def _debug_file(path: str) -> int:
    call = _load(path)
    debugger = _FileDebugger(getattr(inspect.unwrap(call.func), "__code__", None))
    try:
        print(f"The task returned {debugger.call(call)!r}")
        return 0
    except BdbQuit:
        return 0
    except Exception as e:  # from user code
        tb = frames.user_traceback(e) or e.__traceback__
        traceback.print_exception(type(e), e, tb)
        pdb.post_mortem(tb)
        return 1


def _load(path: str) -> partial[Any]:
    """Loads a task with the import path that its worker had, as far as that exists here."""
    saved = task_file.read(path)
    sys.path[:] = dict.fromkeys([*sys.path, os.getcwd(), *saved.python.get("path", ())])
    if saved.python.get("ray", "") not in ("", "0"):
        from mobula.ray import _hook

        os.environ[_hook.VARIABLE] = saved.python["ray"]
        _hook.install()
    call = replay.prepare(saved)
    function = inspect.unwrap(call.func)
    module = sys.modules.get(getattr(function, "__module__", ""))
    # the code comes from the task, and its file may have changed
    if module is None or getattr(function, "__globals__", None) is not vars(module):
        for filename, text in saved.python.get("sources", {}).items():
            source.provide(filename, text)
    print(f"Attempt {saved.attempt} of {saved.function} failed on node {saved.node[:8]} with {saved.error}")
    return call


class _FileDebugger(pdb.Pdb):
    """Stops first at the start of a function, also if that is decorated or is a generator."""

    def __init__(self, code: object) -> None:
        super().__init__(skip=["mobula._*"])
        self._awaited = code

    def call(self, call: partial[Any]) -> Any:
        """Returns the result of a task. Unlike `runcall`, it raises BdbQuit."""
        self.reset()
        sys.settrace(self.trace_dispatch)
        try:
            return replay.complete(call)
        finally:
            sys.settrace(None)

    def trace_dispatch(self, frame: FrameType, event: str, arg: Any) -> Any:
        """Ignores all events until the function is called."""
        if frame.f_code is self._awaited:
            self._awaited = None
        return super().trace_dispatch(frame, event, arg) if self._awaited is None else None


if __name__ == "__main__":
    sys.exit(main())
