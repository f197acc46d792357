"""Gives each forked worker random number generators of its own.

A package may create a generator when it is imported. In a fresh process, such a generator is seeded by the system
unless the package gives a seed. So a zygote records the generators that the system has seeded, and each worker seeds
those again.
"""

from __future__ import annotations

import contextlib
import gc
import sys
import weakref
from collections.abc import Iterator
from typing import Any

_of_python: weakref.WeakValueDictionary[int, Any] = weakref.WeakValueDictionary()  # instances of random.Random, by id
_of_numpy: list[Any] = []  # bit generators


@contextlib.contextmanager
def recording() -> Iterator[None]:
    """Records the generators without a fixed seed that an import creates."""
    import random

    module: Any = random
    seed = module.Random.seed
    urandom = module._urandom
    entropy: set[int] = set()
    active = True

    # a package may keep the bound method
    def recording_seed(self: Any, a: Any = None, *args: Any, **kwargs: Any) -> Any:
        if active and a is None:
            _of_python[id(self)] = self
        elif active:
            _of_python.pop(id(self), None)
        return seed(self, a, *args, **kwargs)

    def recording_urandom(size: int) -> bytes:  # NumPy gets its entropy through random.SystemRandom
        data: bytes = urandom(size)
        entropy.add(int.from_bytes(data))
        return data

    module.Random.seed, module._urandom = recording_seed, recording_urandom
    try:
        yield
    finally:
        active = False
        module.Random.seed, module._urandom = seed, urandom
    if entropy and (base := getattr(sys.modules.get("numpy.random"), "BitGenerator", None)) is not None:
        for found in [each for each in gc.get_objects() if issubclass(type(each), base)]:
            value = getattr(getattr(found, "_seed_seq", None), "entropy", None)
            if type(value) is int and value in entropy:
                _of_numpy.append(found)


def reseed() -> None:
    """Seeds the global generators and the recorded ones from the system."""
    if (random := sys.modules.get("random")) is not None:
        random.seed()
    for generator in list(_of_python.values()):
        generator.seed()
    for bits in _of_numpy:
        with contextlib.suppress(TypeError):  # a package's own class, which needs arguments
            bits.__init__()  # unlike a new state, this also renews the seeds of `spawn`
    if (numpy_random := sys.modules.get("numpy.random")) is not None:
        numpy_random.seed()
    if (default := getattr(sys.modules.get("torch"), "default_generator", None)) is not None:
        default.seed()  # the generators of GPUs are created on first use
