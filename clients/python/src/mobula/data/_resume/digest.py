"""Hashes functions and values, with the same result in every process.

A pickle does not have that property: it contains paths, random ids of classes, and sets in the order of the hash seed.
"""

from __future__ import annotations

import contextlib
import dis
import enum
import hashlib
import importlib.util
import marshal
import os
import pathlib
import re
import sys
import types
import weakref
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, TypeVar

import mobula
from mobula import ActorHandle
from mobula._library_api.pickling import Pickler
from mobula._library_api.sources import is_own
from mobula.data._blocks import tables
from mobula.data._engine.functions import Function
from mobula.data._lazy import is_instance, np, pa
from mobula.data._resume import volatile
from mobula.data.expressions import Expr

RULES = 2
"""The version of the rules for digests. Stored digests need the rules that made them.

Version 1 lacks those of the module `volatile`. It also misses generated classes and modules, the texts in a class's
special attributes, and the methods of a subclass of set.
"""

_SCALARS = frozenset({type(None), bool, int, float, complex, str})
_PACKAGES_OF_VALUES = (
    "argparse", "array", "builtins", "collections", "datetime", "decimal", "fractions", "functools", "ipaddress",
    "operator", "pandas", "pathlib", "pyarrow", "re", "string", "types", "zoneinfo",
)  # fmt: skip
_MARSHAL_VERSION = 2
"""Later versions depend on reference counts, and on whether a string is interned."""


def _hash(*pieces: Any) -> bytes:
    digest = hashlib.sha256()
    for piece in pieces:
        digest.update(b"%d:" % len(piece))
        digest.update(piece)
    return digest.digest()


def _is_own_module(name: str | None) -> bool:
    module = sys.modules.get(name or "")
    found = getattr(module, "__dict__", {})
    path = found.get("__file__") or next(iter(found.get("__path__", ())), None)
    return name == "__main__" or (isinstance(path, str) and is_own(path))


def _is_importable(value: Any) -> bool:
    """Reports whether a worker imports a function or a class, instead of receiving its definition."""
    found: Any = sys.modules.get(value.__module__)
    for name in value.__qualname__.split("."):
        found = getattr(found, name, None)
    return value.__module__ != "__main__" and (found is value or getattr(found, "__func__", None) is value)


def _is_generated(cls: type) -> bool:
    """Reports whether a class comes from a factory, or from a file that was loaded by its path.

    ``make_dataclass`` is such a factory.
    """
    module = vars(cls).get("__module__")
    return (
        isinstance(module, str)
        and (module in ("abc", "types") or _is_outside_packages(module))
        and not _is_importable(cls)
    )


def _is_outside_packages(module: str) -> bool:
    return module.partition(".")[0] not in sys.modules


def _special_texts(cls: type) -> dict[str, object]:
    """Returns attributes such as ``__tablename__`` and the docstring, which may be a prompt.

    A generated docstring may contain a set.
    """
    texts = {name: value for name, value in sorted(vars(cls).items()) if name.startswith("__") and type(value) is str}
    return {
        name: text for name, text in texts.items() if name != "__module__" and not text.startswith(f"{cls.__name__}(")
    }


