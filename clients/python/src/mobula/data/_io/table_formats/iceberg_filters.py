"""Filters on Iceberg tables. PyIceberg uses them to skip files, and to drop rows where its rules are ours.

Its scans apply a filter to each file as that file is stored. They miss partition values that the file lacks, unless the
column is also read. They compare nulls in such a column by other rules, and round constants to the file's older types.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from dataclasses import dataclass
from typing import Any

from mobula.data._blocks import columns, unify
from mobula.data._blocks.columns import Array
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import AllOf, Comparison, Condition
from mobula.data._io.table_formats.iceberg_schemas import arrow_schema, is_stable
from mobula.data._lazy import np, pa

_PREDICATES = {
    "==": "EqualTo",
    "!=": "NotEqualTo",
    "<": "LessThan",
    "<=": "LessThanOrEqual",
    ">": "GreaterThan",
    ">=": "GreaterThanOrEqual",
    "in": "In",
    "is_null": "IsNull",
    "is_not_null": "NotNull",
}
_SKIPPING = frozenset([*_PREDICATES.values(), "StartsWith"])
"""The predicates by which files are skipped. For others, such as NotIn, PyIceberg's statistics and rows disagree."""


def to_predicate(condition: Condition | None) -> Any:
    """Returns a condition of portable comparisons as an expression of PyIceberg."""
    from pyiceberg import expressions

    if condition is None:
        return expressions.AlwaysTrue()
    if not isinstance(condition, Comparison):
        combine = expressions.And if isinstance(condition, AllOf) else expressions.Or
        return combine(*map(to_predicate, condition.conditions))
    values = [] if condition.value is None else [condition.value]
    return getattr(expressions, _PREDICATES[condition.operator])(condition.column, *values)


def planned_files(scan: Any, predicate: Any) -> list[Any]:
    """Returns the tasks of a scan for the files that may have a row that meets a predicate, instead of its own."""
    from pyiceberg.expressions import AlwaysTrue

    # PyIceberg fails when it compares a constant with the null value of a partition that it keeps.
    with contextlib.suppress(TypeError):
        return list(scan.update(row_filter=predicate, case_sensitive=True).plan_files())
    return list(scan.update(row_filter=AlwaysTrue()).plan_files())


def for_file(predicate: Any, metadata: Any, io: Any, file: Any) -> Any:
    """Returns the part of a predicate for skipping files that PyIceberg may also apply to the rows of one data file."""
    import pyarrow.parquet as pq
    from pyiceberg.expressions import AlwaysTrue
    from pyiceberg.io.pyarrow import pyarrow_to_schema
    from pyiceberg.manifest import FileFormat

    if predicate in (None, AlwaysTrue()) or file.file_format != FileFormat.PARQUET:
        return AlwaysTrue()
    with io.new_input(file.file_path).open() as stream:
        stored = pq.read_schema(stream)
    with_ids = pyarrow_to_schema(
        stored, metadata.name_mapping(), downcast_ns_timestamp_to_us=True, format_version=metadata.format_version
    )
    # PyIceberg takes a dot in a name for a path.
    types = {field.field_id: stored.field(field.name).type for field in with_ids.fields if "." not in field.name}
    table = metadata.schema()
    names = {
        field.name
        for field, wanted in zip(table.fields, arrow_schema(table).types, strict=True)
        if field.field_id in types and "." not in field.name and _compares_alike(types[field.field_id], wanted)
    }
    return _on_columns(predicate, names)


def _compares_alike(stored: pa.DataType, wanted: pa.DataType) -> bool:
    """Reports whether a column is stored in the table's type, to which PyIceberg converts constants without a loss."""
    texts = pa.string(), pa.large_string()
    others = (
        pa.int32(),
        pa.int64(),
        pa.float64(),
        pa.bool_(),
        pa.date32(),
        pa.timestamp("us"),
        pa.timestamp("us", "UTC"),
    )
    return (stored in texts and wanted in texts) or (stored == wanted and stored in others)


