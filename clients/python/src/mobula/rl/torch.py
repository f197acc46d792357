"""Base classes for networks of your own. Importing this module imports torch."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeAlias

import numpy as np
import torch
from gymnasium import spaces
from torch import Tensor, nn

from mobula.rl._callbacks import tolerant
from mobula.rl._models.network import Layout
from mobula.rl._models.torch_network import BuiltIn, structured
from mobula.rl._specs import model_settings
from mobula.rl._types import Settings, Space

__all__ = ["FullyConnectedNetwork", "TorchModelV2", "TorchRLModule"]

Batch: TypeAlias = Mapping[str, Any]
"""Tensors by name. "obs" has the structure of the observation space; discrete parts are one-hot."""


class TorchRLModule(nn.Module):
    """A network for ``RLModuleSpec(module_class=...)``. A subclass defines ``setup``, ``_forward`` and, for PPO and A3C, ``compute_values``."""

    def __init__(
        self,
        *,
        observation_space: Space,
        action_space: Space,
        model_config: Settings,
        inference_only: bool = False,
        learner_only: bool = False,
        catalog_class: None = None,
    ) -> None:
        super().__init__()
        self.inference_only, self.learner_only, self.catalog = inference_only, learner_only, catalog_class
        self.observation_space, self.action_space, self.model_config = observation_space, action_space, model_config
        self.setup()

    def setup(self) -> None:
        """Makes the layers."""

    def _forward(self, batch: Batch) -> Batch:
        """Returns "action_dist_inputs": logits, Q-values, or means and then logarithms of deviations. "embeddings" go to ``compute_values``."""
        raise NotImplementedError(f"{type(self).__name__} must define _forward()")

    def _forward_inference(self, batch: Batch) -> Batch:
        return self._forward(batch)

    def _forward_exploration(self, batch: Batch) -> Batch:
        return self._forward_inference(batch)

    def _forward_train(self, batch: Batch) -> Batch:
        return self._forward(batch)

    def compute_values(self, batch: Batch, embeddings: Tensor | None = None) -> Tensor:
        """Returns the value of each observation."""
        raise NotImplementedError(f"{type(self).__name__} must define compute_values()")

    @classmethod
    def _mobula_make(cls, observation_space: Space, action_space: Space, outputs: int, model: Settings) -> TorchRLModule:
        whole = {"inference_only": False, "learner_only": False, "catalog_class": None}  # runners and the learner have the same module
        return tolerant(cls)(observation_space=observation_space, action_space=action_space, model_config=model, **whole)

    def _mobula_run(self, space: Space, rows: Tensor, with_values: bool) -> tuple[Tensor, Tensor | None]:
        batch = {"obs": structured(space, rows)}
        result = self._forward_train(batch) if self.training else self._forward_exploration(batch)
        if "action_dist_inputs" not in result:
            raise ValueError(f'{type(self).__name__} must return "action_dist_inputs", not only {list(result)}')
        return result["action_dist_inputs"], self.compute_values(batch, result.get("embeddings")) if with_values else None


class TorchModelV2:
    """The older form, for ``model={"custom_model": ...}``. A subclass is also an ``nn.Module``, and defines ``forward`` and ``value_function``."""

    def __init__(self, obs_space: Space, action_space: Space, num_outputs: int, model_config: Settings, name: str) -> None:
        self.obs_space, self.action_space, self.num_outputs = obs_space, action_space, num_outputs
        self.model_config, self.name = model_config, name

    def forward(self, input_dict: Batch, state: list[Tensor], seq_lens: None) -> tuple[Tensor, list[Tensor]]:
        """Returns ``num_outputs`` numbers for each observation, and the state, which is empty. "obs_flat" has the observations as rows."""
        raise NotImplementedError(f"{type(self).__name__} must define forward()")

    def value_function(self) -> Tensor:
        """Returns the values of the observations that ``forward`` was last given."""
        raise NotImplementedError(f"{type(self).__name__} must define value_function()")

    def __call__(self, input_dict: Batch, state: list[Tensor] | None = None, seq_lens: None = None) -> tuple[Tensor, list[Tensor]]:
        """Calls ``forward``."""
        return self.forward({"obs_flat": input_dict["obs"], **input_dict}, state or [], seq_lens)

    @classmethod
    def _mobula_make(cls, observation_space: Space, action_space: Space, outputs: int, model: Settings) -> TorchModelV2:
        flat: Space = observation_space
        if not isinstance(observation_space, spaces.Box):
            flat = spaces.flatten_space(observation_space)
            flat.original_space = observation_space
        return tolerant(cls)(flat, action_space, outputs, model, "model", **model["custom_model_config"])

    def _mobula_run(self, space: Space, rows: Tensor, with_values: bool) -> tuple[Tensor, Tensor | None]:
        outputs, _ = self.forward({"obs": structured(space, rows), "obs_flat": rows}, [], None)
        return outputs, self.value_function() if with_values else None


class FullyConnectedNetwork(TorchModelV2, nn.Module):
    """The built-in network, as a part for a TorchModelV2."""

    def __init__(self, obs_space: Space, action_space: Space, num_outputs: int, model_config: Settings, name: str) -> None:
        TorchModelV2.__init__(self, obs_space, action_space, num_outputs, model_config, name)
        nn.Module.__init__(self)
        layout = Layout(model_settings(model_config), spaces.flatten_space(obs_space), num_outputs, has_value=True)
        self.layers = BuiltIn(layout, np.random.default_rng(int(torch.randint(1 << 31, ()))))

    def forward(self, input_dict: Batch, state: list[Tensor], seq_lens: None) -> tuple[Tensor, list[Tensor]]:
        """Returns the outputs."""
        outputs, self._values = self.layers(input_dict["obs_flat"].float().flatten(1), True)
        return outputs, state

    def value_function(self) -> Tensor:
        """Returns the values."""
        return self._values
