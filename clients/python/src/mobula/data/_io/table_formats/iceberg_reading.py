"""Reading an Iceberg table."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import AllOf, Comparison, Condition
from mobula.data._io.table_formats.iceberg_nulls import keep_null_collections
from mobula.data._io.table_formats.source import Piece, TableSource, known_rows
from mobula.data._lazy import pa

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


def load_table(identifier: str, catalog_options: Mapping[str, Any] | None) -> Any:
    """Loads a table from the catalog that PyIceberg's load_catalog returns for some options."""
    from pyiceberg.catalog import load_catalog

    options = dict(catalog_options or {})
    return load_catalog(options.pop("name", "default"), **options).load_table(identifier)


def arrow_schema(schema: Any) -> pa.Schema:
    """Converts a PyIceberg schema to an Arrow schema."""
    from pyiceberg.io.pyarrow import schema_to_pyarrow

    return schema_to_pyarrow(schema, include_field_ids=False)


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


def planned_files(scan: Any, condition: Condition | None) -> list[Any]:
    """Returns the tasks of a scan for the files that may have a row that meets a condition."""
    try:
        return list(scan.filter(to_predicate(condition)).plan_files())
    except TypeError:  # PyIceberg fails when it compares a constant with the null value of a partition that it keeps.
        return list(scan.plan_files())


def is_stable(metadata: Any, schema: Any, name: str) -> bool:
    """Reports whether a column of a schema is the table's current column of that name, and has never had another type.

    PyIceberg looks up the names of a filter in the current schema, and rounds constants to the type in each file.
    """
    field = schema.find_field(name)
    return any(each.name == name and each.field_id == field.field_id for each in metadata.schema().fields) and all(
        each.field_type == field.field_type
        for earlier in metadata.schemas
        for each in earlier.fields
        if each.field_id == field.field_id
    )


@dataclass(frozen=True, slots=True)
class FileReader:
    """Reads data files without their deleted rows. The fields are the arguments of PyIceberg's ArrowScan."""

    metadata: Any
    io: Any
    projection: Any
    row_filter: Any
    case_sensitive: bool = True
    limit: int | None = None

    def __call__(self, tasks: Sequence[Any]) -> Iterator[Block]:
        from pyiceberg.io.pyarrow import ArrowScan

        keep_null_collections()
        left = self.limit
        for task in tasks:  # One file is scanned at a time, because ArrowScan would read all files into memory at once.
            if left == 0:
                return
            scan = ArrowScan(self.metadata, self.io, self.projection, self.row_filter, self.case_sensitive, left)
            for batch in scan.to_record_batches([task]):
                left = None if left is None else left - len(batch)
                yield pa.Table.from_batches([batch])


def without_history(metadata: Any) -> Any:
    """Returns the metadata of a table without its snapshots, which tasks do not need, and which can be many."""
    return metadata.model_copy(update={"snapshots": [], "snapshot_log": [], "metadata_log": []})


class IcebergSource(TableSource):
    """The files of a scan of PyIceberg."""

    name = "ReadIceberg"

    def __init__(self, scan: Any) -> None:
        self._scan = scan
        self._projection = scan.projection()
        self._tasks: dict[Condition | None, list[Any]] = {}
        schema = arrow_schema(self._projection)
        is_ordered = set(scan.selected_fields) == set(schema.names)
        super().__init__(schema, list(dict.fromkeys(scan.selected_fields)) if is_ordered else None)

    def _can_pass(self, comparison: Comparison) -> bool:
        # The scan's limit must count the rows before the plan's filter, so a scan with a limit gets no filter.
        return self._scan.limit is None and is_stable(self._scan.table_metadata, self._projection, comparison.column)

    def _planned(self) -> list[Any]:
        """Returns the files that may have wanted rows. All copies of the source share the cached results."""
        if self._condition not in self._tasks:
            self._tasks[self._condition] = planned_files(self._scan, self._condition)
        return self._tasks[self._condition]

    def _pieces(self) -> list[Piece]:
        from pyiceberg.expressions import AlwaysTrue
        from pyiceberg.schema import Schema

        scan = self._scan.filter(to_predicate(self._condition))
        projection = Schema(*(field for field in self._projection.fields if field.name in self._schema.names))
        metadata = without_history(scan.table_metadata)
        read = FileReader(metadata, scan.io, projection, scan.row_filter, scan.case_sensitive, scan.limit)
        tasks = self._planned()
        if scan.limit is not None:
            return [Piece(partial(read, tasks), None, sum(task.file.file_size_in_bytes for task in tasks))]
        has_all_rows = scan.row_filter == AlwaysTrue()
        return [
            Piece(
                partial(read, [task]),
                task.file.record_count if has_all_rows and not task.delete_files else None,
                task.file.file_size_in_bytes,
            )
            for task in tasks
        ]

    def rows(self) -> int | None:
        return known_rows(self._pieces())

    def paths(self) -> list[str]:
        return [task.file.file_path for task in self._planned()]
