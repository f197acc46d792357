"""Snapshots of directories, modules and archives: what a program sends to its workers, by the hash of its content.

The option ``excludes``, and the files .gitignore and .rayignore in a directory and below it, say what is left out.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import os
import shutil
import stat
import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from mobula._runtime_env.ignore import IgnoreList, Rules

if TYPE_CHECKING:
    import tarfile

BYTES_MAX = 512 << 20  # limits.md: workingDirectory
"""What a snapshot may have, in bytes; MOBULA_RUNTIME_ENV_MAX_BYTES overrides it."""

_REMOVED = ".removed-"
"""The prefix of an entry of a store that is being deleted."""

ARCHIVES = (".zip", ".tar.gz", ".tgz", ".tar.xz")
"""Endings of archives that can be unpacked."""

_CHUNK = 1 << 20
_IGNORE_FILES = (".gitignore", ".rayignore")


class TooLarge(Exception):
    """What was to be sent to the workers is larger than allowed."""


class Entry(NamedTuple):
    """A file or directory of a snapshot.

    It has its relative path with slashes, its location and its size. The size of a directory is -1.
    """

    name: str
    path: str
    size: int


def walk(root: str, excludes: Iterable[str] = (), *, gitignore: bool = True) -> list[Entry]:
    """Returns what of a directory is sent, in the order of names.

    Links are followed; sockets, pipes and devices are left out.
    """
    ignore_files = _IGNORE_FILES if gitignore else _IGNORE_FILES[1:]
    rules = Rules({"excludes": (IgnoreList(excludes),)})
    entries = list(_below(root, "", rules, (os.path.realpath(root),), ignore_files))
    entries.sort(key=lambda e: e.name)
    return entries


def _below(
    directory: str,
    prefix: str,
    rules: Rules,
    above: tuple[str, ...],
    ignore_files: tuple[str, ...],
) -> Iterator[Entry]:
    for name in ignore_files:
        path = os.path.join(directory, name)
        if os.path.isfile(path):
            with open(path, encoding="utf-8-sig", errors="replace") as f:
                rules = rules.with_file(name, IgnoreList(f, prefix))
    with os.scandir(directory) as found:
        children = list(found)
    for child in children:
        name = prefix + child.name
        try:
            info = child.stat()
        except OSError:  # a link to nothing
            continue
        inside = rules.enter(name, stat.S_ISDIR(info.st_mode))
        if inside is None:
            continue
        if stat.S_ISREG(info.st_mode):
            yield Entry(name, child.path, info.st_size)
        elif stat.S_ISDIR(info.st_mode):
            real = os.path.realpath(child.path)
            if real in above:
                continue  # a link to a directory in which it is
            yield Entry(name, child.path, -1)
            yield from _below(child.path, name + "/", inside, (*above, real), ignore_files)


def _limit() -> int:
    return int(os.environ.get("MOBULA_RUNTIME_ENV_MAX_BYTES") or BYTES_MAX)


def _check_size(what: str, entries: list[Entry]) -> None:
    total = sum(max(e.size, 0) for e in entries)
    if total <= _limit():
        return
    largest = sorted(entries, key=lambda e: -e.size)[:5]
    listed = ", ".join(f"{e.name} ({mib(e.size)})" for e in largest)
    raise TooLarge(
        f"Package size ({mib(total)}) of {what} exceeds the maximum size of {mib(_limit())}. "
        f"Its largest files are {listed}. "
        "To leave files out, name them in .gitignore or .rayignore, or in 'excludes' of the runtime_env."
    )


def mib(size: int) -> str:
    """Writes a number of bytes for people."""
    return f"{size / (1 << 20):.2f}MiB"


def _copy(entries: list[Entry], target: str, digest: hashlib._Hash) -> None:
    """Copies files below target and takes them into the digest; without a target only the latter."""
    for e in entries:
        to = os.path.join(target, *e.name.split("/")) if target else ""
        if e.size < 0:
            digest.update(b"D" + e.name.encode(errors="surrogateescape") + b"\0")
            if to:
                os.makedirs(to, exist_ok=True)
            continue
        with contextlib.ExitStack() as stack:
            source = stack.enter_context(open(e.path, "rb"))
            info = os.fstat(source.fileno())
            executable = info.st_mode & 0o100
            digest.update(b"X" if executable else b"F")
            digest.update(e.name.encode(errors="surrogateescape") + b"\0" + info.st_size.to_bytes(8, "big"))
            out = None
            if to:
                os.makedirs(os.path.dirname(to), exist_ok=True)
                out = stack.enter_context(open(to, "wb"))
                os.fchmod(out.fileno(), 0o700 if executable else 0o600)
            while chunk := source.read(_CHUNK):
                digest.update(chunk)
                if out is not None:
                    out.write(chunk)


def take(
    source: str, store: str, excludes: Iterable[str] = (), *, keep_name: bool = False, always: Iterable[str] = ()
) -> str:
    """Takes a snapshot of a directory, a file or an archive and returns its directory in the store.

    That directory is named after the content.

    Args:
        source: a directory, an archive, which is unpacked, or another file.
        store: the directory of snapshots; it is made for its owner only.
        excludes: patterns of what is left out of a directory.
        keep_name: whether a directory lies in its snapshot, as a package does in what is on the import path, or is the
            snapshot.
        always: the names of files in the directory that no pattern leaves out.

    Raises:
        TooLarge: it has more than BYTES_MAX bytes.
        OSError: it cannot be read.
    """
    source = os.path.abspath(source)
    name = os.path.basename(source)
    if os.path.isdir(source):
        entries = walk(source, excludes)
        for kept in sorted(set(always) - {e.name for e in entries}):
            entries.append(Entry(kept, path := os.path.join(source, kept), os.path.getsize(path)))
        if keep_name:
            entries = [Entry(f"{name}/{e.name}", e.path, e.size) for e in entries]
    else:
        entries = [Entry(name, source, os.path.getsize(source))]
    _check_size(source, entries)
    unpacks = not os.path.isdir(source) and source.endswith(ARCHIVES)
    digest = hashlib.sha256(b"archive" if unpacks else b"")
    _copy(entries, "", digest)
    target = os.path.join(store, digest.hexdigest()[:32])
    if os.path.isdir(target):
        os.utime(target)
        return target
    os.makedirs(store, mode=0o700, exist_ok=True)
    digest = hashlib.sha256(b"archive" if unpacks else b"")
    return into(store, lambda work: _fill(entries, work, digest, unpack_from=source if unpacks else ""), digest)


def _fill(entries: list[Entry], work: str, digest: hashlib._Hash, *, unpack_from: str) -> None:
    if unpack_from:
        _copy(entries, "", digest)
        unpack(unpack_from, work)
    else:
        _copy(entries, work, digest)


def into(store: str, fill: Callable[[str], None], digest: hashlib._Hash) -> str:
    """Fills a new directory of a store and gives it the name that the digest then has.

    Whoever else makes the same meanwhile is no harm.
    """
    work = tempfile.mkdtemp(prefix=".new-", dir=store)
    try:
        fill(work)
        target = os.path.join(store, digest.hexdigest()[:32])
        try:
            os.rename(work, target)
        except OSError:
            if not os.path.isdir(target):
                raise
            shutil.rmtree(work, ignore_errors=True)
    except BaseException:
        shutil.rmtree(work, ignore_errors=True)
        raise
    return target


def unpack(archive: str, target: str, *, strip: bool = False) -> None:
    """Unpacks an archive, nothing of it outside of target.

    With ``strip`` the one directory that it may consist of is left away.

    Raises ValueError for what is no archive of a known kind, TooLarge for one that unpacks to more than BYTES_MAX
    bytes.
    """
    if archive.endswith((".zip", ".whl")):
        import zipfile

        try:
            with zipfile.ZipFile(archive) as z:
                _check_size(archive, [Entry(i.filename, "", i.file_size) for i in z.infolist()])
                for member in z.infolist():
                    path = z.extract(member, target)
                    if (mode := member.external_attr >> 16) & 0o100 and os.path.isfile(path):
                        os.chmod(path, mode & 0o777 | 0o600)
        except zipfile.BadZipFile as e:
            raise ValueError(f"{archive}: {e}") from e
    elif archive.endswith(ARCHIVES):
        import tarfile

        try:
            with tarfile.open(archive) as t:
                _check_size(archive, [Entry(m.name, "", m.size) for m in t.getmembers()])
                if hasattr(tarfile, "data_filter"):
                    t.extractall(target, filter="data")
                else:
                    _extract_without_filter(t, target)
        except tarfile.TarError as e:
            raise ValueError(f"{archive}: {e}") from e
    else:
        raise ValueError(f"{archive} is not an archive that can be unpacked: {', '.join(ARCHIVES)}")
    if strip:
        _strip(target)


def _extract_without_filter(archive: tarfile.TarFile, target: str) -> None:
    """Makes the checks of tarfile's filter "data", which Python has only from 3.11.4 on. Raises ValueError."""
    root = os.path.realpath(target)

    def is_inside(*parts: str) -> bool:
        return os.path.commonpath([root, os.path.realpath(os.path.join(root, *parts))]) == root

    links = []
    for member in archive.getmembers():
        member.name = member.name.lstrip("/")
        if not (member.isreg() or member.isdir() or member.issym() or member.islnk()):
            raise ValueError(f"{archive.name!s}: {member.name!r} is a special file")
        start = os.path.dirname(member.name) if member.issym() else ""
        if (
            ".." in member.name.split("/")
            or not is_inside(member.name)
            or os.path.isabs(member.linkname)
            or not is_inside(start, member.linkname)
        ):
            raise ValueError(f"{archive.name!s}: {member.name!r} leads outside the destination")
        archive.extract(member, root, set_attrs=False)
        if member.isreg():
            os.chmod(os.path.join(root, member.name), 0o755 if member.mode & 0o100 else 0o644)
        elif member.issym():
            links.append(member.name)
    # A later link may have changed where an earlier one leads.
    if outside := [name for name in links if not is_inside(name)]:
        raise ValueError(f"{archive.name!s}: {outside[0]!r} leads outside the destination")


