"""Selects the implementation of the client's inner loops: C if the extension is available, and otherwise Python.

The Python loops are used if the package was built without a C compiler or by a newer Python, on other implementations
of Python, and if MOBULA_PURE_PYTHON=1 is set. They are also used on macOS, where ``send`` ignores MSG_DONTWAIT.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from mobula._platform import LINUX

if TYPE_CHECKING or not LINUX or os.environ.get("MOBULA_PURE_PYTHON", "0") not in ("", "0"):
    from mobula._wire import pure as _loops
else:
    try:
        from mobula import _fast as _loops
    except ImportError:
        from mobula._wire import pure as _loops

Core = _loops.Core
Pipe = _loops.Pipe
Poller = _loops.Poller
Ref = _loops.Ref
copy_memory = _loops.copy_memory
decode_arguments = _loops.decode_arguments
decode_scalar = _loops.decode_scalar
done_frame = _loops.done_frame
encode_arguments = _loops.encode_arguments
encode_scalar = _loops.encode_scalar
first_ready = _loops.first_ready
has_ids = _loops.has_ids
make_refs = _loops.make_refs
ref_ids = _loops.ref_ids
split_ids = _loops.split_ids
unique_ids = _loops.unique_ids
