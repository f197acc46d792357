"""Datasets that are read from Iceberg, Delta Lake, Lance and WebDataset, each with the format's own library."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Unpack

from mobula._library_api.ray_options import ray_keywords
from mobula.data._arguments import check_count, column_names
from mobula.data._dataset import Dataset
from mobula.data._io.files import FileOptions, Files, FileShuffleConfig, ReadOptions
from mobula.data._io.paths import Path, Paths
from mobula.data._io.table_formats import delta_versions, lance_versions
from mobula.data._io.table_formats.delta_files import DeltaFolder
from mobula.data._io.table_formats.delta_reading import DeltaScanSource, DeltaSource, PartitionFilters, needs_scan
from mobula.data._io.table_formats.iceberg_reading import IcebergSource, load_table
from mobula.data._io.table_formats.lance_reading import LanceSource
from mobula.data._io.table_formats.libraries import location, require
from mobula.data._io.table_formats.source import TableSource
from mobula.data._io.webdataset import ALLOWS_PICKLES, Choice, Decoding, Renaming, ShardReader, WebDatasetSource
from mobula.data._reading import _read, _read_files

if TYPE_CHECKING:
    from pyarrow.fs import FileSystem
    from pyiceberg.expressions import BooleanExpression


@ray_keywords(refused={"catalog": None})
def read_iceberg(
    *,
    table_identifier: str,
    row_filter: str | BooleanExpression | None = None,
    selected_fields: Sequence[str] = ("*",),
    snapshot_id: int | None = None,
    scan_kwargs: Mapping[str, object] | None = None,
    catalog_kwargs: Mapping[str, object] | None = None,
    **options: Unpack[ReadOptions],
) -> Dataset:
    """Reads an Iceberg table. It needs the extra ``iceberg``.

    [The guide](../libraries/data-tables.md#iceberg) has an example.

    Args:
        table_identifier: the namespace and the name of the table, such as "shop.sales".
        row_filter: a condition of PyIceberg, or its text, that selects rows. The default is all rows.
        selected_fields: the columns to read. The default is all columns.
        snapshot_id: the snapshot to read. The default is the current snapshot.
        scan_kwargs: further arguments of PyIceberg's ``Table.scan``.
        catalog_kwargs: the arguments of PyIceberg's ``load_catalog``, such as ``{"name": "lake"}``.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.
    """
    require("read_iceberg", "pyiceberg", "iceberg")
    given = {"row_filter": row_filter, "snapshot_id": snapshot_id}
    arguments: dict[str, Any] = {name: value for name, value in given.items() if value is not None}
    if (fields := tuple(column_names("selected_fields", selected_fields))) != ("*",):
        arguments["selected_fields"] = fields
    scan = load_table(table_identifier, catalog_kwargs).scan(**arguments, **(scan_kwargs or {}))
    check_count("limit", scan.limit, 0)
    return _read(IcebergSource(scan), options)


# The hints tune Arrow's scanner.
@ray_keywords(hints="batch_size batch_readahead fragment_readahead use_threads", refused={"catalog": None})
def read_delta(
    path: Path,
    version: int | None = None,
    *,
    storage_options: Mapping[str, str] | None = None,
    filesystem: FileSystem | None = None,
    columns: Sequence[str] | None = None,
    partition_filters: PartitionFilters | None = None,
    shuffle: Literal["files"] | FileShuffleConfig | None = None,
    include_paths: bool = False,
    **options: Unpack[ReadOptions],
) -> Dataset:
    """Reads a Delta Lake table. It needs the extra ``delta``.

    [The guide](../libraries/data-tables.md#delta-lake) has an example.

    Args:
        path: the table's folder or URI.
        version: the version to read. The default is the latest version.
        storage_options: the settings with which the package deltalake opens the table, such as credentials.
        filesystem: if it is given, the tasks open the data files through it instead.
        columns: the columns to read. The default is all columns.
        partition_filters: a list of conditions such as ``[("day", ">=", 3)]``, which must all be true. Of several such
            lists, one must be true.
        shuffle: "files" or a `FileShuffleConfig` reads the files in random order. By default they are read in the order
            in which they were written.
        include_paths: True adds the column "path", with the file of each row. The default is False.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.
    """
    require("read_delta", "deltalake", "delta")
    check_count("version", version, 0)
    if shuffle not in (None, "files") and not isinstance(shuffle, FileShuffleConfig):
        raise ValueError(f'shuffle must be "files", a FileShuffleConfig or None, not {shuffle!r}')
    names = None if columns is None else column_names("columns", columns)
    folder = DeltaFolder.of(location(path), storage_options, filesystem)
    table = folder.table(version)
    source: TableSource
    if not needs_scan(table):
        order = FileShuffleConfig() if isinstance(shuffle, str) else shuffle
        source = DeltaSource(folder, table, names, partition_filters, include_paths, order)
    elif filesystem is not None or partition_filters is not None or shuffle or include_paths:
        raise ValueError(
            "a table with features such as deletion vectors or mapped columns is not read file by file, "
            "so it cannot be read with filesystem, partition_filters, shuffle or include_paths"
        )
    else:
        source = DeltaScanSource(folder, table, names)
    source.reads = [delta_versions.read_of(folder, table, is_chosen=version is not None)]
    return _read(source, options)


def read_lance(
    uri: Paths,
    *,
    version: int | str | None = None,
    columns: Sequence[str] | None = None,
    filter: str | None = None,
    storage_options: Mapping[str, str] | None = None,
    scanner_options: Mapping[str, object] | None = None,
    **options: Unpack[ReadOptions],
) -> Dataset:
    """Reads one or more Lance datasets. It needs the extra ``lance``.

    [The guide](../libraries/data-tables.md#lance) has an example.

    Args:
        uri: the folder or the URI of a dataset, or a list of those.
        version: the number or the tag of a version. The default is the latest version.
        columns: the columns to read. The default is all columns.
        filter: a condition in Lance's SQL, such as ``"width > 100"``. The default is all rows.
        storage_options: the settings with which Lance opens the storage, such as credentials.
        scanner_options: further arguments of Lance's ``LanceDataset.scanner``. The default of "blob_handling" is
            "all_binary", so a blob column has its bytes.
        **options: the number of blocks, and the resources of the tasks. See `ReadOptions`.
    """
    require("read_lance", "lance", "lance")
    import lance

    uris = [location(each) for each in ([uri] if isinstance(uri, str | os.PathLike) else uri)]
    if not uris:
        raise ValueError("read_lance needs at least one URI")
    scanner = dict(scanner_options or {})
    for name, value in ("columns", None if columns is None else column_names("columns", columns)), ("filter", filter):
        if value is not None and scanner.setdefault(name, value) is not value:
            raise ValueError(f"{name} is given both as an argument and in scanner_options")
    storage = None if storage_options is None else dict(storage_options)
    datasets = [lance.dataset(each, version, storage_options=storage) for each in uris]
    source = LanceSource(datasets, scanner)
    source.reads = [
        lance_versions.read_of(dataset, each, storage, is_chosen=version is not None)
        for dataset, each in zip(datasets, uris, strict=True)
    ]
    return _read(source, options)


def read_webdataset(
    paths: Paths,
    *,
    decoder: Decoding | list[Decoding] | None = True,
    fileselect: Choice = None,
    filerename: Renaming | list[Renaming] | None = None,
    suffixes: Choice = None,
    verbose_open: bool = False,
    expand_json: bool = False,
    **options: Unpack[FileOptions],
) -> Dataset:
    """Reads tar files in which members such as ``a.jpg`` and ``a.cls`` are the columns "jpg" and "cls" of one row.

    The column ``__key__`` has the base name, and ``__url__`` has the path of the tar file. This function needs the
    extra ``webdataset``. [The guide](../libraries/data-tables.md#webdataset) has an example.

    Args:
        paths: a file, a folder, a local pattern, a URI, or a list of those.
        decoder: True, the default, decodes texts, classes, JSON, arrays and images by their extensions. "PIL" gives
            images as those of Pillow. None and False keep the bytes. A function takes a row and returns a row. A list
            applies several decoders.
        fileselect: patterns or a function that choose members by their names, after ``filerename``. The default is all
            members.
        filerename: a function, or a pair of an old and a new text, that changes the names. A list applies several.
        suffixes: patterns or a function that choose the columns. The default is all columns.
        verbose_open: True prints the name of each tar file. The default is False.
        expand_json: True adds a column for each key of the object in the column "json". The default is False.
        **options: the options of all readers of files, such as ``include_paths``. See `FileOptions`.
    """
    require("read_webdataset", "webdataset", "webdataset")
    decoders = [each for each in _listed(decoder) if each is not False]
    if wrong := [each for each in decoders if not callable(each) and each not in (True, "PIL")]:
        raise ValueError(f'a decoder must be True, False, "PIL" or a function, not {wrong[0]!r}')
    renamings = _listed(filerename)
    if not all(callable(each) or (isinstance(each, tuple) and len(each) == 2) for each in renamings):
        raise TypeError(f"filerename must be a function, a pair of texts, or a list of those, not {filerename!r}")
    allows_pickles = os.environ.get(ALLOWS_PICKLES, "").lower() in ("1", "true")
    members, kept = _checked("fileselect", fileselect), _checked("suffixes", suffixes)
    reader = ShardReader(decoders, members, renamings, kept, verbose_open, expand_json, allows_pickles)
    files = Files(paths, options)
    return _read_files(WebDatasetSource(files, reader), files, options)


def _listed(value: object) -> list[Any]:
    return [] if value is None else value if isinstance(value, list) else [value]


def _checked(name: str, choice: Choice) -> Choice:
    return choice if choice is None or callable(choice) else column_names(name, choice)
