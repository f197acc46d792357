"""Calls the function of a saved task in this process."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from functools import partial
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from mobula import _values
from mobula._annotations import read_signature
from mobula._calls.function import RemoteFunction
from mobula._debug import task_file
from mobula._debug.task_file import SavedTask
from mobula._worker import async_generator, portable, run
from mobula.exceptions import InvalidArgumentError, NotFoundError

PYTHON_VERSION = f"{sys.version_info[0]}.{sys.version_info[1]}"
_BYTECODE = b"_make_function"  # cloudpickle names it in each pickle that contains a function by value


def replay(path: str | os.PathLike[str], *, function: object = None) -> Any:
    """Runs a failed task again in this process, and returns its result or raises its exception.

    A generator's items are returned as a list.

    Workers save failed tasks if ``MOBULA_SAVE_FAILED_TASKS`` names a directory. The file contains pickles, so replay
    only files that you trust. The runtime context is that of the caller, so ``get_task_id()`` returns None in a driver.

    Args:
        path: the file that the task's error names.
        function: a function or remote function to call in place of the saved one. It must have the same parameters.

    Raises:
        InvalidArgumentError: the file is damaged, needs another language or Python version, or was saved for other
            parameters.
        NotFoundError: the task was called by name, and this process cannot import the function.
        OSError: the file cannot be read.
    """
    return complete(prepare(task_file.read(path), function))


def signature_of(function: Callable[..., Any]) -> str:
    """Returns the names and kinds of a function's parameters, or "" if Python does not know them."""
    try:
        signature = read_signature(function)
    except (TypeError, ValueError):
        return ""
    bare = [p.replace(annotation=p.empty, default=p.empty) for p in signature.parameters.values()]
    return str(signature.replace(parameters=bare, return_annotation=signature.empty))


def prepare(saved: SavedTask, function: Any = None) -> partial[Any]:
    """Returns the function of a task, bound to its arguments."""
    if saved.language != "Python":
        raise InvalidArgumentError(
            f"{saved.function} is a {saved.language} function: replay it in a {saved.language} program"
        )
    count = 1 + len(saved.positions)
    needed = saved.values if function is None else saved.values[:count]
    version = saved.python.get("version")
    if version != PYTHON_VERSION and any(v.format == _values.PICKLE5 and _BYTECODE in bytes(v.meta) for v in needed):
        raise InvalidArgumentError(
            f"the task contains bytecode of Python {version}, which Python {PYTHON_VERSION} cannot run"
        )
    if function is None:
        function = run.argument(needed[count]) if len(needed) > count else _import(saved.function)
    if isinstance(function, RemoteFunction):
        function = function._function
    if (signature := signature_of(function)) != saved.signature:
        raise InvalidArgumentError(
            f"the signature of {saved.function} was {saved.signature} when the task was saved, but is now {signature}"
        )
    args = _values.unpack_args(*needed[0][:4])
    typed = [position for position in saved.positions if args[position]]
    for position, value in zip(saved.positions, needed[1:count], strict=True):
        args[position] = run.argument(value)
    args, kwargs = run.arrange(function, args, saved.keywords, typed, bool(saved.python.get("portable")))
    return partial(function, *args, **kwargs)


def _import(name: str) -> Callable[..., Any]:
    try:
        return portable.find(name)
    except portable.RefusalError as e:
        raise NotFoundError(str(e)) from None


def complete(call: Callable[[], Any]) -> Any:
    """Makes a call, and runs a generator to its end."""
    value = call()
    if isinstance(value, AsyncGeneratorType):
        value = async_generator.iterate(value)
    return list(value) if isinstance(value, GeneratorType) else value
