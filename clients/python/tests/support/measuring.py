"""A mark for the tests that cannot pass under `make coverage`."""

from __future__ import annotations

import os

import pytest

needs_a_bare_interpreter = pytest.mark.skipif(
    "COVERAGE_PROCESS_START" in os.environ, reason="coverage.py imports modules, and changes how a process exits"
)
