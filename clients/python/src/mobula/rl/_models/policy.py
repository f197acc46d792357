"""A policy turns observations into actions."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from gymnasium import spaces

from mobula.air import Checkpoint
from mobula.air._storage import StrPath
from mobula.rl import _files
from mobula.rl._models import distributions
from mobula.rl._models.blueprint import Blueprint
from mobula.rl._models.network import views
from mobula.rl._models.observations import Encoder, Moments, columns, one_hot_columns
from mobula.rl._types import Action, Array, Observation, PolicyID, State

if TYPE_CHECKING:
    from torch import nn

_FORBIDDEN = np.float32(-1e9)
"""The output for an action that a mask forbids."""


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The state of a policy that training changes."""

    weights: Array
    buffers: dict[str, Array]
    moments: Moments
    noise: float


class Policy:
    """A network with the encoding, filter and action mask that it was trained with.

    It needs no cluster and no environment, and can be pickled.
    """

    def __init__(self, blueprint: Blueprint, rng: np.random.Generator | None = None, *, on_gpu: bool = False) -> None:
        self.rng = np.random.default_rng(rng)
        self.observation_space = blueprint.observation_space
        self.action_space = blueprint.action_space
        self.encoder = Encoder(self.observation_space)
        self.distribution = distributions.for_space(
            self.action_space, normalize=blueprint.normalize_actions, clip=blueprint.clip_actions
        )
        self.blueprint, self.network = blueprint.build(self.distribution.input_size, self.rng, on_gpu)
        if self.network.input_dtype is not np.float32:
            self.encoder = Encoder(self.observation_space, self.network.input_dtype)
        # These columns are turned back into integers for the network, so the filter must leave them unchanged.
        self._unfiltered = one_hot_columns(self.observation_space) if self.blueprint.input_form == "raw" else None
        self.moments = Moments()
        """The moments of the observations so far, if the policy has a filter."""
        self.noise = 0.0
        """The amount of exploration.

        For DQN it is the fraction of random actions, and for ES the standard deviation of continuous actions.
        """
        maskable = isinstance(self.observation_space, spaces.Dict) and isinstance(
            self.action_space, spaces.Discrete | spaces.MultiDiscrete
        )
        self._mask = columns(self.observation_space).get(blueprint.action_mask_key) if maskable else None
        if self._mask and self._mask.stop - self._mask.start != self.distribution.input_size:
            raise ValueError(
                f"the {blueprint.action_mask_key} of an observation must have a number for each choice of "
                f"{self.action_space}"
            )

    def compute_single_action(
        self, obs: Observation, *, explore: bool | None = None
    ) -> tuple[Action, list[Array], dict[str, Array]]:
        """Returns an action, an empty recurrent state, and details such as "action_dist_inputs".

        Without exploration, the action is greedy.
        """
        actions, state, details = self.compute_actions([obs], explore=explore)
        return actions[0], state, {name: rows[0] for name, rows in details.items()}

    def compute_actions(
        self, obs_batch: Sequence[Observation] | Array, *, explore: bool | None = None
    ) -> tuple[Action, list[Array], dict[str, Array]]:
        """Like ``compute_single_action``, for many observations.

        The actions are an array, or a list if they are tuples or dicts.
        """
        chosen, outputs = self.act(
            self.encoder.encode_batch(obs_batch), self.blueprint.explore if explore is None else explore
        )
        details = {"action_dist_inputs": outputs}
        if self.blueprint.kind == "actor_critic":
            details["action_logp"] = self.distribution.log_prob(outputs, chosen).value
            details["action_prob"] = np.exp(details["action_logp"])
        elif self.blueprint.kind != "direct":
            details["q_values"] = outputs
        actions = [self.distribution.decode(row) for row in chosen]
        return actions if self.action_space.shape is None else np.array(actions), [], details

    def act(self, rows: Array, explore: bool) -> tuple[Array, Array]:
        """Returns encoded actions for encoded observations, and the outputs from which they were chosen."""
        kind = self.blueprint.kind
        if kind == "dueling_q":
            outputs = self.forward(rows)[0]
        else:
            outputs, chosen = self.network.act(self._filtered(rows), explore)
            outputs = self._masked(outputs, rows)
            if chosen is not None:
                return chosen, outputs
        if explore and kind == "actor_critic":
            return self.distribution.sample(outputs, self.rng), outputs
        actions = self.distribution.mode(outputs)
        if explore and kind != "direct":
            random = self.distribution.mode(self._masked(self.rng.random(outputs.shape), rows))
            actions = np.where(self.rng.random(actions.shape) < self.noise, random, actions)
        elif explore and self.noise and isinstance(self.action_space, spaces.Box):
            actions = actions + self.rng.normal(0, self.noise, actions.shape)
        return actions, outputs

    def forward(self, rows: Array) -> tuple[Array, Array]:
        """Returns outputs and values for encoded observations."""
        outputs, values = self.network.forward(self._filtered(rows))
        if self.blueprint.kind == "dueling_q":
            outputs = outputs + (values - outputs.mean(1))[:, None]
        return self._masked(outputs, rows), values

    def backward(self, by_outputs: Array, by_values: Array) -> Array:
        """Backpropagates a loss's gradient from the last results of ``forward`` to the weights.

        The result is valid until the next call.
        """
        if self.blueprint.kind == "dueling_q":
            by_outputs, by_values = by_outputs - by_outputs.mean(1, keepdims=True), by_values + by_outputs.sum(1)
        return self.network.backward(np.asarray(by_outputs, np.float32), np.asarray(by_values, np.float32))

    def _filtered(self, rows: Array) -> Array:
        if self.moments.count:
            normalized = self.moments.normalize(rows)
            rows = normalized if self._unfiltered is None else np.where(self._unfiltered, rows, normalized)
        return np.asarray(rows, self.network.input_dtype)

    def _masked(self, outputs: Array, rows: Array) -> Array:
        return np.where(rows[:, self._mask] > 0, outputs, _FORBIDDEN) if self._mask else outputs

    def measure(self, batches: Sequence[Array]) -> Moments:
        """Returns the moments of encoded observations, for the observation filter.

        They are empty if this policy has no filter.
        """
        return Moments.of(np.concatenate(batches)) if self.blueprint.filters and batches else Moments()

    def snapshot(self) -> Snapshot:
        """Returns the state for ``adopt``. The weights are not copied."""
        return Snapshot(self.network.weights, self.network.get_buffers(), self.moments, self.noise)

    def adopt(self, snapshot: Snapshot) -> None:
        """Takes over the snapshot of another policy with the same blueprint."""
        self.network.weights[:] = snapshot.weights
        self.moments = snapshot.moments
        self.noise = snapshot.noise
        self.network.set_buffers(snapshot.buffers)

    @property
    def model(self) -> nn.Module:
        """The network as a torch module, which shares its weights. It has neither the filter nor the mask."""
        return self.network.as_torch()

    def get_weights(self) -> dict[str, Array]:
        """Returns a copy of the weights and the buffers, by name."""
        return views(self.network.weights.copy(), self.network.shapes) | self.network.get_buffers()

    def set_weights(self, weights: Mapping[str, Array]) -> None:
        """Replaces the weights and the buffers. Raises ValueError if they belong to a different network."""
        shapes = {name: tuple(np.shape(part)) for name, part in weights.items()}
        if any(shapes.get(name) != shape for name, shape in self.network.shapes.items()):
            raise ValueError(
                f"the weights belong to another network: they have the shapes {shapes}, "
                f"and this one has {self.network.shapes}"
            )
        missing = [
            name
            for name in self.network.get_buffers()
            if name not in weights and not name.endswith("num_batches_tracked")
        ]
        self.network.set_buffers({name: part for name, part in weights.items() if name not in self.network.shapes})
        if missing:  # checkpoints of format 1 have no buffers of integers
            logging.getLogger("mobula.rl").warning(
                "the weights lack the buffers %s, which keep their present values", ", ".join(missing)
            )
        for name, part in views(self.network.weights, self.network.shapes).items():
            part[...] = weights[name]

    def get_state(self) -> State:
        """Returns the complete state of the policy."""
        return {
            "blueprint": dict(vars(self.blueprint)),
            "weights": self.get_weights(),
            "moments": asdict(self.moments),
            "noise": self.noise,
        }

    def set_state(self, state: State) -> None:
        """Restores the weights and the filter from a state."""
        self.set_weights(state["weights"])
        self.moments = Moments(**state["moments"])
        self.noise = state["noise"]

    @classmethod
    def from_state(cls, state: State) -> Policy:
        """Creates a policy from a state."""
        policy = cls(Blueprint(**state["blueprint"]))
        policy.set_state(state)
        return policy

    def export_checkpoint(self, export_dir: StrPath) -> None:
        """Writes the policy into a directory."""
        _files.write(export_dir, _files.POLICY, self.get_state())

    @classmethod
    def from_checkpoint(cls, checkpoint: StrPath) -> Policy | dict[PolicyID, Policy]:
        """Loads the policy in a directory. For an algorithm's checkpoint, returns all its policies by name."""
        with Checkpoint(checkpoint).as_directory() as local:
            directory = Path(local)
            if (directory / _files.ALGORITHM).exists():
                directory /= _files.POLICY_FOLDERS[0]
            files = sorted(directory.glob(f"*/{_files.POLICY}"))
            several = {file.parent.name: cls.from_state(_files.read(file.parent, file.name)) for file in files}
            return several or cls.from_state(_files.read(directory, _files.POLICY))

    def __reduce__(self) -> tuple[object, tuple[State]]:
        return Policy.from_state, (self.get_state(),)
