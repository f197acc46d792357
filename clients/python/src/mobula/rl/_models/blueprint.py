"""All that a process needs to make a policy, and the choice between NumPy and torch for its network."""

from __future__ import annotations

import functools
import importlib.util
from dataclasses import dataclass
from typing import Any, Literal, TypeAlias

import numpy as np
from gymnasium import spaces

from mobula.rl._models.dense import DenseNetwork
from mobula.rl._models.network import Layout, Network
from mobula.rl._types import Settings, Space

Kind: TypeAlias = Literal["actor_critic", "q", "dueling_q", "direct"]
"""What the outputs are: a distribution to draw from (PPO, A3C), the worth of each action (DQN), or the action itself (ES)."""


@dataclass(frozen=True, kw_only=True)
class Blueprint:
    """A policy without its weights. The fields are stored in checkpoints."""

    kind: Kind
    observation_space: Space
    action_space: Space
    model: Settings
    model_class: Any = None
    """The user's network; None for the built-in one."""
    filters: bool = False
    explore: bool = True
    normalize_actions: bool = True
    clip_actions: bool = False
    action_mask_key: str = "action_mask"

    def network(self, outputs: int, rng: np.random.Generator, on_gpu: bool) -> Network:
        """Returns a new network with so many outputs."""
        has_value = self.kind in ("actor_critic", "dueling_q")
        if self.model_class is not None:
            return self._users_network(outputs, rng, has_value, on_gpu)
        if self.model["free_log_std"] and not isinstance(self.action_space, spaces.Box):
            raise ValueError(f"free_log_std is for actions of a Box, not of {self.action_space}")
        layout = Layout(self.model, self.observation_space, outputs, has_value=has_value)
        if not layout.image and not on_gpu:
            return DenseNetwork(layout, rng)
        if importlib.util.find_spec("torch") is None:
            raise ModuleNotFoundError("learning from images or on a GPU needs torch: pip install torch", name="torch")
        from mobula.rl._models.torch_network import BuiltIn, TorchNetwork

        module = BuiltIn(layout, rng, scale=1 / 255 if self.observation_space.dtype == np.uint8 and not self.filters else 1.0)
        return TorchNetwork(module, module, has_value=has_value, on_gpu=on_gpu)

    def _users_network(self, outputs: int, rng: np.random.Generator, has_value: bool, on_gpu: bool) -> Network:
        if not hasattr(self.model_class, "_mobula_make"):
            raise ValueError(f"a network must be a subclass of TorchRLModule or TorchModelV2, not {self.model_class!r}")
        import torch

        from mobula.rl._models.torch_network import TorchNetwork

        with torch.random.fork_rng(devices=[]):
            torch.default_generator.manual_seed(int(rng.integers(1 << 31)))
            module = self.model_class._mobula_make(self.observation_space, self.action_space, outputs, self.model)
        network = TorchNetwork(module, functools.partial(module._mobula_run, self.observation_space), has_value=has_value, on_gpu=on_gpu)
        shape = network.infer(np.zeros((2, spaces.flatdim(self.observation_space)), np.float32)).shape
        if shape != (2, outputs):
            raise ValueError(f"{self.model_class.__name__} gives the shape {shape} for two observations; {self.action_space} needs {(2, outputs)}")
        return network
