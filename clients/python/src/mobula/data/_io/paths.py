"""Finds the files that a program's paths refer to, and the partition values in their folder names."""

from __future__ import annotations

import enum
import glob
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeAlias
from urllib.parse import unquote

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula._library_api.runtime import first_unshared, gateway
from mobula._library_api.storage import TRANSIENT_ERRORS, Resolver, Store, Uri, at_once, redact
from mobula.data._io import copied
from mobula.data._lazy import fs

if TYPE_CHECKING:
    from pyarrow.fs import FileInfo, FileSystem

Path: TypeAlias = str | os.PathLike[str]
Paths: TypeAlias = Path | Sequence[Path]

NULL_FOLDER = "__HIVE_DEFAULT_PARTITION__"
COMPRESSIONS = {"gzip": ".gz", "bz2": ".bz2", "zstd": ".zst", "lz4": ".lz4", "brotli": ".br"}
_SHARE = (
    "A remote driver lists the files, and the nodes read them: use a URI, "
    "or a folder that this machine and all nodes mount at the same path"
)


class File(NamedTuple):
    """A file to read. ``path`` is its path for the process that has listed it."""

    store: Store
    path: str
    size: int
    identity: copied.Identity | None = None

    def path_here(self) -> str:
        """Returns the path by which this process opens the file."""
        return self.path if self.identity is None else copied.locate(self.path, self.identity)

    def __reduce__(self) -> tuple[object, ...]:
        # A program may list its files before it has a session, and may change them between runs.
        identity = self.identity or (copied.identify(self.path) if self.store.is_local else None)
        return File, (self.store, self.path, self.size, identity)


class Places:
    """Finds the stores of paths and URIs.

    ``filesystem`` is the one that the program has given, from Arrow or fsspec.
    """

    def __init__(self, filesystem: FileSystem | None, retried: Sequence[str] = TRANSIENT_ERRORS) -> None:
        self._is_given = filesystem is not None
        self._retried = tuple(retried)
        self._resolver = Resolver()
        if filesystem is not None and not isinstance(filesystem, fs.FileSystem):
            filesystem = fs.PyFileSystem(fs.FSSpecHandler(filesystem))
        self._filesystem = fs.LocalFileSystem() if filesystem is None else filesystem

    def resolve(self, path: Path) -> tuple[Store, str]:
        """Returns the store of a path or a URI, and the path there, which does not depend on the working directory."""
        if not isinstance(path, str | os.PathLike) or not os.fspath(path):
            raise ValueError(f"{path!r} is no path")
        system = self._filesystem
        text = os.fspath(path).removeprefix("local://")
        if self._is_given or "://" not in text:
            if "://" in text and Uri.parse(text).has_settings:
                raise ValueError(
                    "with a file system, give the path within it, and not a URI with a password or options: "
                    f"{redact(text)}"
                )
            text = text.split("://", 1)[-1]
        elif text.startswith(("http://", "https://", "example://")):
            raise ValueError(f"{redact(text)} is not in a supported file system: download it, and give its path")
        else:
            system, text = self._resolver.resolve(text)
        store = Store(system, self._retried)
        return store, os.path.abspath(os.path.expanduser(text)) if store.is_local else text.rstrip("/")

    def resolve_target(self, path: Path) -> tuple[Store, str]:
        """Like `resolve`, but for the folder of a write.

        The names of partition folders contain percent escapes. A URI that copies such a name is unescaped, and so
        refers to a different folder. Raises ValueError if the folder with the literal name exists.
        """
        store, folder = self.resolve(path)
        if isinstance(path, str) and "%" in path and not self._is_given and not path.startswith("local://"):
            _, literal = self.resolve(_with_literal_key(path))
            if literal != folder and store.info(literal).type.name == "Directory":
                raise ValueError(
                    f"{redact(path)} means the folder {folder}, but there is a folder {literal}: to write there, "
                    "replace each '%' by %25"
                )
        return store, folder


