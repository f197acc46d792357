"""Reading and writing Lance datasets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

from mobula._library_api.storage import redact
from mobula.data._blocks import unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison
from mobula.data._engine.task import TaskContext
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats import schemas
from mobula.data._io.table_formats.filters import to_sql
from mobula.data._io.table_formats.sink import Writer
from mobula.data._io.table_formats.source import Piece, TableSource, known_rows
from mobula.data._lazy import pa

_OPTIONS_OF_ANY_SCAN = frozenset(
    "columns filter fragments batch_size batch_size_bytes batch_readahead fragment_readahead io_buffer_size "
    "late_materialization use_stats use_scalar_index".split()
)
"""The options that allow each fragment to be scanned separately, and with fewer columns or a stricter filter.

Other options, such as a limit or a search for the nearest vectors, need one scan of the whole dataset.
"""


class LanceSource(TableSource):
    """The fragments of one or more datasets. ``options`` are those of Lance's scanner."""

    name = "ReadLance"

    def __init__(self, datasets: Sequence[Any], options: Mapping[str, Any]) -> None:
        self._datasets = datasets
        self._options = {name: value for name, value in options.items() if value is not None}
        self._is_one_scan = not self._options.keys() <= _OPTIONS_OF_ANY_SCAN or not (
            isinstance(self._options.get("filter", ""), str) and isinstance(self._options.get("columns", []), list)
        )
        self.repeatable = not self._is_one_scan
        if len(datasets) > 1 and (self._is_one_scan or "fragments" in self._options):
            raise ValueError(
                f"these options of the scanner need a single dataset: {sorted(self._options)}. "
                "Read each dataset by itself, and call union()"
            )
        chosen = self._options.get("columns")
        if self._is_one_scan or any("." in name for name in chosen or ()):
            self._is_one_scan = True  # The scanner names the columns.
            self._schemas = [each.scanner(**self._options).projected_schema for each in datasets]
            chosen = None
        else:
            self._schemas = [each.scanner().projected_schema for each in datasets]
        super().__init__(unify.common_schema(self._schemas), chosen)

    def _can_pass(self, comparison: Comparison) -> bool:
        name = comparison.column
        kind = self._schema.field(name).type
        return not self._is_one_scan and all(name in s.names and s.field(name).type == kind for s in self._schemas)

    def _pieces(self) -> list[Piece]:
        pieces = []
        for dataset, schema in zip(self._datasets, self._schemas, strict=True):
            options = dict(self._options)
            fragments = options.pop("fragments") if "fragments" in options else dataset.get_fragments()
            sizes = {
                each.fragment_id: sum(file.file_size_bytes or 0 for file in each.metadata.files) for each in fragments
            }
            if self._is_one_scan:
                ids = list(sizes) if "fragments" in self._options else None
                pieces.append(Piece(partial(_scan, dataset, ids, options), None, sum(sizes.values())))
                continue
            # If a dataset has none of the wanted columns, its first column is read to get the number of rows.
            options["columns"] = [name for name in self._schema.names if name in schema.names] or schema.names[:1]
            if self._condition is not None:
                passed = to_sql(self._condition, "`")
                options["filter"] = f"({options['filter']}\n) AND {passed}" if "filter" in options else passed
            for each in fragments:
                rows = None if "filter" in options else each.count_rows()
                pieces.append(
                    Piece(partial(_scan, dataset, [each.fragment_id], options), rows, sizes[each.fragment_id])
                )
        return pieces

    def rows(self) -> int | None:
        return known_rows(self._pieces())

    def paths(self) -> list[str]:
        return [redact(dataset.uri) for dataset in self._datasets]


def _scan(dataset: Any, fragment_ids: Sequence[int] | None, options: Mapping[str, Any]) -> Iterator[Block]:
    fragments = None if fragment_ids is None else [dataset.get_fragment(each) for each in fragment_ids]
    for batch in dataset.scanner(fragments=fragments, **options).to_batches():
        yield pa.Table.from_batches([batch])


