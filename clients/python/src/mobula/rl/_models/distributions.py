"""Distributions of actions, whose parameters are the outputs of a network.

All methods work on batches. ``inputs`` has a row for each observation, and an action is a row of floats. Each term of a
loss is returned together with its gradient with respect to the inputs.
"""

from __future__ import annotations

import itertools
import math
from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol

import numpy as np
from gymnasium import spaces

from mobula.rl._types import Action, Array, Space

_LOG_SQRT_2PI = 0.5 * math.log(2 * math.pi)
_LOG_STD_MAX = 15.0  # the ratio of two variances, e^60 at most, then fits a float32


class Term(NamedTuple):
    """A number for each row, and its gradient with respect to that row's inputs."""

    value: Array
    gradient: Array


class Distribution(Protocol):
    """A family of distributions over one space."""

    input_size: int
    action_size: int

    def sample(self, inputs: Array, rng: np.random.Generator) -> Array:
        """Draws actions."""
        ...

    def mode(self, inputs: Array) -> Array:
        """Returns the likeliest actions."""
        ...

    def log_prob(self, inputs: Array, actions: Array) -> Term:
        """Returns the logarithms of the probabilities of actions."""
        ...

    def entropy(self, inputs: Array) -> Term:
        """Returns the entropies."""
        ...

    def kl(self, old: Array, inputs: Array) -> Term:
        """Returns the divergences KL(old || inputs)."""
        ...

    def decode(self, action: Array) -> Action:
        """Returns one action as the environment takes it."""
        ...


def for_space(space: Space, *, normalize: bool, clip: bool) -> Distribution:
    """Returns the distribution for a space of actions. Raises ValueError if there is none."""
    match space:
        case spaces.Discrete():
            return _Categorical(int(space.n), int(space.start), space.dtype.type)
        case spaces.Box():
            return _Gaussian(space, normalize, clip)
        case spaces.MultiDiscrete():
            choices = (
                _Categorical(int(n), int(start)) for n, start in zip(space.nvec.flat, space.start.flat, strict=True)
            )
            return _Product(choices, lambda parts: np.array(parts, space.dtype).reshape(space.shape))
        case spaces.MultiBinary():
            return for_space(
                spaces.MultiDiscrete(np.full(space.shape, 2), dtype=np.int8), normalize=normalize, clip=clip
            )
        case spaces.Tuple():
            return _Product((for_space(part, normalize=normalize, clip=clip) for part in space), tuple)
        case spaces.Dict():
            named = {key: for_space(part, normalize=normalize, clip=clip) for key, part in space.items()}
            return _Product(named.values(), lambda parts: dict(zip(named, parts, strict=True)))
    raise ValueError(
        f"actions must be of Gymnasium's Discrete, Box, MultiDiscrete, MultiBinary, Tuple or Dict, not of {space!r}"
    )


def _log_softmax(logits: Array) -> Array:
    logits = np.maximum(logits, -1e30)  # networks forbid an action with minus infinity, and 0 times that is NaN
    shifted = logits - logits.max(1, keepdims=True)
    return shifted - np.log(np.exp(shifted).sum(1, keepdims=True))


class _Categorical:
    """A categorical distribution. The inputs are logits."""

    def __init__(self, choices: int, start: int, number_type: Callable[[int], Action] = int) -> None:
        self.input_size = choices
        self.action_size = 1
        self._start = start
        self._number_type = number_type

    def sample(self, inputs: Array, rng: np.random.Generator) -> Array:
        return self.mode(inputs + rng.gumbel(size=inputs.shape))

    def mode(self, inputs: Array) -> Array:
        return inputs.argmax(1, keepdims=True).astype(np.float32)

    def log_prob(self, inputs: Array, actions: Array) -> Term:
        log_p = _log_softmax(inputs)
        chosen = actions == np.arange(self.input_size)
        return Term(log_p[chosen], chosen - np.exp(log_p))

    def entropy(self, inputs: Array) -> Term:
        log_p = _log_softmax(inputs)
        p = np.exp(log_p)
        entropy = -(p * log_p).sum(1)
        return Term(entropy, -p * (log_p + entropy[:, None]))

    def kl(self, old: Array, inputs: Array) -> Term:
        log_old = _log_softmax(old)
        log_p = _log_softmax(inputs)
        p_old = np.exp(log_old)
        return Term((p_old * (log_old - log_p)).sum(1), np.exp(log_p) - p_old)

    def decode(self, action: Array) -> Action:
        return self._number_type(int(action[0]) + self._start)


