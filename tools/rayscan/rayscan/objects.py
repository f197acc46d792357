"""Makes one of each object that programs hold, on whatever ``ray`` is. As a program, it prints their attributes."""

from __future__ import annotations

import importlib
import json
import operator
import sys
from collections.abc import Iterator
from typing import Any

_OPTIONS = ["accelerator_type", "label_selector", "memory", "num_cpus", "num_gpus", "resources"]
VALUES = {
    "function": ["_default_options", *(f"_{name}" for name in _OPTIONS)],
    "class metadata": ["class_name", *_OPTIONS],
    "handle": [f"_ray_actor_creation_function_descriptor.{name}" for name in ("class_name", "function_name")],
    "method": ["_method_name"],
    "global worker": ["mode", "connected"],
}
"""The attributes whose values are compared too."""


def samples() -> dict[str, Any]:
    """Starts a cluster, and returns the objects by a description."""
    ray: Any = importlib.import_module("ray")
    context = ray.init("local", num_cpus=1, include_dashboard=False)

    def double(x: int) -> int:
        return 2 * x

    def count() -> Iterator[int]:
        yield 1

    counter = type("Counter", (), {"add": lambda self, x: x})
    function, actor_class = ray.remote(num_cpus=0.5, max_retries=1)(double), ray.remote(num_cpus=0)(counter)
    handle = actor_class.remote()
    ray.get(handle.add.remote(1))
    worker = importlib.import_module("ray._private.worker").global_worker
    return {
        "function": function,
        "function with options": function.options(num_cpus=0),
        "class": actor_class,
        "class with options": actor_class.options(num_cpus=0),
        "class metadata": actor_class.__ray_metadata__,
        "handle": handle,
        "method": handle.add,
        "method with options": handle.add.options(num_returns=1),
        "ref": function.remote(1),
        "generator": ray.remote(num_cpus=0)(count).remote(),
        "actor pool": importlib.import_module("ray.util").ActorPool([handle]),
        "process pool": importlib.import_module("ray.util.multiprocessing").Pool(1),
        "queue": importlib.import_module("ray.util.queue").Queue(actor_options={"num_cpus": 0}),
        "placement group": ray.util.placement_group([{"CPU": 0.01}]),
        "context of init": context,
        "runtime context": ray.get_runtime_context(),
        "global worker": worker,
        "node": worker.node,
    }


def attributes(sample: object) -> set[str]:
    """Returns the attributes of an object, apart from those that every object has."""
    names = {*dir(sample), *dir(type(sample)), *getattr(sample, "__dict__", ())}
    return {name for name in names if name.startswith("__ray") or not name.startswith("__")}


def has(sample: object, name: str) -> bool:
    """Reports whether an attribute exists. A property exists even if it raises outside a task."""
    return hasattr(type(sample), name) or hasattr(sample, name)


def main(file: str, expected: str | None = None) -> None:
    """Writes the type's name and the attributes of each object. With Ray's file, only its attributes are looked for."""
    wanted = {}
    if expected:
        with open(expected) as source:
            wanted = json.load(source)
    described = {
        what: {
            "type": type(sample).__name__,
            "values": {path: operator.attrgetter(path)(sample) for path in VALUES.get(what, ())},
            "attributes": sorted(
                [name for name in wanted[what]["attributes"] if has(sample, name)] if wanted else attributes(sample)
            ),
        }
        for what, sample in samples().items()
    }
    with open(file, "w") as output:
        json.dump(described, output)


if __name__ == "__main__":
    main(*sys.argv[1:])
