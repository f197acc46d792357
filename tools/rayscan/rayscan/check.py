"""Checks names on whatever ``ray`` is. As a program, it reads a JSON list of names, and writes their states."""

from __future__ import annotations

import contextlib
import importlib
import inspect
import json
import sys
import warnings
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Literal

from rayscan import objects

State = Literal["works", "imports", "missing", "unknown"]
"""What a program finds.

* ``works``: the name exists, or the signature has the keyword. That says nothing about its behaviour.
* ``imports``: the name can be imported, and fails at its use.
* ``missing``: even its import fails. For a keyword or an attribute of an object, its use fails.
* ``unknown``: the name needs a package that is not installed.
"""


class _LookupFailure(Exception):
    """A name was not found."""

    def __init__(self, error: BaseException) -> None:
        cause = error if isinstance(error, ImportError) else error.__cause__
        foreign = isinstance(cause, ImportError) and (cause.name or "").partition(".")[0] not in ("ray", "mobula")
        self.state: State = "unknown" if foreign else "missing"


def _is_placeholder(value: object) -> bool:
    return type(value).__module__ == "mobula.ray._missing.placeholder"


def _execute(statement: str, owner: object) -> Any:
    """Runs a statement that binds ``found``, as the top level of a module does.

    It runs on another thread, because Mobula would take the handlers of this one for a test of an optional feature.
    """
    scope = {"owner": owner}
    try:
        with ThreadPoolExecutor(1) as thread:
            thread.submit(exec, statement, scope).result()
    except (ImportError, AttributeError) as error:
        raise _LookupFailure(error) from error
    return scope["found"]


def _step(owner: Any, path: str) -> Any:
    """Looks up the last part of a path, by an import if it can."""
    module, _, name = path.rpartition(".")
    if module in sys.modules and name.isidentifier():
        try:
            return _execute(f"from {module} import {name} as found", owner)
        except _LookupFailure as failure:
            if failure.state == "unknown":
                raise
    try:
        return _execute(f"found = owner.{name}", owner)
    except (AssertionError, RuntimeError, ValueError):  # A property may need a task or an actor.
        return inspect.getattr_static(owner, name)


def _resolve(path: str) -> Any:
    parts = path.split(".")
    found: Any = importlib.import_module("ray")
    for length in range(2, len(parts) + 1):
        prefix = ".".join(parts[:length])
        found = _step(found, prefix)
        if _is_placeholder(found):
            break
        if length < len(parts) and (inspect.ismodule(found) or inspect.isfunction(found)):
            # The next step imports from this path, where a function may hide the module of the same name.
            with contextlib.suppress(ImportError):
                found = importlib.import_module(prefix)
    return found


def _takes_option(keyword: str, samples: Mapping[str, Any]) -> bool:
    """Reports whether the name of an option is known. A wrong value may still be refused."""
    ray: Any = importlib.import_module("ray")

    def refusal(action: Any, name: str) -> str:
        try:
            action(**{name: None})
        except Exception as error:
            return str(error).replace(name, "")[:24]
        return ""

    actions = [samples[what].options for what in ("function", "class", "method")]
    actions += [lambda **options: ray.remote(**options)(lambda: None)]
    actions += [lambda **options: ray.remote(**options)(type("Actor", (), {}))]
    return any(refusal(action, keyword) != refusal(action, "unheard_of") for action in actions)


def _takes(function: Any, keyword: str) -> bool:
    try:
        parameters = inspect.signature(function).parameters
    except (TypeError, ValueError):
        return True
    return keyword in parameters or any(p.kind is p.VAR_KEYWORD for p in parameters.values())


def state(name: str, samples: Mapping[str, Any]) -> State:
    """Checks a name in the form of `rayscan.source.Use`, or "OBJECT: ATTRIBUTE" for one of the samples."""
    if ": " in name:
        what, attribute = name.split(": ")
        return "works" if objects.has(samples[what], attribute) else "missing"
    path, _, keyword = name.removesuffix("=)").rpartition("(") if name.endswith("=)") else (name, "", "")
    if keyword and path in ("options", "ray.remote"):
        return "works" if _takes_option(keyword, samples) else "missing"
    try:
        found = _resolve(path)
    except _LookupFailure as failure:
        return failure.state
    if _is_placeholder(found) or (inspect.ismodule(found) and type(found.__loader__).__name__ == "_Empty"):
        return "imports"
    return "works" if not keyword or _takes(found, keyword) else "missing"


def main(names: str, states: str) -> None:
    """Checks the names in one file, and writes the states to the other."""
    warnings.simplefilter("ignore")
    samples = objects.samples()
    with open(names) as source, open(states, "w") as output:
        json.dump({name: state(name, samples) for name in json.load(source)}, output)


if __name__ == "__main__":
    main(*sys.argv[1:])
