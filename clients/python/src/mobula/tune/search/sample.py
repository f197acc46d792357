"""Search spaces: the values that a hyperparameter can take.

The classes have the same structure as Ray's, because other packages inspect them.
"""

from __future__ import annotations

import copy
import math
import random
import sys
from collections.abc import Callable, Iterable, Iterator
from typing import Any, ClassVar, Self

from mobula._library_api.ray_options import refuse_attributes
from mobula._library_api.signatures import read_signature


def seed_from(random_state: object = None) -> int:
    """Returns a seed: the given number, or one drawn from a generator of Python or NumPy.

    By default the seed comes from NumPy's global generator if the program has imported it, and otherwise from Python's.
    Seed that generator to reproduce a search.
    """
    source: Any = sys.modules.get("numpy.random", random) if random_state is None else random_state
    return int(source.random() * 2**53) if hasattr(source, "random") else int(source)


@refuse_attributes("sample")
class Sampler:
    """How values are spread over a domain."""

    def draw(self, domain: Any, rng: random.Random) -> Any:
        """Returns one value."""
        raise NotImplementedError

    def __str__(self) -> str:
        return type(self).__name__.lstrip("_")


class Uniform(Sampler):
    """Every value is as likely as any other."""


class LogUniform(Sampler):
    """Every order of magnitude is equally likely. The base has no effect."""

    def __init__(self, base: float = 10) -> None:
        self.base = base

    def draw(self, domain: Float | Integer, rng: random.Random) -> float:
        """Returns one value."""
        value = math.exp(rng.uniform(math.log(domain.lower), math.log(domain.upper)))
        return max(domain.lower, min(value, math.nextafter(domain.upper, 0)))


class Normal(Sampler):
    """The normal distribution."""

    def __init__(self, mean: float = 0.0, sd: float = 1.0) -> None:
        if not sd > 0:
            raise ValueError(f"the standard deviation must be positive, not {sd}")
        self.mean = mean
        self.sd = sd

    def draw(self, domain: Float, rng: random.Random) -> float:
        """Returns one value."""
        return rng.gauss(self.mean, self.sd)


class Quantized(Sampler):
    """Rounds what another sampler draws to a multiple of q within the bounds, the upper one included."""

    def __init__(self, sampler: Sampler, q: float) -> None:
        self.sampler = sampler
        self.q = q

    def get_sampler(self) -> Sampler:
        """Returns the sampler whose values are rounded."""
        return self.sampler

    def bounds(self, domain: _Range) -> tuple[float, float]:
        """Returns the least and the greatest multiple."""
        if math.isinf(domain.upper):
            return domain.lower, domain.upper
        return self._times(math.ceil(domain.lower / self.q - 1e-9)), self._times(
            math.floor(domain.upper / self.q + 1e-9)
        )

    def nearest(self, domain: _Range, value: float) -> float:
        """Returns the multiple that stands for a value."""
        least, greatest = self.bounds(domain)
        return max(least, min(self._times(round(value / self.q)), greatest))

    def draw(self, domain: Float | Integer, rng: random.Random) -> float:
        """Returns one value."""
        if isinstance(domain, Integer) and self.q == 1:
            return int(self.sampler.draw(domain, rng))
        return self.nearest(
            domain,
            rng.uniform(domain.lower, domain.upper)
            if isinstance(self.sampler, Uniform)
            else self.sampler.draw(domain, rng),
        )

    def _times(self, count: int) -> float:
        return float(f"{count * self.q:.15g}")  # 3 * 0.1 is to be 0.3


@refuse_attributes("domain_str is_valid set_sampler")
class Domain:
    """The values of one hyperparameter."""

    default_sampler_cls: ClassVar[type[Sampler]] = Sampler
    sampler: Sampler | None = None

    def get_sampler(self) -> Sampler:
        """Returns how the values are spread."""
        return self.sampler or self.default_sampler_cls()

    def is_grid(self) -> bool:
        """Returns False, because ``grid_search`` returns a dict instead of a domain."""
        return False

    def is_function(self) -> bool:
        """Reports whether the domain comes from ``sample_from``."""
        return isinstance(self, Function)

    def cast(self, value: Any) -> Any:
        """Returns a value as the domain's type."""
        return value

    def draw(self, rng: random.Random, config: object = None) -> Any:
        """Returns one value for a configuration."""
        return self.cast(self.get_sampler().draw(self, rng))

    def sample(self, config: object = None, size: int = 1, random_state: object = None) -> Any:
        """Returns one value, or a list of size values."""
        rng = random.Random(seed_from(random_state))
        return self.draw(rng, config) if size == 1 else [self.draw(rng, config) for _ in range(size)]

    def uniform(self) -> Self:
        """Returns the domain with all values equally likely."""
        return self._with(self.default_sampler_cls())

    def _with(self, sampler: Sampler) -> Self:
        domain = copy.copy(self)
        domain.sampler = sampler
        return domain


