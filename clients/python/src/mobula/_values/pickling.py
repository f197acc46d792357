"""Pickles values by cloudpickle's rules, with shortcuts, and with errors that name the part that cannot be pickled."""

from __future__ import annotations

import copyreg
import io
import pickle
import sys
from collections.abc import Callable, Sequence
from functools import cache
from types import CodeType, FunctionType
from typing import TYPE_CHECKING, Any, ClassVar, cast

from mobula import _moved
from mobula._values.kinds import ARRAY, KINDS, REF, is_plain_array, learn, serializers
from mobula._values.msgpack import Buffer
from mobula._values.msgpack.reader import make_array
from mobula._values.msgpack.writer import plain_dtype
from mobula._values.packed import PICKLE5, Packed
from mobula._values.refs import Frame, local

if TYPE_CHECKING:
    from mobula._values.views import Views


class _CodeCache:
    """Caches the functions and classes that workers can import, so that they are checked only once.

    The cache has strong references. It is cleared when it is large, and when the set of modules that are pickled by
    value changes.
    """

    __slots__ = ("by_value", "known")

    MOST = 4096

    def __init__(self) -> None:
        self.known: dict[int, object] = {}
        """Keyed by id, because a metaclass may make different classes compare equal."""
        self.by_value: frozenset[str] = frozenset()


_code = _CodeCache()

_ARROW_COLUMNS = frozenset({"ArrowExtensionArray", "ArrowStringArray"})
"""The classes of the Arrow-backed columns of pandas. Their modules differ between versions."""


class _MixedCodeError(Exception):
    """A value has both a class with a separate pickle and other code that is pickled by value.

    The two may share functions and global variables.
    """


@cache
def _pickler_factory() -> Callable[[io.BytesIO, Callable[[Any], object] | None], Any]:
    """Import cloudpickle and return a function that creates picklers. It runs when the first value is pickled."""
    import dataclasses

    from cloudpickle import cloudpickle

    from mobula import _cloudpickle
    from mobula._values import classes

    by_value_modules: set[str] = cloudpickle._PICKLE_BY_VALUE_MODULES

    missing = dataclasses.MISSING

    class Pickler(_cloudpickle.Pickler):  # type: ignore[misc]
        """Extends cloudpickle's pickler.

        It adds shortcuts for arrays and importable code, and custom serializers. Its dispatch table also picks up
        reducers that are registered later.
        """

        dispatch_table: ClassVar[dict[type, Any]] = {**_cloudpickle.Pickler.dispatch_table, CodeType: reduce_bytecode}

        separates_classes = False  # whether classes may get pickles of their own
        has_separated = False
        # while a class is pickled: the pickles of the classes that it uses
        class_pickles: dict[int, bytes] | None = None
        storages: dict[Any, Any] | None = None
        views: Views | None = None  # set if arrays and tensors must keep sharing their memory

        def reducer_override(self, obj: Any) -> Any:
            t = type(obj)
            kind = KINDS.get(t)
            if kind == REF:
                return obj.__reduce__()
            if kind == ARRAY or (t.__module__ == "numpy" and learn(t) == ARRAY):
                if self.views is not None and (view := self.views.reduce_array(obj)):
                    return view
                return _reduce_array(obj) if is_plain_array(obj) else NotImplemented
            if t is FunctionType or issubclass(t, type):
                return NotImplemented if id(obj) in _code.known else self.reduce_code(obj)
            if obj is missing:  # Dataclass fields use MISSING for "no default", and compare it with `is`.
                return getattr, (dataclasses, "MISSING")
            if serializers and t in serializers:
                serializer, deserializer = serializers[t]
                return deserializer, (serializer(obj),)
            if (
                t.__module__ in ("torch", "torch.storage")
                and t not in copyreg.dispatch_table
                and (reduce := _torch_reducers().get(t))
            ):
                if self.views is not None and (view := self.views.reduce_tensor(obj)):
                    return view
                if self.storages is None:
                    self.storages = {}
                return reduce(obj, self.storages)
            if t.__name__ in _ARROW_COLUMNS and t.__module__.startswith("pandas.") and t not in copyreg.dispatch_table:
                return _column_reducer()(obj)
            return (
                super().reducer_override(obj)
                if t is _cloudpickle.LAZY_IMPORT or t.__module__ == "annotationlib"
                else NotImplemented
            )

        def reduce_code(self, obj: Any) -> Any:
            """Reduce a function or a class by reference if a worker can import it, and otherwise by value."""
            if self.class_pickles and id(obj) in self.class_pickles:
                return classes.LOAD_CLASS, (self.class_pickles[id(obj)],)
            separates = self.separates_classes
            if separates and (data := classes.cached_pickle(obj)) is not None:
                self.has_separated = True
                return classes.LOAD_CLASS, (data,)
            reduced = super().reducer_override(obj)
            if reduced is NotImplemented and not _is_importable(getattr(obj, "__module__", None)):
                reduced = super().reducer_override(obj)
            if reduced is not NotImplemented:
                # a built-in type has no state
                return self.separate(obj, reduced) if separates and len(reduced) > 2 else reduced
            if (name := _moved.pickled_name(obj)) is not None:
                import pkgutil

                return pkgutil.resolve_name, (name,)
            if len(_code.known) >= _CodeCache.MOST:
                _code.known.clear()
            _code.known[id(obj)] = obj
            return NotImplemented

        def separate(self, obj: Any, reduced: Any) -> Any:
            """Reduce a class to a pickle of its own if that is safe. Otherwise return its ordinary reduction."""
            if isinstance(obj, type) and (data := classes.pickle_class(obj, _dump_class)) is not None:
                self.has_separated = True
                return classes.LOAD_CLASS, (data,)
            if self.has_separated:
                raise _MixedCodeError
            self.separates_classes = False
            return reduced

    known = len(copyreg.dispatch_table), False

    def make(file: io.BytesIO, buffer_callback: Callable[[Any], object] | None) -> Any:
        nonlocal known
        now = len(copyreg.dispatch_table), "pyarrow.lib" in sys.modules
        if now != known:
            arrays = _arrow_reducers() if now[1] else {}
            Pickler.dispatch_table = {**arrays, **_cloudpickle.Pickler.dispatch_table, CodeType: reduce_bytecode}
            known = now
        if by_value_modules != _code.by_value:
            _code.known.clear()
            classes.clear()
            _code.by_value = frozenset(by_value_modules)
        return Pickler(file, 5, buffer_callback)

    return make


