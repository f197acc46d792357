"""Chooses the packages that a zygote imports for a function or a class while its workers wait: torch, and what is used with it.

A package that is missed only costs time, because the worker imports it. A package that is imported too early may miss a setting. So if the
program may change a setting before its own import, the package is not chosen.
"""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from mobula._calls.reach import SETTINGS_CHANGE, Reach, in_order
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
"""The slow packages in the order of their import, each with the others that it loads. A fixed order lets lists share their first zygotes."""
_ONLY_TORCH = frozenset({"accelerate", "diffusers", "lightning", "pytorch_lightning", "torchmetrics"})
"""Packages that show the need for torch, but that each worker imports itself. Some of them read the rank of their process at import."""
_BESIDE = ("pandas", "sklearn")
"""Packages that are added for workers that wait in any case."""
_LOADS_COMPILER = frozenset({"optim", "zero_grad", "_dynamo"})
"""Names that show the use of an optimizer. The first optimizer of a process imports torch._dynamo, which takes as long as torch."""
_MUST_BE_FIRST = frozenset({SETTINGS_CHANGE, "comet_ml", "dotenv", "eventlet", "gevent", "isaacgym", "sglang", "unsloth", "vllm"})
"""Packages that configure or patch the packages that are imported after them."""
_NAMES_MAX = 16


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
    return () if job.get(hook) or hook in options.runtime_env else None


def predict(code: object, arguments: tuple[object, ...] = ()) -> tuple[str, ...]:
    """Returns the packages for a function or class that is called with these arguments, in the order of their import."""
    try:
        return _predict(Reach(code, arguments))
    except Exception:  # Unusual objects, importers or bytecode must not fail the call.
        return ()


def _predict(reach: Reach) -> tuple[str, ...]:
    roots = {(name, True) for name in reach.loaded} | reach.imported
    if reach.has_refs and "mobula._values.tensors" in sys.modules:  # This process has sent or received tensors, so the refs may have some.
        roots.add(("torch", True))
    if "torch" not in sys.modules and "transformers" not in sys.modules and all(name in sys.modules for name, certain in roots if certain):
        return ()  # This process has the same modules without torch, so their files need not be read.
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
    """Returns what the import of a module reaches first: torch, or something that must precede it. Returns None if it reaches neither."""
    return next((name for name, certain in in_order(module, True, set()) if name in _MUST_BE_FIRST or (name == "torch" and certain)), None)