class _Gaussian:
    """A diagonal Gaussian distribution.

    The inputs are the means, followed by the logarithms of the standard deviations.
    """

    def __init__(self, space: Space, normalize: bool, clip: bool) -> None:
        self.action_size = math.prod(space.shape)
        self.input_size = 2 * self.action_size
        self._space = space
        self._clips = clip or normalize
        stretched = normalize & space.bounded_below & space.bounded_above
        low = np.where(stretched, space.low, -1.0)
        high = np.where(stretched, space.high, 1.0)
        self._middle = high / 2 + low / 2
        self._radius = high / 2 - low / 2

    def _split(self, inputs: Array) -> tuple[Array, Array]:
        return inputs[:, : self.action_size], inputs[:, self.action_size :].clip(-_LOG_STD_MAX, _LOG_STD_MAX)

    def sample(self, inputs: Array, rng: np.random.Generator) -> Array:
        mean, log_std = self._split(inputs)
        return mean + np.exp(log_std) * rng.standard_normal(mean.shape, np.float32)

    def mode(self, inputs: Array) -> Array:
        return inputs[:, : self.action_size]

    def log_prob(self, inputs: Array, actions: Array) -> Term:
        mean, log_std = self._split(inputs)
        std = np.exp(log_std)
        z = (actions - mean) / std
        return Term((-0.5 * z**2 - log_std - _LOG_SQRT_2PI).sum(1), np.hstack([z / std, z**2 - 1]))

    def entropy(self, inputs: Array) -> Term:
        mean, log_std = self._split(inputs)
        return Term((log_std + 0.5 + _LOG_SQRT_2PI).sum(1), np.hstack([np.zeros_like(mean), np.ones_like(log_std)]))

    def kl(self, old: Array, inputs: Array) -> Term:
        (old_mean, old_log_std) = self._split(old)
        (mean, log_std) = self._split(inputs)
        variance = np.exp(2 * log_std)
        spread = (np.exp(2 * old_log_std) + (mean - old_mean) ** 2) / variance
        return Term(
            (log_std - old_log_std + 0.5 * spread - 0.5).sum(1), np.hstack([(mean - old_mean) / variance, 1 - spread])
        )

    def decode(self, action: Array) -> Action:
        space = self._space
        value = self._middle + self._radius * action.reshape(space.shape)
        if self._clips:
            value = np.minimum(np.maximum(value, space.low), space.high)
        return np.asarray(value if space.dtype.kind == "f" else np.rint(value), space.dtype)


class _Product:
    """A product of independent distributions, whose inputs and actions are concatenated."""

    def __init__(self, distributions: Iterable[Distribution], assemble: Callable[[list[Action]], Action]) -> None:
        parts = list(distributions)
        inputs = _slices(part.input_size for part in parts)
        actions = _slices(part.action_size for part in parts)
        self.input_size: int = inputs[-1].stop
        self.action_size: int = actions[-1].stop
        self._parts = list(zip(parts, inputs, actions, strict=True))
        self._assemble = assemble

    def sample(self, inputs: Array, rng: np.random.Generator) -> Array:
        return np.hstack([part.sample(inputs[:, i], rng) for part, i, _ in self._parts])

    def mode(self, inputs: Array) -> Array:
        return np.hstack([part.mode(inputs[:, i]) for part, i, _ in self._parts])

    def log_prob(self, inputs: Array, actions: Array) -> Term:
        return _joined([part.log_prob(inputs[:, i], actions[:, a]) for part, i, a in self._parts])

    def entropy(self, inputs: Array) -> Term:
        return _joined([part.entropy(inputs[:, i]) for part, i, _ in self._parts])

    def kl(self, old: Array, inputs: Array) -> Term:
        return _joined([part.kl(old[:, i], inputs[:, i]) for part, i, _ in self._parts])

    def decode(self, action: Array) -> Action:
        return self._assemble([part.decode(action[a]) for part, _, a in self._parts])


def _slices(sizes: Iterable[int]) -> list[slice]:
    return [slice(*ends) for ends in itertools.pairwise(itertools.accumulate(sizes, initial=0))]


def _joined(terms: list[Term]) -> Term:
    return Term(np.sum([term.value for term in terms], axis=0), np.hstack([term.gradient for term in terms]))
