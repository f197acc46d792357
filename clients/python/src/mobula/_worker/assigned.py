"""What a task or an actor was given: quantities of resources, and which devices."""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from mobula._calls.call import ACTOR, FUNCTION
from mobula._calls.options import UNITS

if TYPE_CHECKING:
    from mobula._session.process import Task

_ALSO_SET = {"GPU": ("CUDA_VISIBLE_DEVICES",), "TPU": ("TPU_CHIPS_PER_HOST_BOUNDS", "TPU_HOST_BOUNDS")}
"""The variables that the node may set for a resource beside the vendor's list of devices."""


def resources(task: Task) -> dict[str, float]:
    """Returns the resources of a task, or of the actor that a creation made, by name; memory in bytes."""
    options = task.template.options
    if task.resources:
        out = {k: v if k == "memory" else v / UNITS for k, v in task.resources.items() if v}
    else:
        out = {k: v / UNITS for k, v in options.resources.items()}
        if options.HasField("num_gpus"):
            out["GPU"] = options.num_gpus / UNITS
        if task.template.kind == FUNCTION and not options.HasField("num_cpus"):
            out["CPU"] = 1.0
        elif options.num_cpus:
            out["CPU"] = options.num_cpus / UNITS
        if options.memory:
            out["memory"] = float(options.memory)
    if task.template.kind == ACTOR and not options.HasField("num_cpus"):
        out.pop("CPU", None)  # it needed one to be placed, and has none
    return out


class Devices:
    """The accelerators of this process.

    The node has set their variables before it started the process, and they never change.
    """

    def __init__(self) -> None:
        self._given: dict[str, dict[str, Any]] = json.loads(os.environ.pop("MOBULA_WORKER_DEVICES", "{}"))
        self._visible = os.environ.get("CUDA_VISIBLE_DEVICES")
        self.gpu_variable: str = self._given.get("GPU", {}).get("variable", "CUDA_VISIBLE_DEVICES")
        names = [
            name
            for resource, given in self._given.items()
            for name in (given["variable"], *_ALSO_SET.get(resource, ()))
        ]
        self.variables = {name: os.environ[name] for name in names if name in os.environ}  # as the node has set them
        self.shown: tuple[int, ...] = ()  # the GPUs that `show` has selected

    def ids(self) -> dict[str, list[str]]:
        """Returns the vendor's names for the devices, by resource."""
        return {"GPU": [str(i) for i in self.gpu_ids()]} | {
            resource: list(given["ids"]) for resource, given in self._given.items()
        }

    def gpu_ids(self) -> list[int | str]:
        """Returns the GPUs.

        As in Ray, they are strings if the node's own variable lists them, and otherwise numbers.
        """
        if given := self._given.get("GPU"):
            return list(given["ids" if given["listed"] else "indexes"])
        names = [n.strip() for n in (self._visible or "").split(",") if n.strip()]
        return [names[i] if i < len(names) else i for i in self.shown]

    def show(self, numbers: Sequence[int]) -> None:
        """Selects the GPUs of the next task, if a node of an earlier version has started this process with all GPUs."""
        if self._given or not (numbers or self.shown):
            return
        self.shown = tuple(numbers)
        if os.environ.get("RAY_EXPERIMENTAL_NOSET_CUDA_VISIBLE_DEVICES", "").lower() in ("1", "true"):
            return
        if numbers:
            os.environ["CUDA_VISIBLE_DEVICES"] = ",".join(str(i) for i in self.gpu_ids())
        elif self._visible is None:
            os.environ.pop("CUDA_VISIBLE_DEVICES", None)
        else:
            os.environ["CUDA_VISIBLE_DEVICES"] = self._visible
