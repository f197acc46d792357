"""The output files of a write that several runs contribute to."""

from __future__ import annotations

import os
import posixpath
import shutil
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from mobula._library_api.disk import sync, sync_folders
from mobula.data._blocks import columns, tables
from mobula.data._blocks.tables import Block
from mobula.data._blocks.unify import BlockSchema
from mobula.data._engine.parts import Work
from mobula.data._engine.task import RESIZE, TaskContext
from mobula.data._io.filenames import default_name
from mobula.data._io.paths import files_below
from mobula.data._io.sink import FileSink, SaveMode
from mobula.data._progress.meter import Intake
from mobula.data._resume.fingerprint import location
from mobula.data._resume.storage import corrupt


class Written(NamedTuple):
    """What a write task has written: the bytes of each file by its name, and the schemas of its blocks."""

    first_row: int
    sizes: dict[str, int]
    schemas: list[BlockSchema]


class ResumableSink(FileSink):
    """A sink with the settings of another, whose files are durable and whose operations can all be repeated."""

    def __init__(self, sink: FileSink) -> None:
        vars(self).update({name: value for name, value in vars(sink).items() if not hasattr(ResumableSink, name)})

    @property
    def destination(self) -> str:
        """The folder with its kind of file system."""
        return location(self._store, self._folder)

    @property
    def overwrites(self) -> bool:
        """Whether the write deletes the other files in the folder."""
        return self._mode == SaveMode.OVERWRITE

    def definition(self) -> object:
        """Returns what decides the format and the folders of the files."""
        return self._extension, self._encoder, self._partition_by, self._schema, self._stream_args, self._rows_max

    def layout(self) -> str:
        """Describes the settings in which the files of one write must never differ."""
        return f'{self._extension} files with partition_cols={list(self._partition_by)} and mode="{self._mode}"'

    def may_begin(self) -> bool:
        """Reports whether the mode allows a new write. Raises ValueError if the mode is "error"."""
        return self._may_begin()

    def attach(self, write_id: str) -> None:
        """Makes this the sink of a new or an earlier write."""
        self._use_id(write_id)

    def prepare(self, committed: Collection[str]) -> None:
        """Creates the folder for the tasks, and deletes the files of earlier runs that are not committed."""
        self._create_target()
        if self._is_local:
            sync_folders([self._target])
        for name in self._sizes(self._target):
            if self._is_own(name) and name not in committed:
                self._store.delete_file(f"{self._target}/{name}")

    def write_portion(self, blocks: Iterable[Block], context: TaskContext) -> Iterator[Block]:
        """Is the step of a write task, whose index is the portion's first row. It yields one row with a `Written`."""
        schemas: list[BlockSchema] = []

        def noted(block: Block) -> Block:
            block = self.storable(block)
            if (schema := self.describe(block)) not in schemas:
                schemas.append(schema)
            return block

        # An earlier attempt of this task may still run, and must not write to the same files.
        prefix = f"{self._id}_{context.task_idx:012}_{os.urandom(6).hex()}"
        resized = Intake.regrouped(blocks, RESIZE.apply(blocks, context))
        names = self._write_files(
            map(noted, filter(len, resized)), lambda number: f"{prefix}_{number:06}.{self._extension}"
        )
        paths = [f"{self._target}/{name}" for name in names]
        if self._is_local:
            sync(paths)
            sync_folders(paths, self._target)
        if names:
            sizes = {name: info.size for name, info in zip(names, self._store.infos(paths), strict=True)}
            yield tables.table({"written": columns.pickled([Written(context.task_idx, sizes, schemas)])})

    def conversions(self, tasks: Sequence[Written]) -> list[Work]:
        """Returns the work that gives the files of all runs one schema."""
        return self.rewrites([(list(task.sizes), task.schemas) for task in tasks])

    def _replacement_name(self, name: str) -> str:
        return f"{name}.{os.urandom(6).hex()}.new"

    def _replace(self, new_path: str, path: str) -> None:
        if self._is_local:
            sync([new_path])
        super()._replace(new_path, path)
        if self._is_local:
            sync([os.path.dirname(path)])

    def _sizes(self, folder: str) -> dict[str, int]:
        return {file.path[len(folder) + 1 :]: file.size for file in files_below(self._store, folder)}

    def verify(self, expected: Mapping[str, int | None], *, published: bool = False) -> dict[str, int]:
        """Returns the sizes of files.

        Raises CheckpointCorruptError if one is missing, or differs from a size that is given.
        """
        folder = self._folder if published else self._target
        found = self._sizes(folder)
        for name, size in expected.items():
            if name not in found:  # A network file system may have cached the listing.
                if not (info := self._store.info(f"{folder}/{name}")).is_file:
                    raise corrupt(f"the output file {folder}/{name}", "is missing")
                found[name] = info.size
            if size not in (None, found[name]):
                raise corrupt(f"the output file {folder}/{name}", f"has {found[name]} bytes instead of {size}")
        return {name: found[name] for name in expected}

    def final_names(self, tasks: Sequence[Written]) -> dict[str, str]:
        """Returns the final name of each file of the tasks, which are in order."""
        if not self._is_local and self._names is None:
            return {name: name for task in tasks for name in task.sizes}
        usual = {
            name: posixpath.join(posixpath.dirname(name), default_name(self._id, index, number, self._extension))
            for index, task in enumerate(tasks)
            for number, name in enumerate(task.sizes)
        }
        chosen = self._new_names(list(usual.values()))
        return {name: chosen.get(new_name, new_name) for name, new_name in usual.items()}

    def publish(self, final_names: Mapping[str, str], sizes: Mapping[str, int]) -> None:
        """Gives the files their final names.

        Then it deletes the other files of this write, and those that the mode overwrites.
        """
        for name, final_name in final_names.items():
            source = f"{self._target}/{name}"
            path = f"{self._folder}/{final_name}"
            if source != path and self._store.info(source).is_file:
                if self._is_local:
                    self._store.make_folder(posixpath.dirname(path))
                self._store.move(source, path)
        self.verify({final_names[name]: size for name, size in sizes.items()}, published=True)
        kept = {f"{self._folder}/{name}" for name in final_names.values()}
        if self._is_local:
            sync_folders(kept, self._folder)
            shutil.rmtree(self._target, ignore_errors=True)  # A task of an earlier run may still add hidden files.
        if self._mode == SaveMode.OVERWRITE:
            self._delete(lambda path: path not in kept)
        elif not self._is_local:
            self._delete(lambda path: path not in kept and self._is_own(path))
        if self._is_local:
            sync_folders([*kept, self._target], self._folder)
