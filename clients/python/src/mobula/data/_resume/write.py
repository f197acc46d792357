"""The phases of a write with a checkpoint."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import cache, partial
from typing import Any

from mobula._library_api.environments import warn_if_temporary
from mobula._library_api.runtime import process, session
from mobula.data._blocks import columns
from mobula.data._engine.bad_rows import BadRow
from mobula.data._engine.compute import Compute
from mobula.data._engine.plan import Map, Node, then
from mobula.data._engine.run import Run
from mobula.data._engine.source import Definition, Read
from mobula.data._engine.task import WriteStep
from mobula.data._errored_rows import ErrorFolder, to_line
from mobula.data._io.paths import Places
from mobula.data._io.sink import FileSink, new_write_id
from mobula.data._io.table_formats.sink import TableSink
from mobula.data._io.write_nodes import Rewrite
from mobula.data._lazy import np
from mobula.data._provenance import all_rows_failed
from mobula.data._resume import portions
from mobula.data._resume.digest import RULES
from mobula.data._resume.fingerprint import Fingerprint, location
from mobula.data._resume.ids import KeySet
from mobula.data._resume.pipeline import Pipeline
from mobula.data._resume.sink import ResumableSink
from mobula.data._resume.storage import Folder
from mobula.data._resume.store import Checkpoint, CompletionMarker, Manifest, Phase
from mobula.data.checkpoint import CheckpointMismatchError, InvalidCheckpointingConfig, InvalidCheckpointingOperators
from mobula.data.context import DataContext
from mobula.data.datasource import Datasink
from mobula.exceptions import RayTaskError

logger = logging.getLogger("mobula.data")

_CHANGES_SHOWN = 8
_HOOKS = ("write", "on_write_start", "on_write_complete", "on_write_failed", "min_rows_per_write")
_START_AGAIN = "To start again, use a new checkpoint_path and an empty destination"

_completed_writes: Counter[str] = Counter()
"""How many writes this process has completed with each checkpoint path."""
_earlier_writes: dict[tuple[str, str], dict[str, tuple[int, int]]] = {}
"""For each checkpoint path and destination, the `_summary` of each write that this process has completed, by its id."""


def _summary(fingerprint: Fingerprint) -> tuple[int, int]:
    return hash(frozenset(fingerprint.inputs.items())), hash(frozenset(fingerprint.plan.items()))


def _cannot_resume(what: str) -> InvalidCheckpointingOperators:
    return InvalidCheckpointingOperators(
        f"a write with checkpoint_config cannot have {what}. It supports a reader of files, "
        "operators on rows or batches, and a writer of files. "
        "To write this dataset without a checkpoint, set its context.checkpoint_config to None"
    )


def _split(plan: Node) -> tuple[Read, Definition, list[Map]]:
    """Returns the reader of a plan, and the stages after it.

    Raises InvalidCheckpointingOperators if the plan cannot resume.
    """
    stages: list[Map] = []
    while isinstance(plan, Map):
        stages.insert(0, plan)
        plan = plan.inputs[0]
    if not isinstance(plan, Read) or (definition := plan.source.definition()) is None:
        described = {
            "Blocks": "rows from memory",
            "NumberRows": "random or numbering expressions",
            "OrderColumns": "CSV without a header",
        }
        raise _cannot_resume(described.get(plan.name, f"the operator {plan.name}"))
    if plan.varies:
        raise _cannot_resume("shuffled files")
    return plan, definition, stages


class CheckpointedWrite:
    """One run of a write. ``running`` opens a run for a plan."""

    def __init__(
        self,
        context: DataContext,
        plan: Node,
        sink: Datasink[Any],
        compute: Compute,
        running: Callable[[Node], AbstractContextManager[Run]],
    ) -> None:
        assert context.checkpoint_config is not None
        self._config = config = replace(context.checkpoint_config)  # which checks the fields again
        assert config.id_column and config.checkpoint_path
        if not isinstance(sink, FileSink) or any(
            getattr(type(sink), hook) is not getattr(FileSink, hook) for hook in _HOOKS
        ):
            writer = f"write_{sink.get_name().lower()}" if isinstance(sink, TableSink) else type(sink).__name__
            raise _cannot_resume(f"the writer {writer}")
        if context.max_errored_blocks:
            raise _cannot_resume("max_errored_blocks (use max_errored_rows)")
        sink.set_retried_errors(context.retried_io_errors)
        self._id_column = config.id_column
        self._sink = ResumableSink(sink)
        self._errors = ErrorFolder(context)
        self._compute = compute
        self._running = running
        step = WriteStep(
            f"Write{sink.get_name()}",
            self._sink.write_portion,
            sink.min_rows_per_write or 0,
            light=type(sink) is FileSink,
            summarizes=True,
        )
        self._read, reader, self._stages = _split(then(plan, [step], compute))

        store, path = Places(config.override_filesystem, context.retried_io_errors).resolve(config.checkpoint_path)
        self._path, destination = location(store, path), self._sink.destination
        for other in [
            self._path,
            *(location(file.store, file.path) for file in (reader.files.found if reader.files else ())),
        ]:
            if f"{other}/".startswith(f"{destination}/"):
                raise InvalidCheckpointingConfig(
                    f"the checkpoint and the input must be outside the destination {destination}, but {other} is not"
                )
        warn_if_temporary(path)
        session()  # The fingerprint includes the job's runtime environment.
        fixed = {"id_column": repr(config.id_column), "the output": self._sink.layout()}
        steps = [each for stage in self._stages for each in stage.steps][:-1]
        self._fingerprint_by = cache(
            partial(Fingerprint.of, destination, fixed, reader, steps, self._sink.definition())
        )
        self._fingerprint = self._fingerprint_by(RULES)
        root = Folder(store, path)
        self._checkpoint = Checkpoint(root, destination)
        self._marker = CompletionMarker(root, destination)
        self._earlier = (
            _earlier_writes.setdefault((self._path, destination), {}) if self._marker.position is None else {}
        )
        self._position = self._marker.position or len(self._earlier)

    def run(self) -> None:
        """Does what earlier runs have left to do."""
        stored = self._checkpoint.manifest()
        completed = self._marker.completed
        if completed is not None:
            self._check_unchanged(completed)
            others = [
                *self._marker.later,
                *([stored] if stored is not None and stored.write_id != completed.write_id else []),
            ]
            if any(other.has_overwritten() for other in others):
                logger.warning(
                    "the write to %s is skipped, because an earlier attempt has completed and overwritten it",
                    self._sink.destination,
                )
            else:
                self._skip(completed)
            if stored is not None and stored.write_id == completed.write_id:
                self._checkpoint.take_over(stored)
                self._finish(stored)
            else:
                self._marker.save(completed)
        elif stored is not None:
            self._check_position(stored)
            self._check_unchanged(stored)
            self._continue(
                stored, replace(stored, fingerprint=self._fingerprint, version=self._config.checkpoint_version)
            )
        elif self._sink.may_begin():
            self._check_destination()
            version = self._config.checkpoint_version
            number = _completed_writes[self._path]
            self._continue(None, Manifest(new_write_id(), self._fingerprint, version, number, position=self._position))
        _completed_writes[self._path] += 1

    def _check_position(self, stored: Manifest) -> None:
        """Raises an error if the checkpoint belongs to another write to this destination. No version accepts that."""
        if stored.write_id in self._earlier:
            return
        position = self._position
        now = _summary(self._fingerprint)
        saved = _summary(stored.fingerprint)
        # It differs from `now` only under earlier rules.
        comparable = _summary(self._fingerprint_by(stored.fingerprint.rules))
        saved = (now[0] if saved[0] == comparable[0] else saved[0], now[1] if saved[1] == comparable[1] else saved[1])
        if position == stored.position and now != saved:  # The program may have started again within this process.
            repeated = (
                at
                for at, earlier in enumerate(self._earlier.values())
                if earlier == now or earlier[0] == now[0] != saved[0]
            )
            position = next(repeated, position)
        if position != stored.position:
            change = (
                f"this is write {position + 1} to {self._sink.destination}, "
                f"but the checkpoint belongs to write {stored.position + 1}"
            )
            advice = (
                "To resume several writes to one destination, give each its own checkpoint_path and set "
                "delete_checkpoint_on_success=False"
            )
            raise self._mismatch([change], f"{_START_AGAIN}. {advice}")

    def _check_unchanged(self, stored: Manifest) -> None:
        now = self._fingerprint_by(stored.fingerprint.rules)
        earlier = stored.fingerprint
        final = now.fixed_changes(earlier)
        acceptable = now.program_changes(earlier)
        (acceptable if stored.phase == Phase.WRITING else final).extend(now.input_changes(earlier))
        if final:
            raise self._mismatch(
                final, _START_AGAIN if stored.phase == Phase.WRITING else f"All its rows are written. {_START_AGAIN}"
            )
        if acceptable and (process.worker is not None or stored.write_id in self._earlier):
            advice = (
                "It may be another write, so no checkpoint_version accepts this. "
                "Give each write its own checkpoint_path"
            )
            raise self._mismatch(acceptable, f"{advice}. {_START_AGAIN}")
        if acceptable and stored.version == self._config.checkpoint_version:
            keep = (
                "To accept the change and keep the rows that are written, "
                f"set a checkpoint_version other than {stored.version!r}"
            )
            raise self._mismatch(acceptable, f"{keep}. {_START_AGAIN}")

    def _check_destination(self) -> None:
        """Raises an error if this write has begun with another destination.

        Other writes may share the checkpoint's path.
        """
        for other in self._checkpoint.all_manifests():
            now = self._fingerprint_by(other.fingerprint.rules)
            earlier = other.fingerprint
            is_same = (other.number, earlier.plan, earlier.inputs) == (
                _completed_writes[self._path],
                now.plan,
                now.inputs,
            )
            # The count of a worker depends on the tasks that it has happened to run.
            if is_same and process.worker is None and other.phase not in (Phase.COMPLETE, Phase.DELETING):
                raise self._mismatch(
                    [f"the destination has changed from {earlier.destination} to {now.destination}"], _START_AGAIN
                )

    def _mismatch(self, changes: Sequence[str], advice: str) -> CheckpointMismatchError:
        lines = [f"- {change}" for change in changes[:_CHANGES_SHOWN]]
        lines += [f"- and {len(changes) - len(lines):,} more"] if len(changes) > len(lines) else []
        return CheckpointMismatchError(
            "\n".join([f"this write differs from the write in the checkpoint {self._path}:", *lines, advice])
        )

    def _continue(self, stored: Manifest | None, manifest: Manifest) -> None:
        self._checkpoint.take_over(stored)
        self._sink.attach(manifest.write_id)
        written = KeySet([]) if manifest.phase == Phase.DELETING else self._checkpoint.load()
        try:
            if manifest.phase == Phase.WRITING:
                self._write_rows(stored, manifest, written)
            if manifest.phase in (Phase.WRITING, Phase.CONVERTING):
                self._convert(manifest)
        except RayTaskError:
            self._checkpoint.check_owner()  # A later run may have deleted the task's files.
            raise
        if manifest.phase == Phase.PUBLISHING:
            self._sink.publish(manifest.final_names, manifest.sizes)
        else:
            self._skip(manifest)
        self._finish(manifest)

    def _skip(self, manifest: Manifest) -> None:
        """Checks that the files of a complete write still exist.

        A program may clear its destination each time it starts.
        """
        self._sink.verify({manifest.final_names[name]: size for name, size in manifest.sizes.items()}, published=True)
        logger.warning(
            "the write to %s is skipped, because the checkpoint %s shows that it is complete",
            self._sink.destination,
            self._path,
        )

    def _committed_files(self) -> dict[str, int]:
        return {name: size for task in self._checkpoint.tasks for name, size in task.sizes.items()}

    def _write_rows(self, stored: Manifest | None, manifest: Manifest, written: KeySet) -> None:
        committed = self._sink.verify(self._committed_files())
        with self._running(self._stages[-1]) as run:
            bad_files: list[BadRow] = []  # They are never committed, so each run tries to read them again.
            run.bad_rows.store = bad_files.extend
            if stored is None or stored.version != manifest.version:
                manifest.rows = portions.check_ids(run, self._read, self._id_column, written)
                self._checkpoint.save(manifest)
                bad_files.clear()
            self._checkpoint.check_owner()
            run.bad_rows.count, run.bad_rows.files = sum(self._checkpoint.bad_rows.values()), 0
            prefix = f"{manifest.write_id}_"
            self._errors.keep_only(prefix, (f"{prefix}{number:08}" for number in self._checkpoint.bad_rows))
            commit = partial(self._commit, prefix)
            self._sink.prepare(committed)
            if written:
                logger.warning(
                    "the write to %s resumes: %d of %d input rows are done",
                    self._sink.destination,
                    len(written),
                    manifest.rows,
                )
            pipeline = Pipeline(
                run,
                self._stages,
                manifest.rows,
                len(written),
                self._sink.min_rows_per_write or 1,
                self._checkpoint.choices,
            )
            ranges = portions.unwritten(run, self._read, self._id_column, written, manifest.rows)
            # Each block is a batch.
            if any(step.unit == "block" and not step.batch_rows for stage in self._stages for step in stage.steps):
                pipeline.run((portions.Portion(first_row, [keys], [part]) for first_row, keys, part in ranges), commit)
            else:
                pipeline.run(portions.cut(ranges, pipeline.portion_rows, self._checkpoint.portions), commit)
        self._checkpoint.check_owner()
        if bad_files:
            self._errors.write(f"{prefix}files", map(to_line, bad_files))
        if self._sink.overwrites and run.bad_rows.count and not self._committed_files():
            raise all_rows_failed(". Use a new checkpoint_path, because this one has recorded the rows as done")
        self._sink.verify(self._committed_files())

    def _commit(self, prefix: str, done: Sequence[portions.Portion]) -> None:
        joined = portions.Portion.joined(done)
        tasks = [task for part in joined.parts for task in columns.to_list(part.load()["written"])]
        if joined.bad_rows:  # Like an output file, it is written before its record, and deleted if it gets none.
            self._checkpoint.check_owner()
            self._errors.write(f"{prefix}{self._checkpoint.records:08}", map(to_line, joined.bad_rows))
        self._checkpoint.commit(np.concatenate(joined.keys), len(done), tasks, len(joined.bad_rows))

    def _convert(self, manifest: Manifest) -> None:
        """Gives all files one schema, and chooses their final names."""
        tasks = sorted(self._checkpoint.tasks, key=lambda task: task.first_row)
        names = dict.fromkeys(self._committed_files())
        if work := self._sink.conversions(tasks):
            self._sink.verify(names)
            manifest.phase = Phase.CONVERTING
            self._checkpoint.save(manifest)
            plan = Rewrite(work, self._compute)
            with self._running(plan) as run:
                list(plan.parts(run))
        manifest.phase, manifest.sizes, manifest.final_names = (
            Phase.PUBLISHING,
            self._sink.verify(names),
            self._sink.final_names(tasks),
        )
        self._checkpoint.save(manifest)

    def _finish(self, manifest: Manifest) -> None:
        deletes = self._config.delete_checkpoint_on_success or manifest.phase == Phase.DELETING
        manifest.phase = Phase.DELETING if deletes else Phase.COMPLETE
        self._checkpoint.save(manifest)
        self._marker.save(manifest)
        if deletes:
            self._checkpoint.delete()
        self._earlier[manifest.write_id] = _summary(self._fingerprint)
