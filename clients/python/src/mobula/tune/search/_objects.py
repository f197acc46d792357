"""The values of a search space that may not outlive a program, such as refs, actor handles and datasets.

A restored experiment is given the space again, with new objects. Each trial must get the new object that stands where
its old one stood.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

from mobula.air._metrics import Metrics
from mobula.tune.search import _space
from mobula.tune.search.sample import Categorical, Domain


def _objects(node: object, path: _space.Path = ()) -> Iterator[tuple[_space.Path, object]]:
    """Yields the leaves that are not plain values. The path of a value of a grid or a choice includes its index."""
    for inner, leaf in _space.leaves(node, path):
        if _space.is_grid(leaf) or isinstance(leaf, Categorical):
            for index, value in enumerate(leaf if isinstance(leaf, Categorical) else leaf["grid_search"]):
                yield from _objects(value, (*inner, f"[{index}]"))
        elif not isinstance(leaf, int | float | str | Domain | None):
            yield inner, leaf


class SpaceObjects:
    """The objects of one search space, each named by its place in the space."""

    def __init__(self, space: Metrics) -> None:
        self._by_name = {_space.name_of(path): leaf for path, leaf in _objects(space)}
        self._names = {id(leaf): name for name, leaf in self._by_name.items()}
        self._constants = {path: leaf for path, leaf in _space.leaves(space) if _space.name_of(path) in self._by_name}

    def origins(self, config: Metrics) -> dict[str, str] | None:
        """Returns, for each object in a configuration, its place in the space.

        It returns None if the space has no objects.
        """
        if not self._by_name:
            return None
        found = {
            _space.name_of(path): self._names[id(leaf)]
            for path, leaf in _space.leaves(config)
            if id(leaf) in self._names
        }
        # An object that is in the space twice may be two objects in the next program.
        return {
            name: name if name in self._by_name and self._names[id(self._by_name[name])] == origin else origin
            for name, origin in found.items()
        }

    def renewed(self, config: Metrics, origins: dict[str, str] | None) -> Metrics:
        """Returns a stored configuration with the objects of this space.

        Without origins, only those outside grids and choices are known.
        """
        values = self._constants
        if origins is not None:
            places = {path: origins.get(_space.name_of(path), "") for path, _ in _space.leaves(config)}
            values = {path: self._by_name[place] for path, place in places.items() if place in self._by_name}
        for path, value in values.items():
            with contextlib.suppress(LookupError, TypeError):  # the configuration has another shape
                config = _space.replaced(config, {path: value})
        return config
