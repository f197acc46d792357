"""Ray's ``ray.job_config`` and the logging configuration of a job."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from mobula._program.logging_config import ATTRIBUTES

__all__ = ["JobConfig", "LoggingConfig"]


@dataclass(slots=True)
class JobConfig:
    """The runtime environment, the namespace and the metadata of a job, for ``init(job_config=…)``."""

    runtime_env: dict[str, Any] | None = None
    ray_namespace: str | None = None
    metadata: dict[str, str] = field(default_factory=dict)
    code_search_path: list[str] | None = None
    default_actor_lifetime: str = "non_detached"

    def __post_init__(self) -> None:
        if self.default_actor_lifetime not in ("detached", "non_detached"):
            raise ValueError("Default actor lifetime must be one of `detached`, `non_detached`")
        if not isinstance(self.code_search_path, (list, tuple, type(None))):
            raise TypeError(f"The type of code search path is incorrect: {type(self.code_search_path)}")

    def set_metadata(self, key: str, value: str) -> None:
        """Adds one entry to the metadata of the job."""
        self.metadata[key] = value

    def set_runtime_env(self, runtime_env: dict[str, Any] | None, validate: bool = False) -> None:
        """Replaces the runtime environment."""
        self.runtime_env = runtime_env

    def set_ray_namespace(self, ray_namespace: str) -> None:
        """Sets the namespace of the job."""
        self.ray_namespace = ray_namespace


@dataclass(slots=True, frozen=True)
class LoggingConfig:
    """The logging settings of the driver and the workers, for ``init(logging_config=…)``.

    The encoding is TEXT or JSON. The level applies to the root logger. The additional attributes of `logging.LogRecord` are written with each record.
    """

    encoding: str = "TEXT"
    log_level: str = "INFO"
    additional_log_standard_attrs: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        if self.encoding not in ("TEXT", "JSON"):
            raise ValueError(f"Invalid encoding type: {self.encoding}. Valid encoding types are: ['JSON', 'TEXT']")
        for name in self.additional_log_standard_attrs:
            if name not in ATTRIBUTES:
                raise ValueError(f"Unknown python logging standard attribute: {name}. The valid attributes are: {sorted(ATTRIBUTES)}")
