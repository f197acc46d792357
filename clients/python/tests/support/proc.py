"""Where tests read /proc. tests/compat/portable/without_linux.py hides the usual place from Mobula."""

import os

PROC = os.environ.get("MOBULA_TEST_PROC", "/proc")
