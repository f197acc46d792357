"""Shows the actors of libraries under the user's own names, in listings, traces, errors and logs."""

from __future__ import annotations

import functools
from typing import Any

from mobula._calls.actor import ActorClass
from mobula._calls.describe import Class, Method, describe
from mobula._calls.handle import ActorHandle, ActorMethod
from mobula._session.process import process

_BYTES_MAX = 200
"""Leaves room for the name of a method."""


def label(text: str) -> str:
    """Returns a text as the name of a class.

    Listings drop what precedes a dot or a slash. ``label`` in services/serve does the same.
    """
    return text.replace(".", "_").replace("/", ":").encode(errors="replace")[:_BYTES_MAX].decode(errors="ignore")


def training_name(trainer: Any) -> str:
    """Returns the name of a trainer's function, or the name of its class if the function is a library's own."""
    function = trainer.train_loop_per_worker
    while isinstance(function, functools.partial):
        function = function.func
    of_library = str(getattr(function, "__module__", "")).startswith(("mobula.", "ray."))
    return type(trainer).__name__ if of_library else str(getattr(function, "__name__", type(function).__name__))


def named_class(cls: ActorClass[Any], name: str, *, only_tasks: bool = False) -> ActorClass[Any]:
    """Returns a copy of a class whose tasks are "name.method".

    With ``only_tasks``, its actors keep their class, which Go checks in a lookup.
    """
    other = cls.options()
    other._description = describe(cls._class, label(name))
    if not only_tasks:
        other._class_name = label(name)
    return other


def name_calls(handle: ActorHandle[Any], name: str) -> None:
    """Gives all further calls of a handle the option ``name``.

    Unlike ``options``, it adds nothing to the cost of a call.
    """
    cls = handle._mobula_class
    methods = {
        key: Method(key, m.signature, m.is_generator, {**m.options, "name": label(name)}, m.decorator)
        for key, m in cls.methods.items()
    }
    handle._mobula_class = Class(cls.name, methods, cls.is_async)


def named_method(handle: ActorHandle[Any], method: str, name: str) -> ActorMethod:
    """Returns a method whose calls have the option ``name``, as "Class.name".

    Unlike ``options``, it builds no template for each call.
    """
    return ActorMethod(handle, _describe_named(handle._mobula_class, method, name))


@functools.lru_cache(maxsize=1024)
def _describe_named(cls: Class, method: str, name: str) -> Method:
    m = cls.methods[method]
    return Method(method, m.signature, m.is_generator, {**m.options, "name": f"{cls.name}.{label(name)}"}, m.decorator)


def name_output(name: str) -> None:
    """Sets the name that precedes the lines which this process's actor prints, and that its errors show."""
    if process.worker is not None:
        process.worker.actor_repr = "".join(c if c.isprintable() else "?" for c in name)
