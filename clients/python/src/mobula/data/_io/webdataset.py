"""Reading WebDataset shards: tar files in which adjacent members with the same base name are one row.

The package webdataset groups and decodes the members. Its loop over a tar file mistakes a damaged header for the end of
the file, and would silently lose the remaining rows. This module therefore has its own loop.
"""

from __future__ import annotations

import copy
import fnmatch
import io
import json
import pickle
import tarfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, Self, TypeAlias

from mobula.data._blocks import formats
from mobula.data._blocks.formats import Row
from mobula.data._blocks.tables import Block
from mobula.data._engine import bad_rows
from mobula.data._engine.source import Source
from mobula.data._io.files import Files, FileSource, Opener
from mobula.data._lazy import np

ALLOWS_PICKLES = "RAY_DATA_WEBDATASET_ALLOW_UNSAFE_DESERIALIZATION"
_NAME = "ReadWebDataset"
_ROWS_AT_ONCE = 512
_BYTES_AT_ONCE = 4 << 20
_PLAIN = ("txt", "text", "cls", "cls2", "json", "npy", "mp")
_IMAGES = ("jpg", "png", "ppm", "pgm", "pbm", "pnm")
_PICKLES = ("pickle", "pkl", "pt", "pth")

Choice: TypeAlias = Sequence[str] | Callable[[str], bool] | None
Decoding: TypeAlias = bool | str | Callable[[Row], Row]
Renaming: TypeAlias = Callable[[str], str] | tuple[str, str]


class _PickleRefusedError(ValueError):
    """A shard has a pickle, and the program has not allowed those."""


@dataclass(frozen=True, slots=True)
class ShardReader:
    """Reads the rows of one shard. ``wanted`` names the columns that the plan uses, if that is known."""

    decoders: Sequence[Decoding]
    fileselect: Choice
    renamings: Sequence[Renaming]
    suffixes: Choice
    is_verbose: bool
    expands_json: bool
    allows_pickles: bool
    wanted: frozenset[str] | None = None

    def __call__(self, open_file: Opener) -> Iterator[Block]:
        path = open_file.file.path
        if self.is_verbose:
            print(f"start {path}")
        rows: list[Row] = []
        size = 0
        with open_file() as stream:
            for sample in _samples(self._members(stream, path)):
                size += sum(map(len, sample.values()))
                rows += self._row_unless_bad(sample, path)
                if len(rows) == _ROWS_AT_ONCE or size >= _BYTES_AT_ONCE:
                    yield formats.from_rows(rows)
                    rows, size = [], 0
        if rows:
            yield formats.from_rows(rows)
        if self.is_verbose:
            print(f"done {path}")

    def _members(self, stream: Any, path: str) -> Iterator[dict[str, Any]]:
        try:
            with tarfile.open(fileobj=stream, mode="r|*", tarinfo=_CheckedHeader) as archive:
                while (member := archive.next()) is not None:
                    vars(archive)["members"].clear()  # tarfile would keep the headers of all members.
                    name = member.name
                    for renaming in self.renamings:
                        name = renaming(name) if callable(renaming) else name.replace(*renaming)
                    if member.islnk() and _is_chosen(name, self.fileselect):
                        raise ValueError(f"{member.name} is a hard link: create the shard with tar --hard-dereference")
                    if member.isreg() and _is_chosen(name, self.fileselect):
                        content: Any = archive.extractfile(member)
                        yield {"fname": name, "data": content.read(), "__url__": path}
        except tarfile.TarError as error:
            raise ValueError(f"it is not a complete tar file: {error}") from None

    def _row_unless_bad(self, sample: Row, path: str) -> list[Row]:
        """Returns the row of a sample. If the task skips bad rows, a sample that cannot be decoded gives none."""
        try:
            return [self._row(sample)]
        except (_PickleRefusedError, ImportError):  # The settings or the environment are at fault, and not the row.
            raise
        except Exception as error:
            if (skipper := bad_rows.reading.get()) is None:
                raise
            key = sample["__key__"]
            skipper.skip(
                _NAME, skipper.failure(error), formats.from_rows([{"path": path, "key": key}]), f"{path}:{key}"
            )
            return []

    def _row(self, sample: Row) -> Row:
        row = {
            name: value
            for name, value in sample.items()
            if name in ("__key__", "__url__")
            or (_is_chosen(name, self.suffixes) and (self.wanted is None or name in self.wanted))
        }
        row["__url__"] = row.pop("__url__")  # This makes it the last column.
        for decoder in self.decoders:
            row = decoder(row) if callable(decoder) else self._decoded(row, as_pillow=decoder == "PIL")
        return _expanded(row) if self.expands_json else row

    def _decoded(self, row: Row, as_pillow: bool) -> Row:
        decoded = dict(row)
        for name, value in row.items():
            if isinstance(value, bytes):
                try:
                    decoded[name] = self._value(name.rpartition(".")[2], value, as_pillow)
                except (ValueError, OSError, EOFError) as error:
                    kind = _PickleRefusedError if isinstance(error, _PickleRefusedError) else ValueError
                    raise kind(f"member {row.get('__key__')}.{name}: {error}") from None
        return decoded

    def _value(self, extension: str, content: bytes, as_pillow: bool) -> object:
        if extension in _PLAIN:
            from webdataset.autodecode import decoders

            return decoders[extension](content)
        if extension in _IMAGES:
            from PIL import Image

            image = Image.open(io.BytesIO(content))
            return image.copy() if as_pillow else np.asarray(image)
        if extension not in _PICKLES:
            return content
        if not self.allows_pickles:
            raise _PickleRefusedError(
                f"a pickle can run arbitrary code. Pass your own decoder, or set {ALLOWS_PICKLES}=1"
            )
        if extension in ("pickle", "pkl"):
            return pickle.loads(content)
        import torch

        return torch.load(io.BytesIO(content), weights_only=False)


