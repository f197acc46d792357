"""Describes a policy so that any process can build it, and chooses between NumPy and torch for its network."""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import logging
from dataclasses import dataclass, replace
from typing import Any, Literal, TypeAlias

import numpy as np
from gymnasium import spaces

from mobula._library_api.ray_options import unsupported
from mobula.rl._models.dense import DenseNetwork
from mobula.rl._models.network import CannotActError, Layout, Network
from mobula.rl._models.observations import has_large_integers, one_hot_columns
from mobula.rl._types import Array, Settings, Space

Kind: TypeAlias = Literal["actor_critic", "q", "dueling_q", "direct"]
"""The meaning of the outputs: an action distribution (PPO, A3C), Q-values (DQN), or the action itself (ES)."""
InputForm: TypeAlias = Literal["raw", "one_hot", "flat"]
"""How a network gets an observation: as the environment gave it, in that structure but with one-hot discrete parts, or
as one vector.
"""


@dataclass(frozen=True, kw_only=True)
class Blueprint:
    """A policy without its weights. The fields are stored in checkpoints."""

    kind: Kind
    observation_space: Space
    action_space: Space
    model: Settings
    model_class: Any = None
    """The user's network; None for the built-in one."""
    input_form: InputForm = "one_hot"
    filters: bool = False
    explore: bool = True
    normalize_actions: bool = True
    clip_actions: bool = False
    action_mask_key: str = "action_mask"

    def build(self, outputs: int, rng: np.random.Generator, on_gpu: bool) -> tuple[Blueprint, Network]:
        """Returns a new network with the given number of outputs, and its blueprint.

        The blueprint has the ``input_form`` that this network uses.
        """
        if self.model_class is None:
            return self, self._built_in_network(outputs, rng, on_gpu)
        if not hasattr(self.model_class, "_mobula_make"):
            raise unsupported(
                f"the network {self.model_class!r}",
                "a module_class or custom_model must be a subclass of TorchRLModule or TorchModelV2",
            )
        seed = int(rng.integers(1 << 31))
        try:
            return self, self._users_network(outputs, seed, on_gpu)
        except Exception as error:
            # Modules that were written for earlier versions of Mobula, and their checkpoints, expect the form
            # "one_hot".
            if not self._differs_from_one_hot():
                raise
            older = replace(self, input_form="one_hot")
            try:
                network = older._users_network(outputs, seed, on_gpu)
            except Exception:
                raise error from error.__cause__
            given = "flattened observations" if self.input_form == "flat" else "discrete observations as integers"
            message = (
                "%s fails with %s (%s), so it gets observations in the structure of their space, "
                "with one-hot discrete parts"
            )
            logging.getLogger("mobula.rl").warning(message, self.model_class.__name__, given, error)
            return older, network

    @property
    def _has_value(self) -> bool:
        return self.kind in ("actor_critic", "dueling_q")

    @property
    def _input_space(self) -> Space:
        if self.input_form != "flat":
            return self.observation_space
        return spaces.Box(-np.inf, np.inf, (spaces.flatdim(self.observation_space),), np.float32)

    def _differs_from_one_hot(self) -> bool:
        return self.input_form == "flat" or (
            self.input_form == "raw" and bool(one_hot_columns(self.observation_space).any())
        )

    def _built_in_network(self, outputs: int, rng: np.random.Generator, on_gpu: bool) -> Network:
        if self.model["free_log_std"] and not isinstance(self.action_space, spaces.Box):
            raise ValueError(f"free_log_std is for actions of a Box, not of {self.action_space}")
        layout = Layout(self.model, self._input_space, outputs, has_value=self._has_value)
        if not layout.image and not on_gpu:
            return DenseNetwork(layout, rng)
        if importlib.util.find_spec("torch") is None:
            raise ModuleNotFoundError("learning from images or on a GPU needs torch: pip install torch", name="torch")
        from mobula.rl._models.torch_network import BuiltIn, TorchNetwork

        module = BuiltIn(
            layout, rng, scale=1 / 255 if self.observation_space.dtype == np.uint8 and not self.filters else 1.0
        )
        return TorchNetwork(module, module, has_value=self._has_value, on_gpu=on_gpu)

    def _users_network(self, outputs: int, seed: int, on_gpu: bool) -> Network:
        if self.filters or not has_large_integers(self._input_space):
            return self._checked_network(outputs, seed, on_gpu, np.float32)
        try:
            return self._checked_network(outputs, seed, on_gpu, np.float64)
        except Exception as error:  # Modules that were written for earlier versions of Mobula expect floats.
            network = self._checked_network(outputs, seed, on_gpu, np.float32)
            message = "%s fails with a Box of integers (%s), so it gets float32, which rounds integers above 2**24"
            logging.getLogger("mobula.rl").warning(message, self.model_class.__name__, error)
            return network

    def _checked_network(self, outputs: int, seed: int, on_gpu: bool, dtype: type) -> Network:
        import torch

        from mobula.rl._models.torch_network import TorchNetwork, structured

        observe = functools.partial(structured, self._input_space, one_hot=self.input_form != "raw")
        with torch.random.fork_rng(devices=[]):
            torch.default_generator.manual_seed(seed)
            module = self.model_class._mobula_make(self._input_space, self.action_space, outputs, self.model)
            run = functools.partial(module._mobula_run, observe)
            act = functools.partial(module._mobula_act, observe)
            network = TorchNetwork(module, run, act, has_value=self._has_value, on_gpu=on_gpu)
            network.input_dtype = dtype
            zeros: Array = np.zeros((2, spaces.flatdim(self.observation_space)), dtype)
            buffers = network.get_buffers()
            for explore in (True, False):
                try:
                    shape = network.act(zeros, explore)[0].shape
                except CannotActError:
                    continue
                if shape != (2, outputs):
                    needed = f"{self.action_space} needs {(2, outputs)}"
                    raise ValueError(
                        f"{self.model_class.__name__} gives the shape {shape} for two observations; {needed}"
                    )
            # only the value function may read the integers
            if self._has_value and (self._differs_from_one_hot() or dtype is np.float64):
                with torch.no_grad(), contextlib.suppress(NotImplementedError):
                    run(torch.tensor(zeros, device="cuda" if on_gpu else "cpu"), True)
        network.set_buffers(buffers)  # a running mean must not include the observations of the check
        return network