def _on_columns(predicate: Any, names: Collection[str]) -> Any:
    """Returns an expression on some columns that is true wherever a predicate without negations is true."""
    from pyiceberg import expressions

    if isinstance(predicate, expressions.And | expressions.Or):
        return type(predicate)(_on_columns(predicate.left, names), _on_columns(predicate.right, names))
    is_usable = isinstance(predicate, expressions.UnboundPredicate) and predicate.term.name in names
    return predicate if is_usable else expressions.AlwaysTrue()


@dataclass(frozen=True, slots=True)
class RowFilter:
    """The ``row_filter`` of a reader, which has PyIceberg's meaning for the values that the reader gives.

    Attributes:
        bound: the expression, which refers to its fields by their ids.
        projection: the columns of those fields, with names that cannot be taken for paths.
        skipping: an expression that is true for each row that the filter keeps, by which files can be skipped.
    """

    bound: Any
    projection: Any
    skipping: Any

    @classmethod
    def of(cls, scan: Any) -> RowFilter | None:
        """Returns the filter of a scan, if it has one. Raises ValueError if it names a column that the table lacks."""
        from pyiceberg.expressions import AlwaysTrue
        from pyiceberg.expressions.visitors import bind, extract_field_ids
        from pyiceberg.schema import Schema

        schema = scan.update(selected_fields=("*",)).projection()
        try:
            bound = bind(schema, scan.row_filter, scan.case_sensitive)
        except ValueError:  # A filter on an earlier snapshot may use the current names, as in PyIceberg.
            schema = scan.table_metadata.schema()
            bound = bind(schema, scan.row_filter, scan.case_sensitive)
        if bound == AlwaysTrue():
            return None
        used = extract_field_ids(bound)
        fields = [field for field in schema.fields if used & Schema(field).field_ids] or schema.fields[:1]
        projection = Schema(*(field.model_copy(update={"name": f"c{field.field_id}"}) for field in fields))
        return cls(bound, projection, _for_skipping(bound, scan.table_metadata, schema, False))

    def matches(self, block: Block) -> Array:
        """Returns whether the filter is true for each row of a block with the columns of ``projection``."""
        from pyiceberg.io.pyarrow import expression_to_pyarrow

        numbered = unify.conform(block, arrow_schema(self.projection))
        numbered = numbered.append_column("number", columns.to_arrow(np.arange(len(block))))
        kept = numbered.filter(expression_to_pyarrow(self.bound, self.projection))
        found: Array = np.zeros(len(block), bool)
        found[columns.to_numpy(kept["number"])] = True
        return found


def _for_skipping(bound: Any, metadata: Any, schema: Any, is_negated: bool) -> Any:
    """Returns an unbound expression that keeps each file with a row for which an expression or its negation is true."""
    from pyiceberg import expressions

    if isinstance(bound, expressions.Not):
        return _for_skipping(bound.child, metadata, schema, not is_negated)
    if isinstance(bound, expressions.And | expressions.Or):
        combine = expressions.And if isinstance(bound, expressions.And) != is_negated else expressions.Or
        return combine(*(_for_skipping(side, metadata, schema, is_negated) for side in (bound.left, bound.right)))
    predicate = ~bound if is_negated else bound
    if not isinstance(predicate, expressions.BoundPredicate):
        return predicate
    field = predicate.term.ref().field
    name = schema.find_column_name(field.field_id)
    unbound = predicate.as_unbound
    if unbound.__name__ not in _SKIPPING or not field.field_type.is_primitive or not is_stable(metadata, schema, name):
        return expressions.AlwaysTrue()
    if isinstance(predicate, expressions.BoundUnaryPredicate):
        return unbound(name)
    kind = str(field.field_type)
    if isinstance(predicate, expressions.BoundSetPredicate):
        return expressions.AlwaysTrue() if kind in ("float", "double") else unbound(name, predicate.literals)
    # NaN meets != and each negation, and statistics say nothing about it. They may also put -0.0 before 0.0.
    is_unsure = is_negated or unbound is expressions.NotEqualTo or predicate.literal.value == 0
    if kind == "float" or (kind == "double" and is_unsure):
        return expressions.AlwaysTrue()
    return unbound(name, predicate.literal)
