"""Decides to which class a route belongs. Several ingress classes may add their routes to one application."""

from __future__ import annotations

import inspect
import secrets
import weakref
from collections.abc import Iterable
from types import FunctionType
from typing import Literal

from mobula._library_api.signatures import read_signature

_OWNER = "__serve_route_owner__"
_CLASS_IDS = "__serve_class_ids__"

# Two classes can have the same name, for example if a function creates them. Their ids tell them apart, also after
# pickling.
_ids: weakref.WeakKeyDictionary[type, str] = weakref.WeakKeyDictionary()


def claim(cls: type, endpoints: Iterable[object]) -> None:
    """Marks the endpoints that a class or its bases define, unless an earlier class has claimed them."""
    ids = {base: _ids.setdefault(base, secrets.token_hex(8)) for base in reversed(cls.__mro__)}
    setattr(cls, _CLASS_IDS, frozenset(ids.values()))
    for endpoint in filter(inspect.isfunction, endpoints):
        for base, class_id in ids.items():
            if _member(base, endpoint) is not None or _is_named_after(base, endpoint):
                vars(endpoint).setdefault(_OWNER, class_id)


def role(cls: type, endpoint: FunctionType) -> Literal["method", "function", "foreign"]:
    """Returns whether an endpoint needs the instance of a class, needs no instance, or belongs to another class."""
    for base in cls.__mro__:
        if (member := _member(base, endpoint)) is not None:
            return "function" if isinstance(member, staticmethod) else "method"
    if _OWNER in vars(endpoint) and vars(endpoint)[_OWNER] not in getattr(cls, _CLASS_IDS, ()):
        return "foreign"
    first = next(iter(read_signature(endpoint).parameters.values()), None)
    if first is None:
        return "function"
    if any(_is_named_after(base, endpoint) for base in cls.__mro__):
        # A later method with the same name, or another decorator, has replaced the function in its class.
        is_static = isinstance(inspect.getattr_static(cls, endpoint.__name__, None), staticmethod)
        return "method" if first.name == "self" or (not is_static and first.annotation is first.empty) else "function"
    is_in_class = endpoint.__qualname__.split(".")[-2:-1] not in ([], ["<locals>"])
    return "foreign" if is_in_class and first.name == "self" else "function"


def _member(cls: type, endpoint: FunctionType) -> object:
    members = (member for member in vars(cls).values() if isinstance(member, FunctionType | staticmethod))
    return next((member for member in members if inspect.unwrap(member) is inspect.unwrap(endpoint)), None)


def _is_named_after(cls: type, endpoint: FunctionType) -> bool:
    # A pickled class loses its qualified name.
    return (endpoint.__module__, *endpoint.__qualname__.split(".")[-2:-1]) == (cls.__module__, cls.__name__)
