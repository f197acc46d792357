"""Serializes and deserializes values: the objects of put, and the arguments and results of calls.

Between Python processes, a value is a pickle of protocol 5. Its large parts (arrays, bytes, data frames) stay out of
band, so that they are copied once into shared memory and read there without a copy. Single plain values and numeric
arrays use the portable form of docs/internals/values.md instead, which every language reads. So does any value for
which the caller asks for that form. The reader accepts both forms.

The refs inside a value are collected while it is pickled. Each ref adds its id to the list of the value that this
thread is packing, and the pickle stores the index. Unpickling looks the id up by that index.

Code that a worker cannot import is pickled by value, as in cloudpickle. This applies to lambdas, local functions and
classes, all of ``__main__``, modules given to ``register_pickle_by_value``, and modules that have no file.
"""

from __future__ import annotations

from types import ModuleType
from typing import TYPE_CHECKING

from mobula import _task_error
from mobula._values.kinds import deregister_serializer, is_plain_array, register_serializer
from mobula._values.loaders import find_loader
from mobula._values.packed import ERROR, ID_BYTES, MSGPACK, PICKLE5, Packed
from mobula._values.pickling import dumps, try_dumps
from mobula._values.read import unpack, unpack_all, unpack_args, unpickle_with
from mobula._values.refs import collect_ref, load_ref, ref_at, ref_hooks, session_hooks
from mobula._values.write import pack, pack_args, pack_definition, pack_state

if TYPE_CHECKING:
    from mobula._values.inspect import FailureTuple as FailureTuple
    from mobula._values.inspect import inspect_serializability as inspect_serializability

__all__ = [
    "ERROR",
    "ID_BYTES",
    "MSGPACK",
    "PICKLE5",
    "Packed",
    "collect_ref",
    "deregister_serializer",
    "dumps",
    "find_loader",
    "is_plain_array",
    "load_ref",
    "pack",
    "pack_args",
    "pack_definition",
    "pack_state",
    "ref_at",
    "ref_hooks",
    "register_serializer",
    "session_hooks",
    "try_dumps",
    "unpack",
    "unpack_all",
    "unpack_args",
    "unpickle_with",
]


def __getattr__(name: str) -> object:
    """Import the rarely used names on first use."""
    if name in ("FailureTuple", "inspect_serializability"):
        from mobula._values import inspect

        return getattr(inspect, name)
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


def _errors() -> ModuleType:
    """Import and return the module that pickles exceptions. This happens only when an exception is pickled."""
    from mobula._values import errors

    return errors


_task_error.errors = _errors
