"""Ray's ``ray.air.session``, which has the methods of the context as functions."""

from __future__ import annotations

import importlib
from collections.abc import Callable

from mobula.air import Context, get_checkpoint, get_context, report

__all__ = ["get_checkpoint", "report"]


def __getattr__(name: str) -> Callable[..., object]:
    if name == "get_dataset_shard":
        return lambda *args, **kwargs: importlib.import_module("mobula.train").get_dataset_shard(*args, **kwargs)
    if name.startswith("get_") and hasattr(Context, name):
        return lambda: getattr(get_context(), name)()
    raise AttributeError(name)
