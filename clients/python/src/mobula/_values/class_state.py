"""Records the state of a class that is pickled by value.

A change can then be detected without pickling the class again.
"""

from __future__ import annotations

import builtins
import dataclasses
import enum
import gc
import opcode
import sys
import types
import typing
from itertools import chain, repeat
from operator import is_
from typing import Any
from weakref import WeakKeyDictionary

from cloudpickle import cloudpickle

_PARTS_MAX = 2000
_MISSING = object()
_SEPARATOR = (_MISSING,)
_CONSTANTS = {
    type(None),
    type(...),
    type(NotImplemented),
    bool,
    int,
    float,
    complex,
    str,
    bytes,
    range,
    typing.ForwardRef,
}
_DESCRIPTORS = {
    types.GetSetDescriptorType,
    types.MemberDescriptorType,
    types.WrapperDescriptorType,
    types.MethodDescriptorType,
}
_WRAPPERS = {property: ("fget", "fset", "fdel"), classmethod: ("__func__",), staticmethod: ("__func__",)}
_LAZY_ANNOTATIONS = ("__annotate_func__", "__annotations_cache__")
_UNSAFE_OPERATIONS = {opcode.opmap[name] for name in ("IS_OP", "STORE_GLOBAL", "DELETE_GLOBAL")}
_INTERNAL = {
    "__annotations__", "__classdictcell__", "__dataclass_fields__", "__slotnames__", "__slots__", "_field_defaults",
    "_hashable_values_", "_member_map_", "_member_names_", "_unhashable_values_", "_unhashable_values_map_",
    "_value2member_map_",
}  # fmt: skip
"""The attributes that Python itself manages, and that may be mutable containers."""
_HOOKS = ("__getstate__", "__reduce__", "__reduce_ex__")

_owners: WeakKeyDictionary[types.FunctionType, int] = WeakKeyDictionary()
"""The id of the first class that has used each function.

A separate pickle of a second class would duplicate the function.
"""


class SharedStateError(Exception):
    """A class may share state with the value around it, so the two must be in one pickle."""