class LanceTransaction:
    """Creates a dataset, replaces its rows, or adds rows to it. ``options`` are those of Lance's write_fragments."""

    def __init__(self, uri: str, mode: SaveMode, schema: pa.Schema | None, options: Mapping[str, Any]) -> None:
        self._uri = uri
        self._schema = schema
        self._selects = schema is not None
        self._options = options
        self._existing = _opened(uri, options["storage_options"])
        self._appends = mode == SaveMode.APPEND and self._existing is not None
        if self._existing is not None and mode == SaveMode.CREATE:
            raise ValueError(f'there already is a dataset at {redact(uri)}: give mode="append" or mode="overwrite"')
        if self._appends:
            self._check_append(self._existing)

    def _check_append(self, existing: Any) -> None:
        if self._schema is not None and self._schema != existing.schema:
            raise ValueError(f"an append cannot change the schema of the dataset, which is:\n{existing.schema}")
        self._schema = existing.schema
        version = self._options["data_storage_version"]
        if version not in (None, existing.data_storage_version):
            raise ValueError(
                f"an append cannot change the data_storage_version {existing.data_storage_version!r} to {version!r}"
            )

    def begin(self, schema: pa.Schema) -> Writer[list[Any]]:
        """Chooses the schema of the dataset."""
        if self._schema is None:
            if not schema and self._existing is None:
                raise ValueError("the dataset has no rows and no columns, so write_lance needs a schema")
            # Each block has its own categories, and Lance keeps one list for a column.
            self._schema = (
                pa.schema({f.name: f.type.value_type if pa.types.is_dictionary(f.type) else f.type for f in schema})
                if schema
                else self._existing.schema
            )
            schemas.check_typed(self._schema)
        mode = "create" if self._existing is None else "append" if self._appends else "overwrite"
        return _FragmentWriter(self._uri, self._schema, self._selects, {**self._options, "mode": mode})

    def commit(self, written: list[list[Any]]) -> None:
        """Commits the fragments as one version."""
        import lance

        fragments = [fragment for each in written for fragment in each]
        if self._appends and not fragments:
            return
        if self._existing is None and _opened(self._uri, self._options["storage_options"]) is not None:
            raise ValueError(f"a dataset now exists at {redact(self._uri)}, which another program has created")
        operations = lance.LanceOperation
        lance.LanceDataset.commit(
            self._uri,
            operations.Append(fragments) if self._appends else operations.Overwrite(self._schema, fragments),
            read_version=0 if self._existing is None else self._existing.version,
            storage_options=self._options["storage_options"],
            # A retry of an overwrite would delete the rows that another program has written in the meantime.
            **({} if self._appends else {"max_retries": 0}),
        )


def _opened(uri: str, storage_options: Mapping[str, str] | None) -> Any:
    """Returns the dataset at a URI, or None if there is none."""
    import lance

    try:
        return lance.dataset(uri, storage_options=storage_options)
    except ValueError as error:
        if "was not found" not in str(error):  # Lance has no class for this error.
            raise
        return None


@dataclass(frozen=True, slots=True)
class _FragmentWriter:
    """Writes the fragments of a task. With ``selects``, it leaves out the columns that the schema lacks."""

    uri: str
    schema: pa.Schema
    selects: bool
    options: Mapping[str, Any]

    def __call__(self, blocks: Iterable[Block], context: TaskContext) -> list[Any]:
        from lance.fragment import write_fragments

        errors: list[Exception] = []

        def batches() -> Iterator[pa.RecordBatch]:
            try:
                for block in blocks:
                    if self.selects and (kept := [name for name in block.column_names if name in self.schema.names]):
                        block = block.select(kept)
                    yield from schemas.fitted(block, self.schema).to_batches()
            except Exception as error:  # Lance would keep only the text of the exception.
                errors.append(error)

        fragments = write_fragments(
            pa.RecordBatchReader.from_batches(self.schema, batches()), self.uri, self.schema, **self.options
        )
        if errors:
            raise errors[0]
        return list(fragments)
