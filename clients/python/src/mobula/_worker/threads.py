"""How many threads numerical libraries use in a worker: as many as its task has CPUs, so that workers side by side do not fight for cores."""

from __future__ import annotations

import ctypes
import os
import sys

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
"""By a part of the name of a library, the functions that tell it when it has been loaded already; it has one of them."""


def of(template: task_pb2.Template) -> int:
    """Returns the number of threads for a template's tasks: its CPUs, and at least 1."""
    options = template.options
    return max(1, options.num_cpus // UNITS) if options.HasField("num_cpus") else 1


class Threads:
    """The number of threads of this process, unless the user has said how many."""

    def __init__(self) -> None:
        self._own = os.environ.pop(_MARK, None) is not None
        self.now = 1

    def allow(self, number: int) -> None:
        """Sets the number for the task that is about to run, also in libraries that an earlier one has loaded."""
        if number == self.now:
            return
        self.now = number
        if self._own:
            os.environ[VARIABLE] = str(number)
            _tell(number)


def _tell(number: int) -> None:
    """Tells the libraries that are loaded."""
    torch = sys.modules.get("torch")
    if hasattr(torch, "set_num_threads"):
        torch.set_num_threads(number)  # type: ignore[union-attr]
    for path in loaded_libraries():
        name = os.path.basename(path)
        for part, functions in _SETTERS.items():
            if part not in name:
                continue
            try:
                library = ctypes.CDLL(path, mode=os.RTLD_NOLOAD | os.RTLD_LAZY)
            except OSError:
                continue  # its file was replaced: it keeps the number that it has
            for function in functions:
                if hasattr(library, function):
                    getattr(library, function)(ctypes.c_int(number))
                    break
