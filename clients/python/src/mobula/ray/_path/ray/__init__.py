"""What ``import ray`` finds in the Python processes that a program under the runner starts: there too it is Mobula.

The runner puts the directory above this package into PYTHONPATH, which subprocesses and multiprocessing's children
inherit.
"""

import importlib
import os
import sys

del sys.modules["ray"]  # Another module takes the place of this one.
if os.environ.get("MOBULA_RAY") == "0":
    _here = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
    sys.path[:] = [entry for entry in sys.path if os.path.realpath(entry) != _here]
    importlib.import_module("ray")
else:
    from mobula.ray import _choice

    sys.modules["ray"] = _choice.activate()
