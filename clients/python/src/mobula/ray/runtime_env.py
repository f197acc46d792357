"""Ray's ``ray.runtime_env``: dictionaries with validated keys. A plain dict works everywhere too."""

import sys

from mobula.runtime_env import RuntimeEnv, RuntimeEnvConfig

__all__ = ["RuntimeEnv", "RuntimeEnvConfig"]

# In Ray this is a package, whose submodule of the same name has the classes.
__path__: list[str] = []
runtime_env = sys.modules[__name__]
