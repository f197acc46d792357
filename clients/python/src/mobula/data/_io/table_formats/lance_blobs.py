"""Lance's columns of large values. A dataset has them as bytes.

Up to version 2.1 of the file format, metadata marks such a column. Later versions have an extension type for it.
"""

from __future__ import annotations

from collections.abc import Collection

from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._lazy import pa

_MARK = b"lance-encoding:blob"
_VERSIONS_WITH_MARKS = ("2.0", "2.1")
_VERSIONS_WITHOUT_BLOBS = ("0.1", "legacy")


def has_blob_type(field: pa.Field) -> bool:
    """Reports whether a column has the extension type of blobs."""
    return getattr(field.type, "extension_name", None) == "lance.blob.v2"


def _is_blob(field: pa.Field) -> bool:
    return has_blob_type(field) or (field.metadata or {}).get(_MARK) == b"true"


def _is_bytes(kind: pa.DataType) -> bool:
    return kind in (pa.binary(), pa.large_binary(), pa.binary_view())


def names(schema: pa.Schema) -> frozenset[str]:
    """Returns the blob columns."""
    return frozenset(field.name for field in schema if _is_blob(field))


def marked(schema: pa.Schema, blobs: Collection[str], storage_version: str | None) -> pa.Schema:
    """Returns the schema of a new dataset, in which some columns of bytes are blobs, as are those that are marked."""
    import lance

    def stored(field: pa.Field) -> pa.Field:
        if not _is_bytes(field.type) or not (field.name in blobs or _is_blob(field)):
            return field
        if storage_version in _VERSIONS_WITH_MARKS:
            return field.with_type(pa.large_binary()).with_metadata({**(field.metadata or {}), _MARK: b"true"})
        return lance.blob_field(field.name, nullable=field.nullable)

    return schema if storage_version in _VERSIONS_WITHOUT_BLOBS else pa.schema(map(stored, schema), schema.metadata)


def wrapped(block: Block, schema: pa.Schema) -> Block:
    """Returns a block whose bytes have the extension type in the columns for which a schema has it."""
    for field in filter(has_blob_type, schema):
        if field.name in block.column_names and _is_bytes(block[field.name].type):
            data = columns.whole(block[field.name].cast(pa.large_binary()))
            fields = list(field.type.storage_type)
            children = [data if each.name == "data" else pa.nulls(len(data), each.type) for each in fields]
            storage = pa.StructArray.from_arrays(children, fields=fields, mask=data.is_null())
            block = tables.with_column(block, field.name, pa.ExtensionArray.from_storage(field.type, storage))
    return block
