"""The small classes and functions that programs import from RLlib."""

from __future__ import annotations

import importlib.util
from collections.abc import Callable
from types import ModuleType
from typing import Any, TypeVar

from mobula.rl import register_model
from mobula.rl._types import Array

F = TypeVar("F", bound=Callable[..., object])

FLOAT_MIN = -3.4e38
FLOAT_MAX = 3.4e38


class Columns:
    """The keys of a network's inputs and outputs."""

    OBS = "obs"
    ACTIONS = "actions"
    ACTION_DIST_INPUTS = "action_dist_inputs"
    ACTION_LOGP = "action_logp"
    EMBEDDINGS = "embeddings"
    VF_PREDS = "vf_preds"


class SampleBatch(dict[str, Any], Columns):
    """A batch of arrays, by column name."""


class ValueFunctionAPI:
    """Marks a TorchRLModule that defines ``compute_values``."""


class ModelCatalog:
    """Registers custom networks by name."""

    register_custom_model = staticmethod(register_model)


def override(parent_cls: type) -> Callable[[F], F]:
    """Marks a method as an override, for documentation only."""
    return lambda method: method


def try_import_torch(error: bool = False) -> tuple[ModuleType | None, ModuleType | None]:
    """Returns torch and torch.nn. Without torch they are None, or with ``error`` that is an ImportError."""
    if not error and importlib.util.find_spec("torch") is None:
        return None, None
    return importlib.import_module("torch"), importlib.import_module("torch.nn")


def convert_to_numpy(x: Any) -> Any:
    """Converts tensors to arrays, also within dicts, lists and tuples."""
    if isinstance(x, dict):
        return {key: convert_to_numpy(value) for key, value in x.items()}
    if type(x) in (list, tuple):
        return type(x)(map(convert_to_numpy, x))
    return x.detach().cpu().numpy() if hasattr(x, "detach") else x


def softmax(x: Array, axis: int = -1) -> Array:
    """Returns the probabilities of logits."""
    import numpy as np

    powers = np.exp(x - np.max(x, axis, keepdims=True))
    return powers / powers.sum(axis, keepdims=True)
