"""Proximal Policy Optimization (Schulman et al., 2017).

The runners sample a batch, and the learner trains on it for several epochs.
"""

from __future__ import annotations

import copy
import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import ClassVar

import numpy as np

from mobula.rl._algorithm import Algorithm
from mobula.rl._algorithms.actor_critic import ActorCriticConfig, Steps, assess
from mobula.rl._learner import Learner, scheduled
from mobula.rl._models.policy import Policy
from mobula.rl._rollouts.trajectory import Trajectory
from mobula.rl._settings import number
from mobula.rl._specs import MODEL_DEFAULTS
from mobula.rl._types import Array, Schedule, Settings, State

_LOG_RATIO_MAX = 20.0


@dataclass(kw_only=True)
class PPOConfig(ActorCriticConfig):
    """The settings of Proximal Policy Optimization.

    It also has the settings of `ActorCriticConfig` and `AlgorithmConfig`.

    Examples:
        >>> from mobula import rl
        >>> config = rl.PPOConfig().environment("CartPole-v1").env_runners(num_env_runners=0)
        >>> algorithm = config.training(lr=1e-3, train_batch_size=256, num_epochs=2).build_algo()
        >>> algorithm.train()["num_env_steps_sampled_lifetime"]
        256
    """

    algorithm_name: ClassVar[str] = "PPO"

    lr: Schedule = 5e-5
    """The learning rate, or its schedule."""
    train_batch_size: int = 4000
    """The number of steps that each iteration samples and learns from."""
    model: Settings = field(default_factory=lambda: copy.deepcopy(MODEL_DEFAULTS) | {"vf_share_layers": False})
    """The fields of `DefaultModelConfig`. By default, the actions and the value have separate layers."""
    minibatch_size: int = 128
    """The greatest number of steps in one update of the weights."""
    num_epochs: int = 30
    """The number of passes over each batch."""
    shuffle_batch_per_epoch: bool = True
    """Whether the batch is shuffled before each pass."""
    clip_param: float = 0.3
    """How far the ratio of an action's new and old probability may differ from 1 before it is clipped."""
    vf_clip_param: float = 10.0
    """The limit of the value function's squared error.

    A sample above it contributes no gradient. Raise it if returns are large.
    """
    use_kl_loss: bool = True
    """Whether the loss penalizes the KL divergence from the policy that sampled the batch."""
    kl_coeff: float = 0.2
    """The initial coefficient of the KL penalty. It is adjusted so that the KL divergence stays near ``kl_target``."""
    kl_target: float = 0.01
    """The KL divergence that each iteration aims for."""

    def validate(self) -> None:
        """Raises ValueError for an invalid value."""
        super().validate()
        self._check_counts(1, "minibatch_size", "num_epochs")
        for name in ("clip_param", "vf_clip_param", "kl_coeff", "kl_target"):
            number(name, self[name])


class PPOLearner(Learner[PPOConfig]):
    """Trains one policy."""

    def __init__(self, policy: Policy, config: PPOConfig) -> None:
        super().__init__(policy, config)
        self._kl_factor = 1.0

    def learn(self, trajectories: Sequence[Trajectory], sampled: int) -> None:
        """Trains on a batch, given the total number of sampled steps."""
        config = self.config
        steps = assess(trajectories, self.policy, config.gamma, config.lambda_ if config.use_gae else 1.0)
        explained = max(-1.0, float(1 - steps.advantages.var() / (steps.targets.var() + 1e-8)))
        steps.advantages = (steps.advantages - steps.advantages.mean()) / max(1e-4, steps.advantages.std())
        entropy_coeff = scheduled(config.entropy_coeff_schedule or config.entropy_coeff, sampled)
        order = np.arange(len(steps))
        minibatches = math.ceil(len(steps) / config.minibatch_size)
        for _ in range(config.num_epochs):
            if config.shuffle_batch_per_epoch:
                self.policy.rng.shuffle(order)
            for rows in np.array_split(order, minibatches):
                gradient, figures = self.gradient(steps[rows], entropy_coeff)
                self.descend(gradient, sampled, figures | {"vf_explained_var": explained})
        if config.use_kl_loss and config.kl_coeff:
            kl = np.mean([figures["kl"] for figures in self.figures[-minibatches:]])
            self._kl_factor *= 1.5 if kl > 2 * config.kl_target else 0.5 if kl < config.kl_target / 2 else 1.0
        # An earlier update would make the outputs incomparable with the sampled ones.
        self.policy.moments += self.policy.measure([steps.observations])

    def gradient(self, steps: Steps, entropy_coeff: float) -> tuple[Array, dict[str, float]]:
        """Returns the gradient of the loss, and its parts."""
        config = self.config
        distribution = self.policy.distribution
        kl_coeff = config.kl_coeff * self._kl_factor if config.use_kl_loss else 0.0
        outputs, values = self.policy.forward(steps.observations)
        log_prob = distribution.log_prob(outputs, steps.actions)
        entropy = distribution.entropy(outputs)
        kl = distribution.kl(steps.outputs, outputs)

        ratio = np.exp(
            np.minimum(log_prob.value - distribution.log_prob(steps.outputs, steps.actions).value, _LOG_RATIO_MAX)
        )
        gain = steps.advantages * ratio
        clipped_gain = steps.advantages * ratio.clip(1 - config.clip_param, 1 + config.clip_param)
        by_log_prob = -gain * (gain <= clipped_gain)
        by_outputs = (
            by_log_prob[:, None] * log_prob.gradient + kl_coeff * kl.gradient - entropy_coeff * entropy.gradient
        )

        error = values - steps.targets
        by_values = 2 * config.vf_loss_coeff * error * (error**2 <= config.vf_clip_param)

        parts = [-np.minimum(gain, clipped_gain), np.minimum(error**2, config.vf_clip_param), entropy.value, kl.value]
        policy_loss, vf_loss, mean_entropy, mean_kl = np.mean(parts, axis=1).tolist()
        return self.policy.backward(by_outputs / len(steps), by_values / len(steps)), {
            "total_loss": policy_loss
            + config.vf_loss_coeff * vf_loss
            + kl_coeff * mean_kl
            - entropy_coeff * mean_entropy,
            "policy_loss": policy_loss,
            "vf_loss": vf_loss,
            "entropy": mean_entropy,
            **dict.fromkeys(("kl", "mean_kl_loss"), mean_kl),
            **dict.fromkeys(("cur_kl_coeff", "curr_kl_coeff"), kl_coeff),
            **dict.fromkeys(("entropy_coeff", "curr_entropy_coeff"), entropy_coeff),
        }

    def get_state(self) -> State:
        return super().get_state() | {"kl_factor": self._kl_factor}

    def set_state(self, state: State) -> None:
        super().set_state(state)
        self._kl_factor = state["kl_factor"]


class PPO(Algorithm):
    """Proximal Policy Optimization."""

    config_class = PPOConfig
    learner_class = PPOLearner

    def training_step(self) -> None:
        """Samples ``train_batch_size`` steps, and trains on them."""
        config: PPOConfig = self.config
        length = config.rollout_fragment_length
        trajectories: list[Trajectory] = []
        goal = self._aggregator.steps + config.train_batch_size
        while (missing := goal - self._aggregator.steps) > 0:
            envs = self.env_runner_group.present * config.num_envs_per_env_runner
            trajectories += self._sample(math.ceil(missing / envs) if length == "auto" else length)
        for name, learner in self._learners.items():
            if own := [trajectory for trajectory in trajectories if trajectory.policy == name]:
                learner.learn(own, self._aggregator.steps)
