"""Puts a starting point into a space of Hyperopt's own expressions, such as ``hp.choice``."""

from __future__ import annotations

import numbers
import random
from typing import Any

from mobula.air._metrics import Metrics
from mobula.tune.search import _points, _space
from mobula.tune.search.sample import Domain


def _label(node: Any) -> str | None:
    """Returns the label of an expression that is one of ``hyperopt.hp``, without further arithmetic."""
    while getattr(node, "name", None) in ("float", "int", "switch"):
        node = node.pos_args[0]
    return str(node.pos_args[0].obj) if getattr(node, "name", None) == "hyperopt_param" else None


def _shape(node: Any) -> object:
    """Returns an expression as plain data, with a domain in the place of each part that varies."""
    if node.name == "literal":
        return node.obj
    if node.name == "dict":
        return {key: _shape(inner) for key, inner in node.named_args}
    return [_shape(inner) for inner in node.pos_args] if node.name == "pos_args" else Domain()


class Expressions:
    """The parameters of such a space.

    Attributes:
        labels: Hyperopt's label for each name by which a point can set a parameter. A name is a label or a path.
    """

    def __init__(self, space: Metrics, domain: Any, *, indexes_first: bool) -> None:
        from hyperopt import pyll

        self._domain = domain
        self._indexes_first = indexes_first
        self._choices = {
            label: node.pos_args[1:]
            for node in pyll.dfs(domain.expr)
            if node.name == "switch" and (label := _label(node))
        }
        paths = {_space.name_of(path): label for path, leaf in _space.leaves(space) if (label := _label(leaf))}
        self.labels: dict[str, str] = paths | {label: label for label in domain.params}

    def proposal(self, named: Metrics, proposed: dict[str, list[Any]], rng: random.Random) -> dict[str, list[Any]]:
        """Returns a proposal with the values of a point. It has an empty list for a parameter that is switched off."""
        import numpy as np
        from hyperopt import pyll

        given: Metrics = {}
        for name, value in named.items():
            self._set(given, self.labels[name], value)
        generator = np.random.default_rng(rng.getrandbits(32))
        found: dict[str, list[Any]] = {label: [] for label in proposed}
        pending = [self._domain.expr]
        while pending:
            node = pending.pop()
            if node.name == "hyperopt_param" and not found[label := str(_label(node))]:
                drawn = proposed[label] or [pyll.stochastic.sample(self._domain.params[label], generator).item()]
                found[label] = [given[label]] if label in given else drawn
            elif node.name == "switch" and (choice := _label(node)):
                # The choice is visited again once it has its value, and then only the chosen branch counts.
                pending += [node.pos_args[1 + int(found[choice][0])]] if found[choice] else [node, node.pos_args[0]]
            elif node.name != "hyperopt_param":
                pending += node.inputs()
        return found

    def _set(self, given: Metrics, label: str, value: Any) -> None:
        if (options := self._choices.get(label)) is None:
            given[label] = value
            return
        is_index = isinstance(value, numbers.Integral) and 0 <= int(value) < len(options)
        index = None if is_index and self._indexes_first else _points.find(map(_shape, options), value)
        if index is not None:
            given[label] = index
            self._descend(given, options[index], value)
        elif is_index:
            given[label] = value
        else:
            raise ValueError(f"points_to_evaluate has {label}={value!r}, which is no value or index of that choice")

    def _descend(self, given: Metrics, node: Any, value: Any) -> None:
        """Sets the parameters within a value of a choice."""
        if label := _label(node):
            self._set(given, label, value)
        elif node.name in ("dict", "pos_args"):
            for key, inner in node.named_args or enumerate(node.pos_args):
                self._descend(given, inner, value[key])
