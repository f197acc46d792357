"""Translates a path in the driver's working_dir or py_modules into the path of the same file in this node's snapshot.

A file of a snapshot has the same *name* on all nodes: the snapshot's hash, followed by the path within the snapshot.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping, Sequence

from mobula._session.process import process

VARIABLE = "MOBULA_RUNTIME_COPIES"
"""The variable with `Copies.names`, as JSON."""

AWAY = "MOBULA_RUNTIME_AWAY"
"""The node sets this variable if the job comes from another node."""

_TEMPORARY = re.compile(r"/runtime/(\.scratch|\.submissions|[0-9a-f]{32})(/|$)")


class Copies:
    """Has the directory of this machine's snapshots, and the name for each path that the driver has sent."""

    def __init__(self, store: str = "", names: Mapping[str, str] | None = None) -> None:
        self.store = store
        self.names = dict(names or {})

    def add(self, source: str, name: str) -> None:
        """Notes the name of a path, unless the path has one."""
        for form in (os.path.abspath(source), os.path.realpath(source)):
            self.names.setdefault(form, name)

    def name_of(self, path: str) -> str | None:
        """Returns the name of an absolute path, or None if the path is outside all that was sent.

        The snapshot may have left the file out.
        """
        for source in sorted(self.names, key=len, reverse=True):
            if (rest := _below(path, source)) is not None:
                return (self.names[source] + rest).lstrip("/")
        if self.store and (rest := _below(path, self.store)) and not rest.startswith("/."):
            return rest[1:]
        return None

    def copy_of(self, path: str) -> str | None:
        """Returns this machine's copy of a path, or None if there is none."""
        name = self.name_of(path)
        return copy if name and os.path.exists(copy := os.path.join(self.store, name)) else None

    def search_path(self, entries: Sequence[str]) -> list[str]:
        """Returns the driver's import path for this node.

        Only the driver's node keeps the originals, which may have more files.
        """
        found: list[str] = []
        for entry in entries:
            if copy := self.copy_of(entry):
                found += [copy] if AWAY in os.environ else [entry, copy]
            elif self.name_of(entry) is None or os.path.exists(entry):
                found.append(entry)
        return list(dict.fromkeys(found))


def _below(path: str, directory: str) -> str | None:
    return path[len(directory) :] if (path + "/").startswith(directory + "/") else None


_sent = Copies()


def publish(copies: Copies) -> Mapping[str, str]:
    """Makes the copies those of this driver's new session, and returns the variables for its workers."""
    _sent.store = copies.store
    _sent.names = copies.names
    return {VARIABLE: json.dumps(copies.names)} if copies.names else {}


def current() -> Copies:
    """Returns the copies of this process's job."""
    if process.session is not None and process.worker is None:
        return _sent if process.info.get("runtime_env") else Copies()
    directory = os.environ.get("MOBULA_RUNTIME_DIR")
    return Copies(store_of(directory), json.loads(os.environ.get(VARIABLE, "{}"))) if directory else Copies()


def store_of(node_directory: str) -> str:
    """Returns the real path of a node's snapshots, which is what ``os.getcwd`` gives in them."""
    return os.path.realpath(os.path.join(node_directory, "runtime"))


def temporary_root(path: str) -> str | None:
    """Returns the snapshot, the submission's directory or the scratch directory that contains a path, if any."""
    found = re.match(r".*/runtime/((\.scratch|\.submissions)/[^/]+|[0-9a-f]{32})(?=/|$)", path)
    return found[0] if found else None


def warn_if_temporary(path: str) -> None:
    """Logs a warning if a library is about to store results in a temporary place.

    Such a place is a snapshot, a submission's directory or a scratch directory.
    """
    if _TEMPORARY.search(path):
        import logging

        logging.getLogger("mobula").warning(
            "%s is in the job's temporary directory. Other nodes do not see it, and it is not kept after the job: "
            "write results to a URI, or to an absolute path that all nodes share",
            path,
        )
