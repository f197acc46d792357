"""Base classes for networks of your own. Importing this module imports torch."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, ClassVar, TypeAlias

import numpy as np
import torch
from gymnasium import spaces
from torch import Tensor, nn

from mobula._library_api.ray_options import unsupported
from mobula.rl._callbacks import tolerant
from mobula.rl._models.network import CannotActError, Layout
from mobula.rl._models.torch_distributions import TorchCategorical, TorchDiagGaussian
from mobula.rl._models.torch_network import BuiltIn
from mobula.rl._specs import model_settings
from mobula.rl._types import Settings, Space

__all__ = ["FullyConnectedNetwork", "TorchModelV2", "TorchRLModule"]

Batch: TypeAlias = Mapping[str, Any]
"""Tensors by name. "obs" has the structure of the observation space."""
_Observe: TypeAlias = Callable[[Tensor], Any]
"""Turns rows of encoded observations into the "obs" of a batch."""

_DISTRIBUTION_GETTERS = (
    "get_inference_action_dist_cls",
    "get_exploration_action_dist_cls",
    "get_train_action_dist_cls",
)


class TorchRLModule(nn.Module):
    """A network for ``RLModuleSpec(module_class=...)``.

    A subclass defines ``setup``, ``_forward`` and, for PPO and A3C, ``compute_values``.

    Discrete observations and Boxes of integers beyond 2**24 arrive as integers, and all others as float32.
    With the connector FlattenObservations they arrive as one vector.
    That connector and an observation filter round large integers to float32. An integer of 2**53 or more is an error.
    """

    _mobula_input_form: ClassVar[str] = "raw"
    _mobula_uncalled: ClassVar[tuple[str, ...]] = (
        "get_state", "set_state", "compute_self_supervised_loss", "compute_q_values", "compute_advantage_distribution",
        "forward_target",
    )  # fmt: skip
    """Methods that RLlib calls while it trains. Training refuses a module that has one."""
    _mobula_other_distributions: Sequence[str] = ()
    """The attributes and methods that ask for another distribution of actions than the usual one."""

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
        if catalog_class is not None:
            raise unsupported("a catalog_class", "create the layers in setup")
        self.inference_only = inference_only
        self.learner_only = learner_only
        self.catalog = catalog_class
        self.observation_space = observation_space
        self.action_space = action_space
        self.model_config = model_config
        self.setup()

    def setup(self) -> None:
        """Creates the layers."""

    def _forward(self, batch: Batch) -> Batch:
        """Returns "action_dist_inputs": logits, Q-values, or means and then logarithms of deviations.

        "embeddings" go to ``compute_values``.
        """
        raise NotImplementedError(f"{type(self).__name__} must define _forward()")

    def _forward_inference(self, batch: Batch) -> Batch:
        """Runs when the policy does not explore. It may also return the "actions" of a Discrete or Box space."""
        only_explores = not self._mobula_defines("_forward") and self._mobula_defines("_forward_exploration")
        return self._forward_exploration(batch) if only_explores else self._forward(batch)

    def _forward_exploration(self, batch: Batch) -> Batch:
        """Runs when the policy explores."""
        only_infers = not self._mobula_defines("_forward") and self._mobula_defines("_forward_inference")
        return self._forward_inference(batch) if only_infers else self._forward(batch)

    def _forward_train(self, batch: Batch) -> Batch:
        """Runs when a loss is computed."""
        return self._forward(batch)

    def forward_inference(self, batch: Batch) -> Batch:
        """Calls ``_forward_inference``."""
        return self._forward_inference(batch)

    def forward_exploration(self, batch: Batch) -> Batch:
        """Calls ``_forward_exploration``."""
        return self._forward_exploration(batch)

    def forward_train(self, batch: Batch) -> Batch:
        """Calls ``_forward_train``."""
        return self._forward_train(batch)

    def compute_values(self, batch: Batch, embeddings: Tensor | None = None) -> Tensor:
        """Returns the value of each observation."""
        raise NotImplementedError(f"{type(self).__name__} must define compute_values()")

    @classmethod
    def _mobula_make(
        cls, observation_space: Space, action_space: Space, outputs: int, model: Settings
    ) -> TorchRLModule:
        # runners and the learner have the same module
        whole = {"inference_only": False, "learner_only": False, "catalog_class": None}
        module = tolerant(cls)(
            observation_space=observation_space, action_space=action_space, model_config=model, **whole
        )
        _refuse_recurrence(module)
        usual = (
            TorchCategorical
            if isinstance(action_space, spaces.Discrete)
            else TorchDiagGaussian
            if isinstance(action_space, spaces.Box)
            else None
        )
        asked = {name: getattr(module, name)() for name in _DISTRIBUTION_GETTERS if hasattr(module, name)}
        asked["action_dist_cls"] = getattr(module, "action_dist_cls", None)
        module._mobula_other_distributions = [
            name for name, distribution in asked.items() if distribution not in (None, usual)
        ]
        return module

    def _mobula_defines(self, method: str) -> bool:
        return getattr(type(self), method) is not getattr(TorchRLModule, method)

    def _mobula_outputs(self, result: Batch) -> Tensor:
        if "action_dist_inputs" not in result:
            raise ValueError(f'{type(self).__name__} must return "action_dist_inputs", not only {list(result)}')
        outputs: Tensor = result["action_dist_inputs"]
        return outputs

    def _mobula_run(self, observe: _Observe, rows: Tensor, with_values: bool) -> tuple[Tensor, Tensor | None]:
        batch = {"obs": observe(rows)}
        result = self.forward_train(batch)
        return self._mobula_outputs(result), self.compute_values(
            batch, result.get("embeddings")
        ) if with_values else None

    def _mobula_act(self, observe: _Observe, rows: Tensor, explore: bool) -> tuple[Tensor, Tensor | None]:
        batch = {"obs": observe(rows)}
        space = self.action_space
        result = self.forward_exploration(batch) if explore else self.forward_inference(batch)
        if self._mobula_other_distributions:
            what = f"the {self._mobula_other_distributions[0]} of {type(self).__name__}"
            raise unsupported(what, "the action space alone decides the distribution", error=CannotActError)
        if "actions" not in result:
            return self._mobula_outputs(result), None
        if explore or not isinstance(space, spaces.Discrete | spaces.Box):
            # The losses assume that the actions were drawn from the distribution of the outputs.
            advice = 'only _forward_inference may return "actions", and only for a Discrete or Box space'
            raise unsupported(f'the "actions" that {type(self).__name__} returns', advice, error=CannotActError)
        actions = torch.as_tensor(result["actions"]).reshape(len(rows), -1).float() - int(getattr(space, "start", 0))
        return self._mobula_outputs(
            result if "action_dist_inputs" in result else self.forward_exploration(batch)
        ), actions


class TorchModelV2:
    """The older form, for ``model={"custom_model": ...}``.

    A subclass is also an ``nn.Module``, and defines ``forward`` and ``value_function``.
    """

    _mobula_uncalled: ClassVar[tuple[str, ...]] = (
        "custom_loss",
        "metrics",
        "get_q_value_distributions",
        "get_state_value",
    )
    """Methods that RLlib calls while it trains. Training refuses a model that has one."""

    def __init__(
        self, obs_space: Space, action_space: Space, num_outputs: int, model_config: Settings, name: str
    ) -> None:
        self.obs_space = obs_space
        self.action_space = action_space
        self.num_outputs = num_outputs
        self.model_config = model_config
        self.name = name

    def forward(self, input_dict: Batch, state: list[Tensor], seq_lens: None) -> tuple[Tensor, list[Tensor]]:
        """Returns ``num_outputs`` numbers for each observation, and the state, which is empty.

        "obs_flat" has the observations as rows.
        """
        raise NotImplementedError(f"{type(self).__name__} must define forward()")

    def value_function(self) -> Tensor:
        """Returns the values of the observations that ``forward`` was last given."""
        raise NotImplementedError(f"{type(self).__name__} must define value_function()")

    def __call__(
        self, input_dict: Batch, state: list[Tensor] | None = None, seq_lens: None = None
    ) -> tuple[Tensor, list[Tensor]]:
        """Calls ``forward``."""
        return self.forward({"obs_flat": input_dict["obs"], **input_dict}, state or [], seq_lens)

    @classmethod
    def _mobula_make(cls, observation_space: Space, action_space: Space, outputs: int, model: Settings) -> TorchModelV2:
        flat: Space = observation_space
        if not isinstance(observation_space, spaces.Box):
            flat = spaces.flatten_space(observation_space)
            flat.original_space = observation_space
        module = tolerant(cls)(flat, action_space, outputs, model, "model", **model["custom_model_config"])
        _refuse_recurrence(module)
        return module

    def _mobula_run(self, observe: _Observe, rows: Tensor, with_values: bool) -> tuple[Tensor, Tensor | None]:
        outputs, _ = self.forward(
            {"obs": observe(rows), "obs_flat": rows.float(), "is_training": getattr(self, "training", False)}, [], None
        )
        return outputs, self.value_function() if with_values else None

    def _mobula_act(self, observe: _Observe, rows: Tensor, explore: bool) -> tuple[Tensor, Tensor | None]:
        return self._mobula_run(observe, rows, with_values=False)


def _refuse_recurrence(module: object) -> None:
    for hook in ("get_initial_state", "is_stateful"):
        if hasattr(module, hook) and getattr(module, hook)():
            raise unsupported(f"recurrent networks, and {type(module).__name__} has {hook}")


class FullyConnectedNetwork(TorchModelV2, nn.Module):
    """The built-in network, as a part for a TorchModelV2."""

    def __init__(
        self, obs_space: Space, action_space: Space, num_outputs: int, model_config: Settings, name: str
    ) -> None:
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
