"""Writes a checkpoint whose name may already be in use.

If the process is killed meanwhile, either the old checkpoint or the new one remains.

A local checkpoint is gathered in a hidden directory, which is then renamed. Remote storage cannot rename a directory. A
remote checkpoint is therefore gathered under its final name if that name is free. Otherwise it is gathered in a hidden
directory, marked as complete, and copied over the old checkpoint. ``recover`` finishes a replacement that was
interrupted.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterator
from typing import TypeAlias

from mobula.air._location import Location

_GATHERING = ".gathering-"
_REPLACED = ".replaced-"
_COMPLETE = ".complete-"

Gather: TypeAlias = Callable[[Location], None]
"""Copies the files of a checkpoint into a directory."""


@contextlib.contextmanager
def gathering(directory: Location) -> Iterator[Location]:
    """Gives a hidden subdirectory of a directory, and deletes it afterwards."""
    place = directory / f"{_GATHERING}{os.urandom(6).hex()}"
    place.make()
    try:
        yield place
    finally:
        place.delete()


def replace(target: Location, gather: Gather) -> None:
    """Stores a checkpoint at ``target``.

    An earlier checkpoint with that name is replaced as a whole. None of its files is modified in place or kept.
    """
    (_replace_remotely if target.remote else _replace_locally)(target, gather)


def recover(directory: Location) -> None:
    """Finishes or undoes the replacements that a killed process has left in a directory.

    Nothing else may be writing checkpoints there.
    """
    try:
        names = directory.entries()
    except FileNotFoundError:
        return
    for name in names:
        if name.startswith(_COMPLETE) and _GATHERING + name.removeprefix(_COMPLETE) in names:
            _finish_replacing(directory / name.removeprefix(_COMPLETE))
        elif name.startswith(_REPLACED) and name.removeprefix(_REPLACED) not in names and not directory.remote:
            os.rename((directory / name).path, (directory / name.removeprefix(_REPLACED)).path)
    for name in names:
        if name.startswith((_GATHERING, _REPLACED, _COMPLETE)):
            (directory / name).delete()


def _replace_locally(target: Location, gather: Gather) -> None:
    aside = target.parent / (_REPLACED + target.name)
    with gathering(target.parent) as place:
        gather(place)
        if target.is_dir():
            os.rename(target.path, aside.path)
        os.rename(place.path, target.path)
    aside.delete()


def _replace_remotely(target: Location, gather: Gather) -> None:
    hidden = target.parent / (_GATHERING + target.name)
    mark = target.parent / (_COMPLETE + target.name)
    if hidden.is_dir():  # An earlier replacement has failed, and the program has continued without `recover`.
        if mark.is_file():
            _finish_replacing(target)
        else:
            hidden.delete()
    taken = target.is_dir()
    place = hidden if taken else target
    try:
        gather(place)
    except BaseException:
        with contextlib.suppress(OSError):
            place.delete()
        raise
    if taken:
        mark.write(b"")
        _finish_replacing(target)


def _finish_replacing(target: Location) -> None:
    place = target.parent / (_GATHERING + target.name)
    target.delete()
    place.copy_to(target)
    (target.parent / (_COMPLETE + target.name)).delete()
    place.delete()