def _strip(target: str) -> None:
    names = os.listdir(target)
    if len(names) != 1 or not os.path.isdir(os.path.join(target, names[0])):
        return
    inner = tempfile.mkdtemp(prefix=".strip-", dir=os.path.dirname(target))
    os.rename(os.path.join(target, names[0]), os.path.join(inner, "x"))
    os.rmdir(target)
    os.rename(os.path.join(inner, "x"), target)
    os.rmdir(inner)


def sweep(store: str, keep: int) -> None:
    """Removes the least recently used entries of a store, until it has at most so many bytes.

    The newest entry stays, and so does what a running process uses.
    """
    found = []
    with contextlib.suppress(OSError):
        for entry in os.scandir(store):
            if entry.name.startswith(_REMOVED):  # An earlier sweep was interrupted.
                shutil.rmtree(entry.path, ignore_errors=True)
            elif entry.is_dir(follow_symlinks=False) and not entry.name.startswith("."):
                found.append((entry.stat().st_mtime, entry.path))
    total = 0
    for i, (_, path) in enumerate(sorted(found, reverse=True)):
        total += _bytes_below(path)
        if i and total > keep:
            _remove(path)


def _bytes_below(path: str) -> int:
    total = 0
    for directory, _, files in os.walk(path):
        for name in files:
            with contextlib.suppress(OSError):
                total += os.lstat(os.path.join(directory, name)).st_size
    return total


def _remove(path: str) -> None:
    """Removes an entry unless it is in use. It is renamed first, because a part of it would be taken for the whole."""
    removed = os.path.join(os.path.dirname(path), _REMOVED + os.urandom(8).hex())
    with contextlib.suppress(OSError):
        with locked(path, wait=False):
            os.rename(path, removed)
        shutil.rmtree(removed, ignore_errors=True)


@contextlib.contextmanager
def locked(path: str, *, wait: bool = True) -> Iterator[None]:
    """Holds a directory of a store for one process alone.

    Raises BlockingIOError if others use it and the caller does not wait.
    """
    fd = os.open(path + ".lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
        yield
    finally:
        os.close(fd)


def use(path: str) -> None:
    """Keeps a directory of a store from being removed for as long as this process lives."""
    fd = os.open(path + ".lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    fcntl.flock(fd, fcntl.LOCK_SH)  # the descriptor stays open until the process ends
    with contextlib.suppress(OSError):
        os.utime(path)
