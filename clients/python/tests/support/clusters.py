"""The one way in which tests create and stop a ``Cluster``.

Most tests use it through the fixtures ``cluster`` and ``module_cluster``.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import mobula
from mobula.cluster_utils import Cluster


@contextlib.contextmanager
def empty_cluster() -> Iterator[Cluster]:
    """Yields a cluster without nodes, whose first node becomes the head.

    Afterwards it disconnects this process and stops the nodes.
    """
    cluster = Cluster()
    try:
        yield cluster
    finally:
        try:
            mobula.shutdown()
        finally:
            cluster.shutdown()
