"""The description of an actor class that callers need. It travels with handles as text."""

from __future__ import annotations

from collections.abc import Iterator
from types import FunctionType
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

from mobula._calls.call import GO, Call, is_coroutine, is_generator
from mobula._calls.method import METHOD_ATTRIBUTE
from mobula._calls.signature import ANYTHING, Signature, signature_of

if TYPE_CHECKING:
    from mobula._session.session import Session


_BUILT_IN = ("__ray_ready__", "__ray_call__", "__ray_terminate__")
"""Methods that every actor has."""


class Method:
    """The description of one method of an actor class."""

    __slots__ = ("calls", "decorator", "high", "is_generator", "low", "name", "options", "signature")

    def __init__(
        self, name: str, signature: Signature, generator: bool, options: dict[str, Any], decorator: Any = None
    ) -> None:
        self.name = name
        self.signature = signature
        self.low = signature.low
        self.high = signature.high
        self.is_generator = generator
        self.options = options
        self.decorator = decorator
        # cached for the last session, by the actor's max_task_retries
        self.calls: tuple[Session, dict[int, Call]] | None = None


class Class:
    """The description of an actor class. It travels with handles as text, and equal texts give the same object."""

    __slots__ = ("__weakref__", "is_async", "methods", "name", "text")

    def __init__(self, name: str, methods: dict[str, Method], is_async: bool) -> None:
        self.name = name
        self.methods = methods
        self.is_async = is_async
        self.text = self._to_text()
        _remember(self)

    def _to_text(self) -> str:
        import json

        def options(m: Method) -> dict[str, Any]:
            o = dict(m.options)
            if isinstance(o.get("retry_exceptions"), (list, tuple)):
                from mobula._values import errors

                o["retry_exceptions"] = [
                    x if isinstance(x, str) else errors.class_name(x) for x in o["retry_exceptions"]
                ]
            return o

        data = {n: [m.signature.to_json(), m.is_generator, options(m)] for n, m in self.methods.items()}
        return json.dumps([self.name, self.is_async, data], separators=(",", ":"))


_classes: WeakValueDictionary[str, Class] = WeakValueDictionary()
"""The classes that are still referenced, by their text."""
_recent: dict[str, Class] = {}
"""Keeps the most recent classes alive even without handles.

A handle that arrives repeatedly then reuses its class and its registered calls.
"""
_RECENT_MAX = 128


def _remember(cls: Class) -> None:
    _classes[cls.text] = _recent[cls.text] = cls
    if len(_recent) > _RECENT_MAX:
        _recent.pop(next(iter(_recent), ""), None)


def class_of_text(text: str) -> Class:
    """Returns the class that a text describes. Raises ValueError if the text is invalid."""
    known = _classes.get(text)
    if known is not None:
        return known
    import json

    if text.startswith(_CROSS_LANGUAGE):
        try:
            return CrossLanguageClass(*json.loads(text[len(_CROSS_LANGUAGE) :]))
        except TypeError as e:
            raise ValueError(f"the description of an actor's class cannot be read: {e}") from e
    try:
        name, is_async, data = json.loads(text)
        methods = {n: Method(n, Signature.from_json(s), g, o) for n, (s, g, o) in data.items()}
    except (TypeError, KeyError, AttributeError) as e:
        raise ValueError(f"the description of an actor's class cannot be read: {e}") from e
    made = Class(name, methods, is_async)
    _classes[text] = made
    return made


def describe(cls: type, name: str) -> Class:
    """Returns the description of a class."""
    methods: dict[str, Method] = {}
    is_async = False
    for attribute in dir(cls):
        try:
            value = getattr(cls, attribute)
        except AttributeError:
            continue
        if not callable(value) or isinstance(value, type):
            continue
        function = getattr(value, "__func__", value)
        raw = _lookup(cls, attribute)
        if isinstance(function, FunctionType):
            is_async = is_async or is_coroutine(function) or bool(function.__code__.co_flags & 0x200)
            skip = not isinstance(raw, staticmethod)
        elif attribute.startswith("_") or not hasattr(type(raw), "__get__"):
            continue
        else:  # written in C, compiled, or wrapped by an object such as a cache
            skip = not isinstance(raw, staticmethod) and getattr(value, "__self__", None) is None
        options = getattr(function, METHOD_ATTRIBUTE, {})
        methods[attribute] = Method(
            attribute, signature_of(function, skip_first=skip), is_generator(function), options,
            getattr(function, "__ray_invocation_decorator__", None),
        )  # fmt: skip
    for attribute in _BUILT_IN:
        if attribute not in methods:
            methods[attribute] = Method(attribute, ANYTHING if attribute == "__ray_call__" else NOTHING, False, {})
    return Class(name, methods, is_async)


def without_task_events(cls: Class) -> Class:
    """Returns a description whose methods have ``enable_task_events=False``, unless they set that option themselves."""

    def changed(m: Method) -> Method:
        options = m.options | {"enable_task_events": bool(m.options.get("enable_task_events"))}
        return Method(m.name, m.signature, m.is_generator, options, m.decorator)

    return Class(cls.name, {name: changed(m) for name, m in cls.methods.items()}, cls.is_async)


NOTHING = Signature([], 0, 0, {}, False, False)


def _lookup(cls: type, attribute: str) -> Any:
    for c in cls.__mro__:
        if attribute in c.__dict__:
            return c.__dict__[attribute]
    return None


class _AnyMethods(dict[str, Method]):
    """The methods of an unknown class. Every public name counts as a method."""

    def get(self, name: str, default: Any = None) -> Any:
        if name.startswith("_"):
            return default
        m = super().get(name)
        if m is None:
            m = self[name] = Method(name, ANYTHING, False, {})
        return m

    def __iter__(self) -> Iterator[str]:
        return iter(())


class CrossLanguageClass(Class):
    """An actor class in another language. Only its name is known."""

    __slots__ = ("executable", "language")

    def __init__(self, name: str, language: int = GO, executable: str = "") -> None:
        self.language = language
        self.executable = executable  # set for a Go class that is not in the driver's own program
        super().__init__(name, _AnyMethods(), False)

    def _to_text(self) -> str:
        import json

        return _CROSS_LANGUAGE + json.dumps([self.name, self.language, self.executable])


_CROSS_LANGUAGE = "foreign:"
"""The prefix of the text of a cross-language class. It is part of the format of handles."""
