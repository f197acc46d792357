"""The program that a node starts for the routes below ``/api/serve``.

It runs the implementation for Mobula's Serve or for Ray's.
"""

import sys

from mobula.ray import _choice
from mobula.ray.__main__ import main

_PROGRAMS = {"mobula": "mobula.serve._rest", "ray": "mobula.ray._bridge.serve_routes"}

if __name__ == "__main__":
    libraries = _choice.choose()
    main([f"--libraries={libraries}", "-m", _PROGRAMS[libraries], *sys.argv[1:]])
