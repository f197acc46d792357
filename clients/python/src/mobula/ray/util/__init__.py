"""Ray's ``ray.util``: the names of ``mobula.util``."""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable
from types import ModuleType
from typing import TYPE_CHECKING

from mobula.ray import _alias

if TYPE_CHECKING:
    from mobula.util import *  # noqa: F403

_SUBMODULES = frozenset({
    "accelerators", "actor_pool", "annotations", "check_serialize", "collective", "dask", "debug", "helpers", "joblib",
    "metrics", "multiprocessing", "pdb", "queue", "rpdb", "scheduling_strategies", "serialization", "sgd", "state",
    "tracing",
})  # fmt: skip
_ELSEWHERE = {
    "as_completed": "mobula.ray.util.helpers",
    "deregister_serializer": "mobula.util.serialization",
    "disable_log_once_globally": "mobula.ray.util.debug",
    "enable_periodic_logging": "mobula.ray.util.debug",
    "get_node_instance_id": "mobula.ray._private.services",
    "get_node_ip_address": "mobula.ray._private.services",
    "log_once": "mobula.ray.util.debug",
    "map_unordered": "mobula.ray.util.helpers",
    "placement_group": "mobula.util.placement_group",
    "register_serializer": "mobula.util.serialization",
}

_lookup = _alias.attributes(__name__, "mobula.util", _SUBMODULES, _ELSEWHERE)


def __getattr__(name: str) -> object:
    if name == "__all__":
        return sorted({*_lookup(name), *_ELSEWHERE, "accelerators", "pdb"})
    return _lookup(name)


class _Util(ModuleType):
    """The class of this package.

    As in Ray, its attribute ``placement_group`` is always the function, and never the module.
    """

    def __dir__(self) -> list[str]:
        # Tools read every name of the list, so it has no module that needs another package.
        return sorted({*vars(self), *_lookup("__all__"), *_ELSEWHERE, *_SUBMODULES - {"dask", "joblib", "sgd"}})

    def __setattr__(self, name: str, value: object) -> None:
        if name == "placement_group" and isinstance(value, ModuleType):
            value = value.placement_group
        super().__setattr__(name, value)

    def __reduce__(self) -> tuple[Callable[[str], ModuleType], tuple[str]]:
        # A function that is sent by value may have the package among its globals, and cloudpickle only knows plain
        # modules.
        return importlib.import_module, (self.__name__,)


sys.modules[__name__].__class__ = _Util