def _codes(code: types.CodeType) -> Iterator[types.CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _codes(constant)


def _module_variable(value: object) -> object:
    """Returns what counts of a variable of an imported module.

    Each worker creates such variables itself. An object of an installed class, such as a client, may differ in each
    process.
    """
    kind = type(value)
    is_plain = kind.__module__.partition(".")[0] in _PACKAGES_OF_VALUES
    is_plain |= isinstance(value, (type, enum.Enum, Expr, np.ndarray, np.generic, np.dtype, np.ufunc, type(np.mean)))
    return value if is_plain or _is_own_module(kind.__module__) else kind


class Hasher:
    """Hashes values. In strings, the ``directories`` of the program count as equal wherever they are.

    Attributes:
        details: the digests of the program's functions and variables that were reached, by their descriptions.
        imported: the values that those functions import in their bodies. No digest includes them, because their modules
            may not be loaded.
    """

    def __init__(self, directories: Sequence[str], rules: int = RULES) -> None:
        self._drops_volatile = self._reads_definitions = rules >= 2
        self.details: dict[str, str] = {}
        self.imported: dict[str, object] = {}
        alternatives = "|".join(map(re.escape, sorted(directories, key=len, reverse=True))) or "(?!)"
        self._directories = re.compile(rf"(?<![\w.-])(?:{alternatives})(?![\w.-])")
        self._known: dict[int, tuple[object, bytes]] = {}  # It keeps each value, so that its id is not reused.
        self._open: dict[int, int] = {}  # the depth of each value that is being hashed

    def digest(self, value: object) -> str:
        """Returns the digest of a value."""
        return self._of(value).hex()[:32]

    def digest_imported(self) -> dict[str, str]:
        """Returns the digests of ``imported``, and of what those values import. It is called last."""
        digests: dict[str, str] = {}
        while names := sorted(self.imported.keys() - digests.keys()):
            for name in names:
                self._known.clear()  # The digest of a cycle depends on where it was entered.
                digests[name] = self.digest(self.imported[name])
        return digests

    def _of(self, value: Any) -> bytes:
        kind = type(value)
        if kind in _SCALARS or (kind in (list, tuple) and _SCALARS.issuperset(map(type, value))):
            items = value if kind in (list, tuple) else [value]
            items = [self._directories.sub("\0", item) if type(item) is str and "/" in item else item for item in items]
            if self._drops_volatile:
                items = [
                    volatile.without_addresses(item) if type(item) is str and " at 0x" in item else item
                    for item in items
                ]
            return _hash(kind.__name__.encode(), marshal.dumps(items, _MARSHAL_VERSION))
        if id(value) in self._open:
            return _hash(b"cycle", b"%d" % (len(self._open) - self._open[id(value)]))
        if id(value) not in self._known:
            self._open[id(value)] = len(self._open)
            self._known[id(value)] = value, _hash(kind.__name__.encode(), *self._pieces(value))
            del self._open[id(value)]
        return self._known[id(value)][1]

    def _pieces(self, value: Any) -> Iterable[Any]:
        """Returns buffers that together determine a value."""
        if type(value) in (bytes, bytearray):
            return [value]
        if isinstance(value, set | frozenset):
            members = (
                volatile.in_fixed_order(value)
                if self._drops_volatile and not _SCALARS.issuperset(map(type, value))
                else value
            )
            subclass = (
                [self._of(type(value))] if self._reads_definitions and type(value) not in (set, frozenset) else []
            )
            return [*sorted(map(self._of, members)), self._of(getattr(value, "__dict__", None)), *subclass]
        if type(value) in (np.ndarray, np.memmap) and not value.dtype.hasobject and not value.dtype.names:
            return [self._of((value.dtype.str, *value.shape)), np.ascontiguousarray(value).reshape(-1).view(np.uint8)]
        if isinstance(value, pa.Array | pa.ChunkedArray | pa.Table):
            block = value if isinstance(value, pa.Table) else tables.table({"": value})
            sink = pa.BufferOutputStream()
            with pa.ipc.new_stream(sink, block.schema) as writer:
                writer.write_table(tables.detached(block))
            return [sink.getvalue()]
        return map(self._of, self._members(value))

    def _members(self, value: Any) -> Iterable[object]:
        """Returns other values that together determine a value."""
        if type(value) in (list, tuple):
            return list(value)
        if type(value) is dict:
            return volatile.keys_and_values(value) if self._drops_volatile else (list(value), list(value.values()))
        if self._drops_volatile and type(value) is weakref.WeakSet:
            return [set(value)]
        if isinstance(value, types.FunctionType):
            return self._function(value)
        if isinstance(value, type):
            return self._class(value)
        if isinstance(value, types.CodeType):
            arguments = value.co_argcount, value.co_kwonlyargcount, value.co_flags, value.co_varnames
            return value.co_code, value.co_consts, value.co_names, value.co_exceptiontable, arguments
        # A task gets its variables.
        if self._reads_definitions and type(value) is types.ModuleType and _is_outside_packages(value.__name__):
            return [{name: each for name, each in vars(value).items() if not name.startswith("__")}]
        if isinstance(value, types.ModuleType | TypeVar):
            return [value.__name__]
        if isinstance(value, Function):
            return [value.definition()]
        if isinstance(value, mobula.ObjectRef):
            return [mobula.get(value)]
        if isinstance(value, pathlib.PurePath):
            return [str(value)]
        if type(value) in (np.ndarray, np.memmap):  # The padding between the fields of a record is not initialized.
            return value.shape, {
                name: value[name] for name in value.dtype.names
            } if value.dtype.names else value.ravel().tolist()
        if is_instance(value, "torch", "Tensor"):  # Its pickle has the address of its storage.
            return _tensor(value)
        return () if _is_state_of_a_process(value) else _reduced(value, self._drops_volatile)

    def _function(self, function: types.FunctionType) -> Iterable[object]:
        code = function.__code__
        name = function.__code__.co_qualname
        module = function.__globals__.get("__name__")
        cells = zip(code.co_freevars, function.__closure__ or (), strict=True)
        variables = {variable: value for variable, cell in cells for value in _contents(cell)}
        defaults = function.__defaults__, function.__kwdefaults__
        if module in sys.modules and not _is_own_module(module):  # The version of its package stands for its code.
            is_fixed = _is_importable(function) and not _is_own_module(function.__module__)
            return (
                (function.__module__, function.__qualname__) if is_fixed else (module, name, code, variables, defaults)
            )
        is_imported = module != "__main__" and "<" not in name  # A decorator may have replaced it in its module.
        for each in _codes(code):
            for instruction in dis.get_instructions(each):
                if (
                    instruction.opname in ("LOAD_GLOBAL", "LOAD_NAME")
                    and (variable := instruction.argval) in function.__globals__
                ):
                    value = function.__globals__[variable]
                    variables[variable] = _module_variable(value) if is_imported else value
        attributes = sorted({attribute for each in _codes(code) for attribute in each.co_names})
        variables |= _attributes_of_modules(variables, attributes)
        self.imported |= _attributes_of_modules(_imported_modules(function), attributes)
        self.details[f"the code of {name}"] = self.digest(code)
        self.details.update(
            {f"the variable {variable} of {name}": self.digest(value) for variable, value in variables.items()}
        )
        return code, variables, defaults, vars(function)

    def _class(self, cls: type) -> Iterable[object]:
        if not _is_own_module(cls.__module__) and not (self._reads_definitions and _is_generated(cls)):
            return cls.__module__, cls.__qualname__, getattr(cls, "_fields", None)
        members = _special_texts(cls) if self._reads_definitions else {}
        for name, value in sorted(vars(cls).items()):
            # Python and packages keep caches, addresses and line numbers in special attributes.
            if not name.startswith(("__", "_abc_")) or (
                (callable(value) or isinstance(value, classmethod)) and not name.startswith("__annotate")
            ):
                members[name] = _module_variable(value) if _is_importable(cls) else value
        for name, settings in _pydantic_fields(cls).items():
            members[f"field {name}"] = list(map(_module_variable, settings)) if _is_importable(cls) else settings
        return cls.__qualname__, cls.__bases__, members


def _pydantic_fields(cls: type) -> dict[str, list[object]]:
    """Returns the settings of each field of a Pydantic model, which are not ordinary attributes of its class."""
    fields = {
        name: field
        for key in ("__pydantic_fields__", "__private_attributes__")
        for name, field in vars(cls).get(key, {}).items()
    }
    settings = (
        "default",
        "default_factory",
        "annotation",
        "metadata",
        "validation_alias",
        "serialization_alias",
        "exclude",
        "description",
    )
    return {name: [getattr(field, setting, None) for setting in settings] for name, field in fields.items()}


def _imported_modules(function: types.FunctionType) -> dict[str, object]:
    """Returns the loaded modules that a function imports in its body.

    Loading the others could run code that only a worker can run.
    """
    modules: dict[str, object] = {}
    for code in _codes(function.__code__):
        instructions = [each for each in dis.get_instructions(code) if each.opname != "EXTENDED_ARG"]
        for level, instruction in zip(instructions, instructions[2:], strict=False):
            if instruction.opname == "IMPORT_NAME":
                with contextlib.suppress(ImportError, KeyError):
                    name = importlib.util.resolve_name(
                        "." * level.argval + instruction.argval, function.__globals__.get("__package__")
                    )
                    modules[name] = sys.modules[name]
    return modules


def _contents(cell: types.CellType) -> list[object]:
    try:
        return [cell.cell_contents]
    except ValueError:
        return []


def _attributes_of_modules(variables: dict[str, object], names: Sequence[str]) -> dict[str, object]:
    """Returns the attributes with these names of the program's modules among some variables.

    It also returns those of the modules among those attributes.
    """
    found: dict[str, object] = {}
    pending = list(variables.values())
    while pending:
        if isinstance(module := pending.pop(), types.ModuleType) and _is_own_module(module.__name__):
            for name in names:
                if name in vars(module) and (path := f"{module.__name__}.{name}") not in found:
                    found[path] = _module_variable(vars(module)[name])
                    pending.append(found[path])
    return found


def _tensor(tensor: Any) -> Iterable[object]:
    torch = sys.modules["torch"]
    described = (str(tensor.dtype), *tensor.shape)
    if tensor.is_meta:
        return described
    tensor = (tensor.dequantize() if tensor.is_quantized else tensor).detach().cpu()
    if tensor.layout != torch.strided:
        tensor = tensor.to_sparse().coalesce()
        return described, tensor.indices(), tensor.values()
    return described, tensor.resolve_conj().contiguous().reshape(-1).view(torch.uint8).numpy()


def _is_state_of_a_process(value: object) -> bool:
    """Reports whether a value is expected to differ in each run. A file system has credentials, which expire."""
    generators = [
        getattr(getattr(sys.modules.get(name), "random", None), "__self__", None) for name in ("random", "numpy.random")
    ]
    is_client = isinstance(value, ActorHandle) or is_instance(value, "pyarrow.fs", "FileSystem")
    return is_client or any(value is each for each in (os.environ, *generators))


def _reduced(value: Any, drops_volatile: bool) -> Iterable[object]:
    """Returns the values from which pickle would rebuild an object."""
    try:
        reducer = Pickler.dispatch_table.get(type(value))
        reduced = reducer(value) if reducer else value.__reduce_ex__(4)
    except Exception:
        # It is the program's code. An object that cannot be pickled, such as a lock, is never sent to a task.
        return [type(value)]
    if isinstance(reduced, str):
        return getattr(value, "__module__", None), reduced, getattr(value, "__wrapped__", None)
    state = [volatile.state_of(value, each) if drops_volatile else each for each in reduced[2:3]]
    return type(value), *reduced[:2], *state, *(None if items is None else list(items) for items in reduced[3:5])
