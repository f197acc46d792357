"""The ``mobula`` command: the binary of this package, and what only Python can do (``mobula compare``)."""

from __future__ import annotations

import os
import sys
from typing import NoReturn


def main() -> NoReturn:
    """Runs the command line of this process: ``mobula compare`` here, everything else in the binary."""
    if sys.argv[1:2] == ["compare"]:
        from mobula import _compare

        sys.exit(_compare.main(sys.argv[2:]))
    if sys.argv[1:2] in (["serve"], ["ray"]):
        os.environ.setdefault("MOBULA_PYTHON", sys.executable)
    from mobula._program.node import StartError, find_binary

    try:
        os.execv(find_binary(), ["mobula", *sys.argv[1:]])
    except (OSError, StartError) as error:
        sys.exit(f"mobula: {error}")
