"""Gives Mobula's objects the private attributes that programs read from Ray's, if ``import ray`` means Mobula.

tests/compat/ray_oracle/differences.toml lists the attributes that stay missing.
"""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, NoReturn

from mobula._calls.actor import ActorClass
from mobula._calls.function import RemoteFunction
from mobula._calls.handle import ActorHandle, ActorMethod

# The options that are attributes in Ray, where each is None unless the decorator sets it.
_RESOURCE_OPTIONS = ("accelerator_type", "label_selector", "memory", "num_cpus", "num_gpus", "resources")


def _option(name: str) -> Callable[[Any], object]:
    return lambda function: function._options.get(name)


def _metadata(cls: Any) -> SimpleNamespace:
    options = {name: cls._default_options.get(name) for name in _RESOURCE_OPTIONS}
    return SimpleNamespace(modified_class=cls._class, class_name=cls._class.__name__, **options)


def _creation(handle: Any) -> SimpleNamespace:
    """Returns what programs ask for the name of an actor's class."""
    module, _, name = handle._mobula_class.name.rpartition(".")
    return SimpleNamespace(module_name=module, class_name=name, function_name="__init__")


_PROPERTIES: dict[type, dict[str, Callable[[Any], object]]] = {
    RemoteFunction: {
        "_default_options": lambda function: function._options,
        **{f"_{name}": _option(name) for name in _RESOURCE_OPTIONS},
    },
    ActorClass: {"__ray_metadata__": _metadata},
    ActorHandle: {"_ray_actor_creation_function_descriptor": _creation},
    ActorMethod: {"_actor": lambda method: method._handle, "_method_name": lambda method: method._method.name},
}


class _Computed:
    """A property that a program may replace, by assigning an attribute of the same name."""

    def __init__(self, read: Callable[[Any], object]) -> None:
        self._read = read

    def __get__(self, instance: object, owner: type | None = None) -> object:
        return self if instance is None else self._read(instance)


def install() -> None:
    """Adds the attributes to the classes of this process."""
    for cls, properties in _PROPERTIES.items():
        for name, read in properties.items():
            setattr(cls, name, _Computed(read))


def explain_missing(cls: type, name: str) -> None:
    """Makes the error for a missing attribute of a partial class give the way out. ``name`` is the object's in Ray."""

    def refuse(self: object, attribute: str) -> NoReturn:
        from mobula.ray._missing.placeholder import explain

        raise AttributeError(explain(f"{name}.{attribute}"), name=attribute)

    cls.__getattr__ = refuse  # type: ignore[attr-defined]
