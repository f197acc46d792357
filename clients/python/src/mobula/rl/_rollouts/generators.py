"""The global random generators of a process, which environments and the user's networks draw from."""

from __future__ import annotations

import random
import sys

import numpy as np

from mobula.rl._types import State


def seed_globals(rng: np.random.Generator) -> None:
    """Seeds the generators of Python, NumPy and, if it is imported, torch."""
    seed = int(rng.integers(1 << 31))
    random.seed(seed)
    np.random.seed(seed)
    if torch := sys.modules.get("torch"):
        torch.default_generator.manual_seed(seed)


def get_globals() -> State:
    """Returns the states of those generators."""
    torch = sys.modules.get("torch")
    return {
        "python": random.getstate(),
        "numpy": np.random.get_state(),
        "torch": torch and torch.get_rng_state().numpy(),
    }


def set_globals(state: State) -> None:
    """Sets the states of those generators."""
    random.setstate(state["python"])
    np.random.set_state(state["numpy"])
    if (torch := sys.modules.get("torch")) and state["torch"] is not None:
        torch.set_rng_state(torch.tensor(state["torch"]))
