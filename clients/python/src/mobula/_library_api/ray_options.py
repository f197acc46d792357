"""What the libraries do with each of Ray's options, config keys and hooks.

Each is implemented, a hint that cannot change a result, or refused.

A library refuses what it does not implement with ``unsupported``. ``ray_keywords`` and ``refuse_attributes`` cover the
keywords and the attributes that only Ray has. tests/compat/libraries/ray_api compares the libraries with an installed
Ray, and fails for a name that none of these covers.

tests/libraries/option_tables lists Mobula's own options, each with its test.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, TypeVar, cast

from mobula._annotations import read_signature

BRIDGE_ADVICE = (
    "with Ray installed, MOBULA_RAY_LIBRARIES=ray or `python -m mobula.ray --libraries=ray` runs Ray's own "
    "libraries on Mobula"
)

_Callable = TypeVar("_Callable", bound=Callable[..., Any])
_Class = TypeVar("_Class", bound=type)


def unsupported(what: str, advice: str = "", *, error: type[Exception] = ValueError) -> Exception:
    """Returns the error to raise for a feature of Ray's libraries that Mobula's libraries do not have.

    Args:
        what: the feature, with the name that the program used, such as
            ``"use_fp16=True"`` or ``"the hook custom_loss"``.
        advice: what the program can do instead, without a full stop.
        error: the class of the error.
    """
    return error("; ".join(filter(None, [f"Mobula does not support {what}", advice, BRIDGE_ADVICE])))


@dataclass(frozen=True, slots=True)
class RayKeywords:
    """The keywords that only Ray's version of a function has. ``ray_keywords`` describes the fields."""

    owner: str
    hints: frozenset[str]
    refused: Mapping[str, object]
    own: frozenset[str] | None
    """The function's own parameters, if all other keywords are refused."""

    def filter(self, keywords: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the keywords for Mobula's function. Raises TypeError for a refused keyword."""
        kept = {}
        for name, value in keywords.items():
            if name in self.hints or (name in self.refused and _is_neutral(value, self.refused[name])):
                continue
            if name in self.refused or (self.own is not None and name not in self.own):
                raise unsupported(f"the option {name} of {self.owner}", error=TypeError)
            kept[name] = value
        return kept


def _is_neutral(value: object, neutral: object) -> bool:
    return value is None or (isinstance(value, (type(neutral), int, float)) and value == neutral)


def ray_keywords(
    *, hints: str = "", refused: Mapping[str, object] | None = None, refuse_others: bool = False
) -> Callable[[_Callable], _Callable]:
    """Returns a decorator that lets a function, a method or the constructor of a class take keywords that only Ray has.

    The decorator goes above ``@dataclass``, and below ``@classmethod``. The function never receives these keywords.

    Args:
        hints: the keywords that cannot change a result, separated by spaces. A comment at the decorator gives the
            reason.
        refused: the keywords that raise TypeError, each with the value that asks for what Mobula does anyway. That
            value and None are accepted.
        refuse_others: whether every unknown keyword is refused too. It is for functions that take ``**kwargs`` in Ray.
    """

    def decorate(target: Any) -> Any:
        function = cast(Any, target).__init__ if isinstance(target, type) else target
        own = frozenset(read_signature(function).parameters) if refuse_others else None
        keywords = RayKeywords(
            target.__qualname__.removesuffix(".__init__"), frozenset(hints.split()), refused or {}, own
        )

        @functools.wraps(function)
        def call(*args: Any, **kwargs: Any) -> Any:
            return function(*args, **keywords.filter(kwargs))

        vars(call)["__ray_keywords__"] = keywords
        if function is target:
            return call
        target.__init__ = call
        return target

    return decorate


class _RefusedAttribute:
    """An attribute that only Ray's version of a class has.

    A subclass, its other bases or an instance may define their own.
    """

    def __init__(self, cls: Any, name: str) -> None:
        self._cls = cls
        self._name = name

    def __get__(self, instance: object, owner: type | None = None) -> object:
        found = getattr(super(self._cls, owner if instance is None else instance), self._name, self)
        if found is self:
            raise unsupported(f"{self._cls.__name__}.{self._name}", error=AttributeError)
        return found


def _readable_names(instance: object) -> list[str]:
    """Is the ``__dir__`` of a class with refused attributes. Programs expect that they can read what ``dir`` lists."""
    refused = {
        name
        for name in dir(type(instance))
        if isinstance(inspect.getattr_static(instance, name, None), _RefusedAttribute)
    }
    return [name for name in object.__dir__(instance) if name not in refused or hasattr(instance, name)]


def refuse_attributes(names: str) -> Callable[[_Class], _Class]:
    """Returns a class decorator for the methods and properties that only Ray has, whose names are separated by spaces.

    Reading one raises an AttributeError that names the bridge, so ``hasattr`` is false.
    """

    def decorate(cls: _Class) -> _Class:
        for name in names.split():
            assert not hasattr(cls, name), f"invariant: {cls.__name__} implements {name}"
            setattr(cls, name, _RefusedAttribute(cls, name))
        cast(Any, cls).__dir__ = _readable_names
        return cls

    return decorate
