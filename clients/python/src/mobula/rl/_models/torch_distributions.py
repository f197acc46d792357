"""Distributions for programs that choose actions from "action_dist_inputs" themselves."""

from __future__ import annotations

from typing import Self

from torch import Tensor, distributions


class _Wrapped:
    def __init__(self, distribution: distributions.Distribution, deterministic: bool = False) -> None:
        self._distribution = distribution
        self._deterministic = deterministic

    def to_deterministic(self) -> Self:
        """Returns a distribution that always gives the likeliest action."""
        return type(self)(self._distribution, deterministic=True)

    def sample(self) -> Tensor:
        """Draws actions."""
        return self._distribution.mode if self._deterministic else self._distribution.sample()

    def logp(self, value: Tensor) -> Tensor:
        """Returns the logarithms of the probabilities of actions."""
        return self._distribution.log_prob(value)


class TorchCategorical(_Wrapped):
    """The distribution for a Discrete space."""

    @classmethod
    def from_logits(cls, logits: Tensor) -> Self:
        """Returns the distribution of a network's outputs."""
        return cls(distributions.Categorical(logits=logits))


class TorchDiagGaussian(_Wrapped):
    """The distribution for a Box, before actions are scaled to its bounds."""

    @classmethod
    def from_logits(cls, logits: Tensor) -> Self:
        """Returns the distribution of a network's outputs."""
        mean, log_std = logits.chunk(2, dim=-1)
        return cls(distributions.Independent(distributions.Normal(mean, log_std.exp()), 1))
