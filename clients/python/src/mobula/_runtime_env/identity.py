"""Finds what the words of a request for packages mean now, because the same words may mean other packages tomorrow.

The results are part of the name of a cached environment.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence

from mobula._runtime_env import answers, snapshot

_INCLUDE = re.compile(r"(--requirements?|--constraints?|--overrides?|-r|-c)[ =]*(.+)")
_EDITABLE = re.compile(r"(-e|--editable)[ =]*")
_GIT = re.compile(r"git\+([a-z]+://[^/\s]*/[^@#\s]+)(?:@([^#\s]+))?")
_GIT_SECONDS = 60
_BUILT = (".git", "__pycache__", "*.egg-info", "build")
_SOURCE_VARIABLES = (
    "PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_PRE", "PIP_NO_DEPS", "UV_DEFAULT_INDEX", "UV_INDEX", "UV_INDEX_URL",
    "UV_EXTRA_INDEX_URL", "UV_EXCLUDE_NEWER", "UV_PRERELEASE", "UV_RESOLUTION", "UV_TORCH_BACKEND",
)  # fmt: skip
_FILE_VARIABLES = ("PIP_CONSTRAINT", "PIP_REQUIREMENT", "UV_CONSTRAINT", "UV_OVERRIDE")


def locate(line: str, directory: str) -> str:
    """Returns a requirement in which the relative path of an included file starts from ``directory``.

    An installer would start from the directory of the file that Mobula writes for it.
    """
    include = _INCLUDE.fullmatch(line.strip())
    if not include or include[2].startswith("$") or "://" in include[2]:
        return line
    path = os.path.abspath(os.path.join(directory, include[2]))
    return line if os.path.isabs(include[2]) else f"{include[1]} {path}"


class Requirements:
    """Describes requirements for an installer that has these variables.

    ``store`` is the directory of the cached environments.
    """

    def __init__(self, variables: Mapping[str, str], store: str) -> None:
        self._variables = variables
        self._store = store

    def of_line(self, line: str, directory: str = "", seen: frozenset[str] = frozenset()) -> object:
        """Describes a line of a requirements file that is in ``directory``.

        A local file counts by its content alone, so the same file in a new snapshot needs no new environment.
        """
        line = re.sub(r"\$\{(\w+)\}", lambda name: self._variables.get(name[1], name[0]), line.split(" #")[0].strip())
        if include := _INCLUDE.fullmatch(line):
            file = os.path.abspath(os.path.join(directory, include[2]))
            if file in seen or not os.path.isfile(file):
                return line
            with open(file, encoding="utf-8", errors="replace") as lines:
                return [include[1], *(self.of_line(each, os.path.dirname(file), seen | {file}) for each in lines)]
        if (git := _GIT.search(line)) and not re.fullmatch(r"[0-9a-f]{40}", git[2] or ""):
            return [line, self._commit(git[1], git[2] or "HEAD")]
        path = _EDITABLE.sub("", line, count=1) if _EDITABLE.match(line) else line
        path = path.rpartition(" @ ")[2].split(";")[0].strip().removeprefix("file://")
        path = path if os.path.exists(path) else path.partition("[")[0]
        if os.path.isfile(path):
            return [line.replace(path, os.path.basename(path)), content(path)]
        if os.path.isdir(path):
            entries = [entry for entry in snapshot.walk(path, _BUILT) if entry.size >= 0]
            return [line, os.path.abspath(path), [(e.name, e.size, os.stat(e.path).st_mtime_ns) for e in entries]]
        return line

    def of_settings(self, options: Sequence[str]) -> object:
        """Describes the installer's variables that choose packages, and the files that its options name."""
        from mobula._storage.uris import redact

        pairs = [*options, *(f"{flag} {value}" for flag, value in itertools.pairwise(options))]
        files = [f"-c {file}" for name in _FILE_VARIABLES for file in self._variables.get(name, "").split()]
        return [
            [redact(self._variables.get(name, "")) for name in _SOURCE_VARIABLES],
            [self.of_line(line) for line in [*pairs, *files] if _INCLUDE.fullmatch(line)],
        ]

    def of_interpreter(self) -> object:
        """Describes this interpreter and its packages. An installer skips a requirement that they satisfy."""
        import site

        places = [*self._variables.get("PYTHONPATH", "").split(os.pathsep), *site.getsitepackages()]
        places += [entry for entry in sys.path if entry.endswith(("site-packages", "dist-packages"))]
        packages: list[str] = []
        for place in dict.fromkeys(places):
            with contextlib.suppress(OSError):
                packages += sorted(name for name in os.listdir(place) if name.endswith((".dist-info", ".egg-info")))
        return [sys.version, sys.prefix, sys.base_prefix, packages]

    def _commit(self, url: str, ref: str) -> str:
        """Returns the commit of a branch or a tag. If the server does not answer, it returns the last known one."""
        note = os.path.join(self._store, ".commits", hashlib.sha256(f"{url} {ref}".encode()).hexdigest())

        def ask() -> str:
            try:
                listed = subprocess.run(
                    ["git", "ls-remote", "--", url, ref],
                    env={**self._variables, "GIT_TERMINAL_PROMPT": "0"},
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    timeout=_GIT_SECONDS,
                    check=True,
                )
            except (OSError, subprocess.SubprocessError):
                with contextlib.suppress(OSError), open(note, encoding="ascii") as file:
                    return file.read()
                return "unknown"
            commit = hashlib.sha256(listed.stdout).hexdigest()
            os.makedirs(self._store, mode=0o700, exist_ok=True)
            os.makedirs(os.path.dirname(note), exist_ok=True)
            with open(note, "w", encoding="ascii") as out:
                out.write(commit)
            return commit

        return answers.once(f"git {url} {ref}", ask)


def content(path: str) -> str:
    """Returns a hash of the content of a file, or of the source files in a directory."""
    digest = hashlib.sha256()
    for entry in snapshot.walk(path, _BUILT) if os.path.isdir(path) else [snapshot.Entry("", path, 0)]:
        if entry.size >= 0:
            with open(entry.path, "rb") as file:
                digest.update(os.fsencode(entry.name) + b"\0" + hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()
