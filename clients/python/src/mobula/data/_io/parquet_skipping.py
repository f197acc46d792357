"""Chooses the Parquet files and row groups that a run must read."""

from __future__ import annotations

from collections.abc import Sequence

from mobula.data._engine.conditions import Condition, comparisons
from mobula.data._io.files import Files
from mobula.data._io.parquet_footers import Footers, Group, for_each, read_metadata
from mobula.data._io.parquet_statistics import matching_groups
from mobula.data._io.paths import File
from mobula.data._io.skipping import is_stored, path_may_match
from mobula.data._progress.tracker import Total


class Skipper:
    """Finds the files and the row groups that may have a row that meets a condition.

    It serves one run, because a file may be replaced between runs. It keeps a file that it cannot read, so that the
    task reports the error.
    """

    def __init__(self, files: Files, footers: Footers, condition: Condition) -> None:
        self._files = files
        self._footers = footers
        self.condition = condition
        self._names = {each.column for each in comparisons(condition)}
        self._groups: dict[str, list[Group]] = {}
        self.total: Total | None = None
        """The number of rows in the row groups that `groups` has returned."""

    def files(self, files: Sequence[File]) -> list[File]:
        """Returns the files that their paths do not rule out."""
        # A column in the file takes precedence over one from its folder, so the footer must confirm what the path says.
        doubtful = [file for file in files if not self._may_match(file, self._names - set(self._files.constants(file)))]
        try:
            footers = self._footers.of(doubtful)
        except (OSError, ValueError):
            return list(files)
        skipped = {
            file.path
            for file, footer in zip(doubtful, footers, strict=True)
            if not self._may_match(file, set(footer.schema.names))
        }
        return [file for file in files if file.path not in skipped]

    def _may_match(self, file: File, stored: set[str]) -> bool:
        return path_may_match(self.condition, self._footers.schema, self._files.constants(file), stored)

    def groups(self, files: Sequence[File]) -> list[list[Group]]:
        """Returns the row groups of each file that their statistics do not rule out."""
        missing = [file for file in files if file.path not in self._groups]
        self._groups.update(zip((file.path for file in missing), for_each(self._read_groups, missing), strict=True))
        kept = [self._groups[file.path] for file in files]
        self.total = Total(sum(group.rows for groups in kept for group in groups))
        return kept

    def _read_groups(self, file: File) -> list[Group]:
        (footer,) = self._footers.of([file])
        constants = self._files.constants(file)
        if not any(is_stored(name, constants, footer.schema.names) for name in self._names):
            return [group for group in footer.groups if group.rows] if self._may_match(file, set()) else []
        try:
            schema, metadata = read_metadata(file, self._footers.int96_unit)
        except (OSError, ValueError):
            return footer.groups
        kept = matching_groups(self.condition, self._footers.schema, constants, schema, metadata)
        return [Group.of(metadata, number) for number in kept]
