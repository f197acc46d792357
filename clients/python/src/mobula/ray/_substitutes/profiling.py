"""Ray's ``ray._private.profiling``."""

from __future__ import annotations

import os
import warnings
from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext


def profile(event_type: str, extra_data: Mapping[str, str] | None = None) -> AbstractContextManager[None]:
    """Returns a context manager that records nothing, as Ray's does without RAY_PROFILING."""
    if "RAY_PROFILING" in os.environ:
        warnings.warn("Mobula's timeline has no spans inside a task: record them with OpenTelemetry", stacklevel=2)
    return nullcontext()
