"""The environment variables of datasets. A value that cannot be used gives a warning and no error."""

from __future__ import annotations

import logging
import os

import mobula

logger = logging.getLogger("mobula.data")


def _is_true(text: str) -> bool:
    return text.lower() in ("1", "true")


def enforces_schemas() -> bool:
    """Returns the default of ``DataContext.enforce_schemas``."""
    return _is_true(os.environ.get("RAY_DATA_ENFORCE_SCHEMAS", ""))


def has_arrow_frames() -> bool:
    """Returns the default of ``DataContext.enable_arrow_backed_pandas_conversion``."""
    return _is_true(os.environ.get("RAY_DATA_ENABLE_ARROW_BACKED_PANDAS_CONVERSION", ""))


def actor_init_deaths() -> int:
    """Returns the default of ``DataContext.max_consecutive_actor_init_deaths``."""
    return _integer("RAY_DATA_MAX_CONSECUTIVE_ACTOR_INIT_DEATHS")


def speculative_attempts() -> int:
    """Returns the default of ``DataContext.speculative_attempts``, which is also the default of the job's tasks."""
    return _integer("MOBULA_SPECULATIVE_ATTEMPTS")


def _integer(name: str) -> int:
    try:
        return int(os.environ.get(name) or 0)
    except ValueError:
        logger.warning("%s has no effect: %r is not an integer.", name, os.environ[name])
        return 0


def loads_pickles() -> bool:
    """Reports whether the columns that Ray has pickled into Parquet files may be unpickled.

    Ray reads the variable in its workers, so programs often set it only in the job's ``env_vars``.
    """
    name = "RAY_DATA_AUTOLOAD_PICKLE_OBJECT_SCALAR"
    of_job = mobula.get_runtime_context().runtime_env.get("env_vars") if mobula.is_initialized() else None
    return _is_true((of_job or {}).get(name, os.environ.get(name, "")))
