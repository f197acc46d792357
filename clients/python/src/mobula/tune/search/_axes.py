"""A search space as optimizers of other packages want it: flat, with a range of numbers or a list for each name."""

from __future__ import annotations

from dataclasses import dataclass

from mobula.air._metrics import Metrics
from mobula.tune.search import _space
from mobula.tune.search.sample import Categorical, Float, Integer, LogUniform, Normal, Quantized


@dataclass(frozen=True, slots=True)
class Span:
    """Numbers from low to high, both included."""

    domain: Float | Integer
    low: float
    high: float
    step: float | None
    log: bool
    normal: Normal | None

    @classmethod
    def of(cls, domain: Float | Integer) -> Span:
        """Returns the span of a domain."""
        sampler = domain.get_sampler()
        whole = isinstance(domain, Integer)
        low = domain.lower
        high = domain.upper - whole
        step = None
        if isinstance(sampler, Quantized):
            if not (whole and sampler.q == 1):
                (low, high) = sampler.bounds(domain)
                step = sampler.q
            sampler = sampler.sampler
        return cls(
            domain, low, high, step, isinstance(sampler, LogUniform), sampler if isinstance(sampler, Normal) else None
        )

    def value(self, proposed: float) -> float:
        """Returns the value of the domain that stands for what an optimizer proposes."""
        sampler = self.domain.sampler
        return self.domain.cast(
            sampler.nearest(self.domain, proposed) if self.step and isinstance(sampler, Quantized) else proposed
        )


def axes(space: Metrics) -> dict[str, Span | Categorical]:
    """Returns what an optimizer chooses, by the names of paths.

    Functions of ``sample_from`` are left out: they are called afterwards.
    """
    found: dict[str, Span | Categorical] = {}
    for path, domain in _space.variables(space).items():
        if _space.is_grid(domain):
            raise ValueError(f"{_space.name_of(path)}: a searcher does not support grid_search; use choice")
        if isinstance(domain, Float | Integer | Categorical):
            found[_space.name_of(path)] = domain if isinstance(domain, Categorical) else Span.of(domain)
    return found
