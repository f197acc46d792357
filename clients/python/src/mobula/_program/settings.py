"""The settings of a node that is started, from the arguments by which programs ask for them."""

from __future__ import annotations

import os
import warnings
from collections.abc import Mapping
from typing import Any

from mobula._calls.options import check_finite

_STORE_MIN = 64 << 10  # bytes, as the node has it


def quantities(
    num_cpus: float | None,
    num_gpus: float | None,
    resources: Mapping[str, float] | None,
    store: int | None,
    memory: int | None,
) -> dict[str, object]:
    """Returns the settings of a node, by the node's own names, that were asked for."""
    for name, value in (
        ("num_cpus", num_cpus),
        ("num_gpus", num_gpus),
        ("object_store_memory", store),
        ("memory", memory),
    ):
        check_finite(name, value)
    settings: dict[str, object] = {}
    for name, value in (("CPUs", num_cpus), ("GPUs", num_gpus), ("StoreBytes", store), ("Memory", memory)):
        if value is None:
            continue
        if name == "StoreBytes" and value < _STORE_MIN:
            raise ValueError(
                f"Attempting to cap object store memory usage at {value} bytes, "
                f"but the minimum allowed is {_STORE_MIN} bytes."
            )
        if value < 0:
            raise ValueError(f"Resource quantities must be nonnegative. Violated by {name}: {value}.")
        settings[name] = value if name == "CPUs" else int(value)
        if name == "CPUs" and value == 0:
            settings["NoCPUs"] = True  # else the node takes those of the machine
    if num_gpus is not None and num_gpus % 1:
        warnings.warn(
            f"num_gpus={num_gpus} is rounded down to {int(num_gpus)}, because a node has whole GPUs. "
            "To share a GPU, ask for a fraction in the options of a task or an actor.",
            stacklevel=4,
        )
    if resources is not None:
        reserved = {"CPU", "GPU", "memory", "object_store_memory"} & set(resources)
        if reserved:
            raise ValueError(
                f"{', '.join(sorted(reserved))} of a node are set by num_cpus, num_gpus, "
                "_memory and object_store_memory"
            )
        for kind, quantity in resources.items():
            check_finite(kind, quantity)
            if quantity < 0:
                raise ValueError(
                    f"Resource quantities must be nonnegative. Violated by resource {kind!r} in {dict(resources)}."
                )
        settings["Resources"] = dict(resources)
    return settings


def spilling(directory: str | None, config: Mapping[str, Any]) -> dict[str, object]:
    """Returns the settings of a node that say where it moves values for which its object store has no room."""
    spilling = config.get("object_spilling_config")
    if spilling:
        if isinstance(spilling, str):
            import json

            spilling = json.loads(spilling)
        if spilling.get("type") != "filesystem":
            raise ValueError(
                f"object_spilling_config of type {spilling.get('type')!r}: objects can be spilled only to a file system"
            )
        paths = spilling.get("params", {}).get("directory_path")
        directory = paths if isinstance(paths, str) or not paths else paths[0]
    settings: dict[str, object] = {}
    if directory:
        settings["SpillDir"] = os.path.abspath(directory)
    if config.get("automatic_object_spilling_enabled") is False:
        settings["SpillBytes"] = 0
    return settings
