"""Writes archives and checksums whose bytes depend only on their input."""

from __future__ import annotations

import gzip
import hashlib
import tarfile
from collections.abc import Iterable
from pathlib import Path


def write_archive(archive: Path, files: Iterable[Path], time: int) -> None:
    """Writes NAME.tar.gz, which has the files in a folder NAME. All files get that time, and root as their owner."""
    folder = archive.name.removesuffix(".tar.gz")
    with gzip.GzipFile(archive, "wb", mtime=time) as compressed, tarfile.open(fileobj=compressed, mode="w") as tar:
        for file in sorted(files, key=lambda file: file.name):
            entry = tarfile.TarInfo(f"{folder}/{file.name}")
            status = file.stat()
            entry.size = status.st_size
            entry.mtime = time
            entry.mode = 0o755 if status.st_mode & 0o100 else 0o644
            with file.open("rb") as content:
                tar.addfile(entry, content)


def write_checksums(directory: Path) -> None:
    """Writes SHA256SUMS for the files in a directory, in the format of sha256sum."""
    lines = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in sorted(directory.iterdir())]
    (directory / "SHA256SUMS").write_text("".join(lines), encoding="utf-8")
