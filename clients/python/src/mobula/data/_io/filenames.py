"""Names of written files that the program chooses."""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterable

from mobula._library_api.ray_options import refuse_attributes


@refuse_attributes("get_filename_for_block get_filename_for_row")
class FilenameProvider:
    """Names the files of a write. A subclass overrides `get_filename_for_task`."""

    dataset_uuid: str | None = None  # A subclass need not call the constructor.
    file_format: str | None = None

    def __init__(self, dataset_uuid: str | None = None, file_format: str | None = None) -> None:
        self.dataset_uuid = dataset_uuid
        self.file_format = file_format

    def get_filename_for_task(self, write_uuid: str, task_index: int) -> str:
        """Returns the name for the files of a task, which must differ from that of any other task."""
        stem = "_".join(filter(None, [self.dataset_uuid, write_uuid, f"{task_index:06}"]))
        return f"{stem}.{self.file_format}" if self.file_format else stem


def default_name(write_id: str, task: int, number: int, extension: str) -> str:
    """Returns the name under which a task writes a file."""
    return f"{write_id}_{task:06}_{number:06}.{extension}"


def provided_names(provider: FilenameProvider, paths: Iterable[str], *, one_row_each: bool) -> dict[str, str]:
    """Returns the new path for each path that ends in a `default_name`.

    Raises ValueError if a name is invalid or is given twice.
    """
    renamed: dict[str, str] = {}
    earlier: Counter[tuple[str, str]] = Counter()  # How many files each task has in each folder.
    for path in paths:
        folder, name = posixpath.split(path)
        write_id, task, _ = name.split("_", 2)
        given = provider.get_filename_for_task(write_id, int(task))
        if not isinstance(given, str) or "/" in given or not given.strip("."):
            raise ValueError(
                f"{type(provider).__name__} must return the name of a file without a folder, not {given!r}"
            )
        renamed[path] = posixpath.join(
            folder, _numbered(given, earlier[folder, task], name.endswith(".parquet"), one_row_each)
        )
        earlier[folder, task] += 1
    if repeated := [path for path, count in Counter(renamed.values()).items() if count > 1]:
        raise ValueError(
            f"{type(provider).__name__} gives several files the name {repeated[0]}: use task_index, "
            "or call repartition(1)"
        )
    return renamed


def _numbered(name: str, number: int, is_parquet: bool, one_row_each: bool) -> str:
    """Returns the name of one of a task's files, in Ray's pattern."""
    stem, extension = posixpath.splitext(name)
    if is_parquet:
        stem = name.removesuffix(".parquet")
        return (stem if "{i}" in stem else stem + "-{i}").replace("{i}", str(number)) + ".parquet"
    if one_row_each:
        return f"{stem}_000000_{number:06}{extension}"
    stem, dot, extensions = name.partition(".")
    return f"{stem}_{number:06}{dot}{extensions}" if number else name
