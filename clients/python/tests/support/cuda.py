"""A stand-in for the CUDA runtime, under which real torch finds GPUs on a machine that has none.

Like CUDA, it reads CUDA_VISIBLE_DEVICES at the first call of a process, and never again. It only counts devices, and
cannot compute.
"""

from __future__ import annotations

import subprocess
from pathlib import Path

_SOURCE = """
#include <stdlib.h>
#include <string.h>

static const char *first;

const char *stand_in_devices(void) { return first; }

int cudaGetDeviceCount(int *count) {
    if (!first) {
        const char *visible = getenv("CUDA_VISIBLE_DEVICES");
        first = strdup(visible ? visible : ALL);
    }
    *count = *first != 0;
    for (const char *c = first; *c; c++) *count += *c == ',';
    return 0;
}
"""

_MODULE = """
import ctypes

def devices():
    function = ctypes.CDLL(None).stand_in_devices
    function.restype = ctypes.c_char_p
    first = function()
    return None if first is None else first.decode()
"""


def stand_in(directory: Path, gpus: int) -> dict[str, str]:
    """Builds the stand-in for a machine with so many GPUs, and returns the environment variables that load it.

    The directory also gets the module ``cuda_stand_in``. Its function ``devices()`` returns what the process saw at its
    first CUDA call, such as ``"0,1"``, or None before that call.
    """
    library = directory / "libcuda_stand_in.so"
    every = ",".join(map(str, range(gpus)))
    command = ["cc", "-shared", "-fPIC", f'-DALL="{every}"', "-o", str(library), "-x", "c", "-"]
    subprocess.run(command, input=_SOURCE, text=True, timeout=120, check=True)
    (directory / "cuda_stand_in.py").write_text(_MODULE)
    return {"LD_PRELOAD": str(library)}
