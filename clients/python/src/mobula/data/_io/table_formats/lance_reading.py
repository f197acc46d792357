"""Reading Lance datasets."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from mobula._library_api.storage import redact
from mobula.data._blocks import unify
from mobula.data._blocks.tables import Block
from mobula.data._engine.conditions import Comparison
from mobula.data._io.table_formats import lance_blobs
from mobula.data._io.table_formats.filters import to_sql
from mobula.data._io.table_formats.source import Piece, TableSource, known_rows
from mobula.data._lazy import pa

_BLOBS_AT_ONCE = 16
"""The rows in a batch that has blobs. Each may be a whole video, and Lance's default is thousands of rows."""
_OPTIONS_OF_ANY_SCAN = frozenset(
    "columns filter fragments batch_size batch_size_bytes batch_readahead fragment_readahead io_buffer_size "
    "late_materialization use_stats use_scalar_index blob_handling".split()
)
"""The options that allow each fragment to be scanned separately, and with fewer columns or not at all.

Other options, such as a limit or a search for the nearest vectors, need one scan of the whole dataset.
"""


class LanceSource(TableSource):
    """The fragments of one or more datasets. ``options`` are those of Lance's scanner."""

    name = "ReadLance"

    def __init__(self, datasets: Sequence[Any], options: Mapping[str, Any]) -> None:
        self._datasets = datasets
        self._options = {name: value for name, value in options.items() if value is not None}
        # By default, Lance gives the position and the size of a blob instead of its bytes.
        blobs = self._options.setdefault("blob_handling", "all_binary")
        self._is_one_scan = not self._options.keys() <= _OPTIONS_OF_ANY_SCAN or not (
            isinstance(self._options.get("filter", ""), str) and isinstance(self._options.get("columns", []), list)
        )
        self.repeatable = not self._is_one_scan
        if len(datasets) > 1 and (self._is_one_scan or "fragments" in self._options):
            raise ValueError(
                f"these options of the scanner need a single dataset: {sorted(options)}. "
                "Read each dataset by itself, and call union()"
            )
        chosen = self._options.get("columns")
        if self._is_one_scan or any("." in name for name in chosen or ()):
            self._is_one_scan = True  # The scanner names the columns.
            self._schemas = [each.scanner(**self._options).projected_schema for each in datasets]
            chosen = None
        else:
            self._schemas = [each.scanner(blob_handling=blobs).projected_schema for each in datasets]
        super().__init__(unify.common_schema(self._schemas), chosen)

    def _can_pass(self, comparison: Comparison) -> bool:
        name = comparison.column
        kind = self._schema.field(name).type
        return not self._is_one_scan and all(name in s.names and s.field(name).type == kind for s in self._schemas)

    def _pieces(self) -> list[Piece]:
        pieces = []
        for dataset, schema in zip(self._datasets, self._schemas, strict=True):
            options = dict(self._options)
            if lance_blobs.names(dataset.schema) & set(self._schema.names) and "batch_size_bytes" not in options:
                options.setdefault("batch_size", _BLOBS_AT_ONCE)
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
                # The line break ends a comment in the program's own filter.
                options["filter"] = f"({options['filter']}\n) AND {passed}" if "filter" in options else passed
            for each in fragments:
                rows = None if "filter" in options else each.count_rows()
                read = partial(_scan, dataset, [each.fragment_id], options)
                pieces.append(Piece(read, rows, sizes[each.fragment_id]))
        return pieces

    def rows(self) -> int | None:
        return known_rows(self._pieces())

    def paths(self) -> list[str]:
        return [redact(dataset.uri) for dataset in self._datasets]


def _scan(dataset: Any, fragment_ids: Sequence[int] | None, options: Mapping[str, Any]) -> Iterator[Block]:
    fragments = None if fragment_ids is None else [dataset.get_fragment(each) for each in fragment_ids]
    for batch in dataset.scanner(fragments=fragments, **options).to_batches():
        yield pa.Table.from_batches([batch])
