"""A scheduler that runs Dask's graphs as tasks.

Use ``x.compute(scheduler=dask_get)``, or call `enable_dask` to make it the default.

Each node of a graph becomes one task. All tasks are submitted immediately, with the refs of their dependencies as
arguments. The node manager waits for the dependencies and transfers them, and one `get` fetches the results.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import dask as typed_dask
from dask._task_spec import Alias, DataNode, Task, convert_legacy_graph
from dask.base import DaskMethodsMixin
from dask.core import flatten
from dask.order import order
from dask.utils import key_split

import mobula
from mobula.util.dask import _refs

dask: Any = typed_dask  # Some of its exports have no types.

__all__ = ["dask_get", "dask_persist", "disable_dask", "enable_dask"]

_OPTIONS = "ray_remote_args"
"""The annotation, and the argument of compute, with options for tasks:
``dask.annotate(ray_remote_args={"num_cpus": 2})``.
"""

_RESOLVES_REFS = "_resolves_refs"
"""The keyword with which the scheduler of ``ray.util.dask`` asks for the values of the refs in tasks."""

_SHUFFLE = "dataframe.shuffle.method"
_persist = dask.persist
_persist_mixin = DaskMethodsMixin.persist


@mobula.remote
def _run(node: Any, keys: tuple[Any, ...], *values: Any) -> Any:
    """Computes one node of a graph from the values of those that it depends on.

    If there are more values than keys, they are those of the refs among the node's arguments.
    """
    if len(values) > len(keys):
        node = _refs.replaced(node, dict(zip(_refs.found_in(node), values[len(keys) :], strict=True)).__getitem__)
    return node(dict(zip(keys, values, strict=False)))


def dask_get(
    dsk: Any, keys: Any, *, ray_persist: bool = False, ray_remote_args: Mapping[str, Any] | None = None, **_: Any
) -> Any:
    """Computes keys of a graph, like any Dask scheduler.

    Args:
        dsk: a Dask graph or expression.
        keys: a key, or a list of keys and lists.
        ray_persist: whether to return refs instead of values.
        ray_remote_args: options for all tasks. Options from ``dask.annotate`` take precedence.

    Returns:
        The values, in the shape of keys.

    Raises:
        Exception: the exception of the first failed task, which is also a RayTaskError.
    """
    annotated = _annotated(dsk)
    graph = convert_legacy_graph(dsk if isinstance(dsk, Mapping) else dsk.__dask_graph__())
    refs: dict[Any, Any] = {}
    runs: dict[str, Any] = {}
    rank: dict[Any, Any] = order(graph)
    for key in sorted(graph, key=rank.__getitem__):
        node = graph[key]
        if isinstance(node, Alias):
            refs[key] = refs[node.target]
        elif isinstance(node, DataNode):
            value = node.value
            refs[key] = value if isinstance(value, mobula.ObjectRef) else mobula.put(value)
        elif getattr(node, "func", None) is _refs.kept:
            refs[key] = node.args[0]
        else:
            # The task is named after the operation and not the key, because each name is registered with the node.
            options = {"name": f"dask:{key_split(key)}", **(ray_remote_args or {}), **annotated.get(key, {})}
            run = runs.get(repr(options))
            if run is None:
                run = runs[repr(options)] = _run.options(**options)
            needs = tuple(node.dependencies)
            inside = _refs.found_in(node) if _.get(_RESOLVES_REFS) else ()
            refs[key] = run.remote(node, needs, *(refs[k] for k in needs), *inside)
    if ray_persist:
        return _shaped(keys, refs)
    wanted = list(dict.fromkeys(flatten(keys))) if isinstance(keys, list) else [keys]
    return _shaped(keys, dict(zip(wanted, mobula.get([refs[k] for k in wanted]), strict=True)))


def dask_persist(*collections: Any, **options: Any) -> Any:
    """Implements ``dask.persist``.

    It starts to compute collections, and immediately returns them backed by the object store.
    """
    return _persist(*collections, **{"scheduler": _keep, **options})


def _keep(dsk: Any, keys: Any, **options: Any) -> Any:
    """Computes keys as `dask_get` does, and returns graph nodes that refer to the values."""
    nodes = {
        key: Task(key, _refs.kept, ref)
        for key, ref in zip(keys, dask_get(dsk, keys, ray_persist=True, **options), strict=True)
    }
    return _shaped(keys, nodes)


def enable_dask(shuffle: str | None = "tasks", use_shuffle_optimization: bool = True) -> Any:
    """Makes Mobula Dask's default scheduler, and makes ``persist`` keep data in the object store.

    If you use the result in a ``with`` statement, the previous settings are restored on exit. ``shuffle`` is Dask's
    setting of that name. ``use_shuffle_optimization`` has no effect, because Dask's own optimizer handles shuffles.
    """
    return _enable(dask_get, dask_persist, shuffle)


def _enable(get: Callable[..., Any], persist_all: Callable[..., Any], shuffle: str | None) -> Any:
    """Implements `enable_dask` for a scheduler and its function ``persist``."""

    def persist(self: Any, **options: Any) -> Any:
        (out,) = persist_all(self, traverse=False, **options)
        return out

    dask.persist = persist_all
    DaskMethodsMixin.persist = persist
    return _Setting({"scheduler": get, _SHUFFLE: shuffle})


def disable_dask() -> Any:
    """Restores Dask's default schedulers."""
    dask.persist = _persist
    DaskMethodsMixin.persist = _persist_mixin
    return dask.config.set({"scheduler": None, _SHUFFLE: None})


class _Setting(dask.config.set):  # type: ignore[misc]  # dask has no types
    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        dask.persist = _persist
        DaskMethodsMixin.persist = _persist_mixin


def _annotated(dsk: Any) -> dict[Any, Mapping[str, Any]]:
    """Returns the options that keys of a graph were annotated with."""
    annotations = getattr(dsk, "__dask_annotations__", None)
    if annotations is not None:
        return dict(annotations().get(_OPTIONS, {}))
    found: dict[Any, Mapping[str, Any]] = {}
    for layer in getattr(dsk, "layers", {}).values():  # a HighLevelGraph
        options = (layer.annotations or {}).get(_OPTIONS)
        if options:
            found.update(dict.fromkeys(layer, options))
    return found


def _shaped(keys: Any, values: Mapping[Any, Any]) -> Any:
    """Returns the values of keys; lists of keys become lists."""
    return [_shaped(k, values) for k in keys] if isinstance(keys, list) else values[keys]
