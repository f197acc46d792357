"""Types of columns that Arrow lacks. Importing this module imports PyArrow."""

from __future__ import annotations

from typing import Self

import pyarrow as pa


class _Extension(pa.ExtensionType):  # type: ignore[misc]
    """A type of which the storage says all."""

    NAME: str

    def __init__(self, storage: pa.DataType) -> None:
        super().__init__(storage, self.NAME)

    def __arrow_ext_serialize__(self) -> bytes:
        return b""

    @classmethod
    def __arrow_ext_deserialize__(cls, storage_type: pa.DataType, serialized: bytes) -> Self:
        return cls(storage_type)

    def __hash__(self) -> int:
        return hash((self.NAME, self.storage_type))


class RaggedType(_Extension):
    """Arrays of different shapes, each stored as its flat ``data`` and its ``shape``."""

    NAME = "mobula.ragged_tensor"


class ObjectType(_Extension):
    """Pickled objects. It is not registered with Arrow, so that no file can have its reader unpickle something."""

    NAME = "mobula.python_object"


pa.register_extension_type(RaggedType(pa.null()))
