"""How configurations are chosen. The searchers that need another package are in ``search.optuna`` and ``search.hyperopt``."""

from __future__ import annotations

import importlib
import inspect

from mobula.tune.search._searcher import TRIAL_INDEX, ConcurrencyLimiter, Repeater, Searcher
from mobula.tune.search._variants import BasicVariantGenerator
from mobula.tune.search.sample import grid_search

__all__ = ["TRIAL_INDEX", "BasicVariantGenerator", "ConcurrencyLimiter", "Repeater", "Searcher", "create_searcher", "grid_search"]

_BY_NAME = {
    "random": ("_variants", "BasicVariantGenerator"),
    "variant_generator": ("_variants", "BasicVariantGenerator"),
    "optuna": ("optuna", "OptunaSearch"),
    "hyperopt": ("hyperopt", "HyperOptSearch"),
}


def create_searcher(search_alg: str, **options: object) -> Searcher | BasicVariantGenerator:
    """Returns a searcher by its name, made with those of the options that it has."""
    if search_alg.lower() not in _BY_NAME:
        raise ValueError(f"there is no searcher {search_alg!r}, only {', '.join(_BY_NAME)}")
    module, name = _BY_NAME[search_alg.lower()]
    kind = getattr(importlib.import_module(f"{__name__}.{module}"), name)
    searcher: Searcher | BasicVariantGenerator = kind(**{key: options[key] for key in inspect.signature(kind).parameters if key in options})
    return searcher
