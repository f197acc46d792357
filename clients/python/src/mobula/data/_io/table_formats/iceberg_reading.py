"""Reading an Iceberg table."""

from __future__ import annotations

import weakref
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison
from mobula.data._io.table_formats.iceberg_filters import RowFilter, for_file, planned_files, to_predicate
from mobula.data._io.table_formats.iceberg_nulls import keep_null_collections
from mobula.data._io.table_formats.iceberg_schemas import arrow_schema, is_stable
from mobula.data._io.table_formats.iceberg_versions import read_of
from mobula.data._io.table_formats.source import Piece, TableSource, known_rows
from mobula.data._lazy import np, pa


def load_table(identifier: str, catalog_options: Mapping[str, Any] | None) -> Any:
    """Loads a table from the catalog that PyIceberg's load_catalog returns for some options."""
    from pyiceberg.catalog import load_catalog

    options = dict(catalog_options or {})
    catalog = load_catalog(options.pop("name", "default"), **options)
    try:
        table = catalog.load_table(identifier)
    except BaseException:
        catalog.close()
        raise
    weakref.finalize(table, catalog.close)  # The table commits through the catalog's connections.
    return table


@dataclass(frozen=True, slots=True)
class FileReader:
    """Reads data files without their deleted rows. ``limit`` counts the rows that meet ``row_filter``.

    It may leave out the rows that do not meet ``skipping``, which is the predicate by which the files were chosen.
    """

    metadata: Any
    io: Any
    projection: Any
    row_filter: RowFilter | None = None
    limit: int | None = None
    skipping: Any = None

    def __call__(self, tasks: Sequence[Any]) -> Iterator[Block]:
        left = self.limit
        for task in tasks:  # One file is scanned at a time, because ArrowScan would read all files into memory at once.
            if left == 0:
                return
            for block in self._matching(task, left):
                block = block if left is None else block.slice(0, min(left, len(block)))
                left = None if left is None else left - len(block)
                yield block

    def _matching(self, task: Any, limit: int | None) -> Iterator[Block]:
        scan = partial(self._scan, task, for_file(self.skipping, self.metadata, self.io, task.file))
        if self.row_filter is None:
            yield from scan(self.projection, limit)
            return
        masks = list(map(self.row_filter.matches, scan(self.row_filter.projection, None)))
        if not any(mask.any() for mask in masks):
            return
        is_kept = np.concatenate(masks)
        for block in scan(self.projection, None):
            yield block.filter(is_kept[: len(block)])
            is_kept = is_kept[len(block) :]

    def _scan(self, task: Any, predicate: Any, projection: Any, limit: int | None) -> Iterator[Block]:
        from pyiceberg.io.pyarrow import ArrowScan

        keep_null_collections()
        scan = ArrowScan(self.metadata, self.io, projection, predicate, limit=limit)
        for batch in scan.to_record_batches([task]):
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
        self._row_filter = RowFilter.of(scan)
        self._tasks: dict[str, list[Any]] = {}
        self.reads = [read_of(scan)]
        schema = arrow_schema(self._projection)
        is_ordered = set(scan.selected_fields) == set(schema.names)
        super().__init__(schema, list(dict.fromkeys(scan.selected_fields)) if is_ordered else None)

    def _can_pass(self, comparison: Comparison) -> bool:
        # The scan's limit must count the rows before the plan's filter, so a scan with a limit gets no filter.
        return self._scan.limit is None and is_stable(self._scan.table_metadata, self._projection, comparison.column)

    def _skipping(self) -> Any:
        """Returns an expression of PyIceberg that is true for each wanted row."""
        predicate = to_predicate(self._condition)
        return predicate if self._row_filter is None else predicate & self._row_filter.skipping

    def _planned(self) -> list[Any]:
        """Returns the files that may have wanted rows. All copies of the source share the cached results."""
        # Conditions may be equal and still differ: Python ignores the fold of a time in the hour that is repeated.
        key = repr(self._condition)
        if key not in self._tasks:
            self._tasks[key] = planned_files(self._scan, self._skipping())
        return self._tasks[key]

    def _pieces(self) -> list[Piece]:
        from pyiceberg.schema import Schema

        scan = self._scan
        projection = Schema(*(field for field in self._projection.fields if field.name in self._schema.names))
        metadata = without_history(scan.table_metadata)
        read = FileReader(metadata, scan.io, projection, self._row_filter, scan.limit, self._skipping())
        has_all_rows = self._row_filter is None and self._condition is None
        tasks = self._planned()
        if scan.limit is not None:
            return [Piece(partial(read, tasks), None, sum(task.file.file_size_in_bytes for task in tasks))]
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
