"""Observations of any space as vectors, and the statistics by which they are normalised."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from gymnasium import spaces

from mobula.rl._types import Array, Observation, Space

_DEVIATIONS_MAX = 10.0
_FLOAT32_EXACT_MAX = 1 << 24


class Encoder:
    """Encodes an observation as a vector.

    Boxes are flattened, discrete values become one-hot, and the parts are concatenated.
    """

    def __init__(self, space: Space, dtype: type = np.float32) -> None:
        if not isinstance(space, spaces.Space) or not space.is_np_flattenable:
            raise ValueError(f"observations must be of a Gymnasium space with a fixed size, not of {space!r}")
        self.space: Space = space
        self.size: int = spaces.flatdim(space)
        self._is_box = isinstance(space, spaces.Box)
        self._dtype = np.uint8 if space.dtype == np.uint8 else dtype  # pixels stay small until a network reads them

    def encode(self, observation: Observation) -> Array:
        """Returns a new vector, because an environment may reuse its array.

        Raises ValueError if the observation does not fit the space.
        """
        try:
            return np.array(
                observation if self._is_box else spaces.flatten(self.space, observation), self._dtype
            ).reshape(self.size)
        except (ValueError, TypeError, LookupError) as e:
            raise ValueError(f"the observation {observation!r} does not fit {self.space}") from e

    def encode_batch(self, observations: Observation) -> Array:
        """Returns a row for each observation."""
        if self._is_box and isinstance(observations, np.ndarray) and observations.shape[1:] == self.space.shape:
            return observations.reshape(-1, self.size)
        return np.array([self.encode(observation) for observation in observations]).reshape(-1, self.size)


def columns(space: Space) -> dict[str | int, slice]:
    """Returns where the parts of a Dict or Tuple space are in its vectors."""
    found = {}
    start = 0
    for key in space.spaces if isinstance(space, spaces.Dict) else range(len(space)):
        found[key] = slice(start, start + spaces.flatdim(space[key]))
        start = found[key].stop
    return found


def has_large_integers(space: Space) -> bool:
    """Reports whether a space has a Box of integers that float32 could round."""
    if isinstance(space, spaces.Dict | spaces.Tuple):
        return any(has_large_integers(space[key]) for key in columns(space))
    if not isinstance(space, spaces.Box) or space.low.dtype.kind not in "iu":
        return False
    return max(-int(space.low.min(initial=0)), int(space.high.max(initial=0))) > _FLOAT32_EXACT_MAX


def one_hot_columns(space: Space) -> Array:
    """Returns, for each number in the vectors of a space, whether it belongs to a Discrete or MultiDiscrete part."""
    if isinstance(space, spaces.Dict | spaces.Tuple):
        return np.concatenate([one_hot_columns(space[key]) for key in columns(space)])
    return np.full(spaces.flatdim(space), isinstance(space, spaces.Discrete | spaces.MultiDiscrete))


@dataclass(frozen=True, slots=True)
class Moments:
    """The mean and the variance of a set of vectors. Adding two instances gives the moments of the combined set."""

    count: int = 0
    mean: Array | float = 0.0
    variance: Array | float = 1.0

    @classmethod
    def of(cls, rows: Array) -> Moments:
        """Returns the moments of the rows of a matrix."""
        return cls(len(rows), rows.mean(0, dtype=np.float64), rows.var(0, dtype=np.float64))

    def __add__(self, other: Moments) -> Moments:
        if not other.count:
            return self
        count = self.count + other.count
        share = other.count / count
        gap = other.mean - self.mean
        return Moments(
            count,
            self.mean + share * gap,
            (1 - share) * self.variance + share * other.variance + share * (1 - share) * gap**2,
        )

    def normalize(self, rows: Array) -> Array:
        """Returns by how many standard deviations each number is above its mean."""
        return np.maximum(
            np.minimum((rows - self.mean) / np.sqrt(self.variance + 1e-8), _DEVIATIONS_MAX), -_DEVIATIONS_MAX
        )
