"""What the searchers have in common whose libraries choose a flat dict of numbers."""

from __future__ import annotations

import importlib
import random
from collections.abc import Sequence
from typing import Any

from mobula.air._metrics import Metrics, number, sign
from mobula.tune.search import _points, _space
from mobula.tune.search._axes import Span, axes
from mobula.tune.search._searcher import Searcher
from mobula.tune.search.sample import Categorical


def library(module: str, searcher: str, packages: str) -> Any:
    """Imports a module that a searcher needs, or says how to install it."""
    try:
        return importlib.import_module(module)
    except ImportError as e:
        raise ImportError(f"{searcher} needs {module}: pip install {packages}") from e


def _is_fixed(axis: Span | Categorical) -> bool:
    return len(axis) == 1 if isinstance(axis, Categorical) else axis.low == axis.high


class FlatSearcher(Searcher):
    """Translates between Tune's configurations and a library's proposals.

    A proposal has a number for each range, and the position of the value for each choice. If the searcher was given a
    space in the library's own form, proposals and configurations are the same.
    """

    def __init__(
        self,
        space: Metrics | None,
        metric: str | None,
        mode: str | None,
        points: Sequence[Metrics] | None,
        *,
        is_native: bool,
    ) -> None:
        super().__init__(metric, mode)
        self._is_native = is_native
        self._own = space or {}
        self._given: Metrics = {}  # the experiment's space
        self._axes = axes(self._own)
        self._points = _points.listed(points)

    def set_search_properties(self, metric: str | None, mode: str | None, config: Metrics, **spec: object) -> bool:
        """Adopts the experiment's metric and mode, and its space unless the searcher has its own."""
        super().set_search_properties(metric, mode, config)
        self._given = config or {}
        if self._own or self._is_native:
            return False
        if config:
            self._axes = axes(config)
        return True

    def _renew_space(self, space: Metrics) -> None:
        self.set_search_properties(None, None, space)

    def _free_axes(self) -> dict[str, Span | Categorical]:
        """Returns the axes with more than one value, because libraries refuse the others.

        Raises ValueError if the searcher is not ready to search.
        """
        free = {name: axis for name, axis in self._axes.items() if not _is_fixed(axis)}
        if not (self._mode and (free or self._is_native)):
            raise ValueError(
                f"{type(self).__name__} needs a search space, metric and mode: give them to it or to the Tuner"
            )
        return free

    def _proposal(self, point: Metrics, names: Sequence[str]) -> Metrics:
        """Returns the values of a starting point as a part of a proposal. ``names`` are the library's parameters."""
        proposal = _points.proposal(point, _points.split(point, names, self._own, self._given)[0], self._axes)
        _points.check(point, self._own, self._given, own_names=names)
        return proposal

    def _drawn(self, rng: random.Random) -> Metrics:
        """Returns a random proposal."""
        return {
            name: rng.randrange(len(axis)) if isinstance(axis, Categorical) else axis.domain.draw(rng)
            for name, axis in self._free_axes().items()
        }

    def _config(self, proposal: Metrics, point: Metrics) -> Metrics:
        """Returns the configuration for a proposal, in which the values of a starting point take precedence."""
        values = dict(proposal)
        for name, axis in self._axes.items():
            if isinstance(axis, Categorical):
                values[name] = axis[int(proposal.get(name, 0))]
            else:
                values[name] = axis.value(proposal.get(name, axis.low))
        named, others = _points.split(point, values, self._own, self._given)
        return _space.merged(self._own, {**values, **named, **others})

    def _loss(self, result: Metrics | None) -> float | None:
        """Returns the metric as a number to minimize, or None if it is missing or not finite."""
        value = number(result or {}, str(self._metric or "_metric"))
        return None if value is None else -sign(str(self._mode)) * value
