"""Ray's ``ray._private.ray_client_microbenchmark``, which has the benchmarks of Ray Client.

Mobula has no separate client for remote drivers. To measure one, run the other benchmarks with a remote address in
RAY_ADDRESS.
"""

from __future__ import annotations

from typing import Any

__all__ = ["main"]


def main(results: list[Any] | None = None) -> list[Any]:
    """Adds nothing to results, and says why."""
    print("client: no lines: a remote driver is the same client, which is measured above")
    return results or []
