"""Ray's ``ray.util.dask``. Unlike those of ``mobula.util.dask``, its tasks get the values of their ref arguments."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from mobula.util.dask import dask_get, dask_persist
from mobula.util.dask import disable_dask as disable_dask_on_ray
from mobula.util.dask.scheduler import _RESOLVES_REFS, _enable

__all__ = ["disable_dask_on_ray", "enable_dask_on_ray", "ray_dask_get", "ray_dask_persist"]


def ray_dask_get(
    dsk: Any, keys: Any, *, ray_persist: bool = False, ray_remote_args: Mapping[str, Any] | None = None, **_: Any
) -> Any:
    """Is `mobula.util.dask.dask_get`, with values in place of ref arguments."""
    return dask_get(dsk, keys, ray_persist=ray_persist, ray_remote_args=ray_remote_args, **{_RESOLVES_REFS: True})


def ray_dask_persist(*collections: Any, **options: Any) -> Any:
    """Is `mobula.util.dask.dask_persist`, with values in place of ref arguments."""
    return dask_persist(*collections, **options, **{_RESOLVES_REFS: True})


def enable_dask_on_ray(shuffle: str | None = "tasks", use_shuffle_optimization: bool = True) -> Any:
    """Is `mobula.util.dask.enable_dask`, with values in place of ref arguments."""
    return _enable(ray_dask_get, ray_dask_persist, shuffle)
