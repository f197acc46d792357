"""Chooses the packages that a zygote imports for a function or a class while its workers wait.

They are torch, and what is used with it.

A package that is missed only costs time, because the worker imports it. A package that is imported too early may miss a
setting. So if the program may change a setting before its own import, the package is not chosen, and its workers get
nothing from the zygote that imports the driver's packages in the background.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from mobula._calls.call import TENSORS
from mobula._calls.reach import SETTINGS_CHANGE, Reach, in_order, is_package
from mobula._session.process import process

if TYPE_CHECKING:
    from mobula._gen import task_pb2

_COMPILER = ("torch", "torch._dynamo")
_NEEDS: dict[str, tuple[str, ...]] = {
    "torch": (),
    "torch._dynamo": ("torch",),
    "torchvision": _COMPILER,
    "torchaudio": ("torch",),
    "transformers": _COMPILER,
    "sentence_transformers": (*_COMPILER, "transformers"),
    "peft": (*_COMPILER, "transformers"),
    "timm": (*_COMPILER, "torchvision"),
}
"""The slow packages in the order of their import, each with the others that it loads.

A fixed order lets lists share their first zygotes.
"""
_ONLY_TORCH = frozenset({"accelerate", "diffusers", "lightning", "pytorch_lightning", "torchmetrics"})
"""Packages that show the need for torch, but that each worker imports itself.

Some of them read the rank of their process at import.
"""
_BESIDE = ("pandas", "sklearn")
"""Packages that are added for workers that wait in any case."""
_LOADS_COMPILER = frozenset({"optim", "zero_grad", "_dynamo"})
"""Names that show the use of an optimizer.

The first optimizer of a process imports torch._dynamo, which takes as long as torch.
"""
_MUST_BE_FIRST = frozenset(
    {SETTINGS_CHANGE, "comet_ml", "dotenv", "eventlet", "gevent", "isaacgym", "sglang", "unsloth", "vllm"}
)
"""Packages that configure or patch the packages that are imported after them."""
_NAMES_MAX = 16

NO_OTHERS = "<no others>"
"""The last item of a list of packages, if the workers must not have any other preloaded package."""


def chosen(options: task_pb2.Options) -> tuple[str, ...] | None:
    """Returns the packages if the user's settings determine them, and None if the code does."""
    job = process.info.get("runtime_env") or {}
    variables = options.env if options.runtime_env else job.get("env_vars") or {}
    choice = variables.get("MOBULA_PRELOAD")
    if choice is None:
        choice = os.environ.get("MOBULA_PRELOAD" if process.worker is None else "MOBULA_DRIVER_PRELOAD")
    if choice is not None:
        names = [name.strip() for name in choice.split(",") if name.strip()]
        if _NEEDS.keys().isdisjoint(names):
            return ()
        return tuple(dict.fromkeys(part for name in names for part in (*_NEEDS.get(name, ()), name)))[:_NAMES_MAX]
    hook = "worker_process_setup_hook"  # It is promised to run before the imports of tasks.
    return (NO_OTHERS,) if job.get(hook) or hook in options.runtime_env else None


def predict(code: object, arguments: tuple[object, ...] = (), *, tensors: bool = False) -> tuple[str, ...]:
    """Returns the packages for a function or class that is called with these arguments, or with tensors.

    They are in the order of their import.
    """
    try:
        reach = Reach(code, arguments)
        if tensors:
            reach.loaded.add("torch")
        return (*_predict(reach), NO_OTHERS) if _sets_before_import(reach) else _predict(reach)
    except Exception:  # Unusual objects, importers or bytecode must not fail the call.
        return ()


def _sets_before_import(reach: Reach) -> bool:
    """Reports whether the code may change a setting, and then import an installed package for the first time."""
    if not reach.changes_settings and _needs_no_reading({(name, True) for name in reach.loaded} | reach.imported):
        return False
    loaded: set[str] = set()  # the packages that unpickling imports, before the code runs
    changed = reach.changes_settings
    seen: set[tuple[str, bool]] = set()
    for root in sorted(reach.loaded, key=lambda name: (is_package(name), name)):
        changed_here = False
        for name, certain in in_order(root, True, seen):
            if is_package(name) and (top := name.partition(".")[0]) not in loaded:
                if changed_here:
                    return True
                if certain:
                    loaded.add(top)
            changed_here |= name in _MUST_BE_FIRST
        changed |= changed_here
    later = {name for root, certain in reach.imported for name, _ in in_order(root, certain, seen)}
    changed |= not _MUST_BE_FIRST.isdisjoint(later)
    return changed and any(is_package(name) and name.partition(".")[0] not in loaded for name in later)


def _needs_no_reading(roots: set[tuple[str, bool]]) -> bool:
    """Reports whether this process has imported the same modules without torch. Their files then need not be read."""
    return (
        "torch" not in sys.modules
        and "transformers" not in sys.modules
        and all(name in sys.modules for name, certain in roots if certain)
    )


def _predict(reach: Reach) -> tuple[str, ...]:
    roots = {(name, True) for name in reach.loaded} | reach.imported
    # This process has sent or received tensors, so the refs may have some.
    if reach.has_refs and TENSORS in sys.modules:
        roots.add(("torch", True))
    if _needs_no_reading(roots):
        return ()
    seen: set[tuple[str, bool]] = set()
    found = {event for name, certain in roots for event in in_order(name, certain, seen)}
    needed = {name for name, certain in found if certain}
    if needed & _ONLY_TORCH:
        needed.add("torch")
    if _NEEDS.keys().isdisjoint(needed):
        return ()
    if reach.changes_settings or any(name in _MUST_BE_FIRST for name, _ in found):
        return ("torch",) if {_first(name) for name in reach.loaded} - {None} == {"torch"} else ()
    if reach.names & _LOADS_COMPILER:
        needed.add("torch._dynamo")
    needed.update(*[_NEEDS.get(name, ()) for name in needed])
    return tuple(name for name in (*_NEEDS, *_BESIDE) if name in needed)


def _first(module: str) -> str | None:
    """Returns what the import of a module reaches first: torch, or something that must precede it.

    Returns None if it reaches neither.
    """
    return next(
        (
            name
            for name, certain in in_order(module, True, set())
            if name in _MUST_BE_FIRST or (name == "torch" and certain)
        ),
        None,
    )
