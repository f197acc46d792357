"""Lets the tasks of a worker reuse the heap memory of earlier tasks.

A task's results are freed together once they are stored. glibc then returns their memory to the kernel, and the next
task takes a page fault for each page of its own results. glibc raises its thresholds against that, but only according
to the largest single block that the process has freed.
"""

from __future__ import annotations

import os
from functools import cache

from mobula._session.store.memory import libc

_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3
_BLOCK_MAX = 32 << 20
_FREE_MAX = 64 << 20
"""The largest block in the heap, and the most free bytes at its end.

Both are the highest values that glibc chooses by itself.
"""
_SETTINGS = ("MALLOC_TRIM_THRESHOLD_", "MALLOC_MMAP_THRESHOLD_", "MALLOC_TOP_PAD_", "MALLOC_MMAP_MAX_")


@cache
def keep_freed_memory() -> None:
    """Raises the thresholds of glibc's allocator.

    Does nothing with another C library, or if the user has configured the allocator.
    """
    configured = "glibc.malloc." in os.environ.get("GLIBC_TUNABLES", "") or any(
        name in os.environ for name in _SETTINGS
    )
    if not configured and hasattr(libc, "gnu_get_libc_version") and libc.mallopt(_M_MMAP_THRESHOLD, _BLOCK_MAX):
        libc.mallopt(_M_TRIM_THRESHOLD, _FREE_MAX)
