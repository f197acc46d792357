"""The schemas of an Iceberg table, whose fields keep their ids when they are renamed or widened."""

from __future__ import annotations

from typing import Any

from mobula.data._lazy import pa


def arrow_schema(schema: Any) -> pa.Schema:
    """Converts a PyIceberg schema to an Arrow schema."""
    from pyiceberg.io.pyarrow import schema_to_pyarrow

    return schema_to_pyarrow(schema, include_field_ids=False)


def is_stable(metadata: Any, schema: Any, name: str) -> bool:
    """Reports whether a field of a schema is the table's current field of that name, and has never had another type.

    PyIceberg looks up the names of a filter in the current schema, and reads all statistics in the current type.
    """
    field = schema.find_field(name)
    return metadata.schema().find_column_name(field.field_id) == name and all(
        earlier.find_type(field.field_id) == field.field_type
        for earlier in metadata.schemas
        if field.field_id in earlier.field_ids
    )


def with_current_names(written: Any, last_id: int, current: Any) -> Any:
    """Returns the schema of uncommitted files with the names that their fields have now, and without dropped fields.

    The fields with ids above ``last_id`` are those that the write adds. The table may have given their ids to others.
    """
    from pyiceberg.schema import Schema
    from pyiceberg.types import ListType, MapType, StructType

    current_ids = current.field_ids

    def fields(given: Any) -> list[Any]:
        kept = []
        for field in given:
            if field.field_id > last_id:
                kept.append(field)
            elif field.field_id in current_ids:
                name = current.find_field(field.field_id).name
                kept.append(field.model_copy(update={"name": name, "field_type": kind(field.field_type)}))
        if len({field.name for field in kept}) < len(kept):
            raise ValueError(
                "the write has changed nothing, because another program has renamed a column to the name of a new "
                f"one. The columns are now {[field.name for field in current.fields]}"
            )
        return kept

    def kind(given: Any) -> Any:
        if isinstance(given, StructType):
            return StructType(*fields(given.fields))
        if isinstance(given, ListType):
            return ListType(given.element_id, kind(given.element_type), given.element_required)
        if isinstance(given, MapType):
            return MapType(given.key_id, given.key_type, given.value_id, kind(given.value_type), given.value_required)
        return given

    return Schema(*fields(written.fields))


def holds_files(table: Any, written: Any, last_id: int, renamed: Any) -> bool:
    """Reports whether a table's schema reads uncommitted files correctly. ``renamed`` is from `with_current_names`."""
    in_table, in_files = table.field_ids, written.field_ids
    for each in in_files:
        if each <= last_id:
            continue
        if each not in in_table or table.find_column_name(each) != renamed.find_column_name(each):
            return False
        if written.find_type(each).is_primitive and written.find_type(each) != table.find_type(each):
            return False
    return all(
        written.find_field(each).required if each in in_files else table.find_field(each).initial_default is not None
        for each in in_table
        if table.find_field(each).required
    )
