"""Tells threadpoolctl that there is no /proc.

It looks only for /proc/self, which without_linux.py must keep for its links.
"""

import os

_exists = os.path.exists
os.path.exists = lambda path: path != "/proc/self" and _exists(path)
