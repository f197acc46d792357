"""Writing a Lance dataset.

The dataset may change while the tasks run, so each attempt of the commit opens it again. If the new fragments no longer
fit its schema, tasks write them again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Any, NamedTuple

from mobula._library_api.storage import at_once, redact
from mobula.data._blocks.tables import Block
from mobula.data._engine.task import TaskContext
from mobula.data._io.sink import SaveMode
from mobula.data._io.table_formats import lance_blobs, lance_versions, schemas
from mobula.data._io.table_formats.lance_versions import LanceState
from mobula.data._io.table_formats.sink import Runner, Writer, results_of
from mobula.data._io.table_formats.versions import (
    READ_AGAIN,
    TableRead,
    attempts,
    deleted_file,
    place_of,
    reads_of,
)
from mobula.data._lazy import pa


class Written(NamedTuple):
    """The fragments of a task, and the columns that its blocks had."""

    fragments: list[Any]
    names: set[str]


class LanceTransaction:
    """Creates a dataset, replaces its rows, or adds rows to it.

    ``options`` are those of Lance's write_fragments. ``reads`` are the tables from which the rows come.
    """

    def __init__(
        self,
        uri: str,
        mode: SaveMode,
        schema: pa.Schema | None,
        options: Mapping[str, Any],
        run: Runner,
        reads: Sequence[TableRead],
    ) -> None:
        self._uri = uri
        self._mode = mode
        self._given = schema
        self._options = options
        self._run = run
        self._blobs = {name for each in reads for name in each.blobs}
        place = place_of("lance", uri, options["storage_options"])
        self._reads = [] if mode == SaveMode.APPEND else reads_of(reads, place)
        self._first = first = self._latest()
        self._writer = _FragmentWriter(uri, pa.schema([]), False, options)
        if first is None:
            return
        if mode == SaveMode.CREATE:
            raise ValueError(f'there already is a dataset at {redact(uri)}: give mode="append" or mode="overwrite"')
        if mode == SaveMode.APPEND:
            self._check_append(first)
        # A program may delete the dataset that it has read, and create an empty one.
        elif first.version > 1 or first.count_rows():
            for read in self._reads:
                if not any(lance_versions.is_unchanged(then, first) for then in read.known_states()):
                    raise self._conflict(f"has changed since its version {read.state.version} was read")

    def _latest(self) -> Any:
        """Returns the dataset, or None if there is none."""
        import lance

        try:
            return lance.dataset(self._uri, storage_options=self._options["storage_options"])
        except ValueError as error:
            if "was not found" not in str(error):  # Lance has no class for this error.
                raise
            return None

    def _conflict(self, what: str) -> Exception:
        from lance.commit import CommitConflictError

        error: Exception = CommitConflictError(f"conflict: the dataset at {redact(self._uri)} {what}. {READ_AGAIN}")
        return error

    def _check_append(self, existing: Any) -> None:
        version = existing.data_storage_version
        if self._given is not None and existing.schema not in (
            self._given,
            lance_blobs.marked(self._given, (), version),
        ):
            raise ValueError(f"an append cannot change the schema of the dataset, which is:\n{existing.schema}")
        if (chosen := self._options["data_storage_version"]) not in (None, version):
            raise ValueError(f"an append cannot change the data_storage_version {version!r} to {chosen!r}")

    def begin(self, schema: pa.Schema) -> Writer[Written]:
        """Chooses the schema of the dataset."""
        first, selects = self._first, self._given is not None
        if first is not None and self._mode == SaveMode.APPEND:
            self._writer = _FragmentWriter(first, first.schema, selects, {**self._options, "mode": "append"})
            return self._writer
        version = self._options["data_storage_version"] or getattr(first, "data_storage_version", None)
        if self._given is not None:
            chosen = lance_blobs.marked(self._given, (), version)
        elif schema:
            # Each block has its own categories, and Lance keeps one list for a column.
            plain = pa.schema({f.name: f.type.value_type if pa.types.is_dictionary(f.type) else f.type for f in schema})
            schemas.check_typed(plain)
            chosen = lance_blobs.marked(plain, self._blobs, version)
        elif first is not None:
            chosen = first.schema
        else:
            raise ValueError("the dataset has no rows and no columns, so write_lance needs a schema")
        target, mode = (self._uri, "create") if first is None else (first, "overwrite")
        self._writer = _FragmentWriter(target, chosen, selects, {**self._options, "mode": mode})
        return self._writer

    def commit(self, written: list[Written]) -> None:
        """Commits the fragments as one version."""
        import lance

        paths = [path for each in written for path in _paths(each.fragments)]
        exists = at_once(_session(self._uri, self._options).contains, paths) if paths else []
        if not all(exists):
            raise deleted_file(f"{redact(self._uri)}/data/{paths[exists.index(False)]}")
        dataset = latest = None
        for is_last in attempts():
            dataset = self._latest()
            if dataset is not None and self._mode == SaveMode.APPEND and not paths:
                return
            operation = self._operation(dataset, written)
            try:
                latest = lance.LanceDataset.commit(
                    self._uri,
                    operation,
                    read_version=0 if dataset is None else dataset.version,
                    storage_options=self._options["storage_options"],
                    # A retry of an overwrite would delete the rows that another program has written in the meantime.
                    **({} if isinstance(operation, lance.LanceOperation.Append) else {"max_retries": 0}),
                )
                break
            except OSError:
                if (latest := self._latest()) is None:
                    raise
                if set(_paths(operation.fragments)) & set(_paths(each.metadata for each in latest.get_fragments())):
                    break  # The commit has succeeded in spite of the error.
                if is_last or (dataset is not None and latest.version == dataset.version):
                    raise
        if self._reads:
            self._record_overwrite(latest, 1 if dataset is None else dataset.version + 1)

    def _record_overwrite(self, dataset: Any, version: int) -> None:
        """Allows a later overwrite from the same reads to replace the version that this one has committed."""
        with contextlib.suppress(OSError, ValueError):  # The write has succeeded, so it must not report an error.
            state = LanceState.of(dataset.checkout_version(version))
            for read in self._reads:
                read.overwritten["main"] = state

    def _operation(self, dataset: Any, written: Sequence[Written]) -> Any:
        """Returns the change to a version of the dataset. Raises an error if another change is in conflict with it."""
        from lance import LanceOperation

        if dataset is None and self._first is not None:
            raise self._conflict("was deleted during the write")
        if dataset is not None and self._mode == SaveMode.APPEND:
            return LanceOperation.Append(self._fitting(dataset, written))
        if dataset is not None and self._first is None:
            raise ValueError(f"a dataset now exists at {redact(self._uri)}, which another program has created")
        if dataset is not None and not lance_versions.is_unchanged(LanceState.of(self._first), dataset):
            raise self._conflict("has changed during the write")
        return LanceOperation.Overwrite(self._writer.schema, [each for task in written for each in task.fragments])

    def _fitting(self, dataset: Any, written: Sequence[Written]) -> list[Any]:
        """Returns fragments with the written rows that can be appended to a version of the dataset."""
        from lance.schema import LanceSchema

        first, schema = self._first, self._writer.schema
        if first is None:
            self._check_append(dataset)
        changed = {} if first is None else lance_versions.current_names(first, dataset)
        names = {name: new for name in schema.names if (new := changed.get(name, name)) is not None}
        stored = _columns(schema, LanceSchema.from_pyarrow(schema) if first is None else first.lance_schema)
        current = _columns(dataset.schema, dataset.lance_schema)
        fragments = [each for task in written for each in task.fragments]
        versions = {f"{file.file_major_version}.{file.file_minor_version}" for each in fragments for file in each.files}
        if (
            all(name in names and current.get(names[name]) == column for name, column in stored.items())
            and all(field.nullable or field.name in names.values() for field in dataset.schema)
            and dataset.data_storage_version in (versions if first is None else [first.data_storage_version])
        ):
            return fragments
        # The files also have the columns that only the dataset had, and it may have lost those.
        given = {name: new for name, new in names.items() if any(name in task.names for task in written)}
        if any(lance_blobs.has_blob_type(schema.field(name)) for name in given):
            # Lance reads such blobs only from a committed file.
            raise self._conflict("has got another schema during an append with blobs")
        writer = _FragmentWriter(dataset, dataset.schema, False, {**self._options, "mode": "append"})
        calls = [partial(_rewritten, self._uri, writer, given, path) for path in _paths(fragments)]
        return [each for result in results_of(self._run, calls) for each in result]


def _columns(schema: pa.Schema, lance_schema: Any) -> dict[str, object]:
    """Returns for each column what must be equal for a dataset to read it from the files of another schema."""

    def ids(field: Any) -> list[object]:
        return [field.id(), *map(ids, field.children())]

    blobs = lance_blobs.names(schema)
    return {
        field.name: (ids(own), field.type, field.nullable, field.name in blobs)
        for field, own in zip(schema, lance_schema.fields(), strict=True)
    }


def _paths(fragments: Iterable[Any]) -> list[str]:
    return [file.path for fragment in fragments for file in fragment.files]


def _session(uri: str, options: Mapping[str, Any]) -> Any:
    from lance.file import LanceFileSession

    return LanceFileSession(f"{uri.rstrip('/')}/data", options["storage_options"])


def _rewritten(uri: str, write: _FragmentWriter, names: Mapping[str, str], path: str) -> list[Any]:
    """Writes some columns of an uncommitted file again, under new names."""
    batches = _session(uri, write.options).open_reader(path).read_all().to_batches()
    blocks = (pa.Table.from_batches([batch]) for batch in batches)
    return write(block.select(list(names)).rename_columns(list(names.values())) for block in blocks).fragments


@dataclass(frozen=True, slots=True)
class _FragmentWriter:
    """Writes the fragments of a task. With ``selects``, it leaves out the columns that the schema lacks.

    ``target`` is one version of the dataset, so that all tasks use the same field ids, or the URI of a new dataset.
    """

    target: Any
    schema: pa.Schema
    selects: bool
    options: Mapping[str, Any]

    def __call__(self, blocks: Iterable[Block], context: TaskContext | None = None) -> Written:
        from lance.fragment import write_fragments

        errors: list[Exception] = []
        names: set[str] = set()

        def batches() -> Iterator[pa.RecordBatch]:
            try:
                for block in blocks:
                    if self.selects and (kept := [name for name in block.column_names if name in self.schema.names]):
                        block = block.select(kept)
                    names.update(block.column_names)
                    yield from schemas.fitted(lance_blobs.wrapped(block, self.schema), self.schema).to_batches()
            except Exception as error:  # Lance would keep only the text of the exception.
                errors.append(error)

        rest = batches()
        first = list(islice(rest, 1))
        is_rest_read = False

        def replayed() -> Iterator[pa.RecordBatch]:
            nonlocal is_rest_read
            yield from first
            is_rest_read = True
            yield from rest

        def write(options: Mapping[str, Any]) -> Any:
            rows = pa.RecordBatchReader.from_batches(self.schema, replayed())
            return write_fragments(rows, self.target, self.schema, **options)

        try:
            fragments = write(self.options)
        except OSError as error:  # Lance reads one batch before it looks for the dataset.
            if self.options["mode"] != "create" or "already exists" not in str(error) or is_rest_read:
                raise
            # Another program has created the dataset. This mode writes the same files, and the commit decides.
            fragments = write({**self.options, "mode": "overwrite"})
        if errors:
            raise errors[0]
        return Written(list(fragments), names)
