"""Finds what a program has left behind on the nodes."""

from __future__ import annotations

from collections.abc import Iterator

from .cluster import Cluster, Node
from .steps import HOME

_SPARE_DESCRIPTORS = 16
"""A node keeps connections for queries to the other nodes."""
_SPARE_RESIDENT_BYTES = 96 << 20
"""The Go runtime returns freed memory to the system only gradually."""


def left_in_job(cluster: Cluster) -> Iterator[str]:
    """Yields what remains although the driver, which is still connected, has dropped all refs.

    The code of functions remains, and the listing does not tell it from a small put. ``left_after_job`` covers both.
    """
    for row in cluster.nodes[HOME].query("list", "objects", "--limit=10000")["objects"]:
        if row["function"] or row["where"] != "inline":
            yield f"object {row}"


def left_after_job(cluster: Cluster) -> Iterator[str]:
    """Yields what remains after the job has finished."""
    for node in cluster.nodes.values():
        yield from (f"{node.directory.name} has {left}" for left in _left_on(node))


def _left_on(node: Node) -> Iterator[str]:
    status = node.query("status")
    counts = {name: status[name] for name in ("jobs", "actors", "objects")}
    counts |= {f"{state} {name}": count for name in ("tasks", "workers") for state, count in status[name].items()}
    counts |= {
        f"{name} in its store": status["store"][name] for name in ("objects", "pinned_bytes", "disk_bytes", "waiting")
    }
    counts |= {f"{name} in use": amount["total"] - amount["free"] for name, amount in status["resources"].items()}
    counts["bytes of spill files"] = sum(
        path.stat().st_size for path in (node.directory / "spill").rglob("*") if path.is_file()
    )
    yield from (f"{count} {name}" for name, count in counts.items() if count)
    # A node keeps the empty segments of its store for reuse. The capacity of the store limits them.
    if status["store"]["used_bytes"] > status["store"]["capacity_bytes"]:
        yield f"a store that exceeds its capacity: {status['store']}"
    descriptors = [name for name in node.descriptors() if "memfd:mobula-node" not in name]
    if len(descriptors) > node.first_descriptors + _SPARE_DESCRIPTORS:
        yield f"{len(descriptors)} descriptors, and had {node.first_descriptors}: {sorted(descriptors)}"
    if (resident := node.resident_bytes()) > node.first_resident_bytes + _SPARE_RESIDENT_BYTES:
        yield f"{resident:,} resident bytes, and had {node.first_resident_bytes:,}"