class _Range(Domain):
    """Numbers between two bounds."""

    _LogUniform: ClassVar[type[LogUniform]]

    def __init__(self, lower: float | None, upper: float | None) -> None:
        self.lower = -math.inf if lower is None else lower
        self.upper = math.inf if upper is None else upper
        if not self.lower <= self.upper:
            raise ValueError(f"the lower bound {lower} must not be above the upper bound {upper}")

    def loguniform(self, base: float = 10) -> Self:
        """Returns the domain with all orders of magnitude equally likely."""
        if not 0 < self.lower <= self.upper < math.inf:
            raise ValueError(f"a logarithmic range needs positive bounds, such as (1e-4, 1e-1), not {self.domain_str}")
        return self._with(self._LogUniform(base))

    def quantized(self, q: float) -> Self:
        """Returns the domain with multiples of q only."""
        if not q > 0:
            raise ValueError(f"q must be positive, not {q}")
        sampler = Quantized(self.get_sampler(), q)
        least, greatest = sampler.bounds(self)
        if least > greatest:
            raise ValueError(f"no multiple of {q} lies in {self.domain_str}")
        return self._with(sampler)

    def is_valid(self, value: float) -> bool:
        """Reports whether a value is within the bounds."""
        return self.lower <= value <= self.upper

    @property
    def domain_str(self) -> str:
        """The bounds as text."""
        return f"({self.lower}, {self.upper})"

    def __repr__(self) -> str:
        return f"{type(self).__name__}{self.domain_str}"


class Float(_Range):
    """Real numbers."""

    class _Uniform(Uniform):
        def draw(self, domain: Float, rng: random.Random) -> float:
            return rng.uniform(domain.lower, domain.upper)

    class _LogUniform(LogUniform):  # pyright: ignore[reportIncompatibleVariableOverride]
        pass

    default_sampler_cls = _Uniform

    def cast(self, value: float) -> float:
        """Returns a value as a float."""
        return float(value)

    def normal(self, mean: float = 0.0, sd: float = 1.0) -> Self:
        """Returns the domain with normally distributed values."""
        return self._with(Normal(mean, sd))


class Integer(_Range):
    """Integers from ``lower`` (inclusive) to ``upper`` (exclusive)."""

    class _Uniform(Uniform):
        def draw(self, domain: Integer, rng: random.Random) -> int:
            if domain.lower == domain.upper:
                raise ValueError(f"randint{domain.domain_str} has no values: the upper bound is exclusive")
            return rng.randrange(int(domain.lower), int(domain.upper))

    class _LogUniform(LogUniform):  # pyright: ignore[reportIncompatibleVariableOverride]
        pass

    default_sampler_cls = _Uniform

    def cast(self, value: float) -> int:
        """Returns a value as an int."""
        return math.floor(value)


@refuse_attributes("grid")
class Categorical(Domain):
    """One of a list of values."""

    class _Uniform(Uniform):
        def draw(self, domain: Categorical, rng: random.Random) -> object:
            return rng.choice(domain.categories)

    default_sampler_cls = _Uniform

    def __init__(self, categories: Iterable[object]) -> None:
        self.categories = list(categories)
        if not self.categories:
            raise ValueError("choice needs at least one value")

    def is_valid(self, value: object) -> bool:
        """Reports whether a value is one of the list."""
        return value in self.categories

    @property
    def domain_str(self) -> str:
        """The values as text."""
        return str(self.categories)

    def __len__(self) -> int:
        return len(self.categories)

    def __iter__(self) -> Iterator[object]:
        return iter(self.categories)

    def __getitem__(self, index: int) -> object:
        return self.categories[index]

    def __repr__(self) -> str:
        return f"Categorical({self.categories})"


class Function(Domain):
    """The result of a function, which takes either the rest of the configuration or no argument."""

    def __init__(self, func: Callable[..., object]) -> None:
        if not callable(func):
            raise TypeError(f"sample_from takes a function, not {func!r}")
        self.func = func

    def draw(self, rng: random.Random, config: object = None) -> object:
        """Calls the function."""
        try:
            read_signature(self.func).bind(config)
        except (TypeError, ValueError):
            return self.func()
        return self.func(config)


def grid_search(values: Iterable[object]) -> dict[str, list[object]]:
    """Tries each of the values, in combination with each value of every other grid.

    Args:
        values: the values. Each sample of the experiment tries all of them.

    Examples:
        >>> from mobula import tune
        >>> space = {"a": tune.grid_search([1, 2]), "b": tune.grid_search(["x", "y"])}
        >>> results = tune.Tuner(lambda config: 0, param_space=space, run_config=tune.RunConfig(verbose=0)).fit()
        >>> sorted((result.config["a"], result.config["b"]) for result in results)
        [(1, 'x'), (1, 'y'), (2, 'x'), (2, 'y')]
    """
    return {"grid_search": list(values)}


def choice(categories: Iterable[object]) -> Categorical:
    """Draws one of the values.

    Args:
        categories: at least one value. All are equally likely.

    Examples:
        >>> from mobula import tune
        >>> sorted(set(tune.choice(["relu", "tanh"]).sample(size=100, random_state=0)))
        ['relu', 'tanh']
    """
    return Categorical(categories).uniform()


