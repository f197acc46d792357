"""Ray's ``ray._private.ray_client_microbenchmark``: the lines of a client that is not on the cluster.

A remote driver of Mobula is the same client as any other driver. To measure one, run the other lines with a remote address in RAY_ADDRESS.
"""

from __future__ import annotations

from typing import Any

__all__ = ["main"]


def main(results: list[Any] | None = None) -> list[Any]:
    """Adds nothing to results, and says why."""
    print("client: no lines: a remote driver is the same client, which is measured above")
    return results or []
