"""The one place in which this package tells Linux from macOS.

Only the kind of segments is the node's choice (``Welcome.portable``).
"""

from __future__ import annotations

import os
import sys

LINUX = sys.platform == "linux" and os.environ.get("MOBULA_PORTABLE", "") in ("", "0")
"""Whether this process may use what only Linux has.

MOBULA_PORTABLE=1 selects the code for macOS on Linux, where it can be tested.

Type checkers understand only ``sys.platform``, so code that uses a name that macOS lacks also checks that.
"""


def cache_directory() -> str:
    """Returns what Go's ``os.UserCacheDir`` returns."""
    if sys.platform == "darwin":
        return os.path.expanduser("~/Library/Caches")
    else:
        return os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")


def cpu_count() -> int:
    """Returns the number of CPUs on which this process may run."""
    if sys.platform == "linux":
        return len(os.sched_getaffinity(0))
    else:
        return os.cpu_count() or 1


def loaded_libraries() -> set[str]:
    """Returns the paths of the shared libraries in this process."""
    if LINUX:
        with open("/proc/self/maps") as f:
            return {line[line.index("/") :].rstrip("\n") for line in f if ".so" in line and "/" in line}
    import ctypes

    system = ctypes.CDLL(None)
    paths: list[bytes | None] = []
    if sys.platform == "darwin":
        system._dyld_get_image_name.restype = ctypes.c_char_p
        paths += map(system._dyld_get_image_name, range(system._dyld_image_count()))
    else:

        def note(info: ctypes._Pointer[ctypes.c_char_p], size: int, data: object) -> int:
            paths.append(info[1])  # the second field of dl_phdr_info
            return 0

        system.dl_iterate_phdr(
            ctypes.CFUNCTYPE(ctypes.c_int, ctypes.POINTER(ctypes.c_char_p), ctypes.c_size_t, ctypes.c_void_p)(note),
            None,
        )
    return {os.fsdecode(path) for path in paths if path}