def sample_from(func: Callable[..., object]) -> Function:
    """Calls a function for each trial, and uses its result.

    Args:
        func: a function without arguments, or one that takes the configuration. It reads other values as
            ``config["a"]``, or in the older form ``spec.config.a``.

    Examples:
        >>> from mobula import tune
        >>> space = {"width": tune.grid_search([8, 16]), "hidden": tune.sample_from(lambda config: 4 * config["width"])}
        >>> results = tune.Tuner(lambda config: 0, param_space=space, run_config=tune.RunConfig(verbose=0)).fit()
        >>> [result.config["hidden"] for result in results]
        [32, 64]
    """
    return Function(func)


def uniform(lower: float, upper: float) -> Float:
    """Draws a float between ``lower`` and ``upper``. All values are equally likely.

    Examples:
        ``sample`` shows which values a trial can get:

        >>> from mobula import tune
        >>> [round(value, 2) for value in tune.uniform(0, 1).sample(size=3, random_state=0)]
        [0.84, 0.76, 0.42]
    """
    return Float(lower, upper).uniform()


def quniform(lower: float, upper: float, q: float) -> Float:
    """Draws a multiple of ``q`` between ``lower`` and ``upper``, including both bounds.

    Examples:
        >>> from mobula import tune
        >>> sorted(set(tune.quniform(0, 0.3, 0.1).sample(size=100, random_state=0)))
        [0.0, 0.1, 0.2, 0.3]
    """
    return uniform(lower, upper).quantized(q)


def loguniform(lower: float, upper: float, base: float = 10) -> Float:
    """Draws a float so that every order of magnitude is equally likely. Use it for learning rates.

    Args:
        lower: the lower bound, which must be positive.
        upper: the upper bound.
        base: has no effect, because the distribution is the same for every base.

    Examples:
        >>> from mobula import tune
        >>> [f"{value:.0e}" for value in tune.loguniform(1e-5, 1e-1).sample(size=4, random_state=0)]
        ['2e-02', '1e-02', '5e-04', '1e-04']
    """
    return Float(lower, upper).loguniform(base)


def qloguniform(lower: float, upper: float, q: float, base: float = 10) -> Float:
    """Draws as `loguniform` does, and rounds to a multiple of ``q`` within the bounds.

    Examples:
        >>> from mobula import tune
        >>> sorted(set(tune.qloguniform(0.5, 2, 0.5).sample(size=100, random_state=0)))
        [0.5, 1.0, 1.5, 2.0]
    """
    return loguniform(lower, upper, base).quantized(q)


def randint(lower: int, upper: int) -> Integer:
    """Draws an integer from ``lower`` (inclusive) to ``upper`` (exclusive).

    Examples:
        >>> from mobula import tune
        >>> sorted(set(tune.randint(1, 4).sample(size=100, random_state=0)))
        [1, 2, 3]
    """
    return Integer(lower, upper).uniform()


def qrandint(lower: int, upper: int, q: int = 1) -> Integer:
    """Draws a multiple of ``q`` from ``lower`` to ``upper``.

    ``upper`` can be drawn, unless ``q`` is 1, which is the default.

    Examples:
        >>> from mobula import tune
        >>> sorted(set(tune.qrandint(32, 128, 32).sample(size=100, random_state=0)))
        [32, 64, 96, 128]
    """
    return randint(lower, upper).quantized(q)


def lograndint(lower: int, upper: int, base: float = 10) -> Integer:
    """Draws as `loguniform` does, and rounds down to an integer. ``upper`` is never drawn.

    Examples:
        >>> from mobula import tune
        >>> tune.lograndint(1, 1000).sample(size=4, random_state=0)
        [341, 187, 18, 5]
    """
    return Integer(lower, upper).loguniform(base)


def qlograndint(lower: int, upper: int, q: int, base: float = 10) -> Integer:
    """Draws as `loguniform` does, and rounds to an integer that is a multiple of ``q``.

    Examples:
        >>> from mobula import tune
        >>> sorted(set(tune.qlograndint(16, 64, 16).sample(size=100, random_state=0)))
        [16, 32, 48, 64]
    """
    return lograndint(lower, upper, base).quantized(q)


def randn(mean: float = 0.0, sd: float = 1.0) -> Float:
    """Draws from a normal distribution.

    Args:
        mean: the mean. The default is 0.
        sd: the standard deviation, which must be positive. The default is 1.

    Examples:
        >>> import statistics
        >>> from mobula import tune
        >>> values = tune.randn(10, 2).sample(size=1000, random_state=0)
        >>> round(statistics.mean(values)), round(statistics.stdev(values))
        (10, 2)
    """
    return Float(None, None).normal(mean, sd)


def qrandn(mean: float, sd: float, q: float) -> Float:
    """Draws as `randn` does, and rounds to a multiple of ``q``.

    Examples:
        >>> from mobula import tune
        >>> all(value % 5 == 0 for value in tune.qrandn(100, 20, 5).sample(size=100))
        True
    """
    return randn(mean, sd).quantized(q)