def _with_literal_key(text: str) -> str:
    """Returns the URI with each percent sign in its key escaped, so that the key is read literally."""
    if "://" not in text:
        return text
    uri = Uri.parse(text)
    start = len(f"{uri.scheme}://{uri.authority}")
    end = len(text) - len(uri.options)
    return text[:start] + text[start:end].replace("%", "%25") + text[end:]


def files_below(store: Store, folder: str) -> list[File]:
    """Returns all files in a folder and its folders, sorted."""
    return [File(store, info.path, info.size) for info in store.listing(folder, recursive=True) if info.is_file]


def infos_of(paths: Sequence[tuple[Store, str]]) -> list[FileInfo]:
    """Returns the type, size and time of each path. The paths of one store are looked up together."""
    groups: dict[int, tuple[Store, list[str]]] = {}
    for store, path in paths:
        groups.setdefault(id(store.filesystem), (store, []))[1].append(path)
    found = {key: iter(store.infos(own)) for key, (store, own) in groups.items()}
    return [next(found[id(store.filesystem)]) for store, _ in paths]


def has_extension(path: str, extensions: Sequence[str]) -> bool:
    """Reports whether a name ends in one of the extensions, ignoring case. A compression suffix may follow it."""
    return path.lower().endswith(
        tuple(f".{each.lower().lstrip('.')}{packed}" for each in extensions for packed in ("", *COMPRESSIONS.values()))
    )


def find(
    paths: Sequence[tuple[Store, str]],
    extensions: Sequence[str] | None,
    ignore_missing: bool,
    others: list[File] | None = None,
) -> list[File]:
    """Returns the files that are named, that match a pattern, or that are in a named folder.

    From a folder, it returns only files that have one of the extensions and are not hidden. Files with other extensions
    are added to ``others``.
    """
    others = [] if others is None else others
    infos = infos_of(paths)
    doubtful = [at for at, info in enumerate(infos) if info.type.name != "NotFound" and not info.size]
    listed = at_once(lambda at: _files_if_folder(*paths[at], infos[at]), doubtful)
    listings = dict(zip(doubtful, listed, strict=True))
    files = []
    for at, ((store, path), info) in enumerate(zip(paths, infos, strict=True)):
        below = listings.get(at)
        if below is None and info.is_file:
            files.append(File(store, path, info.size))
        elif below is not None:
            for file in below:
                if not any(map(is_hidden, file.path[len(path) :].split("/"))):
                    (files if extensions is None or has_extension(file.path, extensions) else others).append(file)
        elif store.is_local and (matches := sorted(filter(os.path.exists, glob.glob(path, recursive=True)))):
            matched = find([(store, os.path.abspath(match)) for match in matches], extensions, ignore_missing, others)
            files += {file.path: file for file in matched}.values()
        elif not ignore_missing:
            where = f" on this machine. {_SHARE}" if store.is_local and gateway() else ""
            raise FileNotFoundError(f"there is no file or folder {path}{where}")
    return files


def _files_if_folder(store: Store, path: str, info: FileInfo) -> list[File] | None:
    """Returns the files below a folder, without the empty objects that only mark its folders."""
    if not store.is_folder(info):
        return None
    files = files_below(store, path)
    folders = {path}
    for file in () if store.is_local else files:
        folder = file.path
        while (folder := folder.rpartition("/")[0]) and folder not in folders:
            folders.add(folder)
    return [file for file in files if file.size or file.path not in folders]


def check_shared(files: Sequence[File]) -> None:
    """Raises FileNotFoundError if a remote driver has found a local file that its node does not have."""
    if not gateway():
        return
    if path := first_unshared([file.path for file in files if file.store.is_local and not copied.is_sent(file.path)]):
        raise FileNotFoundError(f"the cluster at {gateway()} does not have this machine's file {path}. {_SHARE}")


