"""Where the default node may run. internal/registry/defaultdir.go chooses its directory."""

from __future__ import annotations

import os

from mobula._platform import cache_directory

_DIRECTORY_BYTES_MAX = 93


def directories() -> list[str]:
    """Returns the directories that ``mobula up`` may use on this machine if it is given none.

    The preferred one comes first.
    """
    if runtime := os.environ.get("XDG_RUNTIME_DIR"):
        return [os.path.join(runtime, "mobula")]
    old = os.path.normpath(os.path.join(cache_directory(), "mobula"))
    host = os.uname().nodename
    own = os.path.join(old, "host-" + os.path.basename(host))
    if len(os.fsencode(own)) > _DIRECTORY_BYTES_MAX:
        import hashlib

        own = os.path.join(old, "host-" + hashlib.sha256(os.fsencode(host)).hexdigest()[:8])
    return [own, old] if _host_of(old) in ("", host) else [own]


def _host_of(directory: str) -> str:
    try:
        with open(os.path.join(directory, "host"), "rb") as file:
            return os.fsdecode(file.read()).strip()
    except OSError:
        return ""
