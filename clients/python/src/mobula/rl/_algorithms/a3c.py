"""Asynchronous Advantage Actor-Critic (Mnih et al., 2016).

Runners compute gradients from a few steps each. The algorithm applies each gradient as it comes, and sends the new
weights to that runner only.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar, Literal, NamedTuple

from mobula.rl._algorithm import Algorithm
from mobula.rl._algorithms.actor_critic import ActorCriticConfig, Steps, assess
from mobula.rl._learner import scheduled
from mobula.rl._metrics import Report
from mobula.rl._models.observations import Moments
from mobula.rl._models.policy import Policy
from mobula.rl._rollouts.runner import EnvRunner
from mobula.rl._types import Array, PolicyID, Schedule

_FRAGMENT = 10


@dataclass(kw_only=True)
class A3CConfig(ActorCriticConfig):
    """The settings of Asynchronous Advantage Actor-Critic.

    It also has the settings of `ActorCriticConfig` and `AlgorithmConfig`.

    Examples:
        An iteration lasts five seconds by default. This one lasts 100 steps instead:

        >>> from mobula import rl
        >>> config = rl.A3CConfig().environment("CartPole-v1").env_runners(num_env_runners=0)
        >>> algorithm = config.training(train_batch_size=100, min_time_s_per_iteration=0).build_algo()
        >>> algorithm.train()["num_env_steps_sampled_lifetime"]
        100
    """

    algorithm_name: ClassVar[str] = "A3C"

    lr: Schedule = 1e-4
    """The learning rate, or its schedule."""
    rollout_fragment_length: int | Literal["auto"] = _FRAGMENT
    """The number of steps in each environment from which a runner computes one gradient. The default is 10."""
    grad_clip: float | None = 40.0
    """The limit of the gradient."""
    vf_loss_coeff: float = 0.5
    """The weight of the value function's loss."""
    entropy_coeff: Schedule = 0.01
    """The weight of the entropy bonus, or its schedule."""
    min_time_s_per_iteration: float | None = 5.0
    """An iteration continues until it has taken this many seconds."""


class Loss(NamedTuple):
    """The settings that a runner needs for the gradient of one policy."""

    gamma: float
    lambda_: float
    vf_loss_coeff: float
    entropy_coeff: float

    def gradient(self, policy: Policy, steps: Steps) -> tuple[Array, dict[str, float]]:
        """Returns the gradient of the loss, which is a sum over the steps, and its parts."""
        outputs, values = policy.forward(steps.observations)
        log_prob = policy.distribution.log_prob(outputs, steps.actions)
        entropies = policy.distribution.entropy(outputs)
        error = values - steps.targets
        by_outputs = -steps.advantages[:, None] * log_prob.gradient - self.entropy_coeff * entropies.gradient
        policy_loss = float(-steps.advantages @ log_prob.value)
        vf_loss = float(error @ error) / 2
        entropy = float(entropies.value.sum())
        return policy.backward(by_outputs, self.vf_loss_coeff * error), {
            "total_loss": policy_loss + self.vf_loss_coeff * vf_loss - self.entropy_coeff * entropy,
            "policy_loss": policy_loss,
            "vf_loss": vf_loss,
            "policy_entropy": entropy,
        }


class _Gradients(NamedTuple):
    gradient: Array
    figures: dict[str, float]
    moments: Moments
    buffers: dict[str, Array]
    """The buffers of the runner's network, which computing the gradient has updated."""


def _compute_gradients(runner: EnvRunner, losses: dict[PolicyID, Loss]) -> tuple[dict[PolicyID, _Gradients], Report]:
    length = runner.config.rollout_fragment_length
    rollout = runner.sample(_FRAGMENT if length == "auto" else length)
    by_policy = {}
    for name, loss in losses.items():
        if own := [trajectory for trajectory in rollout.trajectories if trajectory.policy == name]:
            policy = runner.policies[name]
            steps = assess(own, policy, loss.gamma, loss.lambda_)
            by_policy[name] = _Gradients(
                *loss.gradient(policy, steps), policy.measure([steps.observations]), policy.network.get_buffers()
            )
    return by_policy, rollout.report


class A3C(Algorithm):
    """Asynchronous Advantage Actor-Critic.

    With several runners the order of gradients varies, so a seed does not fix the result.
    """

    config_class = A3CConfig

    def training_step(self) -> None:
        """Applies gradients until they have covered ``train_batch_size`` steps."""
        losses = {name: self._loss(learner.config) for name, learner in self._learners.items()}
        goal = self._aggregator.steps + self.config.train_batch_size
        while self._aggregator.steps < goal:
            by_policy, report = self.env_runner_group.first(_compute_gradients, losses)
            self._aggregator.add(report)
            for name, gradients in by_policy.items():
                self._learners[name].descend(gradients.gradient, self._aggregator.steps, gradients.figures)
                self._policies[name].moments += gradients.moments
                self._policies[name].network.set_buffers(gradients.buffers)

    def _loss(self, config: A3CConfig) -> Loss:
        entropy_coeff = scheduled(config.entropy_coeff_schedule or config.entropy_coeff, self._aggregator.steps)
        return Loss(config.gamma, config.lambda_ if config.use_gae else 1.0, config.vf_loss_coeff, entropy_coeff)