class _CheckedHeader(tarfile.TarInfo):
    """Raises an error for a damaged or missing header, which tarfile would take for the end of the archive."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> Self:  # type: ignore[override,unused-ignore]
        try:
            return super().fromtarfile(archive)
        except tarfile.HeaderError as error:
            if type(error).__name__ == "EOFHeaderError":  # Zeros mark the real end. The class is private.
                raise
            raise tarfile.ReadError(str(error)) from None


def _is_chosen(name: str, choice: Choice) -> bool:
    """Reports whether a function accepts a name, or whether a pattern matches it with or without a leading dot."""
    if choice is None or callable(choice):
        return choice is None or bool(choice(name))
    return any(each in (name, f".{name}") or _matches(name, each) for each in choice)


def _matches(name: str, pattern: str) -> bool:
    return fnmatch.fnmatchcase(name, pattern) or fnmatch.fnmatchcase(f".{name}", pattern)


def _samples(members: Iterable[dict[str, Any]]) -> Iterator[Row]:
    from webdataset.tariterators import group_by_keys

    seen: set[str] = set()
    for sample in group_by_keys(members, lcase=False):
        if (key := sample["__key__"]) in seen:
            raise ValueError(f"the members of {key!r} are not adjacent: create the shard with tar --sort=name")
        seen.add(key)
        yield sample


def _expanded(row: Row) -> Row:
    """Returns a row with a column for each key of its member "json"."""
    fields = row.get("json", {})
    fields = json.loads(fields) if isinstance(fields, bytes | str) else fields
    if not isinstance(fields, dict):
        raise ValueError(f"expand_json needs an object, but {row.get('__key__')}.json has {type(fields).__name__}")
    if repeated := sorted(fields.keys() & row.keys()):
        raise ValueError(f"expand_json would replace the column {repeated[0]!r} of {row.get('__key__')!r}")
    return row | fields


class WebDatasetSource(FileSource):
    """Shards, of which only the members that the plan uses are decoded."""

    def __init__(self, files: Files, reader: ShardReader) -> None:
        super().__init__(_NAME, files, reader, growth=4)
        self._reader = reader

    def narrowed(self, names: Sequence[str]) -> Source:
        # A custom decoder or the expansion of JSON may use any member.
        if self._reader.expands_json or any(map(callable, self._reader.decoders)):
            return self
        source = copy.copy(self)
        source._decode = source._reader = replace(self._reader, wanted=frozenset(names))
        return source
