"""Makes ``import ray`` import Mobula.

This is a module and not a package, so that installing or removing it never touches a file of Ray's package.
"""

import os
import sys

from mobula_ray import unmet_requirement

if problem := unmet_requirement():
    raise ImportError(problem, name="ray")

from mobula.ray import _hook

os.environ[_hook.VARIABLE] = os.environ.get(_hook.VARIABLE) or "1"  # Workers then install the hook too.
del sys.modules["ray"]
_hook.install()
sys.modules["ray"] = sys.modules["mobula.ray"]