def is_hidden(name: str) -> bool:
    """Reports whether a file is one that tools leave beside data, such as .DS_Store, _SUCCESS or __MACOSX."""
    return name.startswith(".") or (name.startswith("_") and "=" not in name)


def _base_within(base: str, path: str) -> str:
    """Returns the path of a URI. If the program has given a file system, the URI was taken literally."""
    literal = base.split("://", 1)[1]
    return literal if path.startswith(literal.rstrip("/") + "/") else Uri.parse(base).path


class PartitionStyle(enum.StrEnum):
    """The styles of a `Partitioning`."""

    HIVE = "hive"
    DIRECTORY = "dir"


@refuse_attributes("filesystem normalized_base_dir null_fallback resolved_filesystem to_pyarrow")
@ray_keywords(refused={"filesystem": None, "null_fallback": NULL_FOLDER})
@dataclass(frozen=True, slots=True)
class Partitioning:
    """How the folders below ``base_dir`` encode columns.

    A folder is named like ``year=2024/`` ("hive"), or like ``2024/`` with ``field_names`` ("dir").

    The values are text, unless ``field_types`` names int, float or bool.
    """

    style: PartitionStyle | Literal["hive", "dir"] = "hive"
    base_dir: Path | None = None
    field_names: Sequence[str | None] | None = None
    field_types: Mapping[str, type] | None = None

    def __post_init__(self) -> None:
        if self.style not in ("hive", "dir") or (self.style == "dir" and not self.field_names):
            raise ValueError('a partitioning has the style "hive", or the style "dir" and field_names')

    def parse(self, path: str) -> dict[str, object]:
        """Returns the partition values in the path of a file."""
        if self.base_dir:
            base = os.fspath(self.base_dir)
            base = _base_within(base, path) if "://" in base else os.path.abspath(os.path.expanduser(base))
            path = path.removeprefix(base.rstrip("/") + "/")
        folders = path.split("/")[:-1]
        names = self.field_names or ()
        if self.style == "hive":
            texts = {
                unquote(name): unquote(text)
                for name, text in (folder.split("=") for folder in folders if folder.count("=") == 1)
            }
            if names and texts and not texts.keys() >= set(filter(None, names)):
                raise ValueError(f"{path} has folders for {list(texts)}, but the field_names are {list(names)}")
        elif len(folders) < len(names) or (self.base_dir and len(folders) > len(names)):
            raise ValueError(f"{path} is not in one folder for each of {list(names)}")
        else:
            texts = {name: text for name, text in zip(names, folders[-len(names) :], strict=True) if name}
        return {name: self._typed(name, text) for name, text in texts.items()}

    def _typed(self, name: str, text: str) -> object:
        kind = (self.field_types or {}).get(name, str)
        return None if text == NULL_FOLDER else text.lower() == "true" if kind is bool else kind(text)


@refuse_attributes("parser")
@ray_keywords(refused={"path_partition_parser": None})
@dataclass(frozen=True, slots=True)
class PathPartitionFilter:
    """Selects files by the partition values in their paths."""

    partitioning: Partitioning
    filter_fn: Callable[[dict[str, object]], bool]

    @staticmethod
    @ray_keywords(refused={"filesystem": None, "null_fallback": NULL_FOLDER})
    def of(
        filter_fn: Callable[[dict[str, object]], bool],
        style: PartitionStyle | Literal["hive", "dir"] = "hive",
        base_dir: Path | None = None,
        field_names: Sequence[str] | None = None,
        field_types: Mapping[str, type] | None = None,
    ) -> PathPartitionFilter:
        """Returns the filter for a function and the fields of a `Partitioning`."""
        return PathPartitionFilter(Partitioning(style, base_dir, field_names, field_types), filter_fn)

    def apply(self, path: str) -> bool:
        """Reports whether a file is selected."""
        return self.filter_fn(self.partitioning.parse(path))

    def __call__(self, paths: list[str]) -> list[str]:
        return [path for path in paths if self.apply(path)]
