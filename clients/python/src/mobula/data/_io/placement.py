"""Running the tasks of a reader or a writer on the node of the program."""

from __future__ import annotations

import os
from collections.abc import Mapping

import mobula
from mobula.data._io.paths import Paths
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy


def is_node_local(paths: Paths) -> bool:
    """Reports whether a path begins with local://, which means the disk of the program's node."""
    return any(
        os.fspath(path).startswith("local://") for path in ([paths] if isinstance(paths, str | os.PathLike) else paths)
    )


def on_this_node(options: Mapping[str, object]) -> dict[str, object]:
    """Returns options of tasks with the strategy that keeps the tasks on the program's node."""
    return {
        **options,
        "scheduling_strategy": NodeAffinitySchedulingStrategy(mobula.get_runtime_context().get_node_id(), soft=False),
    }
