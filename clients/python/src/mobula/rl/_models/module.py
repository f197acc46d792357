"""Gives a policy the interface of RLlib's RLModule, which takes and returns batches of tensors."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import numpy as np
from gymnasium import spaces

from mobula._library_api.ray_options import unsupported
from mobula.air._storage import StrPath
from mobula.rl._models.observations import Encoder
from mobula.rl._models.policy import Policy
from mobula.rl._types import Array, Observation, PolicyID, Space, State

if TYPE_CHECKING:
    from torch import nn


class RLModule:
    """A view of a policy.

    It takes observations as the environment gives them, and applies the policy's filter itself.
    """

    def __init__(self, policy: Policy) -> None:
        self.policy = policy
        self.observation_space = policy.observation_space
        self.action_space = policy.action_space

    def forward_inference(self, batch: Mapping[str, Observation]) -> dict[str, Any]:
        """Returns "action_dist_inputs" and the best "actions" for ``batch["obs"]``.

        They are tensors if the program has imported torch, and otherwise arrays.
        """
        return self._forward(batch["obs"], explore=False)

    def forward_exploration(self, batch: Mapping[str, Observation]) -> dict[str, Any]:
        """Like ``forward_inference``, but chooses the actions as in training."""
        return self._forward(batch["obs"], explore=True)

    def _forward(self, observations: Observation, explore: bool) -> dict[str, Any]:
        chosen, outputs = self.policy.act(_rows(self.observation_space, observations), explore)
        actions = [self.policy.distribution.decode(row) for row in chosen]
        convert = sys.modules["torch"].from_numpy if "torch" in sys.modules else np.asarray
        return {
            "action_dist_inputs": convert(outputs),
            "actions": actions if self.action_space.shape is None else convert(np.array(actions)),
        }

    def get_inference_action_dist_cls(self) -> type:
        """Returns the class whose ``from_logits`` creates a torch distribution from "action_dist_inputs"."""
        from mobula.rl._models.torch_distributions import TorchCategorical, TorchDiagGaussian

        if not isinstance(self.action_space, spaces.Discrete | spaces.Box):
            raise unsupported(
                f"an action_dist_cls for {self.action_space}", 'take the "actions" that forward_inference returns'
            )
        return TorchDiagGaussian if isinstance(self.action_space, spaces.Box) else TorchCategorical

    get_exploration_action_dist_cls = get_inference_action_dist_cls

    def eval(self) -> RLModule:
        """Returns the module, which is always ready for inference."""
        return self

    def parameters(self) -> Iterable[nn.Parameter]:
        """Returns the parameters of ``policy.model``."""
        yield from self.policy.model.parameters()

    def state_dict(self) -> State:
        """Returns the tensors of ``policy.model``, by name."""
        return dict(self.policy.model.state_dict())

    def get_state(self) -> State:
        """Returns a copy of the weights and the buffers, by name."""
        return self.policy.get_weights()

    def set_state(self, state: State) -> None:
        """Replaces the weights and the buffers."""
        self.policy.set_weights(state)

    def save_to_path(self, path: StrPath) -> None:
        """Writes the policy into a directory."""
        self.policy.export_checkpoint(path)

    @classmethod
    def from_checkpoint(cls, path: StrPath) -> RLModule | dict[PolicyID, RLModule]:
        """Loads the module in a directory. If the directory has several modules, returns all of them by name."""
        found = Policy.from_checkpoint(path)
        return cls(found) if isinstance(found, Policy) else {name: cls(policy) for name, policy in found.items()}


def _rows(space: Space, batch: Observation) -> Array:
    """Encodes a batch that has the structure of the space, or is encoded already."""
    if isinstance(batch, Mapping):
        return np.hstack([_rows(part, batch[key]) for key, part in space.items()])
    if isinstance(batch, tuple) and isinstance(space, spaces.Tuple):
        return np.hstack([_rows(*pair) for pair in zip(space, batch, strict=True)])
    tensor: Any = batch
    array = np.asarray(tensor.detach().cpu() if hasattr(tensor, "detach") else tensor)
    return array if array.shape[1:] == (spaces.flatdim(space),) else Encoder(space, np.float64).encode_batch(array)
