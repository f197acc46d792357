"""Ray's ``ray.runtime_env``: dictionaries with validated keys. A plain dict works everywhere too."""

from mobula.runtime_env import RuntimeEnv, RuntimeEnvConfig

__all__ = ["RuntimeEnv", "RuntimeEnvConfig"]
