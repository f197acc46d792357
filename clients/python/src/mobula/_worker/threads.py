"""How many threads numerical libraries use in a worker.

They use as many as its task has CPUs, so that workers side by side do not fight for cores.
"""

from __future__ import annotations

import ctypes
import os
import sys
import threading
from collections.abc import Callable

from mobula._calls.options import UNITS
from mobula._gen import task_pb2
from mobula._platform import loaded_libraries

VARIABLE = "OMP_NUM_THREADS"
"""What OpenMP, OpenBLAS, MKL, PyTorch and others read when they are loaded."""

_MARK = "MOBULA_OWN_THREADS"
"""Set by the node where the value of VARIABLE is its own, and not the user's."""

_SETTERS = {
    "openblas": (
        "openblas_set_num_threads",
        "openblas_set_num_threads64_",
        "scipy_openblas_set_num_threads",
        "scipy_openblas_set_num_threads64_",
    ),
    "libgomp": ("omp_set_num_threads",),
    "libomp": ("omp_set_num_threads",),
    "libiomp": ("omp_set_num_threads",),
    "libmkl_rt": ("MKL_Set_Num_Threads",),
    "libblis": ("bli_thread_set_num_threads",),
}
"""By a part of the name of a library, the functions that tell it when it has been loaded already; it has one of them.
"""


_MODULE_SETTERS = {"torch": "set_num_threads", "pyarrow": "set_cpu_count", "numexpr": "set_num_threads"}
"""The same for packages that have a thread pool of their own."""
_OWN_VARIABLES = {
    "numexpr": "NUMEXPR_NUM_THREADS",
    "openblas": "OPENBLAS_NUM_THREADS",
    "libmkl_rt": "MKL_NUM_THREADS",
    "libblis": "BLIS_NUM_THREADS",
}
"""The variables that a library prefers to VARIABLE. If the user has set one, the library keeps that number."""


def of(template: task_pb2.Template) -> int:
    """Returns the number of threads for a template's tasks: its CPUs, and at least 1."""
    options = template.options
    return max(1, options.num_cpus // UNITS) if options.HasField("num_cpus") else 1


class Threads:
    """The number of threads of this process, unless the user has said how many."""

    def __init__(self) -> None:
        self._own = os.environ.pop(_MARK, None) is not None
        self.now = 1
        # the setters of the OpenMP libraries that were loaded for another number
        self._for_each_thread: list[Callable[[int], object]] = []
        self._follows_threads = False

    def allow(self, number: int) -> None:
        """Sets the number for the task that is about to run, also in libraries that an earlier one has loaded."""
        if number == self.now:
            return
        self.now = number
        if self._own:
            os.environ[VARIABLE] = str(number)
            self._for_each_thread = _tell(number)
            if self._for_each_thread and not self._follows_threads:
                self._follow_threads()

    def _follow_threads(self) -> None:
        """Sets the number in each new thread too.

        OpenMP keeps it for each thread, and starts from the number that it has read when it was loaded.
        """
        self._follows_threads = True
        begin = threading.Thread._bootstrap_inner  # type: ignore[attr-defined]  # the public hooks belong to profilers and debuggers

        def _bootstrap_inner(thread: threading.Thread) -> None:
            for setter in self._for_each_thread:
                setter(self.now)
            begin(thread)

        threading.Thread._bootstrap_inner = _bootstrap_inner  # type: ignore[attr-defined]


def _tell(number: int) -> list[Callable[[int], object]]:
    """Tells the libraries that are loaded. Returns the setters that affect only the calling thread."""
    for module, function in _MODULE_SETTERS.items():
        if (setter := getattr(sys.modules.get(module), function, None)) is not None and _OWN_VARIABLES.get(
            module, ""
        ) not in os.environ:
            setter(number)
    for_each_thread: list[Callable[[int], object]] = []
    for path in loaded_libraries():
        name = os.path.basename(path)
        for part, functions in _SETTERS.items():
            if part not in name or _OWN_VARIABLES.get(part, "") in os.environ:
                continue
            try:
                library = ctypes.CDLL(path, mode=os.RTLD_NOLOAD | os.RTLD_LAZY)
            except OSError:
                continue  # its file was replaced: it keeps the number that it has
            for function in functions:
                if hasattr(library, function):
                    getattr(library, function)(number)
                    if function == "omp_set_num_threads":
                        for_each_thread.append(getattr(library, function))
                    break
    return for_each_thread
