"""The ``mobula`` command: the binary of this package, and what only Python can do (``mobula compare``)."""

from __future__ import annotations

import sys
from typing import NoReturn


def main() -> NoReturn:
    """Runs the command line of this process: ``mobula compare`` here, everything else in the binary."""
    if sys.argv[1:2] == ["compare"]:
        from mobula import _compare

        sys.exit(_compare.main(sys.argv[2:]))
    from mobula._program.node import exec_binary

    exec_binary(sys.argv[1:])
