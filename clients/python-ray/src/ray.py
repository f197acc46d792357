"""Makes ``import ray`` import Mobula where Python does not read mobula_ray.pth, as in a directory of PYTHONPATH.

This is a module and not a package, so that installing or removing it never touches a file of Ray's package. Python
prefers Ray's package to it.
"""

import sys

import mobula_ray

del sys.modules["ray"]
sys.modules["ray"] = mobula_ray.import_ray()
