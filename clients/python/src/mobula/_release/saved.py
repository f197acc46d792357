"""Lists the classes and functions in a pickle. It imports nothing, and runs none of the pickle's code.

The unpickler must choose a class when it meets the class's bare name. The rest of the class follows later in the
pickle, and so do the other classes of the same name.
"""

from __future__ import annotations

import io
import itertools
import pickle
from dataclasses import dataclass
from typing import Any

from mobula._release.code import Name, name_from_methods, package_of
from mobula._values import classes


@dataclass(slots=True)
class SavedClass:
    """A class that a pickle contains with its code."""

    tracking_id: str
    """The id that cloudpickle has given the class in the process that defined it."""
    name: Name
    is_name_complete: bool
    """False if the class may have been inside another class."""
    fields: object = None
    """The fields of a named tuple."""
    is_draft: bool = False
    """Whether ``dataclass(slots=True)`` has replaced it by a copy, which has the same methods."""


@dataclass(slots=True, eq=False)
class SavedFunction:
    """A function that a pickle contains with its code."""

    name: Name
    owner: SavedClass | None = None
    """The saved class that has it as a method."""

    def __call__(self, *_: object) -> Any:
        """Stands for a call that the pickle makes, such as that of a custom deserializer."""
        return _Inert


class SavedCode:
    """The code in a pickle, and in the separate pickles of its classes."""

    def __init__(self) -> None:
        self.classes: dict[str, SavedClass] = {}
        """The classes by their tracking ids."""
        self.imported: set[Name] = set()
        """The classes and functions that the pickles only name."""
        self._functions: dict[bytes, list[SavedFunction]] = {}

    def scan(self, data: bytes) -> list[SavedFunction]:
        """Adds the code of a pickle. Returns its functions, in the order in which an unpickler creates them."""
        if data not in self._functions:
            scanner = _Scanner(data, self)
            scanner.load()
            self._functions[data] = scanner.functions
        return self._functions[data]


class _InertType(type):
    """The type of `_Inert`. It accepts what an unpickler does to an object."""

    def _ignore(cls, *_: object) -> None:
        pass

    __setitem__ = append = extend = add = _ignore


class _Inert(metaclass=_InertType):
    """Stands for any object. It is a class, because an unpickler may create an instance of it."""

    saved: SavedClass | None = None

    def __new__(cls, *args: object, **_: object) -> Any:
        if len(args) == 1 and type(args[0]) is str and args[0].endswith(_LOAD_CLASS):
            return _LoadClass
        return _Inert

    @staticmethod
    def __setstate__(_: object) -> None:
        pass


_LOAD_CLASS = f"# {classes.__name__} {classes.load_class.__name__}"
"""The end of the text with which a pickle asks for `classes.load_class`."""


class _LoadClass:
    """Stands for `classes.load_class`."""

    def __new__(cls, data: bytes) -> Any:
        classes.load_class(data)
        return _Inert


class _Scanner(pickle.Unpickler):
    """Unpickles with `_Inert` in place of everything but classes and functions."""

    def __init__(self, data: bytes, code: SavedCode) -> None:
        super().__init__(io.BytesIO(data), buffers=itertools.repeat(b""))
        self.functions: list[SavedFunction] = []
        self._code = code

    def load(self) -> Any:
        with classes.loaded_by(self._code.scan):
            return super().load()

    def find_class(self, module_name: str, global_name: str, /) -> Any:
        if package_of(module_name) == "cloudpickle":
            return {
                "_make_skeleton_class": self._make_class,
                "_make_skeleton_enum": self._make_enum,
                "_class_setstate": self._fill_class,
                "_make_function": self._make_function,
                "_function_setstate": self._fill_function,
            }.get(global_name, _Inert)
        if module_name == "builtins" and global_name in ("classmethod", "staticmethod"):
            return _Wrapper
        self._code.imported.add(Name(module_name, global_name))
        return _Inert

    def _make_class(self, _type: object, name: str, _bases: object, body: Any, tracking_id: str, _extra: object) -> Any:
        return self._add(SavedClass(tracking_id, Name(str(body.get("__module__")), name), False))

    def _make_enum(
        self, _bases: object, _name: str, qualified: str, _members: object, module: str, tracking_id: str, _: object
    ) -> Any:
        return self._add(SavedClass(tracking_id, Name(module, qualified), True))

    def _add(self, saved: SavedClass) -> Any:
        return _InertType("_Inert", (_Inert,), {"saved": self._code.classes.setdefault(saved.tracking_id, saved)})

    def _fill_class(self, cls: Any, state: Any) -> None:
        saved, attributes = cls.saved, state[0]
        methods = [m for m in attributes.values() if type(m) is SavedFunction and "." in m.name.qualified]
        for method in methods:
            earlier = method.owner = method.owner or saved
            if earlier is not saved and earlier.name.last == saved.name.last and "__slots__" in attributes:
                earlier.is_draft = True
        module, qualified = attributes.get("__module__", saved.name.module), attributes.get("__qualname__")
        if type(qualified) is not str:
            qualified = name_from_methods(saved.name.last, (m.name.qualified for m in methods))
        saved.fields = attributes.get("_fields")
        if not saved.is_name_complete:
            saved.name = Name(str(module), qualified or saved.name.qualified)
            # The methods of a named tuple do not name the enclosing class.
            saved.is_name_complete = qualified is not None and ("." in qualified or saved.fields is None)

    def _make_function(self, *_: object) -> SavedFunction:
        self.functions.append(SavedFunction(Name("", "<unknown>")))
        return self.functions[-1]

    def _fill_function(self, function: SavedFunction, state: Any) -> None:
        function.name = Name(str(state[1]["__module__"]), state[1]["__qualname__"])


class _Wrapper(_Inert):
    """Stands for `classmethod` and `staticmethod`."""

    def __new__(cls, *args: object, **_: object) -> Any:
        return args[0] if args and type(args[0]) is SavedFunction else _Inert
