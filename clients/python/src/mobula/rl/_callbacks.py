"""Callbacks for the events of training."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from mobula._library_api.ray_options import unsupported
from mobula._library_api.signatures import read_signature

T = TypeVar("T")


class RLlibCallback:
    """The base class of callbacks.

    A subclass defines only the methods and keyword arguments that it needs. Every method can take ``metrics_logger``.

    The algorithm and each runner have their own instance. Episode events get
    ``episode``, ``env_runner`` (or ``worker``), ``env`` (or ``base_env``), ``env_index`` and ``policies``.
    """

    def on_algorithm_init(self, *_: Any, **event: Any) -> None:
        """The ``algorithm`` was built."""

    def on_train_result(self, *_: Any, **event: Any) -> None:
        """The ``algorithm`` has the ``result`` of an iteration, which may be changed."""

    def on_evaluate_start(self, *_: Any, **event: Any) -> None:
        """The ``algorithm`` is about to evaluate."""

    def on_evaluate_end(self, *_: Any, **event: Any) -> None:
        """The ``algorithm`` has ``evaluation_metrics``, which may be changed."""

    def on_checkpoint_loaded(self, *_: Any, **event: Any) -> None:
        """The ``algorithm`` was restored."""

    def on_environment_created(self, *_: Any, **event: Any) -> None:
        """The ``env_runner`` has created its ``env`` from the ``env_context``."""

    def on_episode_start(self, *_: Any, **event: Any) -> None:
        """The ``episode`` has its first observation."""

    def on_episode_step(self, *_: Any, **event: Any) -> None:
        """The ``episode`` is one step longer."""

    def on_episode_end(self, *_: Any, **event: Any) -> None:
        """The ``episode`` was terminated or truncated."""


_EVENTS = [name for name in vars(RLlibCallback) if name.startswith("on_")]


class Hooks:
    """The callbacks of one algorithm or one runner, by event."""

    def __init__(self, classes: object, functions: Mapping[str, object]) -> None:
        self._hooks: dict[str, list[Callable[..., object]]] = {}
        if isinstance(classes, Mapping):  # Early versions of RLlib have functions that take one dict.
            for event, function in classes.items():
                self._add(event, lambda function=function, **info: function(info))
        else:
            for instance in (make() for make in listed(classes)):
                for event in dir(type(instance)):
                    if event.startswith("on_") and getattr(type(instance), event) is not getattr(
                        RLlibCallback, event, None
                    ):
                        self._add(event, getattr(instance, event))
        for event, given in functions.items():
            for function in listed(given):
                self._add(event, function)

    def _add(self, event: str, hook: Callable[..., object]) -> None:
        if event not in _EVENTS:
            raise unsupported(
                f"the callback {event}", f"{event} would never be called, since mobula.rl has only {', '.join(_EVENTS)}"
            )
        self._hooks.setdefault(event, []).append(tolerant(hook))

    def __contains__(self, event: str) -> bool:
        return event in self._hooks

    def call(self, event: str, **arguments: object) -> None:
        """Calls the callbacks of an event."""
        for hook in self._hooks.get(event, ()):
            hook(**arguments)


def listed(value: Any) -> list[Any]:
    """Converts a setting with no value, one value or several values to a list."""
    return [] if value is None else list(value) if isinstance(value, list | tuple) else [value]


def tolerant(function: Callable[..., T]) -> Callable[..., T]:
    """Wraps a function so that it gets only the arguments that it declares.

    Each version of RLlib has added arguments.
    """
    try:
        parameters = read_signature(function).parameters
    except ValueError:  # a built-in, such as str
        return lambda first, *_, **__: function(first)
    kinds = [parameter.kind for parameter in parameters.values()]
    count = (
        None
        if inspect.Parameter.VAR_POSITIONAL in kinds
        else sum(kind <= inspect.Parameter.POSITIONAL_OR_KEYWORD for kind in kinds)
    )
    any_name = inspect.Parameter.VAR_KEYWORD in kinds
    return lambda *args, **named: function(
        *args[:count], **{name: value for name, value in named.items() if any_name or name in parameters}
    )