def _arrow_reducers() -> dict[type, Callable[[Any], Any]]:
    """Return the reducers of Arrow's arrays.

    pyarrow is optional, so call this only after the program has imported it.
    """
    try:
        from mobula._values import arrow
    except ImportError:  # an import of pyarrow that has failed can leave its submodules loaded
        return {}
    return arrow.reducers()


@cache
def _column_reducer() -> Callable[[Any], Any]:
    """Return the reducer of the Arrow-backed columns of pandas.

    Call this only after the program has imported pyarrow.
    """
    from mobula._values import dataframes

    return dataframes.reduce_column


@cache
def _torch_reducers() -> dict[type, Callable[[Any, Any], Any]]:
    """Return the reducers of torch's tensors. Call this only after the program has imported torch."""
    if not hasattr(getattr(sys.modules.get("torch"), "Tensor", None), "untyped_storage"):  # torch 1 lacks it
        return {}
    from mobula._values import tensors

    return tensors.REDUCERS


def _is_importable(module_name: object) -> bool:
    """Report whether a worker can import a module.

    If it cannot, make cloudpickle pickle the module by value from now on.

    A module that has no file and is not built in was created at run time, for example by doctest, a notebook or a
    plug-in loader.
    """
    module = sys.modules.get(module_name) if isinstance(module_name, str) else None
    if module is None or module_name in sys.builtin_module_names:
        return True
    if getattr(module, "__spec__", None) is not None or getattr(module, "__file__", None) is not None:
        return True
    if "." in module.__name__ and module.__name__.rpartition(".")[0] in sys.modules:
        return True  # a submodule that its package creates on import, such as six.moves
    import cloudpickle

    cloudpickle.register_pickle_by_value(module)
    return False


_FILENAME = 10
"""The position of the file name among the arguments of CodeType."""
_PYTHON = f"{sys.version_info[0]}.{sys.version_info[1]}"


def reduce_bytecode(code: CodeType) -> tuple[Any, ...]:
    """Reduce a code object, with the name of its file and the version of Python."""
    import cloudpickle

    reducers = sys.modules[cloudpickle.Pickler.__module__]  # cloudpickle 2 has them in a module of their own.
    arguments = list(reducers._code_reduce(code)[1])
    # cloudpickle 3.1.3 omits the file name, so tracebacks would show no file and no line
    arguments[_FILENAME] = "".join(code.co_filename)
    return load_code, (_PYTHON, *arguments)


def load_code(python: str, *args: Any) -> CodeType:
    """Create a code object. Refuse bytecode of another Python version, which would crash this process."""
    if python != _PYTHON:
        from mobula.exceptions import RaySystemError

        name = args[12] if len(args) > 12 else "the code"
        raise RaySystemError(
            RuntimeError(
                f"{name} was compiled by Python {python} and cannot run in this process, which is Python {_PYTHON}: "
                "functions, and classes that "
                "are sent by value, pass only between the same versions. Run both programs on one version, "
                "or import the code from a module that "
                "both have; plain data works across versions"
            )
        )
    return CodeType(*args)


def _reduce_array(v: Any) -> tuple[Any, ...]:
    """Reduce a numeric array to its buffer. This takes half the time of numpy's own method."""
    return _load_array, (plain_dtype(v.dtype), v.shape, pickle.PickleBuffer(v))


