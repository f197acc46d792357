"""The object that stands for a name that Mobula lacks."""

from __future__ import annotations

import functools
import inspect
import sys
from typing import Any, NoReturn, Union

from mobula.ray import _hook


class MissingNameError(NotImplementedError, ModuleNotFoundError):
    """A program has used a name of Ray that Mobula lacks.

    It is also the error of a failed import, because a handler in another thread or process is unknown at the import.
    """


def explain(name: str) -> str:
    """Returns the error message for a name, with the way out."""
    said = _hook.missing(name)
    if "MOBULA_RAY" in said:
        return said
    return f"{said}; turn off the feature that uses it, or run the program on Ray itself with MOBULA_RAY=0"


def create(name: str) -> Any:
    """Returns the placeholder for a full name such as "ray.util.timer._Timer"."""
    short = name.rpartition(".")[2]
    if short[:1].isupper() and short.endswith(("Error", "Exception", "Warning")):
        return _exception(name)
    return (_Constant if short.isupper() and "_" in short.strip("_") else Placeholder)(name)


@functools.cache
def _exception(name: str) -> type:
    """Returns a real class, because ``except`` accepts nothing else. Mobula never raises it."""
    module, _, short = name.rpartition(".")
    return type(short, (Warning if short.endswith("Warning") else Exception,), {"__module__": module})


def _refusal(name: str) -> Any:
    def refuse(*args: object, **kwargs: object) -> NoReturn:
        raise MissingNameError(explain(name))

    return refuse


class Placeholder:
    """Serves as an annotation, a base class, a decorator or a default value. Every other use raises.

    A derived class, or a decorated function or class, raises when it is called.
    """

    def __init__(self, name: str) -> None:
        self._mobula_name = name
        self.__name__ = self.__qualname__ = name.rpartition(".")[2]

    def _refuse(self, *args: object, **kwargs: object) -> NoReturn:
        raise MissingNameError(explain(self._mobula_name))

    # An object of Mobula may be an instance of the class in Ray, so False would be a wrong answer to isinstance.
    __instancecheck__ = __subclasscheck__ = _refuse
    __bool__ = __int__ = __float__ = __index__ = __len__ = __iter__ = __contains__ = __fspath__ = _refuse
    __lt__ = __le__ = __gt__ = __ge__ = __neg__ = __enter__ = __exit__ = __setitem__ = _refuse
    __add__ = __radd__ = __sub__ = __rsub__ = __mul__ = __rmul__ = __truediv__ = __rtruediv__ = _refuse
    __floordiv__ = __rfloordiv__ = __mod__ = __str__ = __format__ = _refuse

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        from mobula.ray._missing import caller

        if not caller.decorates(sys._getframe(1)):
            self._refuse()
        if len(args) == 1 and not kwargs and inspect.isfunction(args[0]):
            return functools.wraps(args[0])(_refusal(self._mobula_name))
        return self  # The arguments are the decorator's options, or this stands for the decorated class.

    def __getattr__(self, name: str) -> Any:
        if name.startswith(("__", "_mobula")):
            raise AttributeError(name)
        from mobula.ray._missing import caller

        frame = sys._getframe(1)
        if caller.declares(frame) and not caller.probes(frame, caller.ATTRIBUTE_ERRORS):
            return (_Constant if name.isupper() else Placeholder)(f"{self._mobula_name}.{name}")
        raise AttributeError(explain(self._mobula_name), name=name)

    def __mro_entries__(self, bases: tuple[object, ...]) -> tuple[type]:
        members = {"__new__": _refusal(self._mobula_name), "__init_subclass__": lambda cls, **options: None}
        return (type(self.__name__, (), {**members, "__class_getitem__": lambda cls, item: cls}),)

    def __getitem__(self, item: object) -> Placeholder:
        return self

    def __or__(self, other: Any) -> Any:
        return Union[self, other]  # noqa: UP007 - The operator would call this method again.

    __ror__ = __or__

    def __get_pydantic_core_schema__(self, source: object, handler: object) -> dict[str, object]:
        return {"type": "function-plain", "function": {"type": "no-info", "function": _refusal(self._mobula_name)}}

    def __reduce__(self) -> tuple[type, tuple[str]]:
        return type(self), (self._mobula_name,)

    def __repr__(self) -> str:
        return f"<{self._mobula_name}, which Mobula lacks>"


class _Constant(Placeholder):
    """Also refuses to be compared or looked up, which would silently find nothing."""

    __eq__ = __ne__ = __hash__ = __getitem__ = __or__ = __ror__ = Placeholder._refuse
