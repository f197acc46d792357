"""Runtime environments: the files, packages and variables that the workers of a job, a task or an actor need."""

from mobula._runtime_env import RuntimeEnv, RuntimeEnvConfig

__all__ = ["RuntimeEnv", "RuntimeEnvConfig"]