def _load_array(dtype: int, shape: tuple[int, ...], data: Any) -> object:
    return make_array(dtype, shape, data)


def dump(obj: object, file: io.BytesIO) -> None:
    """Write the pickle of a value to a file, by cloudpickle's rules and with all parts in band."""
    _pickler_factory()(file, None).dump(obj)


def dumps(
    obj: object, buffers: list[Any] | None = None, separate_classes: bool = False, views: Views | None = None
) -> bytes:
    """Pickle a value by cloudpickle's rules, with a shortcut for arrays. Large parts are appended to `buffers`."""
    file = io.BytesIO()
    pickler = _pickler_factory()(file, None if buffers is None else buffers.append)
    pickler.separates_classes = separate_classes
    if views is not None:
        pickler.views = views
    pickler.dump(obj)
    return file.getvalue()


def _dump_class(obj: object, class_pickles: dict[int, bytes]) -> bytes:
    file = io.BytesIO()
    pickler = _pickler_factory()(file, None)
    pickler.class_pickles = class_pickles
    pickler.dump(obj)
    return file.getvalue()


def pack_pickle(
    value: object, what: str, names: Sequence[str] = (), separate_classes: bool = True, views: Views | None = None
) -> Packed:
    frame = Frame()
    outer = local.packing
    local.packing = frame
    pickled: list[pickle.PickleBuffer] = []
    try:
        meta = dumps(value, pickled, separate_classes, views)
        buffers: list[Buffer] = [b.raw() for b in pickled]
    except _MixedCodeError:
        return pack_pickle(value, what, names, False, views)
    except Exception as e:
        if isinstance(e, pickle.PicklingError) and _code.known and "not the same object" in str(e):
            _code.known.clear()  # a module was reloaded, so its old code must be pickled by value
            return pack_pickle(value, what, names, separate_classes, views)
        _explain(e, value, what, names)
        raise
    finally:
        local.packing = outer
    size = len(meta)
    for b in buffers:
        size += len(b)
    return Packed(PICKLE5, meta, buffers, frame.ids, size, frame.owners or None)


def _explain(e: Exception, value: object, what: str, names: Sequence[str]) -> None:
    """Raise a TypeError with the path to the part that cannot be pickled.

    If user code raised the error, add the path to it as a note.
    """
    from mobula._values import inspect

    if isinstance(e, pickle.PicklingError) and isinstance(e.__cause__, RecursionError):
        raise pickle.PicklingError(
            f"{_deepest(value, what, names)} nests too deep to be pickled: "
            f"more levels than Python allows (recursion limit {sys.getrecursionlimit()})"
        ) from e
    if try_dumps(value) is None:
        return  # the value can be pickled, so a signal handler raised the error
    # the object raised an error with its own advice, so none of its parts is the cause
    explained = str(e).endswith(".")
    path, culprit = inspect.find(
        value, (lambda part: why if str(why := try_dumps(part)) == str(e) else None) if explained else try_dumps
    )
    where = _place(path, value, what, names)
    # from Python 3.14 on, pickle adds a note for each level; the path says the same
    if notes := getattr(e, "__notes__", None):
        notes[:] = [note for note in notes if not note.startswith("when serializing ")]
    if not isinstance(e, (TypeError, AttributeError, pickle.PicklingError)) or notes:
        e.add_note(f"while {where} was pickled")
        return
    name = type(culprit).__qualname__
    if explained:
        raise TypeError(f"Could not serialize {where} ({name}): {e}") from e
    raise TypeError(
        f"Could not serialize {where} ({name}): {e}. Create it inside the task or actor, "
        "leave it out with __getstate__, or "
        f"register a serializer for {name} with mobula.util.serialization.register_serializer."
    ) from e


def _deepest(value: object, what: str, names: Sequence[str]) -> str:
    """Name the argument that is nested too deeply. A path inside it would not help."""
    if names or what != "the value":
        for i, x in enumerate(cast("list[object]", value) if isinstance(value, list) else ()):
            if try_dumps(x) is not None:
                return _place(f"[{i}]", value, what, names)
    return what


def _place(path: str, value: object, what: str, names: Sequence[str]) -> str:
    """Describe the part of a value, or of a call's arguments, that a path refers to."""
    if not path.startswith("[") or not isinstance(value, list) or what in ("the value",):
        return f"{what}{path}" if path.startswith(".") or not path else f"{what}: {path}"
    number, _, rest = path[1:].partition("]")
    i = int(number)
    first = len(value) - len(names)
    argument = f"the argument {names[i - first] if i >= first else i}"
    return f"{argument} of {what}{', its ' + rest.lstrip('.') if rest else ''}"


def try_dumps(value: object) -> BaseException | None:
    """Return why a value cannot be pickled, or None."""
    frame = Frame()
    outer = local.packing
    local.packing = frame
    try:
        dumps(value, [])
    except Exception as e:
        return e
    finally:
        local.packing = outer
    return None