class ClassState:
    """A snapshot of all that a class's pickle depends on, except for other classes.

    Only a class that consists of code and constants has a snapshot. Any other part, such as a list or a sentinel, may
    also occur in the value around the class, and a separate pickle would duplicate that part. The constructor raises
    SharedStateError for such a class.

    Attributes:
        uses: the other classes that are pickled by value with this class.
    """

    def __init__(self, cls: type) -> None:
        self.uses: list[type] = []
        self._class = cls
        self._seen: dict[int, object] = {id(cls): cls}
        self._mutable: list[object] = [cls]
        self._dicts: list[Any] = []
        self._namespaces: list[dict[str, object]] = []
        self._names: list[str] = []  # the global variables that the functions read; one for each entry of _namespaces
        # the length of sys.modules if the code uses a package, because cloudpickle records the package's loaded
        # submodules
        self._modules = 0
        self._visit_class(cls)
        self._parts = self._read()

    def is_current(self) -> bool:
        """Reports whether the class still consists of the same objects."""
        parts = self._read()
        return (
            len(parts) == len(self._parts)
            and all(map(is_, parts, self._parts))
            and self._modules in (0, len(sys.modules))
        )

    def _read(self) -> list[object]:
        """Lists the objects that the mutable parts refer to.

        All loops run in C, so a dataclass takes about ten microseconds.
        """
        parts = gc.get_referents(*self._mutable)
        parts += chain.from_iterable(self._dicts)  # the referents of a dict do not include keys that are strings
        parts += map(dict.get, self._namespaces, self._names, repeat(_MISSING))
        parts.append(self._class.__name__)
        return parts

    def _watch(self, part: object) -> None:
        self._mutable += _SEPARATOR, part
        if type(part) is dict:
            self._dicts.append(part)

    def _visit_class(self, cls: type) -> None:
        if sys.version_info >= (3, 14):
            self._visit(_annotations(cls), internal=True)
        (attributes,) = gc.get_referents(vars(cls))
        self._watch(attributes)
        self._visit((type(cls), *cls.__bases__))
        members = set(cls.__members__ if isinstance(cls, enum.EnumType) else ())
        for name, value in list(attributes.items()):
            if (
                name in _HOOKS
                and type(value) is types.FunctionType
                and not cloudpickle._should_pickle_by_reference(value)
            ):
                # a value with a separate class may be pickled twice, and the hook may have effects
                raise SharedStateError
            if name not in members and name not in _LAZY_ANNOTATIONS:
                self._visit(value, internal=name in _INTERNAL)

    def _visit(self, part: Any, internal: bool = False) -> None:
        """Records a part and its own parts.

        An internal part belongs to Python, like ``__annotations__``, and may be a mutable container.
        """
        kind = type(part)
        if kind in _CONSTANTS or kind in _DESCRIPTORS or id(part) in self._seen:
            return
        self._seen[id(part)] = part
        if len(self._seen) > _PARTS_MAX:
            raise SharedStateError
        if issubclass(kind, type):
            if part.__module__ != "builtins" and not cloudpickle._should_pickle_by_reference(part):
                self.uses.append(part)
        elif kind is types.FunctionType:
            if not cloudpickle._should_pickle_by_reference(part):
                self._visit_function(part)
        elif kind is types.ModuleType and cloudpickle._should_pickle_by_reference(part):
            if part.__package__:
                self._modules = len(sys.modules)
        elif kind is types.MappingProxyType:
            self._visit(gc.get_referents(part)[0], internal=True)
        elif internal and kind is types.CellType:
            # from Python 3.14 on, a named tuple keeps the namespace of its definition
            self._watch(part)
            for content in gc.get_referents(part):
                self._visit(content, internal=True)
        elif (
            (internal and kind in (dict, list, set)) or kind is dataclasses.Field or kind.__name__ == "_DataclassParams"
        ):
            self._watch(part)
            self._visit(tuple(gc.get_referents(part)))
        else:
            for inner in _immutable_parts(part):
                self._visit(inner)

    def _visit_function(self, function: types.FunctionType) -> None:
        code = function.__code__
        # dataclasses generates the functions with these names
        generated = code.co_qualname.startswith(("__create_fn__.", "_recursive_repr.", "recursive_repr."))
        if not generated and _depends_on_identity(code):
            raise SharedStateError
        if _owners.setdefault(function, id(self._class)) != id(self._class):
            raise SharedStateError
        self._watch(function)
        for attribute in (_annotations(function), function.__dict__, function.__kwdefaults__, function.__defaults__):
            self._visit(attribute, internal=True)
        for cell in function.__closure__ or ():
            self._watch(cell)
            for content in gc.get_referents(cell):
                self._visit(content, internal=generated)
        for name in cloudpickle._extract_code_globals(code):
            self._namespaces.append(function.__globals__)
            self._names.append(name)
            self._visit(function.__globals__.get(name))


def _annotations(owner: object) -> object:
    try:
        return owner.__annotations__
    except Exception as e:  # from Python 3.14 on, reading annotations evaluates the user's expressions
        raise SharedStateError from e


def _depends_on_identity(code: types.CodeType) -> bool:
    """Reports whether code uses ``is`` or assigns to a global variable.

    Such code can tell a constant or a namespace from its copy.
    """
    inner = (constant for constant in code.co_consts if isinstance(constant, types.CodeType))
    return not _UNSAFE_OPERATIONS.isdisjoint(code.co_code[::2]) or any(map(_depends_on_identity, inner))


def _immutable_parts(part: Any) -> tuple[object, ...]:
    """Returns the objects inside an immutable object. Raises SharedStateError for any other object."""
    kind = type(part)
    if kind is tuple or kind is frozenset:
        return tuple(part)
    if sys.version_info >= (3, 15):
        if kind is builtins.frozendict:  # the metadata of a dataclass's field
            return *part, *part.values()
        # markers such as MISSING, which are pickled by name
        if kind is builtins.sentinel and part.__module__ == "dataclasses":
            return ()
    if kind in _WRAPPERS:
        return tuple(getattr(part, name) for name in _WRAPPERS[kind])
    if kind is types.BuiltinFunctionType:
        return (part.__self__,)
    if issubclass(kind, enum.Enum):
        return kind, part._value_
    if kind is typing.TypeVar:
        return part.__bound__, *part.__constraints__
    if kind in (types.GenericAlias, types.UnionType) or (kind.__module__ == "typing" and hasattr(part, "__origin__")):
        return getattr(part, "__origin__", None), *getattr(part, "__args__", ()), *getattr(part, "__metadata__", ())
    if kind is dataclasses.InitVar:
        return (part.type,)
    if kind.__module__ == "dataclasses" or isinstance(part, typing._SpecialForm) or kind.__name__ == "_tuplegetter":
        return ()  # markers such as MISSING and Union, and the fields of a named tuple
    raise SharedStateError
